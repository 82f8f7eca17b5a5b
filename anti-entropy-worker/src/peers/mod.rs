//! Calls to the storage nodes, including the local one.
//!
//! | module | noun |
//! |---|---|
//! | [`reach`] | the failure detector, fed by this process's own traffic |
//! | [`call`] | one call: address, headers, waiting for admission, failures |
//! | [`stores`] | all calls, with their messages |

pub mod call;
pub mod reach;
pub mod region;
pub mod stores;

//! The other storage nodes: sends them replica operations, and watches if they are up.
//!
//! | module | what |
//! |---|---|
//! | [`sender`] | operations for one peer, many in one message |
//! | [`age_guard`] | keeps the records of a possible snapshot from a peer that has not confirmed it |
//! | [`health`] | the failure detector of this process |
//! | [`times`] | recent response times of the peers, for operators |
//! | [`probe`] | probes of peers that are considered down |

pub mod age_guard;
pub mod health;
mod lane;
pub mod probe;
pub mod sender;
pub mod times;

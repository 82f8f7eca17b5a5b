//! Recognizes the attempts of one write by its put id, so that it takes effect once.
//!
//! | module | subject |
//! |---|---|
//! | [`cache`] | the recent puts of a replica |
//! | [`retry`] | if a write has been applied |
//! | [`duplicate`] | versions of one put that several coordinators have minted |

pub mod cache;
pub mod duplicate;
pub mod retry;

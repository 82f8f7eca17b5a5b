//! Recognizes the attempts of one write by its put id, so that it takes effect once.
//!
//! | module | subject |
//! |---|---|
//! | [`cache`] | the recent puts of a replica |
//! | [`retry`] | if a write has been applied |
//! | [`duplicate`] | versions of one put that several coordinators have minted |
//! | [`hand_over`] | the ids of a key that a host gives up |

pub mod cache;
pub mod duplicate;
pub mod hand_over;
pub mod retry;

//! Recognizes the attempts of one write by its put id, so that it takes effect once.
//!
//! | module | subject |
//! |---|---|
//! | [`cache`] | the recent puts of a replica |
//! | [`retry`] | if a write has been applied |
//! | [`duplicate`] | versions of one put that several coordinators have minted |
//! | [`names`] | the puts that a context names |
//! | [`hand_over`] | the ids of a key that a host gives up |
//! | `void` | the same where the last write wins |

pub mod cache;
pub mod duplicate;
pub mod hand_over;
pub mod names;
pub mod retry;
pub(crate) mod void;

//! Hinted handoff (paper section 4.6): replicas that a node keeps for others, and their delivery.
//!
//! | module | subject |
//! |---|---|
//! | [`hint`] | the target that is due, the size of a batch, when a hint may be deleted |
//!
//! Not here: the hint file, and sending.

pub mod hint;

pub use hint::{BatchEnd, HintBatchBudget, HintSchedule, HintWork, may_delete};

//! Admission control for background work (paper section 6.5): how much a storage node runs at once,
//! and which kind runs next.
//!
//! Every piece of background work takes one permit of the node while it runs, even if a worker on
//! another node asked for it. Code and metrics call the permits *slices*. A feedback loop
//! ([`SliceController`]) sets their number from the latency of foreground requests. A queue
//! ([`SliceQueue`]) hands them out fairly between the kinds of work, so that a long transfer cannot
//! keep repair from running.
//!
//! Invariants: there is always at least one permit, so background work never starves; foreground
//! work never waits for a permit, so background work never blocks it.
//!
//! Not here: measuring, and waking the work that waits.

pub mod controller;
pub mod kind;
pub mod queue;

pub use controller::{Pressure, Sample, SliceController, Thresholds};
pub use kind::{Kind, UnknownKind};
pub use queue::{QueueFull, SliceQueue, Ticket};

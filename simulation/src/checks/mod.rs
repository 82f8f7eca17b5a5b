//! What a run must satisfy.
//!
//! | module | what |
//! |---|---|
//! | [`audit`], [`ring_audit`] | the rules that must hold after every step |
//! | [`strict`] | strict reads see every acknowledged write |
//! | `liveness` | every membership change completes once faults stop |
//! | `ending` | the quiet period, and the comparison of all replicas |
//! | [`history`], [`invariants`], [`edits`] | the operations as clients saw them, and their checks |
//! | [`order`] | a later write wins in a last-write-wins bucket |
//! | `promises` | which checks apply to the settings of a run |
//! | `cases` | the situations that regression seeds must reach |
//! | [`known`] | the violations that are expected until they are fixed |

pub mod audit;
mod cases;
pub mod edits;
pub(crate) mod ending;
pub mod history;
pub mod invariants;
pub mod known;
mod liveness;
pub mod order;
mod promises;
pub mod ring_audit;
pub mod strict;

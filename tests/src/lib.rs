//! Cross-service tests: real processes on loopback, the client API as users see it, and the
//! architecture of the workspace itself.
//!
//! | folder | what |
//! |---|---|
//! | `src/harness` | a real cluster of child processes in a temporary directory |
//! | `src/history` | the operations of clients, and the verdict on them |
//! | `src/workload` | mixed load that records a history |
//! | `architecture` | the permitted dependencies between crates, and those of the core |
//! | `permissions` | who may call which route between hosts |
//! | `smoke` | a few real clusters, for the quick tier |
//! | `integration` | all other scenarios with real clusters, for the full tier |

pub mod harness;
pub mod history;
pub mod workload;

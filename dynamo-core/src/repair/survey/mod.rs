//! Work on all data of a cluster: joining pages for a backup, checking that a restored record has
//! reached its replicas, and comparing replicas for a verification. Each is a pure function of the
//! responses of several nodes. The driver asks the nodes.
//!
//! Not here: finding differences cheaply and repairing them, which is [`crate::repair::merkle`].

pub mod changes;
pub mod compare;
pub mod page;
pub mod restore;
pub mod sources;
pub mod spread;

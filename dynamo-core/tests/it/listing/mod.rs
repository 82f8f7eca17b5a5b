//! Listings over random holders: partitions on the move, nodes that are away, any limits.

mod walk;
pub(crate) mod world;

//! The number of objects and bytes in each bucket.
//!
//! Each node keeps a [`tally`] of its own records. In its report, each partition has a [`weight`]
//! of 1 divided by the number of responding holders. The [`estimate`] is the sum over all nodes, so
//! it counts each partition once, for any N and during rebalancing. It is scaled up if no node
//! counted some partitions.
//!
//! Not here: the messages ([`super::messages::usage`]).

pub mod estimate;
pub mod tally;
#[cfg(test)]
mod tests;
pub mod weight;

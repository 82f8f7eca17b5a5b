//! The number of objects and bytes in each bucket.
//!
//! Each node keeps a [`tally`] of its own records. To answer, it gives each of its partitions a
//! [`weight`]: one by the number of holders that answer. So the [`estimate`], which is the sum over
//! all nodes, counts each partition once, whatever the N of the bucket, and while partitions move.
//! It is scaled up if some partitions were counted by nobody.
//!
//! Not here: the messages ([`super::messages::usage`]).

pub mod estimate;
pub mod tally;
#[cfg(test)]
mod tests;
pub mod weight;

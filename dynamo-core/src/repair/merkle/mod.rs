//! Anti-entropy with Merkle trees (paper section 4.7): finding the differences between replicas,
//! and making them equal again.
//!
//! Every node keeps one tree over the whole hash space. A partition is a subtree, so its root can
//! be read from the tree under any ring. No membership change makes a node build its tree again.
//! The number of copies of an object depends on its bucket. So two nodes have keys in common only
//! for the values of N at which both are owners. Sums are therefore kept per N: per
//! [`Class`](crate::class::Class).
//!
//! | module | subject |
//! |---|---|
//! | [`prefix`] | leaves and subtrees: slices of the hash space |
//! | [`digest`] | the digest that one key adds to its leaf |
//! | [`leaf_sums`], [`tree`] | the sums of all leaves, and the digests over them |
//! | [`keys`] | the keys of a leaf and the order in which they are listed |
//! | [`exchange`] | one comparison of two replicas, with repair |
//! | [`mod@partners`] | the replicas with which a node is compared |
//!
//! Architecture invariants:
//! - a leaf's digest is a sum of its entries: a write is one delta, deltas commute, and an entry
//!   that a scan finds missing is added while writes go on;
//! - digests are over canonical forms, never over stored bytes (see
//!   [`crate::versions::record::digest`]);
//! - equal records give equal trees, whatever order the writes came in.
//!
//! Not here: persistence, scans, and when a comparison runs.

pub mod digest;
pub mod exchange;
pub mod keys;
pub mod leaf_sums;
pub mod partners;
pub mod prefix;
pub mod tree;

pub use digest::{TreeDigest, entry_delta, entry_digest};
pub use keys::{KeyEntry, scan_order};
pub use leaf_sums::{BLOCK_LEAVES, BLOCKS, Block, BlockIndex, BlockIndexError, LeafSums};
pub use partners::{led, partners, within};
pub use prefix::{Leaf, Prefix, PrefixError};
pub use tree::Tree;

//! From a key to its place on the ring (paper section 4.2, strategy 3 of section 6.2).
//!
//! The hash space of 128 bits is cut into Q equal partitions, Q a power of two. Partition p is the
//! contiguous range `[p·2^128/Q, (p+1)·2^128/Q)`: the top bits of a position name its partition.
//! The paper writes ranges as `(A, B]` and gives a key to the first token at or after it. With
//! equal partitions the tokens lie between the partitions. So the two conventions differ in nothing
//! but one hash value per border: here the owner of partition p plays the part of the paper's node
//! at B, for keys in the range before B.
//!
//! Records are stored in position order, so a partition is one range of every store, and a subtree
//! of the Merkle tree over the hash space.

use serde::{Deserialize, Serialize};

use crate::id::{KeyHash, PartitionId};
use crate::limits::PARTITIONS_MAX;

/// A number of partitions that no ring may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("partitions must be a power of two from 1 to {PARTITIONS_MAX}, not {0}")]
pub struct PartitionsError(pub u32);

/// Number of partitions of a ring (Q): a power of two from 1 to [`PARTITIONS_MAX`], fixed for the
/// life of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u32", into = "u32")]
pub struct Partitions(u32);

impl Partitions {
    /// Accepts a valid count.
    ///
    /// Returns [`PartitionsError`] if `count` is not a power of two or is beyond the bound.
    pub const fn new(count: u32) -> Result<Self, PartitionsError> {
        if count.is_power_of_two() && count <= PARTITIONS_MAX {
            Ok(Self(count))
        } else {
            Err(PartitionsError(count))
        }
    }

    /// The count.
    pub const fn get(self) -> u32 {
        self.0
    }

    /// The count as the length of a table.
    pub const fn len(self) -> usize {
        self.0 as usize
    }

    /// Always false: there is at least one partition.
    pub const fn is_empty(self) -> bool {
        false
    }

    /// The partition of a position: its top bits.
    pub fn of(self, hash: KeyHash) -> PartitionId {
        let top = hash.0.checked_shr(self.shift()).unwrap_or(0);
        PartitionId(u32::try_from(top).unwrap_or(0))
    }

    /// First and last position of a partition, both inclusive. A partition beyond the count is
    /// taken modulo the count, as the ring is round.
    pub fn range(self, partition: PartitionId) -> (KeyHash, KeyHash) {
        let index = u128::from(partition.0 & (self.0 - 1));
        let first = index.checked_shl(self.shift()).unwrap_or(0);
        let width_less_one = u128::MAX >> self.0.trailing_zeros();
        (KeyHash(first), KeyHash(first | width_less_one))
    }

    /// True if the partition exists.
    pub const fn contains(self, partition: PartitionId) -> bool {
        partition.0 < self.0
    }

    /// All partitions in ring order.
    pub fn iter(self) -> impl ExactSizeIterator<Item = PartitionId> + DoubleEndedIterator {
        (0..self.0).map(PartitionId)
    }

    /// Bits below the partition number; 128 for a single partition.
    const fn shift(self) -> u32 {
        128 - self.0.trailing_zeros()
    }
}

impl TryFrom<u32> for Partitions {
    type Error = PartitionsError;

    fn try_from(count: u32) -> Result<Self, PartitionsError> {
        Self::new(count)
    }
}

impl From<Partitions> for u32 {
    fn from(partitions: Partitions) -> Self {
        partitions.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_cover_the_space_without_gap() {
        for count in [1, 2, 64, 1024, PARTITIONS_MAX] {
            let partitions = Partitions::new(count).unwrap();
            let mut next = Some(0_u128);
            for partition in partitions.iter() {
                let (first, last) = partitions.range(partition);
                assert_eq!(Some(first.0), next);
                assert_eq!(partitions.of(first), partition);
                assert_eq!(partitions.of(last), partition);
                next = last.0.checked_add(1);
            }
            assert_eq!(next, None, "the last range ends at the largest position");
        }
    }

    #[test]
    fn other_counts_are_refused() {
        for count in [0, 3, 1000, PARTITIONS_MAX * 2, u32::MAX] {
            assert_eq!(Partitions::new(count), Err(PartitionsError(count)));
        }
        assert!(serde_json::from_str::<Partitions>("960").is_err());
        assert_eq!(serde_json::from_str::<Partitions>("64").unwrap().get(), 64);
    }
}

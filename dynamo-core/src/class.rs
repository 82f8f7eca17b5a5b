//! Bucket classes, which determine the objects that two nodes or regions have in common.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::by_bucket::ByBucket;
use crate::limits::REPLICAS_MAX;

/// Added to N in the class of a bucket whose objects stay in their region.
const LOCAL: u8 = 8;

const _: () = assert!(REPLICAS_MAX < LOCAL, "a number means one class");

/// Buckets whose objects are on the same nodes, and in the same regions. A store sums the keys of a
/// class together, to compare them with other nodes: two nodes have those with the same number of
/// copies in common, and two regions have only the objects that do not stay in theirs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Class(u8);

impl Class {
    /// The class of the buckets with `n` copies whose objects go to all regions.
    pub const fn of(n: u8) -> Self {
        Self(n)
    }

    /// The class of the buckets with `n` copies whose objects stay in their region.
    pub const fn local(n: u8) -> Self {
        Self(n + LOCAL)
    }

    /// The class with this number; `None` if there is none.
    pub fn from_number(number: u8) -> Option<Self> {
        Some(Self(number))
            .filter(|class| number < 2 * LOCAL && (1..=REPLICAS_MAX).contains(&class.n()))
    }

    /// Its number in messages and on disk.
    pub const fn number(self) -> u8 {
        self.0
    }

    /// Number of copies of its objects.
    pub const fn n(self) -> u8 {
        self.0 % LOCAL
    }

    /// True if its objects stay in their region.
    pub const fn is_local(self) -> bool {
        self.0 > LOCAL
    }

    /// A hash of the classes of all buckets. Two trees can be compared only if theirs are equal.
    pub fn hash_of(classes: &ByBucket<Self>) -> u64 {
        xxh3_64(&serde_json::to_vec(classes).expect("names and numbers are always JSON"))
    }

    /// Every class, by number.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=u8::MAX).filter_map(Self::from_number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_up_to_seven_are_n_and_eight_more_stand_for_staying() {
        let numbers: Vec<u8> = Class::all().map(Class::number).collect();
        assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15]);
        for n in 1..=REPLICAS_MAX {
            assert_eq!((Class::of(n).n(), Class::local(n).n()), (n, n));
            assert_eq!(Class::from_number(n), Some(Class::of(n)));
            assert_eq!(Class::from_number(n + 8), Some(Class::local(n)));
        }
    }
}

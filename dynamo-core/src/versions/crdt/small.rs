//! Sets and maps that nearly always have one or two items. Each field of a CRDT has some, and the
//! first node of a B-tree would take more time to allocate and free than the field takes to decode.
//!
//! Invariant: the items ascend strictly.

#![expect(clippy::indexing_slicing, reason = "indexes come from a search of the same vector")]

use std::ops::{Bound, Deref, Range, RangeBounds};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SmallSet<T>(Vec<T>);

impl<T> Default for SmallSet<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Deref for SmallSet<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T: Ord> From<Vec<T>> for SmallSet<T> {
    fn from(mut items: Vec<T>) -> Self {
        if !items.is_sorted_by(|one, next| one < next) {
            items.sort();
            items.dedup();
        }
        Self(items)
    }
}

impl<T: Ord> FromIterator<T> for SmallSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Vec::from_iter(items).into()
    }
}

impl<T: Ord> SmallSet<T> {
    pub(super) fn insert(&mut self, item: T) {
        if let Err(index) = self.0.binary_search(&item) {
            self.0.insert(index, item);
        }
    }

    pub(super) fn retain(&mut self, keeps: impl FnMut(&T) -> bool) {
        self.0.retain(keeps);
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SmallMap<K, V>(Vec<(K, V)>);

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K, V> Deref for SmallMap<K, V> {
    type Target = [(K, V)];

    fn deref(&self) -> &[(K, V)] {
        &self.0
    }
}

/// Of two entries with one key, the later counts.
impl<K: Ord, V> From<Vec<(K, V)>> for SmallMap<K, V> {
    fn from(mut entries: Vec<(K, V)>) -> Self {
        if !entries.is_sorted_by(|one, next| one.0 < next.0) {
            entries.reverse();
            entries.sort_by(|one, other| one.0.cmp(&other.0));
            entries.dedup_by(|one, other| one.0 == other.0);
        }
        Self(entries)
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    fn find(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(own, _)| own.cmp(key))
    }

    pub(super) fn value(&self, key: &K) -> Option<&V> {
        Some(&self.0[self.find(key).ok()?].1)
    }

    pub(super) fn value_mut(&mut self, key: &K) -> Option<&mut V> {
        let index = self.find(key).ok()?;
        Some(&mut self.0[index].1)
    }

    pub(super) fn value_or_insert(&mut self, key: K, make: impl FnOnce() -> V) -> &mut V {
        let index = self.find(&key).unwrap_or_else(|index| {
            self.0.insert(index, (key, make()));
            index
        });
        &mut self.0[index].1
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.iter().map(|(key, _)| key)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.0.iter().map(|(_, value)| value)
    }

    fn indexes(&self, keys: impl RangeBounds<K>) -> Range<usize> {
        let is_before = |key: &K| !(keys.start_bound(), Bound::Unbounded).contains(key);
        let is_up_to_end = |key: &K| (Bound::Unbounded, keys.end_bound()).contains(key);
        let start = self.0.partition_point(|(key, _)| is_before(key));
        start..self.0.partition_point(|(key, _)| is_up_to_end(key)).max(start)
    }

    pub(super) fn range(&self, keys: impl RangeBounds<K>) -> &[(K, V)] {
        &self.0[self.indexes(keys)]
    }

    /// The value of the greatest key in a range.
    pub(super) fn last_value_mut(&mut self, keys: impl RangeBounds<K>) -> Option<&mut V> {
        let index = self.indexes(keys).next_back()?;
        Some(&mut self.0[index].1)
    }

    pub(super) fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain_mut(|(key, value)| keeps(key, value));
    }

    /// Removes the entries whose keys match, and returns them.
    pub(super) fn extract(&mut self, matches: impl Fn(&K) -> bool) -> Vec<(K, V)> {
        self.0.extract_if(.., |(key, _)| matches(key)).collect()
    }
}

//! The writes of a paced file that the kernel does not have yet.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::limits::SYNC_OPERATION_BYTES;

/// Bytes with their offsets.
pub(super) type Writes = Vec<(u64, Bytes)>;

/// Invariant: no two writes overlap.
#[derive(Debug, Default)]
pub(super) struct Pending {
    writes: BTreeMap<u64, Bytes>,
    bytes: usize,
}

impl Pending {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn insert(&mut self, offset: u64, data: Bytes) {
        self.cut(offset..offset + data.len() as u64);
        self.add(offset, data);
    }

    fn add(&mut self, offset: u64, data: Bytes) {
        if !data.is_empty() {
            self.bytes += data.len();
            self.writes.insert(offset, data);
        }
    }

    fn remove(&mut self, offset: u64) {
        self.bytes -= self.writes.remove(&offset).map_or(0, |data| data.len());
    }

    /// The writes that overlap `range`, each with the part of it that does.
    fn overlaps(&self, range: Range<u64>) -> Vec<(u64, Bytes, Range<usize>)> {
        let overlap = |(at, data): (&u64, &Bytes)| {
            let part = range.start.saturating_sub(*at)..(range.end - at).min(data.len() as u64);
            (!part.is_empty()).then(|| (*at, data.clone(), part.start as usize..part.end as usize))
        };
        self.writes.range(..range.end).rev().map_while(overlap).collect()
    }

    /// What was written to `range`.
    pub(super) fn within(&self, range: Range<u64>) -> Writes {
        let overlaps = self.overlaps(range).into_iter();
        overlaps.map(|(at, data, part)| (at + part.start as u64, data.slice(part))).collect()
    }

    /// Forgets what was written to `range`.
    pub(super) fn cut(&mut self, range: Range<u64>) {
        for (at, data, part) in self.overlaps(range) {
            self.remove(at);
            // Copies, so that a small rest does not keep a large write in memory.
            self.add(at, Bytes::copy_from_slice(&data[..part.start]));
            self.add(at + part.end as u64, Bytes::copy_from_slice(&data[part.end..]));
        }
    }

    /// The next writes, until their cost reaches `budget`, and that cost. The header comes last, so that
    /// a killed process seldom leaves one whose pages are missing.
    pub(super) fn slice(&self, budget: u64) -> (Writes, u64) {
        let (mut slice, mut cost, mut end) = (Vec::new(), 0, None);
        for (at, data) in self.writes.range(1..).chain(self.writes.get_key_value(&0)) {
            cost += data.len() as u64 + if end == Some(*at) { 0 } else { SYNC_OPERATION_BYTES };
            end = Some(at + data.len() as u64);
            slice.push((*at, data.clone()));
            if cost >= budget {
                break;
            }
        }
        (slice, cost)
    }

    /// Removes the writes of `slice`, unless they were replaced meanwhile. True if none is left.
    pub(super) fn remove_written(&mut self, slice: Writes) -> bool {
        for (at, written) in slice {
            if self.writes.get(&at).is_some_and(|data| data.as_ptr() == written.as_ptr()) {
                self.remove(at);
            }
        }
        self.writes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_count_once_and_a_replaced_write_stays() {
        let mut pending = Pending::default();
        [9, 0, 2, 7, 3, 1].into_iter().for_each(|at| pending.insert(at, vec![1].into()));
        let offsets = |slice: &Writes| slice.iter().map(|(at, _)| *at).collect::<Vec<_>>();
        let (slice, _) = pending.slice(2 * SYNC_OPERATION_BYTES);
        assert_eq!(offsets(&slice), [1, 2, 3, 7]);
        pending.insert(2, vec![2].into());
        assert!(!pending.remove_written(slice));
        assert_eq!(offsets(&pending.slice(u64::MAX).0), [2, 9, 0]);
    }
}

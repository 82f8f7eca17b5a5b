//! Writes that a node coordinates in a partition that it has released and not deleted yet. It does so
//! as any fallback does, while the owners are unreachable. Such a write is stored among the leftover
//! records, and may have no other copy.
//!
//! Invariant: nothing of the partition is deleted while such a write runs, nor before the node has
//! pushed to the owners once more. After a restart, the hint of an acknowledged write protects it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::id::PartitionId;

/// One write. It runs until this is dropped.
#[derive(Debug, Clone, Default)]
#[must_use = "the write is protected only while this is kept"]
pub struct StandIn(Arc<()>);

/// The partitions with a write since the last request to delete them.
#[derive(Debug, Default)]
pub struct StandIns {
    written: BTreeMap<PartitionId, StandIn>,
}

impl StandIns {
    /// Notes a write before it reads or stores anything. No deletion may be in progress.
    pub fn begin(&mut self, partition: PartitionId) -> StandIn {
        self.written.entry(partition).or_default().clone()
    }

    /// Takes a request to delete leftover records. If it returns false, the node reports them as
    /// spared, so that its worker pushes again before the next request.
    pub fn admit_drop(&mut self, partition: PartitionId) -> bool {
        let Some(StandIn(writes)) = self.written.get(&partition) else { return true };
        if Arc::strong_count(writes) == 1 {
            self.written.remove(&partition);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drop_is_refused_during_a_write_and_once_after_it() {
        let (written, other) = (PartitionId(1), PartitionId(2));
        let mut stand_ins = StandIns::default();
        let write = stand_ins.begin(written);
        drop(stand_ins.begin(written));
        assert!(stand_ins.admit_drop(other));
        assert_eq!([written; 3].map(|it| stand_ins.admit_drop(it)), [false; 3]);
        drop(write);
        assert_eq!([written; 2].map(|it| stand_ins.admit_drop(it)), [false, true]);
    }
}

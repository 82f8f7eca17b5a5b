//! Writes that a node coordinates in a partition that it has yet to delete.

use std::collections::BTreeMap;

use dynamo_core::id::PartitionId;
use dynamo_core::repair::transfer::stand_ins::{StandIn, StandIns};

use crate::cluster::founding::partition_of;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::mutant::Mutant;

/// Those of one process.
#[derive(Debug, Default)]
pub(crate) struct NodeStandIns {
    all: StandIns,
    /// By the number of the write.
    running: BTreeMap<u64, StandIn>,
}

impl World {
    pub(crate) fn protect_write(&mut self, at: usize, key: Key, write: u64) {
        if self.nodes[at].is_dropping_partition(key) && !self.config.is(Mutant::DropsUnderWrite) {
            self.covered("write where the partition is given up");
            let NodeStandIns { all, running } = &mut self.nodes[at].stand_ins;
            running.insert(write, all.begin(partition_of(key)));
        }
    }

    pub(crate) fn admit_drop(&mut self, at: usize, partition: PartitionId) -> bool {
        let node = &mut self.nodes[at];
        node.stand_ins.running.retain(|write, _| {
            node.writes.contains_key(write) || node.puts.values().any(|put| put.write == *write)
        });
        node.stand_ins.all.admit_drop(partition)
    }
}

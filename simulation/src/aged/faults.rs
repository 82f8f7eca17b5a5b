//! Host faults over years of simulated time.

use std::collections::VecDeque;

use dynamo_core::entropy::Entropy;
use dynamo_core::versions::record::codec::{decode_record, encode_record};

use super::{PERIOD, PERIODS_OF_A_DAY};
use crate::regions::node::Disk;
use crate::regions::world::World;

/// The longest network partition, in periods. It is longer than any time to live.
const PARTITION_MAX: usize = 4 * PERIODS_OF_A_DAY;

/// Snapshots of each host that are kept, one for each period.
const SNAPSHOTS: usize = 5 * PERIODS_OF_A_DAY;

/// The faults under way, and the snapshots.
#[derive(Debug, Default)]
pub(super) struct Faults {
    /// The period in which a fault ends, and what is done then.
    ends: Vec<(usize, End)>,
    /// The disks by region and host, the newest first.
    snapshots: VecDeque<Vec<Vec<Disk>>>,
    /// The first snapshot of the present hosts.
    oldest: Option<Vec<Vec<Disk>>>,
    /// The hosts that an upgrade has yet to restart.
    upgrading: Vec<(usize, usize)>,
}

#[derive(Debug, Clone, Copy)]
enum End {
    Start(usize, usize),
    Heal(usize),
}

impl Faults {
    /// Ends the faults that are over in this period, and begins others. None of them loses data.
    pub(super) fn strike(&mut self, world: &mut World, period: usize) {
        for (_, end) in self.ends.extract_if(.., |(at, _)| *at <= period) {
            match end {
                End::Start(region, node) => drop(world.regions[region].start(&[node], world.now)),
                End::Heal(region) => {
                    world.regions[region].nodes.iter_mut().for_each(|node| node.side = false);
                }
            }
        }
        let ((region, node), length) = (world.any_host(), 1 + world.below(PARTITION_MAX));
        let is_weekly = period.is_multiple_of(7 * PERIODS_OF_A_DAY);
        if (is_weekly || world.random.chance(1, 60)) && world.regions[region].nodes[node].is_up {
            world.covered.insert("crash");
            world.regions[region].nodes[node].stop(world.now);
            self.ends.push((period + 1 + world.below(3), End::Start(region, node)));
        }
        if world.random.chance(1, 80) {
            world.covered.insert("network partition");
            for node in &mut world.regions[region].nodes {
                node.side = world.random.chance(1, 2);
            }
            self.ends.push((period + length, End::Heal(region)));
        }
        if world.regions.len() > 1 && world.random.chance(1, 120) {
            world.covered.insert("link between regions cut");
            world.cut(0, 1, PERIOD * length as u32);
        }
        if self.upgrading.is_empty() && world.random.chance(1, 30 * PERIODS_OF_A_DAY as u64) {
            let hosts = 0..world.regions[region].nodes.len();
            self.upgrading = hosts.map(|node| (region, node)).collect();
        }
    }

    /// Restarts the next host of a rolling upgrade. It reads its records from their form on disk.
    pub(super) fn upgrade(&mut self, world: &mut World) {
        let Some((region, index)) = self.upgrading.pop() else { return };
        let (now, region) = (world.now, &mut world.regions[region]);
        let node = &mut region.nodes[index];
        if !node.is_up {
            return;
        }
        world.covered.insert("rolling upgrade");
        node.stop(now);
        for (object, stored) in &mut node.disk.records {
            let key = object.storage_key();
            let read = decode_record(&key, encode_record(&key, &stored.record));
            stored.record = read.expect("what this build has written it can read");
        }
        region.start(&[index], now);
    }

    pub(super) fn take_snapshots(&mut self, world: &World) {
        let regions = world.regions.iter();
        let disks = regions.map(|all| all.nodes.iter().map(|n| n.snapshot(world.now)).collect());
        self.snapshots.push_front(disks.collect());
        self.oldest.get_or_insert_with(|| self.snapshots[0].clone());
        self.snapshots.truncate(SNAPSHOTS);
    }

    /// Now and then takes the data of one host or region. Call it only when all replicas are equal:
    /// no write survives the loss of all its copies. Returns the region, if all of it was restored.
    pub(super) fn lose_data(&mut self, world: &mut World) -> Option<usize> {
        let ((region, node), now) = (world.any_host(), world.now);
        if world.regions.len() > 1 && world.random.chance(1, 50) {
            self.restore_region(world, region);
            return Some(region);
        }
        let snapshot = &self.snapshots[world.below(self.snapshots.len())][region][node];
        let covered = match (world.below(150), &mut world.regions[region]) {
            (0, region) => {
                region.lose_disk(node, true, now);
                "disk lost"
            }
            (1, region) => {
                region.replace(node, now);
                self.snapshots.clear();
                self.oldest = None;
                "host replaced"
            }
            (2..6, region) => {
                region.nodes[node].stop(now);
                region.nodes[node].disk = snapshot.clone();
                if region.start(&[node], now) {
                    "old snapshot set aside"
                } else {
                    "snapshot restored"
                }
            }
            _ => return None,
        };
        world.covered.insert(covered);
        world.restart_workers(region, node);
        None
    }

    /// Restores all hosts of a region from snapshots of any age. It may start before the link is back.
    fn restore_region(&self, world: &mut World, index: usize) {
        let recent = &self.snapshots[world.below(self.snapshots.len())];
        let disks = self.oldest.as_ref().filter(|_| world.random.chance(1, 3)).unwrap_or(recent);
        world.covered.insert("region restored");
        let (now, region) = (world.now, &mut world.regions[index]);
        for (node, disk) in region.nodes.iter_mut().zip(&disks[index]) {
            node.stop(now);
            node.disk = disk.clone();
        }
        let hosts: Vec<usize> = (0..region.nodes.len()).collect();
        region.start(&hosts, now);
        hosts.into_iter().for_each(|node| world.restart_workers(index, node));
        world.forget_comparisons();
        if world.random.chance(1, 2) {
            world.cut(0, 1, PERIOD * 3 / 2);
        }
    }
}

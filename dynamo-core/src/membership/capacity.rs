//! Checks that the cluster after a plan has enough nodes for its replicas, and enough disk space.
//!
//! Free space changes all the time, so it is not gossiped: the planning agent asks for it. The
//! estimate assumes that all partitions are equally large, and includes copies that earlier changes
//! have yet to make.

use std::collections::BTreeMap;

use super::cluster_view::ClusterView;
use super::fold::Fold;
use super::plan::Note;
use super::registers::StagedChange;
use crate::id::NodeId;
use crate::limits::{PLAN_FREE_BYTES_MIN, PLAN_MARGIN_PERCENT, PLAN_WARN_PERCENT};

/// Code of the refusal of a plan that leaves fewer nodes than replicas.
pub const TOO_FEW_MEMBERS: &str = "too_few_members";

/// Code of the refusal of a plan that would fill a disk.
pub const NO_SPACE: &str = "no_space";

/// Ends the message of these two refusals.
pub const FORCE_HINT: &str = "; use --force to commit anyway";

/// True if an operator can commit a plan despite the refusal with this code.
pub fn can_be_forced(code: &str) -> bool {
    [TOO_FEW_MEMBERS, NO_SPACE].contains(&code)
}

/// The disk of a node, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Disk {
    pub total: u64,
    /// Free space, including the free pages of the data files.
    pub free: u64,
    /// The pages in use.
    pub data: u64,
}

/// The disks of the nodes that have responded.
pub type Disks = BTreeMap<NodeId, Disk>;

/// The refusal of changes that leave some bucket with fewer nodes than replicas.
pub(super) fn check_replicas(
    before: &ClusterView,
    after: &Fold,
    changes: &[StagedChange],
) -> Option<Note> {
    let nodes = after.ring.nodes().len();
    let n = before.n_max().max(after.spacing);
    let shrinks =
        changes.iter().any(StagedChange::removes_replicas) && nodes < before.ring().nodes().len();
    (shrinks && nodes < usize::from(n)).then(|| {
        let bucket = before.buckets().find(|(_, props)| props.n == n && n > before.spacing());
        let objects = bucket.map_or("each object".to_owned(), |(name, _)| format!("bucket {name}"));
        let detail = format!("only {nodes} nodes would be left for the {n} replicas of {objects}");
        Note::new(TOO_FEW_MEMBERS, detail)
    })
}

/// The result of the check of disk space.
#[derive(Debug, Default)]
pub(super) struct SpaceNotes {
    pub(super) refusals: Vec<Note>,
    pub(super) warnings: Vec<Note>,
}

/// Checks the nodes that would store more than they do now. One that loses more than it gains is
/// not checked: adding a host is the remedy for full disks.
pub(super) fn check_space(before: &ClusterView, after: &Fold, disks: &Disks) -> SpaceNotes {
    let mut notes = SpaceNotes::default();
    let default = before.replication().get(None);
    let held = |node: NodeId| default.placement.holdings().get(node).map_or(0, |set| set.len());
    let holders = disks.iter().filter(|(node, _)| held(**node) > 0);
    let (bytes, copies) = holders.fold((0_u64, 0_usize), |(bytes, copies), (node, disk)| {
        (bytes.saturating_add(disk.data), copies + held(*node))
    });
    let Some(partition_bytes) = bytes.checked_div(copies as u64) else { return notes };
    let wanted = replicas(after, after.defaults.n);
    for member in after.members.values() {
        let name = &member.name;
        let more = wanted.get(&member.node).map_or(0, |all| all.saturating_sub(held(member.node)));
        let needed = partition_bytes.saturating_mul(more as u64);
        match disks.get(&member.node) {
            _ if needed == 0 => {}
            None => notes.warnings.push(Note::new(
                "space_unknown",
                format!(
                    "{name} would receive about {}, but has not reported its disk",
                    size(needed)
                ),
            )),
            // A new node already has the files that every store has, and perhaps a part of its data.
            Some(disk) if held(member.node) == 0 => {
                notes.judge(name, *disk, needed.saturating_sub(disk.data));
            }
            Some(disk) => notes.judge(name, *disk, needed),
        }
    }
    notes
}

impl SpaceNotes {
    fn judge(&mut self, name: &str, disk: Disk, needed: u64) {
        let margin = needed / 100 * PLAN_MARGIN_PERCENT + PLAN_FREE_BYTES_MIN.min(disk.total / 20);
        let used = disk.total.saturating_sub(disk.free).saturating_add(needed);
        let percent = used / (disk.total / 100).max(1);
        if needed.saturating_add(margin) > disk.free {
            let detail = format!(
                "{name} would receive about {} and needs {} to spare, but has {} free",
                size(needed),
                size(margin),
                size(disk.free)
            );
            self.refusals.push(Note::new(NO_SPACE, detail));
        } else if percent > PLAN_WARN_PERCENT {
            let detail = format!("the disk of {name} would be about {percent}% full");
            self.warnings.push(Note::new("low_space", detail));
        }
    }
}

/// The number of partitions that each node stores of a bucket with `n` replicas.
fn replicas(fold: &Fold, n: u8) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for partition in fold.partitions().iter() {
        for node in fold.ring.preference_list(partition).primaries(n) {
            *counts.entry(*node).or_default() += 1;
        }
    }
    counts
}

fn size(bytes: u64) -> String {
    match bytes.div_ceil(1 << 20) {
        mib @ ..10_240 => format!("{mib} MiB"),
        mib => format!("{} GiB", mib.div_ceil(1024)),
    }
}

//! Plan and commit: shows the effect of the staged changes before anything is done.
//!
//! A plan is a pure function of the view and the reported disks. It has the new ring, the moves, the balance and spread of
//! the result, and the objections. Its hash covers every change and the history it was made on. A
//! commit names the hash, so it does exactly what the administrator saw, or nothing.
//!
//! Invariants: a commit is one event with all staged changes; a plan that would leave a partition
//! without any holder of its data is refused unless the loss is explicitly accepted.

use std::collections::BTreeSet;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::capacity::{self, Disks, FORCE_HINT, can_be_forced};
use super::cluster_view::ClusterView;
use super::fold::Fold;
use super::history::{Change, Event, EventId, Joiner};
use super::host_checks::check_hosts;
use super::raising::RAISED_N;
use super::registers::{StagedChange, StagedEntry};
use super::stage::{check, is_force_removed};
use super::view::{Delta, Membership};
use crate::cluster_version::ClusterVersion;
use crate::id::{ClusterId, NodeId, PartitionId};
use crate::limits::{HISTORY_EVENTS_MAX, NODES_EVER_MAX};
use crate::params::BucketProps;
use crate::ring::{ClaimViolation, Partitions, Ring, RingDiff, RingVersion};
use crate::time::WallMs;

/// The consequences of a forced removal.
pub const FORCE_REMOVE_WARNING: &str =
    "force-remove is final: shut the host down first; writes that only removed hosts have are lost";

/// Parameters with which a cluster is founded; the same on all nodes before the founding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundingParams {
    /// Number of partitions, which never changes.
    pub partitions: Partitions,
    /// Number of consecutive ring positions that shall be on distinct nodes and zones.
    pub spacing: u8,
    /// Properties of buckets that have none of their own.
    pub defaults: BucketProps,
}

/// A warning or refusal that a plan contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// A stable name of the kind of note.
    pub code: &'static str,
    /// The explanation, for people.
    pub detail: String,
}

impl Note {
    pub(super) fn new(code: &'static str, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }
}

/// The effect that the staged changes would have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The history that the plan was made on.
    pub parent: RingVersion,
    /// The changes of the event that a commit would issue. A founding has a placeholder for the
    /// cluster id.
    pub changes: Vec<Change>,
    /// Moves, shares and spread of the new ring.
    pub diff: RingDiff,
    /// The ring after the commit.
    pub ring: Arc<Ring>,
    /// Members after the commit.
    pub members_after: usize,
    /// True if none of them has a zone.
    pub has_no_zones: bool,
    /// Bytes to copy; `None` if the size of a partition is unknown.
    pub bytes: Option<u64>,
    /// Concerns; none of them stops a commit.
    pub warnings: Vec<Note>,
    /// Reasons for which a commit is refused.
    pub refusals: Vec<Note>,
    /// Partitions of which some bucket would have no holder.
    pub lost: Vec<PartitionId>,
    /// Hash of parent and changes: identifies the plan.
    pub hash: u64,
}

impl Plan {
    /// True if the commit would found the cluster.
    pub fn founds(&self) -> bool {
        matches!(self.changes.first(), Some(Change::Init { .. }))
    }

    /// The plan without the refusals that an operator can override.
    pub fn forced(mut self) -> Self {
        self.refusals.retain(|note| !can_be_forced(note.code));
        self
    }

    /// The plan's ID, as used in `If-Match` and in responses.
    pub fn tag(&self) -> String {
        format!("{:016x}", self.hash)
    }
}

/// The name of a plan ([`Plan::tag`]) as a caller gives it, with or without the quotes of an entity
/// tag; `None` if no plan can have it.
pub fn plan_named(given: &str) -> Option<String> {
    let given = given.trim();
    let bare = given.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(given);
    let is_hash = bare.len() == 16 && bare.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| bare.to_ascii_lowercase())
}

/// Why a plan cannot be made or committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// No changes are staged.
    #[error("nothing is staged")]
    Nothing,
    /// The named plan is not the current one: history or staged changes moved on.
    #[error("the plan is out of date; the current plan is {present}")]
    Stale {
        /// Tag of the current plan.
        present: String,
    },
    /// The plan has refusals.
    #[error("the plan is refused: {0}")]
    Refused(String),
    /// Too few members have granted the [reservation](super::reservation).
    #[error(
        "a removal or replacement needs the consent of a majority of the {members} members, and has \
         that of {granted}: another change is in progress, or hosts are down; try again, or use \
         --force, or `atoll replace --lost` for hosts that will not come back"
    )]
    NoMajority { granted: usize, members: usize },
    /// This node is no longer a member.
    #[error("this node was removed from the cluster and cannot change it")]
    Removed,
}

/// Makes the plan of all staged changes. Space is checked on the `disks` that are known.
pub fn plan(
    view: &Membership,
    founding: FoundingParams,
    disks: &Disks,
) -> Result<Plan, CommitError> {
    if view.staged().is_empty() {
        return Err(CommitError::Nothing);
    }
    let mut refusals = Vec::new();
    let changes = changes(view, founding, &mut refusals);
    let parent = view.version();
    let (id, seq) = view.history().next_id(view.me());
    let event = Event { id, seq, issued_at: WallMs(0), parent, changes };
    let version = RingVersion { number: parent.number + 1, hash: 0 };
    let before = view.fold().map(|fold| &**fold);
    let hash = hash_of(view, &event);
    let old = before.map_or_else(|| Ring::empty(founding.partitions), |f| (*f.ring).clone());
    let Some(after) = Fold::after(before, &event, version) else {
        return Err(CommitError::Nothing);
    };
    refusals.extend(skipped(&after, id));
    refusals.extend(reused_spare(&event));
    refusals.extend(structural(view, &event, &after));
    let old_n = before.map_or(after.spacing, |fold| fold.spacing);
    let diff =
        RingDiff::between((&old, old_n), (&after.ring, after.spacing), &after.claim_members())
            .expect("a cluster keeps its number of partitions for life");
    let mut warnings = warnings(view, &after, &diff);
    check_hosts(view, &event, &after, &mut refusals, &mut warnings);
    let mut lost = Vec::new();
    if let Some(current) = view.cluster_view() {
        let space = capacity::check_space(&current, &after, disks);
        refusals.extend(capacity::check_replicas(&current, &after, view.staged()));
        refusals.extend(space.refusals);
        warnings.extend(space.warnings);
        lost = lost_partitions(&current, &after);
    }
    if let Some(first) = lost.first() {
        let detail = format!("no node would hold {} partitions, first {}", lost.len(), first.0);
        if data_loss_accepted(view) {
            warnings.push(Note::new("data_loss", detail));
        } else {
            let remedy = "bring back a host that has them, or use --accept-data-loss";
            refusals.push(Note::new("data_loss", format!("{detail}: {remedy}")));
        }
    }
    let bytes = if before.is_some() { bytes(view, &diff) } else { Some(0) };
    let members_after = after.members.len();
    Ok(Plan {
        parent,
        changes: event.changes,
        diff,
        ring: Arc::clone(&after.ring),
        members_after,
        has_no_zones: after.members.values().all(|member| member.zone.is_none()),
        bytes,
        warnings,
        refusals,
        lost,
        hash,
    })
}

/// Issues the event of `plan`, which was made of `view`, if that is the one named by `tag`.
///
/// On error, nothing is changed.
pub fn commit(
    view: &Membership,
    plan: Plan,
    tag: &str,
    new_cluster: ClusterId,
    wall: WallMs,
) -> Result<Delta, CommitError> {
    if view.fold().is_some_and(|fold| fold.former.contains_key(&view.me())) {
        return Err(CommitError::Removed);
    }
    if plan.tag() != tag {
        return Err(CommitError::Stale { present: plan.tag() });
    }
    if let Some(note) = plan.refusals.first() {
        let remedy = if can_be_forced(note.code) { FORCE_HINT } else { "" };
        return Err(CommitError::Refused(format!("{}{remedy}", note.detail)));
    }
    let mut changes = plan.changes;
    if let Some(Change::Init { cluster, .. }) = changes.first_mut() {
        *cluster = new_cluster;
    }
    let (id, seq) = view.history().next_id(view.me());
    let event = Event { id, seq, issued_at: wall, parent: plan.parent, changes };
    let cluster = view.cluster().unwrap_or(new_cluster);
    let staged =
        StagedEntry { stamp: view.stamp(wall), cluster: Some(cluster), changes: Vec::new() };
    // Only a founding sets the version. It makes a new cluster id, so it finalizes no other cluster.
    let cluster_version = event.founds().then_some(ClusterVersion::LATEST);
    Ok(Delta { events: vec![event], staged: Some(staged), cluster_version, ..Delta::default() })
}

/// The changes of the event, made from the staged ones and the states of the nodes.
fn changes(view: &Membership, founding: FoundingParams, refusals: &mut Vec<Note>) -> Vec<Change> {
    let mut changes = Vec::new();
    if view.fold().is_none() {
        changes.push(Change::Init {
            cluster: ClusterId(0),
            partitions: founding.partitions,
            spacing: founding.spacing,
            defaults: founding.defaults,
        });
    }
    for staged in view.staged() {
        if let Err(error) = check(view, staged) {
            let subject = staged.node().map(|node| format!("{node}: ")).unwrap_or_default();
            refusals.push(Note::new("impossible", format!("{subject}{error}")));
            continue;
        }
        match change(view, staged) {
            Ok(change) => changes.push(change),
            Err(node) => {
                refusals.push(Note::new("unknown_node", format!("node {node} is no longer known")));
            }
        }
    }
    changes
}

/// The error is a node that is not known.
fn change(view: &Membership, staged: &StagedChange) -> Result<Change, NodeId> {
    Ok(match staged.clone() {
        StagedChange::Join { node, zone, weight } => {
            let said = joiner(view, node)?;
            let weight = weight.unwrap_or(said.weight);
            Change::Join { joiner: Joiner { zone: zone.or(said.zone.clone()), weight, ..said } }
        }
        StagedChange::Leave { node } => Change::Leave { node, forced: false },
        StagedChange::Replace { node, with } => {
            Change::Replace { node, joiner: successor(view, node, joiner(view, with)?) }
        }
        StagedChange::ForceRemove { node, .. } => Change::Leave { node, forced: true },
        StagedChange::SetWeight { node, weight } => Change::SetWeight { node, weight },
        StagedChange::SetZone { node, zone } => Change::SetZone { node, zone },
        StagedChange::SetAddress { node, addresses } => Change::SetAddress { node, addresses },
        StagedChange::RaiseReplicas => Change::RaiseReplicas { n: RAISED_N },
    })
}

/// The node that replaces `old`. If that is its former self and is lost, it keeps the weight and
/// zone that an operator may have set.
fn successor(view: &Membership, old: NodeId, new: Joiner) -> Joiner {
    let is_lost = is_force_removed(view, old);
    match view.fold().and_then(|fold| fold.members.get(&old)) {
        Some(member) if is_lost && member.name == new.name => {
            Joiner { weight: member.weight, zone: new.zone.or_else(|| member.zone.clone()), ..new }
        }
        _ => new,
    }
}

/// A node as it describes itself.
fn joiner(view: &Membership, node: NodeId) -> Result<Joiner, NodeId> {
    let state = view.states().get(node).ok_or(node)?;
    Ok(Joiner {
        node,
        name: state.name.clone(),
        zone: state.zone.clone(),
        weight: state.weight,
        addresses: state.addresses.clone(),
        store: state.store.as_ref().map(|store| store.store_id),
    })
}

/// Hash over the parent, the changes and the acceptance of loss. It does not cover the planning
/// node: the plan may be committed at any node.
fn hash_of(view: &Membership, event: &Event) -> u64 {
    let covered = (view.version(), &event.changes, view.staged());
    let encoded = serde_json::to_vec(&covered)
        .expect("changes have string keys only and no failing serializer");
    xxh3_64(&encoded)
}

/// Changes that the fold would skip.
fn skipped(after: &Fold, id: EventId) -> Vec<Note> {
    let of_plan = after.skipped.iter().filter(|skipped| skipped.event == id);
    of_plan
        .map(|skipped| {
            Note::new("impossible", format!("change {}: {}", skipped.index + 1, skipped.reason))
        })
        .collect()
}

/// The refusal of a replacement whose spare has already joined in the same event. The fold would let
/// its member leave without a successor.
fn reused_spare(event: &Event) -> Option<Note> {
    let mut joined = BTreeSet::new();
    for change in &event.changes {
        let (Change::Join { joiner } | Change::Replace { joiner, .. }) = change else { continue };
        if !joined.insert(joiner.node) {
            let detail = format!("{} can take only one place in the ring", joiner.name);
            return Some(Note::new("impossible", detail));
        }
    }
    None
}

/// Problems that make an event impossible as a whole.
fn structural(view: &Membership, event: &Event, after: &Fold) -> Vec<Note> {
    let mut notes = Vec::new();
    if view.lacks_events() {
        let detail = "the membership history of this node was lost and is still incomplete: \
             make this change on another host";
        notes.push(Note::new("history_incomplete", detail));
    }
    if after.members.is_empty() {
        notes.push(Note::new("no_members", "no member would be left: stage a join"));
    }
    if view.history().len() >= HISTORY_EVENTS_MAX {
        notes.push(Note::new("history_full", "the membership history is full"));
    } else if !event.changes.is_empty()
        && let Err(error) = event.check()
    {
        notes.push(Note::new("impossible", error.to_string()));
    }
    if event.founds() {
        for change in &event.changes {
            if let Change::Join { joiner } = change
                && joiner.store.is_none()
            {
                let detail = format!(
                    "the storage node of {} has not reported its store to its agent yet",
                    joiner.name
                );
                notes.push(Note::new("store_unknown", detail));
            }
        }
    }
    if after.members.len() + after.former.len() >= NODES_EVER_MAX {
        notes.push(Note::new("too_many_nodes", "too many nodes have been members of this cluster"));
    }
    notes
}

fn warnings(view: &Membership, after: &Fold, diff: &RingDiff) -> Vec<Note> {
    let mut notes: Vec<Note> = Vec::new();
    let mut windows = 0_usize;
    for violation in &after.violations {
        match violation {
            ClaimViolation::NoMembers => {}
            ClaimViolation::TooFewNodes { nodes, wanted } => notes.push(Note::new(
                "too_few_nodes",
                format!("{nodes} nodes for {wanted} replicas: keys have {nodes} copies"),
            )),
            // Preference lists skip a repeated node, so their nodes are distinct anyway.
            ClaimViolation::NodeWindow { .. } => {}
            ClaimViolation::ZoneWindow { .. } => windows += 1,
            ClaimViolation::WeightCapped { node, owned, share } => notes.push(Note::new(
                "weight_capped",
                format!(
                    "{} gets {owned} partitions instead of {share}: zones or spacing \
                     allow no more",
                    after.name(*node)
                ),
            )),
            ClaimViolation::Imbalance { node, owned, share } => notes.push(Note::new(
                "imbalance",
                format!("{} gets {owned} partitions instead of {share}", after.name(*node)),
            )),
        }
    }
    if windows > 0 {
        let detail = format!(
            "{windows} partitions have several replicas in one zone, although there are enough \
             zones"
        );
        notes.push(Note::new("zones_short", detail));
    }
    let has_zones = after.members.values().any(|member| member.zone.is_some());
    if has_zones && diff.spread.zones > 1 && diff.spread.zones < u32::from(after.spacing) {
        let detail = format!("{} zones for {} replicas", diff.spread.zones, after.spacing);
        notes.push(Note::new("few_zones", detail));
    }
    let unsettled = view.moves().unsettled();
    if unsettled > 0 {
        let detail = format!("{unsettled} partitions of earlier changes are still being moved");
        notes.push(Note::new("moves_pending", detail));
    }
    if view.staged().iter().any(|change| matches!(change, StagedChange::ForceRemove { .. })) {
        notes.push(Note::new("force_remove", FORCE_REMOVE_WARNING));
    }
    notes
}

/// Partitions of any bucket that some node holds now and none would hold after the commit.
fn lost_partitions(before: &ClusterView, after: &Fold) -> Vec<PartitionId> {
    let is_lost = |partition: &PartitionId| {
        before.replication().values().any(|bucket| {
            let mut holders = bucket.placement.holdings().holders_of(*partition).peekable();
            holders.peek().is_some() && holders.all(|node| after.is_given_up(node))
        })
    };
    before.partitions().iter().filter(is_lost).collect()
}

fn data_loss_accepted(view: &Membership) -> bool {
    view.staged()
        .iter()
        .any(|change| matches!(change, StagedChange::ForceRemove { accept_data_loss: true, .. }))
}

/// The bytes of all moves; `None` if there are moves and their size is unknown.
fn bytes(view: &Membership, diff: &RingDiff) -> Option<u64> {
    let each = if diff.moves.is_empty() { 0 } else { mean_partition_bytes(view)? };
    Some(each.saturating_mul(diff.moves.len() as u64))
}

/// An estimate of the bytes of one partition from the reports of the members: their stored bytes
/// over the partitions they hold; `None` if no member reports.
fn mean_partition_bytes(view: &Membership) -> Option<u64> {
    let (mut bytes, mut held) = (0_u64, 0_u64);
    for store in view.states().iter().filter_map(|state| state.store.as_ref()) {
        if let (Some(stored), Some(holds)) = (store.bytes, &store.holds) {
            bytes = bytes.saturating_add(stored);
            held += holds.len() as u64;
        }
    }
    (held > 0).then(|| bytes.checked_div(held).unwrap_or(0))
}

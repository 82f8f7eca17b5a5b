//! The retirement of old epochs, which keeps clocks short.
//!
//! The first owner of a key proposes a marker for the epochs of a node that are over, and that have
//! not changed the key for a day. It asks every node and region for the part of its clock that the
//! marker would replace, hints included. If all owners have the same, and no other node has
//! another, it adds the marker to its own record. Repair and later writes spread it. Concurrent
//! writes belong to other epochs, so they do not get in the way.
//!
//! Everybody is asked twice. A write may be only on a fallback, which can hand it over after the
//! owners have responded, and before it does so itself. By the second pass it is at an owner.
//!
//! A region retires only its own nodes, because it knows which of them are gone. Any other node may
//! belong to a cluster that is linked later, with writes that the marker would erase.
//!
//! Invariant: every replica has all writes that a marker covers before that marker exists. The
//! settled time is no evidence for this.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::id::{ActorId, NodeId};
use crate::limits::{CLOCK_RETIRE_AGE_MS, RETIRED_NODES_MAX};
use crate::membership::cluster_view::{ClusterView, MemberStatus};
use crate::time::WallMs;
use crate::versions::apply::delete_wins::REAPER;
use crate::versions::clock::dvv::Dvv;

/// The last epoch to retire of each node in `clock` that has any.
pub fn proposal(clock: &Dvv, view: &ClusterView, now: WallMs) -> Vec<ActorId> {
    let vector = clock.vector().filter(|(_, entry)| !entry.is_marker());
    let vector = vector.map(|(actor, entry)| (actor, entry.at));
    let mut nodes: BTreeMap<NodeId, BTreeMap<u64, WallMs>> = BTreeMap::new();
    for (actor, at) in vector.chain(clock.loose().map(|run| (run.actor, run.at))) {
        let latest = nodes.entry(actor.node).or_default().entry(actor.epoch).or_default();
        *latest = at.max(*latest);
    }
    let is_old = |at: WallMs| now.since(at) > Duration::from_millis(CLOCK_RETIRE_AGE_MS);
    let last_of = |(node, mut epochs): (NodeId, BTreeMap<u64, WallMs>)| {
        let status = view.node(node).map(|info| info.status);
        if status.is_none() && node != REAPER {
            return None;
        }
        // Only a later epoch proves that an epoch is over, unless its node has left for good.
        if status != Some(MemberStatus::Removed) {
            epochs.pop_last();
        }
        let (epoch, _) = epochs.into_iter().take_while(|(_, at)| is_old(*at)).last()?;
        Some(ActorId { node, epoch })
    };
    nodes.into_iter().filter_map(last_of).take(RETIRED_NODES_MAX).collect()
}

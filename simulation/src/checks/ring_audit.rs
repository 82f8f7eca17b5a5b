//! Rules for every ring on every node, and the agreement of two nodes.

use std::collections::BTreeSet;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::view::Membership;

/// Checks that every partition has an owner and a list of as many distinct nodes as possible, in as
/// many zones as possible. A node without a zone counts as a zone of its own.
///
/// # Errors
/// A partition that breaks the rule.
pub fn placement(view: &ClusterView, n: u8) -> Result<(), String> {
    let ring = view.ring();
    let wanted = ring.nodes().len().min(usize::from(n));
    if wanted == 0 {
        return Err(format!("replica placement: ring {} has no owners at all", ring.version()));
    }
    let zones_of = |nodes: &[NodeId]| {
        let zone = |id: &NodeId| view.node(*id).and_then(|node| node.zone.clone()).ok_or(*id);
        nodes.iter().map(zone).collect::<BTreeSet<_>>().len()
    };
    let undrained = view.members().filter(|member| member.weight > 0);
    let members: Vec<NodeId> = undrained.map(|member| member.id).collect();
    let zones = zones_of(&members).min(wanted);
    for partition in ring.partitions().iter() {
        if ring.owner(partition).is_none() {
            return Err(format!(
                "replica placement: partition {} of ring {} has no owner",
                partition.0,
                ring.version()
            ));
        }
        let list = ring.preference_list(partition).primaries(n);
        let mut distinct = list.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        if distinct.len() != wanted || list.len() != wanted {
            return Err(format!(
                "replica placement: partition {} is kept on {list:?}",
                partition.0
            ));
        }
        if zones_of(list) < zones {
            return Err(format!(
                "replica placement: partition {} is kept on {list:?}, in fewer than {zones} zones",
                partition.0
            ));
        }
    }
    Ok(())
}

/// True if two agents know the same: the history (and so members and ring), every node's statement
/// about itself, and the registers.
#[must_use]
pub fn agree(one: &Membership, other: &Membership) -> bool {
    one.version() == other.version()
        && one.states().ranges() == other.states().ranges()
        && one.registers() == other.registers()
}

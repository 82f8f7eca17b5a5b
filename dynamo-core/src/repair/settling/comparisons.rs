//! The part of a worker in sweeps: it counts the comparisons that it has begun after each order.

use std::collections::BTreeSet;

use super::messages::{Order, Outcome};
use super::obstacle::Obstacle;
use super::{Step, layout};
use crate::id::NodeId;
use crate::membership::cluster_view::ClusterView;
use crate::membership::moves::Moves;
use crate::repair::merkle::exchange::{ClassPart, ExchangeEnd, ExchangeResult};
use crate::repair::merkle::partners;

/// The orders that need comparisons, each with the peers that have been compared for it. Another
/// region is the peer [`Link::as_node`](crate::membership::links::Link::as_node).
#[derive(Debug, Default)]
pub struct Comparisons {
    open: Vec<(Order, BTreeSet<NodeId>)>,
}

impl Comparisons {
    /// Takes the orders that the storage node has now.
    pub fn follow(&mut self, orders: impl IntoIterator<Item = Order>) {
        let orders: Vec<Order> = orders.into_iter().collect();
        self.open.retain(|(order, _)| orders.contains(order));
        for order in orders {
            let is_known = self.open.iter().any(|(known, _)| *known == order);
            if !is_known && order.step() != Some(Step::Hints) {
                self.open.push((order, BTreeSet::new()));
            }
        }
    }

    /// The orders that wait for a comparison with `peer`, and for which one counts that begins now.
    pub fn awaiting(&self, view: &ClusterView, peer: NodeId) -> Vec<Order> {
        let is_region = view.links().any(|link| link.as_node() == peer);
        let step = if is_region { Step::Regions } else { Step::Owners };
        let open = self.open.iter().filter(|(_, compared)| !compared.contains(&peer));
        let orders = open.map(|(order, _)| *order);
        orders.filter(|order| order.step() == Some(step) && fits(view, *order)).collect()
    }

    /// Notes that `peer` has all that this node had when `orders` were [awaiting](Self::awaiting) it.
    pub fn note_delivered(&mut self, peer: NodeId, orders: &[Order]) {
        for (_, compared) in self.open.iter_mut().filter(|(order, _)| orders.contains(order)) {
            compared.insert(peer);
        }
    }

    pub fn outcomes(&self, view: &ClusterView, me: NodeId) -> Vec<Outcome> {
        let obstacle = |order: Order, compared: &BTreeSet<NodeId>| {
            if !fits(view, order) {
                Some(Obstacle::OtherLayout(me))
            } else if order.step() == Some(Step::Regions) {
                let link = view.links().find(|link| !compared.contains(&link.as_node()))?;
                Some(Obstacle::Region { at: me, region: link.cluster })
            } else {
                let partner = partners(view, me).into_keys().find(|it| !compared.contains(it))?;
                Some(Obstacle::Owner { at: me, partner })
            }
        };
        let outcome = |(order, compared): &(Order, _)| Outcome {
            order: *order,
            obstacle: obstacle(*order, compared),
        };
        self.open.iter().map(outcome).collect()
    }
}

/// True if a worker with `view` compares all that `order` means. It leaves out moving partitions.
fn fits(view: &ClusterView, order: Order) -> bool {
    layout(view) == order.layout && Moves::of(view) == Moves::default()
}

/// True if an exchange of `parts` has given `partner` all records that `me` had in common with it when
/// the exchange began under `view`.
pub fn has_delivered(
    view: &ClusterView,
    (me, partner): (NodeId, NodeId),
    parts: &BTreeSet<ClassPart>,
    result: &ExchangeResult,
) -> bool {
    // A second pass begins only when the first has been through all differences.
    let has_passed = result.end == ExchangeEnd::Agreed
        || (result.counts.passes > 1 && result.counts.refused == 0);
    let has_same_layout = result.witness.is_some_and(|witness| {
        witness.ring == view.version() && witness.classes == Some(view.classes_hash())
    });
    has_passed
        && has_same_layout
        && partners(view, me).get(&partner).is_some_and(|common| common.is_subset(parts))
}

//! Sends requests that arrive together to the same coordinator. They then share the write to it,
//! its wake-up, and its messages to the other replicas.
//!
//! The first request of a burst chooses its coordinator by load, so bursts spread as single requests do.

use std::time::Duration;

use super::{ChoiceReason, CoordinatorOrder, NodeLoad, Purpose, first_choice};
use crate::id::NodeId;
use crate::limits::{BURST_LATENCY_FACTOR_MAX, BURST_REQUESTS_MAX, BURST_US_MAX};
use crate::requests::failure_detector::PeerState;
use crate::ring::ReplicaSets;
use crate::time::Mono;

/// The bursts of one process that further requests may join, at most one for each node.
#[derive(Debug, Default)]
pub struct Bursts(Vec<Burst>);

#[derive(Debug)]
struct Burst {
    node: NodeId,
    begun: Mono,
    requests: u32,
}

impl Burst {
    fn is_open(&self, now: Mono) -> bool {
        self.requests < BURST_REQUESTS_MAX
            && now.since(self.begun) < Duration::from_micros(BURST_US_MAX)
    }
}

impl Bursts {
    /// Moves the coordinator of an open burst to the front of `order`, if only load and chance have
    /// chosen the first. Without such a burst the request begins one.
    pub fn join(
        &mut self,
        order: &mut CoordinatorOrder,
        sets: &ReplicaSets,
        purpose: Purpose,
        load: impl Fn(NodeId) -> NodeLoad,
        now: Mono,
    ) {
        let is_free = order.reason == ChoiceReason::BetterOfTwo && purpose != Purpose::Watch;
        let Some(&first) = order.nodes.first().filter(|_| is_free) else { return };
        self.0.retain(|burst| burst.is_open(now));
        let fits = |node| {
            first_choice(sets, purpose).any(|fit| fit == node) && is_worth(load(node), load(first))
        };
        let Some(burst) = self.0.iter_mut().find(|burst| fits(burst.node)) else {
            self.0.retain(|burst| burst.node != first);
            self.0.push(Burst { node: first, begun: now, requests: 1 });
            return;
        };
        burst.requests += 1;
        order.nodes.retain(|node| *node != burst.node);
        order.nodes.insert(0, burst.node);
        order.reason = ChoiceReason::Burst;
    }
}

/// True if a request does better at the node of a burst than at its own choice. A node that has
/// answered all requests has nothing left to share.
fn is_worth(burst: NodeLoad, own: NodeLoad) -> bool {
    let is_near = burst.latency_us <= own.latency_us.saturating_mul(BURST_LATENCY_FACTOR_MAX);
    burst.state == PeerState::Up && !burst.slow && burst.in_flight > 0 && is_near
}

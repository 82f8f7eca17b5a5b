//! A live estimate of how fresh reads are (PBS). The coordinator notes when the replicas answered
//! its own requests. Every few seconds the core makes an estimate from these times.
//!
//! The estimate describes a cluster at rest. So only requests that went to the owners alone are
//! noted: none while an owner is pending, and none that a fallback coordinated.
//!
//! Not here: the model, which is [`dynamo_core::requests::freshness`].

use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::requests::freshness::{Delays, Freshness, Observed, Sample};
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::rng::OsEntropy;

use crate::metrics::FreshnessMetrics;

/// Times after the acknowledgement for which the probability is shown, in milliseconds.
pub const AFTER_MS: [u64; 8] = [0, 1, 5, 10, 50, 100, 500, 1_000];

/// Pairs of R and W for which it is shown. Pairs that overlap are left out: their probability is 1.
const QUORUMS: [(u8, u8); 4] = [(1, 1), (1, 2), (2, 1), (2, 2)];

/// The replicas that have answered one request, with the times.
#[derive(Debug)]
pub struct Answers(Vec<(NodeId, Mono)>);

impl Answers {
    /// Creates an empty list for `n` replicas.
    pub fn of(n: u8) -> Self {
        Self(Vec::with_capacity(usize::from(n)))
    }

    /// Notes a response. Only the first one of a replica counts. Returns false for later ones.
    pub fn note(&mut self, from: NodeId, at: Mono) -> bool {
        let new = !self.0.iter().any(|(node, _)| *node == from);
        if new {
            self.0.push((from, at));
        }
        new
    }

    /// Number of replicas that have responded.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The response time of each owner, the coordinator first. `None` if the request does not
    /// describe a cluster at rest.
    pub fn delays(&self, me: NodeId, replicas: &ReplicaSets, begun: Mono) -> Option<Delays> {
        if !replicas.pending.is_empty() || !replicas.owners.contains(&me) {
            return None;
        }
        let others = replicas.owners.iter().copied().filter(|owner| *owner != me);
        let at = |owner| self.0.iter().find(|(node, _)| *node == owner).map(|(_, at)| *at);
        Some(Delays::since(begun, std::iter::once(me).chain(others).map(at)))
    }
}

/// The times noted since the last estimate.
#[derive(Debug, Default)]
pub struct ResponseTimes(Mutex<Observed>);

impl ResponseTimes {
    /// Notes a finished put.
    pub fn put(&self, delays: Option<Delays>) {
        if let Some(delays) = delays {
            self.0.lock().put(delays, &mut OsEntropy);
        }
    }

    /// Notes a finished get.
    pub fn get(&self, delays: Option<Delays>) {
        if let Some(delays) = delays {
            self.0.lock().get(delays, &mut OsEntropy);
        }
    }

    /// True if too few gets were noted for `n` replicas.
    pub fn wants_gets(&self, n: u8) -> bool {
        self.0.lock().wants_gets(usize::from(n))
    }

    /// Takes the samples for an estimate, by number of replicas.
    pub(crate) fn take(&self) -> Vec<(usize, Sample)> {
        self.0.lock().take()
    }
}

/// Exports the estimate for buckets with `n` replicas.
pub(crate) fn show(n: usize, sample: &Sample, metrics: &FreshnessMetrics) {
    let (puts, gets) = (sample.puts.kept(), sample.gets.kept());
    metrics.samples(n, puts.len(), gets.len());
    for (r, w) in QUORUMS.into_iter().filter(|(r, w)| usize::from(r + w) <= n) {
        let Some(found) = Freshness::estimate(puts, gets, r, w) else { continue };
        for after in AFTER_MS {
            metrics.ratio(n, r, w, after, found.probability(Duration::from_millis(after)));
        }
        metrics.time(n, r, w, found.time_until(999));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_to_the_owners_alone_are_counted() {
        let nodes = |ids: &[u128]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
        let rest = |owners: &[u128], pending: &[u128]| ReplicaSets {
            owners: nodes(owners),
            pending: nodes(pending),
            holders: nodes(owners),
            fallbacks: Vec::new(),
        };
        let mut answers = Answers::of(3);
        for (node, at, new) in [(2, 30, true), (1, 10, true), (2, 40, false), (9, 5, true)] {
            assert_eq!(answers.note(NodeId(node), Mono(at)), new);
        }
        let wanted = Delays::since(Mono(0), [Some(Mono(30)), Some(Mono(10)), None]);
        let cases = [
            (2, rest(&[1, 2, 3], &[]), Some(wanted)),
            (2, rest(&[1, 2, 3], &[3]), None),
            (9, rest(&[1, 2, 3], &[]), None),
        ];
        for (me, replicas, wanted) in cases {
            assert_eq!(answers.delays(NodeId(me), &replicas, Mono(0)), wanted, "{me} {replicas:?}");
        }
    }
}

//! Walks of puts.

use std::collections::BTreeSet;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::limits::QUORUM_SURVIVES_FROM;
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{
    LocalFailure, Outcome, PutEffect, PutEvent, PutOp, PutPlan, ReplicaReport, Reported, WriteGoal,
};
use dynamo_core::time::Mono;

use super::{DEADLINE_MS, STEPS, World, is_open, recount};
use crate::quorum::script::at_ms;

pub(super) fn walk(seed: u64) {
    let mut world = World::new(seed);
    let n = world.n();
    let w =
        if world.rng.chance(1, 5) { WriteGoal::Any } else { WriteGoal::Count(world.count_to(n)) };
    let pw = world.perhaps(n);
    let buffered = world.rng.chance(1, 4);
    let replicas = world.replicas.clone();
    let plan = PutPlan {
        me: world.me,
        n,
        w,
        pw,
        durability: if buffered { Durability::Buffered } else { Durability::Fsync },
        stand_in: world.rng.chance(1, 2),
        is_conditional: world.rng.chance(1, 2),
        claim: None,
        replicas: &replicas,
        deadline: at_ms(DEADLINE_MS),
    };
    let started = PutOp::start(&plan, world.state(), world.hedge_delay(), world.now);
    let mut log = PutLog::new(plan);
    let mut op = match started {
        Ok((op, effects)) => {
            log.end = op.replication_deadline();
            log.note(&world, &effects);
            op
        }
        Err(failure) => {
            assert_eq!(failure.outcome, Outcome::NotApplied);
            return;
        }
    };
    for _ in 0..STEPS {
        world.wait();
        let event = log.event(&mut world);
        let has_budget = world.rng.chance(3, 4);
        let effects = op.on_event(event, |_| has_budget, world.now);
        log.note(&world, &effects);
    }
    world.now = world.now.max(at_ms(DEADLINE_MS));
    log.note(&world, &op.on_event(PutEvent::Timer, |_| true, world.now));
    assert_eq!(log.conclusions, 1, "the deadline concludes every put");
    world.now = world.now.max(log.end);
    log.note(&world, &op.on_event(PutEvent::Timer, |_| true, world.now));
    if !log.done {
        assert!(!log.minted && !log.local_failed, "only the own store is waited for so long");
        log.minted = true;
        log.note(&world, &op.on_event(PutEvent::Minted, |_| true, world.now));
    }
    assert!(log.done, "a put ends when nothing more can come of it");
    log.check_placed();
    assert!(op.on_event(PutEvent::LocalDone, |_| true, world.now).is_empty());
}

struct PutLog<'a> {
    plan: PutPlan<'a>,
    /// The deadline of its replication.
    end: Mono,
    minted: bool,
    durable: bool,
    local_failed: bool,
    conclusions: usize,
    done: bool,
    /// Receiver, and the place that it was to fill.
    sent: Vec<(NodeId, NodeId)>,
    acked: BTreeSet<NodeId>,
    hinted: BTreeSet<NodeId>,
}

impl<'a> PutLog<'a> {
    fn new(plan: PutPlan<'a>) -> Self {
        Self {
            end: plan.deadline,
            plan,
            minted: false,
            durable: false,
            local_failed: false,
            conclusions: 0,
            done: false,
            sent: Vec::new(),
            acked: BTreeSet::new(),
            hinted: BTreeSet::new(),
        }
    }

    /// A random event. Local events come in an order in which a store can report them.
    fn event(&mut self, world: &mut World) -> PutEvent {
        let from = world.node();
        let open = !self.durable && !self.local_failed && !self.done;
        match world.rng.below(10) {
            0..=2 if open && !self.minted => {
                self.minted = true;
                PutEvent::Minted
            }
            0 | 1 if open && self.minted => {
                self.durable = true;
                PutEvent::LocalDone
            }
            3 if open && world.rng.chance(1, 3) => {
                self.local_failed = true;
                PutEvent::LocalFailed(LocalFailure::Store { code: "store_failed".to_owned() })
            }
            4 | 5 if from != self.plan.me => PutEvent::Failed { from, failure: world.failure() },
            6..=8 if from != self.plan.me => {
                if !self.done && self.sent.iter().any(|(node, _)| *node == from) {
                    self.acked.insert(from);
                }
                PutEvent::Acked { from }
            }
            _ => PutEvent::Timer,
        }
    }

    fn note(&mut self, world: &World, effects: &[PutEffect]) {
        let late = world.now >= self.plan.deadline;
        for effect in effects {
            assert!(!self.done, "nothing after the end");
            match effect {
                PutEffect::WriteLocal | PutEffect::Overdue { .. } => {}
                PutEffect::SetTimer(at) => assert!(*at <= self.end),
                PutEffect::Send { node, hint_for, .. } => {
                    assert!(self.minted, "nothing is sent before the dot is minted");
                    assert!(*node != self.plan.me && !world.down.contains(node));
                    assert!(self.may_be_sent(*node), "{node} is sent it again");
                    self.acked.remove(node);
                    self.sent.push((*node, hint_for.unwrap_or(*node)));
                }
                PutEffect::KeepHint { for_node } => {
                    assert!(
                        self.minted
                            && !self.local_failed
                            && (self.durable || world.now >= self.end)
                    );
                    assert!(*for_node != self.plan.me && self.hinted.insert(*for_node));
                }
                PutEffect::Answer(outcome) => {
                    self.conclusions += 1;
                    assert!(self.minted);
                    let acked = |report: &ReplicaReport| report.reported == Reported::Acked;
                    let extra = self.durable || outcome.acks > 0;
                    assert!(self.is_enough(&outcome.replicas, acked, outcome.hinted) && extra);
                }
                PutEffect::Fail(failure) => {
                    self.conclusions += 1;
                    let applied = self.minted || late;
                    let unknown = failure.outcome == Outcome::Unknown;
                    assert_eq!(unknown, applied, "not_applied is never said of a write");
                    let counts = |report: &ReplicaReport| {
                        is_open(report) || report.reported == Reported::Acked
                    };
                    let own_copy = self.plan.w == WriteGoal::Any && !self.local_failed;
                    let possible = self.is_enough(&failure.replicas, counts, u8::MAX);
                    assert!(late || !applied || !possible || (self.is_any() && !own_copy));
                    if !late && applied && !self.local_failed {
                        let places = self.plan.replicas.write_targets();
                        let sent: Vec<NodeId> = self.sent.iter().map(|(node, _)| *node).collect();
                        world.check_suspects(&places, &failure.replicas, &sent);
                    }
                }
                PutEffect::Done => {
                    assert_eq!(self.conclusions, 1, "the end comes after the conclusion");
                    self.done = true;
                }
            }
        }
    }

    /// True if a node may be sent the put: once, and again only if it was a fallback for a node
    /// that has the put now.
    fn may_be_sent(&self, node: NodeId) -> bool {
        let has_it = |place: NodeId| place == self.plan.me || self.acked.contains(&place);
        let mut before = self.sent.iter().filter(|(other, _)| *other == node);
        before.all(|(_, place)| *place != node && has_it(*place))
    }

    fn is_any(&self) -> bool {
        self.plan.w == WriteGoal::Any
    }

    /// At most `hinted` pending owners count among the holders.
    fn is_enough(
        &self,
        reports: &[ReplicaReport],
        counts: impl Fn(&ReplicaReport) -> bool,
        hinted: u8,
    ) -> bool {
        if self.plan.pw > 0 && self.plan.replicas.holders.is_empty() {
            return false;
        }
        let (owners, holders) = (self.plan.replicas.owners.len(), &self.plan.replicas.holders);
        let is_majority = 2 * usize::from(self.plan.pw) > owners;
        let (_, with_put) = recount(holders, reports, &counts, |_| true);
        if is_majority && holders.len() > owners && 2 * (holders.len() - with_put) > owners {
            return false;
        }
        // During a move, a majority of all replicas lets the put survive the loss of a volume.
        let all = self.plan.replicas.write_targets();
        let (_, with_put) = recount(&all, reports, &counts, |_| true);
        if is_majority && owners >= QUORUM_SURVIVES_FROM.into() && 2 * with_put <= all.len() {
            return false;
        }
        let sets = self.plan.replicas.write_sets();
        let (pending, _) = recount(&self.plan.replicas.pending, reports, &counts, |_| true);
        sets.iter().enumerate().all(|(index, set)| {
            let (mut any, own) = recount(set, reports, &counts, |_| true);
            if index > 0 && !self.plan.is_conditional {
                any += pending.min(hinted.into());
            }
            let most = if index == 0 { usize::MAX } else { set.len() };
            let w = if self.is_any() { 0 } else { usize::from(self.plan.w.count()) };
            any >= w.min(most) && own >= usize::from(self.plan.pw).min(most)
        })
    }

    /// Checks every place once the put is minted. The place has the replica, a node owes it a hint,
    /// or no node can help.
    fn check_placed(&self) {
        if !self.minted || self.local_failed {
            return;
        }
        for place in self.plan.replicas.write_targets() {
            let stored = self.sent.iter().any(|(n, p)| *p == place && self.acked.contains(n));
            let placed = place == self.plan.me || stored || self.hinted.contains(&place);
            assert!(placed, "{place} is owed its replica by nobody");
        }
    }
}

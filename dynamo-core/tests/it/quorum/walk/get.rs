//! Walks of gets.

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailureKind, GetOp, GetPlan, ReplicaReply, ReplicaReport, Reported,
};
use dynamo_core::ring::Role;
use dynamo_core::time::WallMs;

use super::{DEADLINE_MS, STEPS, World, is_open, recount};
use crate::quorum::record_text;
use crate::quorum::script::at_ms;

pub(super) fn walk(seed: u64) {
    let mut world = World::new(seed);
    let n = world.n();
    let (r, pr) = (world.count_to(n), world.perhaps(n));
    let (notfound_ok, explain) = (world.rng.chance(1, 3), world.rng.chance(1, 2));
    let replicas = world.replicas.clone();
    let plan = GetPlan {
        wall: WallMs(0),
        me: world.me,
        n,
        r,
        pr,
        notfound_ok,
        reconciliation: Reconciliation::Siblings,
        all: world.rng.chance(1, 2),
        explain,
        lookup: None,
        replicas: &replicas,
        deadline: at_ms(DEADLINE_MS),
    };
    let mut log = GetLog { plan: plan.clone(), concluded: false, done: false, asked: Vec::new() };
    let mut op = match GetOp::start(&plan, world.state(), world.hedge_delay(), world.now) {
        Ok((op, effects)) => {
            log.note(&world, &effects);
            op
        }
        Err(failure) => {
            assert_eq!(failure.kind, GetFailureKind::QuorumUnavailable);
            log.check_impossible(&failure.replicas, true);
            return;
        }
    };
    for _ in 0..STEPS {
        world.wait();
        let event = get_event(&mut world);
        log.note(&world, &op.on_event(event, |_| true, world.now));
    }
    world.now = world.now.max(at_ms(DEADLINE_MS));
    log.note(&world, &op.on_event(GetEvent::Timer, |_| true, world.now));
    assert!(log.concluded && log.done, "the deadline ends every get");
    assert!(op.on_event(GetEvent::Timer, |_| true, world.now).is_empty());
}

fn get_event(world: &mut World) -> GetEvent {
    let from = world.node();
    let record = ["a", "b", "ab", "c/a", "x/ab"][usize::try_from(world.rng.below(5)).unwrap()];
    match world.rng.below(8) {
        0 => GetEvent::Timer,
        1 => GetEvent::Failed { from, failure: world.failure() },
        2 => GetEvent::Reply { from, reply: ReplicaReply::Absent { holds: false } },
        3 | 4 => GetEvent::Reply { from, reply: ReplicaReply::Absent { holds: true } },
        5 => GetEvent::Reply { from, reply: ReplicaReply::Same { holds: true } },
        _ => GetEvent::Reply {
            from,
            reply: ReplicaReply::Record { record: record_text::parse(record), holds: true },
        },
    }
}

struct GetLog<'a> {
    plan: GetPlan<'a>,
    concluded: bool,
    done: bool,
    asked: Vec<NodeId>,
}

impl GetLog<'_> {
    fn note(&mut self, world: &World, effects: &[GetEffect]) {
        for effect in effects {
            assert!(!self.done, "nothing after the end");
            match effect {
                GetEffect::Read { node, .. } => {
                    assert!(!self.asked.contains(node), "a node is asked once");
                    assert!(!world.down.contains(node), "only the reachable are asked");
                    self.asked.push(*node);
                }
                GetEffect::Answer(outcome) => {
                    self.conclude();
                    self.check_answer(
                        &outcome.replicas,
                        outcome.record.visible(WallMs(0)).is_empty(),
                    );
                    assert!(self.plan.notfound_ok || outcome.acks >= self.plan.r);
                }
                GetEffect::Fail(failure) => {
                    self.conclude();
                    let late = world.now >= self.plan.deadline;
                    assert!(late || failure.kind != GetFailureKind::Deadline);
                    if !late {
                        self.check_impossible(&failure.replicas, false);
                        world.check_suspects(&self.places(), &failure.replicas, &self.asked);
                    }
                }
                GetEffect::Repair { node, record } => {
                    assert!(self.concluded && self.asked.contains(node) && !record.is_empty());
                    assert!(self.plan.replicas.read_targets().contains(node), "primaries only");
                }
                GetEffect::Overdue { node } | GetEffect::LookUp { node, .. } => {
                    assert!(self.asked.contains(node))
                }
                GetEffect::SetTimer(at) => assert!(*at <= self.plan.deadline),
                GetEffect::Done => self.done = true,
            }
        }
    }

    fn conclude(&mut self) {
        assert!(!self.concluded, "one conclusion");
        self.concluded = true;
    }

    fn places(&self) -> Vec<NodeId> {
        let mut places = self.plan.replicas.read_targets();
        places.truncate(self.plan.replicas.owners.len());
        places
    }

    fn holds(&self, node: NodeId) -> bool {
        self.plan.replicas.holders.contains(&node)
    }

    /// The delete `x` has superseded `a` and `b`. It is later than `c`, but has not seen it.
    fn has_found_value(&self, reports: &[ReplicaReport]) -> bool {
        let has = |letter: char| {
            reports.iter().any(|report| {
                matches!(&report.reported, Reported::Record { dots, .. }
                    if dots.iter().any(|dot| dot.actor.node == NodeId(letter.into())))
            })
        };
        if has('x') {
            return has('c') && self.plan.reconciliation == Reconciliation::Siblings;
        }
        "abc".chars().any(has)
    }

    fn check_answer(&self, reports: &[ReplicaReport], is_absent: bool) {
        if !self.plan.explain || (is_absent && self.plan.notfound_ok) {
            return;
        }
        let found = self.has_found_value(reports);
        let counts = |report: &ReplicaReport| fills(report, found);
        let (any, own) = recount(&self.places(), reports, counts, |node| self.holds(node));
        let needed = self.plan.replicas.readers_needed(self.plan.r).into();
        assert!(any >= needed && own >= self.plan.pr.into());
        let confirmed = recount(&self.places(), reports, says_something, |_| true).0;
        assert!(!is_absent || confirmed >= needed, "absence is confirmed R times");
        let has_replied = |node| reports.iter().any(|r| r.node == node && is_reply(r));
        assert!(!is_absent || self.plan.replicas.is_heard(self.plan.r, has_replied));
    }

    fn check_impossible(&self, reports: &[ReplicaReport], at_start: bool) {
        let found = self.has_found_value(reports);
        let counts = |report: &ReplicaReport| is_open(report) || fills(report, found);
        let (any, own) = recount(&self.places(), reports, counts, |node| self.holds(node));
        let may_reply =
            |node| reports.iter().any(|r| r.node == node && (is_open(r) || is_reply(r)));
        let is_heard = self.plan.replicas.is_heard(self.plan.r.max(self.plan.pr), may_reply);
        let short = any < self.plan.r.into() || own < self.plan.pr.into() || !is_heard;
        assert!(short, "refused early, at the start: {at_start}, though it was possible");
    }
}

/// True if a get's reply fills its place. `found` is true if the records have a value. In that case
/// any record, and a fallback that has nothing, also counts for the sloppy quorum.
fn fills(report: &ReplicaReport, found: bool) -> bool {
    let stand_in = matches!(report.role, Role::Fallback { .. });
    let nothing = matches!(report.reported, Reported::Absent { .. });
    says_something(report) || (found && is_reply(report) && (stand_in || !nothing))
}

fn is_reply(report: &ReplicaReport) -> bool {
    matches!(report.reported, Reported::Record { .. } | Reported::Absent { .. })
}

/// True if a get's reply fills its place even if no value was found.
fn says_something(report: &ReplicaReport) -> bool {
    match report.reported {
        Reported::Record { .. } => report.holds && report.role == Role::Primary,
        Reported::Absent { holds } => holds && report.holds && report.role == Role::Primary,
        _ => false,
    }
}

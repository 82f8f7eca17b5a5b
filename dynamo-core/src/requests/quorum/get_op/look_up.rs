//! The second question of a get: whether the version that it would return is
//! void (`versions::lww::void`).
//!
//! A replica that has received that version has judged it already. One that has not may be the only one
//! in the quorum that knows a lower attempt. It is asked only if the record has a reserve, so only after a retry.

use std::time::Duration;

use super::{Answer, GetEffect, GetEvent, GetOp, ReplicaReply};
use crate::id::{NodeId, PutId};
use crate::limits::LOOKUP_WAIT_MS;
use crate::params::Reconciliation;
use crate::time::Mono;
use crate::versions::lww::void::{can_be_void, without_void};
use crate::versions::record::Sibling;

/// The questions of one get.
#[derive(Debug)]
pub(super) struct LookUps {
    /// The puts that were asked about. The last one is the subject of the open questions.
    puts: Vec<PutId>,
    waiting_for: Vec<NodeId>,
    /// The time at which the get goes on without their replies.
    until: Mono,
}

impl GetOp {
    /// Asks the replicas that lack the winner about its put. True while the response must wait.
    pub(super) fn looks_up(&mut self, now: Mono, effects: &mut Vec<GetEffect>) -> bool {
        if self.look_up_timer().is_some() {
            return true;
        }
        let Some((put, nodes)) = self.question() else { return false };
        let until =
            now.plus(Duration::from_millis(LOOKUP_WAIT_MS).min(self.deadline.since(now) / 2));
        let first = || Box::new(LookUps { puts: Vec::new(), waiting_for: Vec::new(), until });
        let look_ups = self.look_ups.get_or_insert_with(first);
        if look_ups.puts.contains(&put) || look_ups.until <= now {
            return false;
        }
        effects.extend(nodes.iter().map(|node| GetEffect::LookUp { node: *node, put }));
        look_ups.puts.push(put);
        look_ups.waiting_for = nodes;
        true
    }

    /// The put of a winner that may be void, and the other replicas that have not received it.
    fn question(&self) -> Option<(PutId, Vec<NodeId>)> {
        self.merged.retried().filter(|_| self.reconciliation == Reconciliation::Lww)?;
        let record = self.merged.clone().last_write();
        let winner = record.siblings().max_by_key(|version| version.rank())?;
        let lacks_it = |answer: &Answer| {
            self.record_of(answer).is_some_and(|held| !held.clock().covers(&winner.dot))
        };
        let others = self.participants.answers().filter(|(node, ..)| *node != self.me);
        let behind = others.filter(|(.., answer)| lacks_it(answer));
        let nodes: Vec<NodeId> = behind.map(|(node, ..)| node).collect();
        let is_open = can_be_void(winner) && !record.reserve().is_empty() && !nodes.is_empty();
        is_open.then_some((winner.put_id, nodes))
    }

    /// Stops waiting for replies that are late.
    pub(super) fn end_look_ups(&mut self, now: Mono) {
        if let Some(look_ups) = self.look_ups.as_mut().filter(|it| it.until <= now) {
            look_ups.waiting_for.clear();
        }
    }

    /// The time until which it waits for the replies to a question.
    pub(super) fn look_up_timer(&self) -> Option<Mono> {
        self.look_ups.as_ref().filter(|it| !it.waiting_for.is_empty()).map(|it| it.until)
    }

    /// Takes `event` if it is the reply to a question.
    pub(super) fn takes_look_up(&mut self, event: &GetEvent) -> bool {
        let (GetEvent::Reply { from, .. } | GetEvent::Failed { from, .. }) = event else {
            return false;
        };
        let Some(look_ups) = self.look_ups.as_mut().filter(|it| it.waiting_for.contains(from))
        else {
            return false;
        };
        look_ups.waiting_for.retain(|node| node != from);
        let subject = look_ups.puts.last().copied();
        if let GetEvent::Reply { reply: ReplicaReply::Applied { put, .. }, .. } = event {
            let known = |version: &Sibling| {
                let attempt = (Some(version.put_id) == subject).then_some(*put);
                Vec::from_iter(attempt.and_then(|it| it.stamp_as_attempt_of(version)))
            };
            self.merged = without_void(std::mem::take(&mut self.merged), known);
        }
        true
    }
}

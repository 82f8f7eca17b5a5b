//! The writes of a simulated coordinator: it performs the effects of the core's [`WriteOp`], and
//! watches them for the checks.

use crate::checks::fresh::Layout;
use crate::checks::winners::Checked;
use crate::cluster::founding::object;
use crate::cluster::network::Answer;
use crate::cluster::node::{AfterCommit, Requester};
use crate::cluster::stalls::DiskJob;
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::{Event, World, index_of};
use crate::config::Workload;
use crate::mutant::Mutant;
use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::write::{
    Now, Outranked, OwnReplica, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp, WritePlan,
    Written, quorums_overlap, reaches_owners, withdrawal_time,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::client_view::{version_set_etag, write_context};
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::lww::proposal::Round;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::{Content, Record};

/// The request that a write belongs to.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Terms {
    pub(crate) key: Key,
    pub(crate) asker: Requester,
    /// True if the sender has used the coordinator's ring.
    pub(crate) stand_in: bool,
    pub(crate) is_conditional: bool,
    pub(crate) deadline: Mono,
    /// The number of the request at which its rank is proposed.
    pub(crate) proposer: u64,
}

#[derive(Debug)]
pub(crate) struct WriteRun {
    op: WriteOp,
    terms: Terms,
    pub(crate) put: PutId,
    has_condition: bool,
    is_blind_delete: bool,
    is_plain_put: bool,
    is_first_round: bool,
    was_refused: bool,
    /// The layout with which it began.
    layout: Option<Layout>,
    /// True if a replica has told it of another attempt.
    pub(crate) has_found_attempt: bool,
    /// The result of the last read, until the put begins.
    seen: Option<Record>,
    /// What its last read has found, if that had a claim.
    pub(crate) checked: Option<Checked>,
    /// The entity tags that its condition names.
    pub(crate) tags: Vec<String>,
    /// True if another attempt had succeeded as the only winner before this one began.
    pub(crate) follows_success: bool,
    /// The time at which it stops waiting for a stalled disk.
    pub(crate) withdraw_at: Option<Mono>,
    /// The last hint kept by reference. The response depends on it.
    pub(crate) hint_ticket: Ticket,
}

/// The write that a client has stated as `command`.
pub(crate) fn write_of(
    command: PutCommand,
    condition: Option<Condition>,
    attempt: Attempt,
) -> Write {
    Write {
        id: command.put_id,
        action: command.action,
        context: command.context,
        condition,
        attempt,
        session: command.deletes.hints,
    }
}

struct Own<'w> {
    world: &'w mut World,
    at: usize,
    key: Key,
}

impl OwnReplica for Own<'_> {
    fn is_in_region(&self, _: NodeId) -> bool {
        true
    }

    fn record(&mut self) -> Record {
        self.world.load(self.at, self.key).unwrap_or_default()
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        if self.world.config.is(Mutant::PutsForgotten) {
            return work(&mut DedupCache::default());
        }
        work(self.world.cache(self.at))
    }

    fn random(&mut self) -> u64 {
        self.world.rng.next_u64()
    }
}

impl World {
    pub(crate) fn start_write(&mut self, at: usize, terms: Terms, write: Write) {
        let key = terms.key;
        let (n, r, w) = self.quorums(self.nodes[at].agent.view.as_deref(), key);
        let (pr, pw) = self.strict_quorums(at, key);
        let node = &self.nodes[at];
        let state = |peer| node.view.state(peer);
        let plan = WritePlan {
            key: object(key).position(),
            reconciliation: self.config.reconciliation,
            n,
            r,
            pr,
            w: w.max(1),
            pw,
            bucket_w: w.max(1),
            touch_interval_s: 0,
            deadline: terms.deadline,
            guard: self.expiry_guard(at, w, pw),
            settled: self.settled_time(at),
            cluster_version: match self.config.mutant {
                Some(Mutant::ChangeTakesFoundGeneration) => ClusterVersion::V0_10,
                _ => ClusterVersion::LATEST,
            },
            bucket_version: ClusterVersion::LATEST,
            has_fallbacks: !self.sets(at, key).fallbacks.is_empty(),
            delete_wins: self.delete_wins(at, key),
            reaches_owners: reaches_owners(node.id, self.sets(at, key), state),
            quorums_overlap: quorums_overlap(
                node.id,
                self.sets(at, key),
                w.max(1),
                w.max(1),
                state,
            ),
        };
        let (state, put_plan) = (|peer| node.view.state(peer), self.put_plan(at, terms));
        let withdraw_at =
            withdrawal_time(write.attempt, &put_plan, plan.delete_wins, state, self.now);
        let (put, has_condition) = (write.id, write.condition.is_some());
        let is_first_round = write.attempt.proposal.is_some_and(|it| it.round == Round::First);
        if let Some(entry) = self.history.puts.get_mut(&put) {
            entry.attempts += 1;
        }
        let is_blind_delete = write.action == Action::Delete && write.context.is_none();
        let is_plain_put = matches!(write.action, Action::Put(_));
        let tags = match &write.condition {
            Some(Condition::Matches(tags)) => tags.clone(),
            _ => Vec::new(),
        };
        let (id, now) = (self.number(), self.now_at(at));
        self.protect_write(at, key, id);
        let (op, effect) = WriteOp::start(write, plan, &mut Own { world: self, at, key }, now);
        let run = WriteRun {
            op,
            terms,
            put,
            has_condition,
            is_blind_delete,
            is_plain_put,
            is_first_round,
            was_refused: false,
            layout: self.known_layout(at, key),
            has_found_attempt: false,
            seen: None,
            checked: None,
            tags,
            follows_success: self.history.puts.get(&put).is_some_and(|it| it.won.is_some()),
            withdraw_at,
            hint_ticket: 0,
        };
        self.perform_write(at, id, run, effect);
    }

    pub(crate) fn write_event(&mut self, at: usize, id: u64, mut event: WriteEvent) {
        let Some(mut run) = self.nodes[at].writes.remove(&id) else { return };
        match &mut event {
            WriteEvent::Read(Ok(read)) => {
                run.seen = Some(read.record.clone());
                run.checked = Checked::of(read, |node| self.nodes[index_of(node)].generation);
                if self.config.is(Mutant::LapsedStampIgnored) {
                    read.grants
                        .iter_mut()
                        .filter(|it| it.has_majority)
                        .for_each(|it| it.lapsed.0 = 0);
                }
                run.has_found_attempt |= !read.applied.is_empty();
                if read.fallbacks > 0 {
                    self.covered("read of a write used a fallback");
                }
                if self.config.is(Mutant::ReadFallbacksUncounted) {
                    read.fallbacks = 0;
                }
            }
            WriteEvent::Put(Err(_)) => run.was_refused = true,
            _ => {}
        }
        let (key, now) = (run.terms.key, self.now_at(at));
        let effect = run.op.on_event(event, &mut Own { world: self, at, key }, now);
        let effect = self.outranked_when_stored(&run, &effect).unwrap_or(effect);
        self.perform_write(at, id, run, effect);
    }

    /// The report that [`Mutant::StoredPutOutranked`] sends instead of an acknowledgement.
    fn outranked_when_stored(&self, run: &WriteRun, effect: &WriteEffect) -> Option<WriteEffect> {
        let WriteEffect::Respond(Ok(written)) = effect else { return None };
        if !(self.config.is(Mutant::StoredPutOutranked) && run.is_plain_put && run.is_first_round) {
            return None;
        }
        let rank = self.nodes.iter().map(|node| node.store.peek(run.terms.key).rank()).max()?;
        let report = Outranked { rank, hinted: written.outcome.hinted, context: None };
        let failure = WriteFailure::Outranked(report);
        (rank > written.minted.delta.rank()).then_some(WriteEffect::Respond(Err(failure)))
    }

    /// Ends a write that is not applied, instead of passing it its next event.
    pub(crate) fn fail_write(&mut self, at: usize, id: u64, failure: WriteFailure) {
        let Some(mut run) = self.nodes[at].writes.remove(&id) else { return };
        let effect = run.op.fail(failure);
        self.perform_write(at, id, run, effect);
    }

    /// The property `delete_wins` of the key's bucket, as the host `at` knows it.
    pub(crate) fn delete_wins(&self, at: usize, key: Key) -> bool {
        match self.config.workload {
            Workload::Racing => {
                self.config.reconciliation == Reconciliation::Lww
                    && self.config.seed.is_multiple_of(3)
            }
            Workload::AllWrites => self.switched_delete_wins(at),
            _ => self.config.delete_wins(key),
        }
    }

    fn now_at(&self, at: usize) -> Now {
        Now { mono: self.now, wall: self.wall(at) }
    }

    fn perform_write(&mut self, at: usize, id: u64, mut run: WriteRun, effect: WriteEffect) {
        self.watch_write(at, &mut run, &effect);
        self.watch_winners(&run, &effect);
        if let Some(release) = run.op.take_release() {
            self.release_claim(at, run.terms.key, release);
        }
        let (terms, hint_ticket) = (run.terms, run.hint_ticket);
        let Terms { key, asker, deadline, .. } = terms;
        let reads_too_few = run.is_blind_delete && self.config.is(Mutant::DeleteReadsTooFew);
        if !matches!(effect, WriteEffect::Respond(_)) {
            self.nodes[at].writes.insert(id, run);
        }
        match effect {
            WriteEffect::Read(mut needs) => {
                if reads_too_few {
                    (needs.r, needs.notfound_ok, needs.explain) = (self.config.w, true, false);
                }
                self.start_get(at, asker, key, deadline, Some((id, needs)));
            }
            WriteEffect::Merge { record, .. } => {
                self.submit(at, DiskJob::Merge { write: id, key, record });
            }
            WriteEffect::Pause(pause) => {
                let generation = self.nodes[at].generation;
                self.after(pause, Event::WritePause { node: at, generation, write: id });
            }
            WriteEffect::Put(command) => {
                let command = self.unchecked(command);
                self.start_put(at, id, terms, command);
            }
            WriteEffect::Respond(Err(WriteFailure::DoubtedClock)) => self.refuse_expiry(at, asker),
            WriteEffect::Respond(Ok(written)) => self.acknowledge(at, asker, &written, hint_ticket),
            WriteEffect::Respond(Err(WriteFailure::Outranked(report))) => {
                self.answer(at, asker, Answer::Outranked(report));
            }
            WriteEffect::Respond(Err(failure)) => {
                let answer = if failure.is_not_owner() {
                    Answer::NotOwner(self.nodes[at].agent.version())
                } else if failure.is_unwritable() {
                    Answer::Unwritable
                } else if failure.may_differ_elsewhere() {
                    Answer::Unable(failure.outcome())
                } else {
                    Answer::Refused(failure.outcome())
                };
                self.answer(at, asker, answer);
            }
        }
    }

    /// Records the behaviours that a write has reached, and checks the read of a delete.
    fn watch_write(&mut self, at: usize, run: &mut WriteRun, effect: &WriteEffect) {
        match effect {
            WriteEffect::Read(_) if run.was_refused && !run.is_plain_put => {
                self.covered("change asked the other replicas")
            }
            WriteEffect::Merge { record, .. } if run.is_plain_put => {
                let local = Own { world: self, at, key: run.terms.key }.record();
                if record.generation() > local.generation() {
                    self.covered("login found a logout that its coordinator had missed");
                }
            }
            WriteEffect::Respond(Err(WriteFailure::Outranked(_))) => {
                self.covered("proposal outranked");
                if !self.sets(at, run.terms.key).is_at_rest() {
                    self.covered("proposal outranked during a move");
                }
            }
            WriteEffect::Put(command) => {
                let Some(seen) = run.seen.take() else { return };
                if run.has_condition {
                    self.covered("condition held");
                }
                if command.action.is_edit() {
                    self.covered("edit read first");
                }
                if run.is_blind_delete {
                    let has_tombstone =
                        command.context.is_some() || command.reconciliation == Reconciliation::Lww;
                    self.note_delete(at, run.terms.key, run.put, &seen, has_tombstone);
                }
            }
            WriteEffect::Respond(Ok(written)) => {
                let is_outdated = !self.is_up_to_date(at, run.terms.key, run.layout);
                let Some(put) = self.history.puts.get_mut(&run.put) else { return };
                put.has_outdated_ring |= is_outdated;
                put.has_found_nothing |= written.minted.dot == AppliedPut::nothing_to_delete().dot;
            }
            WriteEffect::Respond(Err(WriteFailure::Condition { .. })) => {
                self.covered("condition failed")
            }
            _ => {}
        }
    }

    /// Answers once the hints by reference behind the response are durable too. Otherwise the copy
    /// of a coordinator that is no primary might never be delivered.
    fn acknowledge(&mut self, at: usize, asker: Requester, written: &Written, hint: Ticket) {
        let context = write_context(written.context.as_ref(), &written.minted, self.nodes[at].id);
        let etag = version_set_etag(&written.minted.record, self.wall(at));
        let own = written.minted.record.sibling(&written.minted.dot);
        let omits_tombstone = written.minted.replayed
            && own.is_some_and(|own| {
                own.content == Content::Tombstone && !context.clock.covers(&own.dot)
            });
        let is_hinted = written.outcome.hinted > 0;
        self.covered("write acknowledged");
        let answer = Answer::Stored { context, etag, is_hinted, omits_tombstone };
        if self.config.is(Mutant::ResponseBeforeHint) || self.config.is(Mutant::AckBeforeStore) {
            return self.answer(at, asker, answer);
        }
        self.when_durable(at, hint, AfterCommit::Answer { asker, answer });
    }
}

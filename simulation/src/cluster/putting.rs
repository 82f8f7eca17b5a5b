//! The coordinator of a simulated node: it performs the effects of puts.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::checks::order::MadeVersion;
use crate::cluster::claims::claiming;
use crate::cluster::founding::object;
use crate::cluster::network::Request;
use crate::cluster::node::{AfterCommit, Purpose, PutRun};
use crate::cluster::serve::shown;
use crate::cluster::stalls::DiskJob;
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::{Event, World};
use crate::cluster::writing::Terms;
use crate::mutant::Mutant;
use crate::workloads::sizes::weightless;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::requests::quorum::{LocalFailure, PutEffect, PutEvent, PutOp, PutPlan, WriteGoal};
use dynamo_core::requests::write::{STORE_DEADLINE, WriteEvent};
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::minting::{Epochs, apply_put};
use dynamo_core::versions::apply::put::{Minted, PutRefusal};
use dynamo_core::versions::claims::ClaimStep;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;

struct EpochsOf<'w> {
    world: &'w mut World,
    at: usize,
}

impl Epochs for EpochsOf<'_> {
    type Error = PutRefusal;

    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, PutRefusal> {
        Ok(mint(&mut self.world.nodes[self.at].actor))
    }

    fn on_loss(&mut self, seen: u64, _: Option<&Dvv>) {
        self.world.end_epoch(self.at, seen, "epoch ended: a context shows a lost dot");
    }
}

impl World {
    pub(crate) fn put_plan(&self, at: usize, terms: Terms) -> PutPlan<'_> {
        let (n, _, w) = self.quorums(self.nodes[at].agent.view.as_deref(), terms.key);
        PutPlan {
            me: self.nodes[at].id,
            n,
            w: if w == 0 { WriteGoal::Any } else { WriteGoal::Count(w) },
            pw: self.strict_quorums(at, terms.key).1,
            durability: self.config.durability,
            stand_in: terms.stand_in,
            is_conditional: match self.config.mutant {
                Some(Mutant::NewDiskNeverStandsIn) => true,
                Some(Mutant::ConditionTrustsNewDisk) => false,
                _ => terms.is_conditional,
            },
            claim: None,
            replicas: self.sets(at, terms.key),
            deadline: terms.deadline,
        }
    }

    pub(crate) fn start_put(&mut self, at: usize, write: u64, terms: Terms, command: PutCommand) {
        let key = terms.key;
        let (_, _, w) = self.quorums(self.nodes[at].agent.view.as_deref(), key);
        self.note_put_case(at, key, w);
        let node = &self.nodes[at];
        let plan = PutPlan { claim: command.claim.as_deref(), ..self.put_plan(at, terms) };
        let (state, hedge_delay) =
            (|peer| node.view.state(peer), |peer| node.view.hedge_delay(peer));
        match PutOp::start(&plan, state, hedge_delay, self.now) {
            Err(failure) => self.write_event(at, write, WriteEvent::Put(Err(failure))),
            Ok((op, effects)) => {
                let sets = self.sets(at, key);
                if sets.fallbacks.contains(&node.id) {
                    self.covered("fallback coordinates");
                } else if !sets.pending.is_empty() {
                    self.covered("two active sets");
                }
                let id = self.number();
                let run = PutRun { op, key, command, terms, write, timer: None, minted: None };
                self.drive_put(at, id, run, effects);
            }
        }
    }

    pub(crate) fn put_event(&mut self, at: usize, id: u64, event: PutEvent) {
        let Some(mut run) = self.nodes[at].puts.remove(&id) else { return };
        let effects = self.advance_put(at, &mut run, event);
        self.drive_put(at, id, run, effects);
    }

    fn advance_put(&mut self, at: usize, run: &mut PutRun, event: PutEvent) -> Vec<PutEffect> {
        if event == PutEvent::LocalDone
            && let Some(report) = self.own_owners(at, run.key)
        {
            run.op.on_event(PutEvent::Owners(report), |_| false, self.now);
        }
        if let Some(claim) = run.command.claim.as_ref().filter(|_| event == PutEvent::LocalDone)
            && !self.end_claim(at, run.key, claim.id)
        {
            let from = self.nodes[at].id;
            run.op.on_event(PutEvent::Overtaken { from }, |_| false, self.now);
        }
        run.op.on_event(event, self.nodes[at].may_bypass(self.now), self.now)
    }

    pub(crate) fn put_timer(&mut self, at: usize, id: u64, due: Mono) {
        if self.nodes[at].puts.get(&id).is_some_and(|run| run.timer == Some(due)) {
            self.put_event(at, id, PutEvent::Timer);
        }
    }

    pub(crate) fn drive_put(
        &mut self,
        at: usize,
        id: u64,
        mut run: PutRun,
        effects: Vec<PutEffect>,
    ) {
        let (me, now, key) = (self.nodes[at].id, self.now, run.key);
        let mut effects = VecDeque::from(effects);
        let mut waiting = None;
        while let Some(effect) = effects.pop_front() {
            match effect {
                PutEffect::WriteLocal if self.is_stalled(at) => {
                    waiting = Some(DiskJob::Put { write: run.write, put: id });
                }
                PutEffect::WriteLocal => effects.extend(self.write_local(at, id, &mut run)),
                PutEffect::Send { node, hint_for, durability } => {
                    let Some(minted) = &run.minted else {
                        self.violate("a put is sent before it was minted".to_owned());
                        return;
                    };
                    let record = minted.delta.clone();
                    let mut merge = self.merge_request(at, key, record, hint_for, durability);
                    merge.puts = self.forwarded_ids(at, &run, hint_for.unwrap_or(node));
                    let step = run.command.claim.as_ref().map(|claim| ClaimStep::End(claim.id));
                    self.call(at, node, claiming(Request::Merge(merge), step), Purpose::Put(id));
                }
                PutEffect::KeepHint { .. }
                    if run.minted.as_ref().is_some_and(|m| m.delta.is_empty()) => {}
                PutEffect::KeepHint { for_node } => {
                    let ticket = self.keep_reference(at, for_node, key);
                    if let Some(write) = self.nodes[at].writes.get_mut(&run.write) {
                        write.hint_ticket = ticket;
                    }
                }
                PutEffect::Answer(outcome) => {
                    let Some(minted) = run.minted.clone() else {
                        return self
                            .violate("a put is acknowledged before it was minted".to_owned());
                    };
                    if run.command.claim.is_some() {
                        let (put, is_hinted) = (run.command.put_id, outcome.hinted > 0);
                        self.cache(at).note_success(object(key).position(), put, is_hinted);
                    }
                    self.write_event(at, run.write, WriteEvent::Put(Ok((outcome, minted))));
                }
                PutEffect::Fail(failure) => {
                    self.write_event(at, run.write, WriteEvent::Put(Err(failure)))
                }
                PutEffect::Overdue { node } => self.nodes[at].view.on_overdue(node, now),
                PutEffect::SetTimer(due) => {
                    run.timer = Some(due);
                    let generation = self.nodes[at].generation;
                    self.at(due, Event::PutTimer { node: at, generation, op: id, at: due });
                }
                PutEffect::Done => return,
            }
        }
        debug_assert_eq!(me, self.nodes[at].id);
        self.nodes[at].puts.insert(id, run);
        if let Some(job) = waiting {
            self.submit(at, job);
        }
    }

    fn write_local(&mut self, at: usize, id: u64, run: &mut PutRun) -> Vec<PutEffect> {
        let base = self.nodes[at].store.peek(run.key);
        let knows_attempt = self.knows_another_attempt(at, run);
        let applied = if self.now < run.terms.deadline {
            self.coordinate(at, run.key, &run.command)
        } else {
            Err(LocalFailure::Store { code: STORE_DEADLINE.to_owned() })
        };
        let (minted, ticket) = match applied {
            Ok(applied) => applied,
            Err(failure) => return self.advance_put(at, run, PutEvent::LocalFailed(failure)),
        };
        if knows_attempt && !minted.replayed {
            self.history
                .puts
                .entry(run.command.put_id)
                .and_modify(|it| it.is_made_knowingly = true);
        }
        self.note_for_order(run, base, &minted);
        self.note_claimed(at, run, &minted);
        run.minted = Some(Arc::new(minted));
        let mut effects = self.advance_put(at, run, PutEvent::Minted);
        let early = self.config.is(Mutant::AckBeforeStore)
            || self.config.durability == Durability::Buffered;
        if early || ticket <= self.nodes[at].durable {
            effects.extend(self.advance_put(at, run, PutEvent::LocalDone));
        } else {
            self.nodes[at].waiting.push((ticket, AfterCommit::LocalDone(id)));
        }
        effects
    }

    /// True if the coordinator `at`, or a replica that it has read, remembers the put.
    fn knows_another_attempt(&self, at: usize, run: &PutRun) -> bool {
        let node = &self.nodes[at];
        let remembered = node.memory.of(object(run.key).position());
        remembered.get(run.command.put_id, node.store.peek(run.key).clock()).is_some()
            || node.writes.get(&run.write).is_some_and(|write| write.has_found_attempt)
    }

    fn note_for_order(&mut self, run: &PutRun, base: Record, minted: &Minted) {
        let Some(entry) = self.history.puts.get_mut(&run.command.put_id) else { return };
        if self.config.reconciliation == Reconciliation::Siblings || minted.replayed {
            return;
        }
        let is_edit = run.command.action.is_edit();
        let delta = minted.delta.clone();
        let proposer = run.terms.proposer;
        entry.versions.push(MadeVersion { at: self.now, proposer, is_edit, base, delta });
    }

    /// Applies a put to the local store. Ends the epoch first if that is necessary.
    pub(crate) fn coordinate(
        &mut self,
        at: usize,
        key: Key,
        command: &PutCommand,
    ) -> Result<(Minted, Ticket), LocalFailure> {
        let unreadable = |()| LocalFailure::Store { code: "corrupt".to_owned() };
        let local = self.load(at, key).map_err(unreadable)?;
        let now = (self.now, self.wall(at));
        let restamped =
            self.restamped(at, &local, command).or_else(|| self.misranked(&local, command));
        let restamped = restamped.or_else(|| self.without_names(command));
        let command = restamped.as_ref().unwrap_or(command);
        let light = self.config.is(Mutant::RecordBytesUnbounded).then(|| weightless(&local));
        let seen = (object(key).position(), light.as_ref().unwrap_or(&local));
        let mut cache = std::mem::take(self.cache(at));
        let outcome = apply_put(seen, command, &mut EpochsOf { world: self, at }, &mut cache, now);
        if !self.config.is(Mutant::PutsForgotten) {
            self.nodes[at].memory = cache;
        }
        let mut minted = outcome.map_err(|refusal| {
            if let PutRefusal::TooManySiblings { .. } = refusal {
                self.covered("too many siblings");
            }
            LocalFailure::Refused(refusal)
        })?;
        if light.is_some() {
            minted.record = local.sync(&minted.delta);
        }
        if minted.replayed {
            self.covered("put replayed");
            self.commit_ids(at);
            return Ok((minted, self.nodes[at].store.last_ticket()));
        }
        self.demand_once(key, command.put_id, minted.dot);
        self.demand_size(key, &local, &minted.record);
        self.note_minted(command, &minted);
        self.note_misdated(at, &local);
        self.note_misdated(at, &minted.delta);
        self.log_write(at, key, &minted);
        self.note_touch_case(command, &minted);
        if self.config.edits() {
            self.note_version(key, command, &local, &minted);
        }
        if local.is_empty() && self.reaped.contains_key(&key) {
            self.covered("put made anew after the reap");
        } else if !self.reaped.contains_key(&key)
            && minted.dot.counter > local.clock().highest(minted.dot.actor) + 1
        {
            self.covered("first dot follows the reaped counters of another key");
        }
        let context = command.context.as_ref();
        let noted = self.audit.minted(key, command.put_id, &minted, &local, context);
        self.demand(noted);
        self.demand(self.audit.record(key, &minted.record));
        self.note(|| format!("node {at} key {key}: put makes {}", shown(&minted.record)));
        self.demand_bound(key, &minted.record);
        let ticket = self.nodes[at].store.put(key, minted.record.clone());
        self.commit_ids(at);
        self.note_in_feed(at, key);
        self.flush_soon(at, ticket, self.config.durability);
        self.wake_later(at, key, ticket, false);
        Ok((minted, ticket))
    }

    fn note_minted(&mut self, command: &PutCommand, minted: &Minted) {
        let stamp = minted.delta.sibling(&minted.dot).map(|sibling| sibling.stamp);
        let Some(entry) = self.history.puts.get_mut(&command.put_id) else { return };
        entry.minted += 1;
        entry.last_minted = self.now;
        if let Some(stamp) = stamp {
            entry.stamps = (entry.stamps.0.min(stamp), entry.stamps.1.max(stamp));
        }
        if entry.minted > 1 {
            self.covered("retry made a second version");
        }
    }
}

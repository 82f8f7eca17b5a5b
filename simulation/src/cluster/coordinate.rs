//! The coordinator of a simulated node: it performs the effects of gets.

use std::collections::VecDeque;

use crate::cluster::claims::claiming;
use crate::cluster::founding::object;
use crate::cluster::network::{Answer, Request};
use crate::cluster::node::{GetRun, Purpose, Requester};
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World};
use crate::mutant::Mutant;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailure, GetFailureKind, GetOp, GetOutcome, GetPlan, Outcome,
    ReplicaFailure,
};
use dynamo_core::requests::write::{ReadNeeds, WriteEvent};
use dynamo_core::time::Mono;
use dynamo_core::versions::claims::{ClaimReply, ClaimStep, Grant};
use dynamo_core::versions::client_view::version_set_etag;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::idempotency::cache::AppliedPut;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

impl World {
    pub(crate) fn start_get(
        &mut self,
        at: usize,
        asker: Requester,
        key: Key,
        deadline: Mono,
        write: Option<(u64, ReadNeeds)>,
    ) {
        let of_poll = self.needs_of_poll(asker, at, key).or(self.needs_of_lister(asker, key));
        let is_promised = of_poll.is_none() && self.is_promised(at, key);
        let is_everywhere = is_promised || self.is_everywhere(key);
        let living = if self.is_everywhere(key) { self.living(key) } else { Vec::new() };
        let (n, r, _) = self.quorums(self.nodes[at].agent.view.as_deref(), key);
        let replicas = self.read_sets(at, key);
        if is_promised {
            self.covered("read of a key that must not be absent");
        }
        if replicas.readers_needed(r) < r {
            self.covered("read with fewer holders than its quorum");
        }
        let node = &self.nodes[at];
        let (pr, _) = self.strict_quorums(at, key);
        let notfound_ok = self.trusts_own_tombstone(at, key);
        let r = if self.config.is(Mutant::ReadQuorumTooSmall) { 1 } else { r };
        let of_client = ReadNeeds { r, pr, notfound_ok, explain: false, lookup: None };
        let needs = write.map_or(of_poll.unwrap_or(of_client), |(_, needs)| needs);
        let plan = GetPlan {
            me: node.id,
            n,
            r: needs.r,
            pr: needs.pr,
            notfound_ok: needs.notfound_ok,
            reconciliation: self.config.reconciliation,
            // All gets of a quarter of the runs ask all replicas.
            all: needs.lookup.is_none() && self.config.seed.is_multiple_of(4),
            lookup: needs.lookup,
            explain: needs.explain,
            replicas: &replicas,
            deadline,
            wall: self.wall(at),
        };
        let (state, hedge_delay) =
            (|peer| node.view.state(peer), |peer| node.view.hedge_delay(peer));
        match GetOp::start(&plan, state, hedge_delay, self.now) {
            Err(failure) => self.get_failed(at, asker, write, failure),
            Ok((op, effects)) => {
                if !self.sets(at, key).pending.is_empty() {
                    self.covered("read with a pending owner");
                }
                let (id, began) = (self.number(), self.now);
                let layout_at_rest =
                    if self.sets(at, key).is_at_rest() { self.known_layout(at, key) } else { None };
                let run = GetRun {
                    op,
                    key,
                    asker,
                    timer: None,
                    began,
                    is_everywhere,
                    guard: self.expiry_guard(at, needs.r, needs.pr),
                    living,
                    layout_at_rest,
                    write,
                };
                self.drive_get(at, id, run, effects);
            }
        }
    }

    pub(crate) fn get_event(&mut self, at: usize, id: u64, event: GetEvent) {
        let Some(mut run) = self.nodes[at].gets.remove(&id) else { return };
        let now = self.now;
        let effects = run.op.on_event(event, self.nodes[at].may_bypass(now), now);
        self.drive_get(at, id, run, effects);
    }

    pub(crate) fn get_timer(&mut self, at: usize, id: u64, due: Mono) {
        if self.nodes[at].gets.get(&id).is_some_and(|run| run.timer == Some(due)) {
            self.get_event(at, id, GetEvent::Timer);
        }
    }

    pub(crate) fn drive_get(
        &mut self,
        at: usize,
        id: u64,
        mut run: GetRun,
        effects: Vec<GetEffect>,
    ) {
        let (me, now, key) = (self.nodes[at].id, self.now, run.key);
        let mut effects = VecDeque::from(effects);
        while let Some(effect) = effects.pop_front() {
            match effect {
                GetEffect::Read { node, .. } if node == me => {
                    let event = self.read_local(at, &mut run);
                    effects.extend(run.op.on_event(event, self.nodes[at].may_bypass(now), now));
                }
                GetEffect::Read { node, unless } => self.read_peer(at, id, &mut run, node, unless),
                GetEffect::LookUp { node, put } => self.look_up(at, id, (node, key), put),
                GetEffect::Answer(outcome) => {
                    let puts = self.nodes[at].memory.of(object(key).position());
                    let notfound_ok = run.write.is_some_and(|(_, needs)| needs.notfound_ok);
                    let rules = (self.config.reconciliation, notfound_ok);
                    let outcome = match outcome.reconciled(rules, puts, self.wall(at)) {
                        Ok(outcome) => outcome,
                        Err(failure) => {
                            self.covered("superseded duplicate on a fallback confirmed no absence");
                            effects.push_front(GetEffect::Fail(failure));
                            continue;
                        }
                    };
                    if run.write.is_none() && run.guard.refuses_record(&outcome.record) {
                        self.refuse_expiry(at, run.asker);
                        continue;
                    }
                    if !outcome.applied.contains(&AppliedPut::nothing_to_delete()) {
                        self.demand_present(at, &run, &outcome.record);
                    }
                    self.demand(self.audit.record(key, &outcome.record));
                    if self.waits_on(at, run.asker, &outcome.record) {
                        continue;
                    }
                    if let Some((write, _)) = run.write {
                        self.write_event(at, write, WriteEvent::Read(Ok(outcome)));
                        continue;
                    }
                    self.show(at, &run, &outcome);
                }
                GetEffect::Fail(failure) => {
                    if failure.kind == GetFailureKind::AbsenceUnconfirmed {
                        self.covered("absence unconfirmed");
                    }
                    self.get_failed(at, run.asker, run.write, failure);
                }
                GetEffect::Repair { node, record } => {
                    self.covered("read repair");
                    self.demand(self.audit.record(key, &record));
                    if node == me {
                        self.merge(at, key, &record, Durability::Fsync);
                    } else {
                        let merge = self.copy_request(at, key, record);
                        self.call(at, node, Request::Merge(merge), Purpose::Repair);
                    }
                }
                GetEffect::Overdue { node } => self.nodes[at].view.on_overdue(node, now),
                GetEffect::SetTimer(due) => {
                    run.timer = Some(due);
                    let generation = self.nodes[at].generation;
                    self.at(due, Event::GetTimer { node: at, generation, op: id, at: due });
                }
                GetEffect::Done => return,
            }
        }
        self.nodes[at].gets.insert(id, run);
    }

    fn read_peer(
        &mut self,
        at: usize,
        id: u64,
        run: &mut GetRun,
        node: NodeId,
        unless: Option<RecordDigest>,
    ) {
        let lookup = run.write.and_then(|(_, needs)| needs.lookup);
        let read = Request::Read { key: run.key, unless, put: lookup.map(|it| it.put) };
        let mut claim = lookup.and_then(|it| it.claim);
        if claim.take_if(|_| self.is_left_unclaimed(at, run.key, node)).is_some() {
            let reply = ClaimReply { grant: Grant::Unwritable, ..ClaimReply::default() };
            run.op.on_event(GetEvent::Claim { from: node, reply }, |_| false, self.now);
        }
        self.call(at, node, claiming(read, claim.map(ClaimStep::Take)), Purpose::Get(id));
    }

    fn look_up(&mut self, at: usize, id: u64, (node, key): (NodeId, Key), put: PutId) {
        self.covered("read asked about a put");
        self.call(at, node, Request::Read { key, unless: None, put: Some(put) }, Purpose::Get(id));
    }

    fn read_local(&mut self, at: usize, run: &mut GetRun) -> GetEvent {
        if let Some(report) = self.own_owners(at, run.key) {
            run.op.on_event(GetEvent::Owners(report), |_| false, self.now);
        }
        let (from, failure) = (self.nodes[at].id, ReplicaFailure::Refused("corrupt".to_owned()));
        let lookup = run.write.and_then(|(_, needs)| needs.lookup);
        if let Some((claim, put)) = lookup.and_then(|it| Some((it.claim?, it.put))) {
            let reply = self.take_claim(at, run.key, claim, put);
            run.op.on_event(GetEvent::Claim { from, reply }, |_| false, self.now);
        }
        match self.read(at, run.key, None, None) {
            Ok(reply) => GetEvent::Reply { from, reply },
            Err(()) => GetEvent::Failed { from, failure },
        }
    }

    fn get_failed(
        &mut self,
        at: usize,
        asker: Requester,
        write: Option<(u64, ReadNeeds)>,
        failure: GetFailure,
    ) {
        match (write, failure.kind) {
            (Some((write, _)), _) => self.write_event(at, write, WriteEvent::Read(Err(failure))),
            (None, GetFailureKind::Deadline) => {
                self.answer(at, asker, Answer::Refused(Outcome::NotApplied))
            }
            (None, _) => self.answer(at, asker, Answer::Unable(Outcome::NotApplied)),
        }
    }

    /// Checks that a get does not call a living key absent or deleted.
    fn demand_present(&mut self, at: usize, run: &GetRun, record: &Record) {
        // A condition is checked against the versions that the quorum knows. It needs no confirmed
        // absence.
        if run.write.is_some_and(|(_, needs)| needs.notfound_ok) {
            return;
        }
        let key = run.key;
        let is_stale =
            !run.living.is_empty() && !run.living.iter().any(|dot| record.clock().covers(dot));
        if record.is_empty() && run.is_everywhere {
            self.violate(format!(
                "replica completeness: node {at} answers that key {key} is absent, and everyone \
                 had it or its write was acknowledged"
            ));
        } else if is_stale && record.is_deleted(self.wall(at)) {
            let what = format!(
                "replica completeness: node {at} answers that key {key} is deleted, and everyone \
                 had a value that the delete has not seen"
            );
            self.violate(what);
        }
    }

    /// The bug of [`Mutant::FallbackConfirmsDelete`].
    fn trusts_own_tombstone(&self, at: usize, key: Key) -> bool {
        self.config.is(Mutant::FallbackConfirmsDelete)
            && self.nodes[at].store.copies(key).any(|copy| copy.is_deleted(self.wall(at)))
    }

    /// Gives a client the response to its get.
    fn show(&mut self, at: usize, run: &GetRun, outcome: &GetOutcome) {
        let client = run.asker.client;
        if self.consumer_at(client).is_some() || self.lister_at(client).is_some() {
            return self.send_entry(at, run.asker, outcome);
        }
        let versions = if self.config.has_crdts() {
            // A join is the version of no put.
            vec![(PutId(0), self.value_at(at, run.key, &outcome.record))]
        } else {
            self.versions_written(&outcome.record)
        };
        self.check_strict_read(run, &outcome.record);
        self.check_fresh_read(at, run, outcome);
        let answer = Answer::Got {
            versions,
            etag: version_set_etag(&outcome.record, self.wall(at)),
            context: read_context(&outcome.record, outcome.fastest),
            primaries: outcome.primaries,
            began: run.began,
        };
        self.answer(at, run.asker, answer);
    }
}

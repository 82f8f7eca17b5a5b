//! The requests of clients in one region. A coordinator performs the effects of the core's
//! [`GetOp`], [`WriteOp`] and [`PutOp`], and every call returns at once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{HEDGE_DELAY_MS_MIN, TIMEOUT_MS_DEFAULT};
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::replica::accept::Accepted;
use dynamo_core::replica::read::reply;
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::quorum::{
    GetEffect, GetEvent, GetFailure, GetOp, GetOutcome, GetPlan, LocalFailure, PutEffect, PutEvent,
    PutFailure, PutOp, PutOutcome, PutPlan, ReplicaFailure, WriteGoal,
};
use dynamo_core::requests::write::{
    Now, OwnReplica, Proposer, ReadNeeds, Write, WriteEffect, WriteEvent, WriteFailure, WriteOp,
    WritePlan, Written, quorums_overlap, reaches_owners,
};
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::record::Record;

use super::cluster::Region;
use super::node::mono;
use super::settling::LoggedWrite;
use crate::values::without_provenance;

const HEDGE_DELAY: Duration = Duration::from_millis(HEDGE_DELAY_MS_MIN);

/// A mistake that a mutant makes at the coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CoordinatorFault {
    /// It takes its own record for that of another replica.
    ConfirmsAll,
    /// Its tombstone does not record what the delete has observed.
    ObservesNothing,
    /// It dates the write like the latest version that it has.
    KeepsOldTime,
}

/// One request at its coordinator, with the quorums of its bucket.
pub(crate) struct Request<'r> {
    region: &'r mut Region,
    object: &'r ObjectKey,
    sets: ReplicaSets,
    pub(crate) props: BucketProps,
    pub(crate) settled: WallMs,
    router: usize,
    /// The coordinator.
    pub(crate) at: usize,
    now: WallMs,
    /// A node that does not respond to this request, if there is one with this index.
    silent: usize,
    /// True if the coordinator knows which nodes it does not reach.
    pub(crate) is_informed: bool,
    pub(crate) fault: Option<CoordinatorFault>,
    /// The coordinator's record before the write, and the result, even if the write has then failed.
    pub(crate) applied: Option<(Record, Arc<Minted>)>,
}

impl Region {
    /// Sends a request to the router of the host `router`. Its coordinator is an owner that it
    /// reaches, or else a fallback. `None` if the host is down.
    pub(crate) fn request<'r>(
        &'r mut self,
        (router, object): (usize, &'r ObjectKey),
        random: &mut impl Entropy,
        now: WallMs,
    ) -> Option<Request<'r>> {
        let sets = self.view.replica_sets(object);
        let mut order = sets.owners.clone();
        order.rotate_left(random.below(sets.owners.len() as u64) as usize);
        let mut order = order.iter().chain(&sets.fallbacks).map(|node| Self::index(*node));
        let at =
            order.find(|node| self.reaches(router, *node) && !self.nodes[*node].is_fenced())?;
        Some(Request {
            silent: random.below(2 * self.nodes.len() as u64) as usize,
            is_informed: random.chance(3, 4),
            props: self.view.bucket(object.bucket()),
            settled: self.view.settled_time(object.bucket()),
            fault: None,
            applied: None,
            region: self,
            object,
            sets,
            router,
            at,
            now,
        })
    }
}

impl OwnReplica for Request<'_> {
    fn is_in_region(&self, node: NodeId) -> bool {
        self.region.view.node(node).is_some()
    }

    fn record(&mut self) -> Record {
        self.region.nodes[self.at].record(self.object)
    }

    fn with_cache<T>(&mut self, work: impl FnOnce(&mut DedupCache) -> T) -> T {
        work(self.region.nodes[self.at].cache(self.now))
    }

    /// Only claims need it, and these requests never overlap.
    fn random(&mut self) -> u64 {
        self.now.0
    }
}

impl Request<'_> {
    pub(crate) fn get(&mut self) -> Result<GetOutcome, GetFailure> {
        let (r, pr) = (self.r(), self.props.pr);
        self.read(ReadNeeds { r, pr, notfound_ok: false, explain: false, lookup: None })
    }

    /// Runs both rounds of a write, if its router has to propose a second rank.
    pub(crate) fn write(&mut self, mut write: Write) -> Result<Written, WriteFailure> {
        if self.props.reconciliation == Reconciliation::Siblings {
            return self.attempt(write);
        }
        let subject = write.subject(self.region.view.delete_wins(self.object.bucket()));
        let wall = self.region.nodes[self.router].wall(self.now);
        let mut proposer = Proposer::start(subject, write.attempt.is_retry, wall, Mono(0));
        write.attempt.sent = Some(wall);
        loop {
            write.attempt.proposal = Some(proposer.proposal());
            write.context = proposer.context().map(Box::as_ref).cloned().or(write.context);
            match self.attempt(write.clone()) {
                Err(WriteFailure::Outranked(report)) => proposer.on_outranked(report),
                Ok(mut written) => {
                    written.outcome.hinted = proposer.hinted(written.outcome.hinted);
                    return Ok(written);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    fn attempt(&mut self, write: Write) -> Result<Written, WriteFailure> {
        let BucketProps { reconciliation, n, pr, pw, .. } = self.props;
        let (r, w) = (self.r(), self.w().count());
        let key = self.object.position();
        let plan = WritePlan {
            key,
            reconciliation,
            n,
            r,
            pr,
            w,
            pw,
            bucket_w: w,
            settled: self.settled,
            has_fallbacks: !self.sets.fallbacks.is_empty(),
            cluster_version: ClusterVersion::LATEST,
            bucket_version: ClusterVersion::LATEST,
            deadline: self.deadline(),
            guard: ExpiryGuard::new(false, w, pw),
            delete_wins: self.region.view.delete_wins(self.object.bucket()),
            touch_interval_s: self.region.view.touch_interval_s(self.object.bucket()),
            reaches_owners: reaches_owners(self.me(), &self.sets, |node| self.state(node)),
            quorums_overlap: quorums_overlap(self.me(), &self.sets, w, w, |node| self.state(node)),
        };
        let now = Now { mono: mono(self.now), wall: self.region.nodes[self.at].wall(self.now) };
        let (mut op, mut effect) = WriteOp::start(write, plan, self, now);
        loop {
            let event = match effect {
                WriteEffect::Read(needs) => WriteEvent::Read(self.read(needs)),
                WriteEffect::Merge { record, .. } => {
                    self.merge(self.me(), &record);
                    WriteEvent::Merge(Ok(()))
                }
                WriteEffect::Put(mut command) => {
                    if self.fault == Some(CoordinatorFault::ConfirmsAll) {
                        command.replicated = Some(Box::new(self.record().clock().clone()));
                    }
                    WriteEvent::Put(self.put(&command))
                }
                WriteEffect::Pause(_) => WriteEvent::Pause,
                WriteEffect::Respond(result) => return result,
            };
            effect = op.on_event(event, self, now);
        }
    }

    fn me(&self) -> NodeId {
        self.region.nodes[self.at].id()
    }

    fn r(&self) -> u8 {
        self.props.r.resolve(self.props.n).expect("the R of a bucket fits its N")
    }

    fn w(&self) -> WriteGoal {
        WriteGoal::resolve(self.props.w, self.props.n).expect("the W of a bucket fits its N")
    }

    fn deadline(&self) -> Mono {
        mono(self.now).plus(Duration::from_millis(TIMEOUT_MS_DEFAULT))
    }

    fn responds(&self, node: NodeId) -> bool {
        let index = Region::index(node);
        let is_silent = index == self.silent || self.region.nodes[index].is_fenced();
        index == self.at || (!is_silent && self.region.reaches(self.at, index))
    }

    fn state(&self, node: NodeId) -> PeerState {
        let is_down = self.is_informed && !self.region.reaches(self.at, Region::index(node));
        if is_down { PeerState::Down } else { PeerState::Up }
    }

    fn record_at(&self, node: NodeId) -> Record {
        self.region.nodes[Region::index(node)].read(self.object, self.props.reconciliation)
    }

    fn merge(&mut self, node: NodeId, record: &Record) -> PutEvent {
        let replica = &mut self.region.nodes[Region::index(node)];
        replica.merge((self.object, record), self.props.reconciliation, self.now);
        PutEvent::Acked { from: node }
    }

    pub(crate) fn read(&mut self, needs: ReadNeeds) -> Result<GetOutcome, GetFailure> {
        let (ReadNeeds { r, pr, notfound_ok, explain, lookup }, now) = (needs, mono(self.now));
        let plan = GetPlan {
            me: self.me(),
            n: self.props.n,
            r,
            pr,
            notfound_ok,
            reconciliation: self.props.reconciliation,
            all: false,
            explain,
            lookup,
            replicas: &self.sets,
            deadline: self.deadline(),
            wall: self.now,
        };
        let (mut op, effects) = GetOp::start(&plan, |node| self.state(node), |_| HEDGE_DELAY, now)?;
        let (mut effects, mut result) = (VecDeque::from(effects), None);
        while let Some(effect) = effects.pop_front() {
            match effect {
                GetEffect::Read { node, .. } => effects.extend(op.on_event(
                    self.reply(node, lookup.map(|it| it.put)),
                    |_| true,
                    now,
                )),
                GetEffect::LookUp { node, put } => {
                    effects.extend(op.on_event(self.reply(node, Some(put)), |_| true, now))
                }
                GetEffect::Answer(outcome) => {
                    let puts = self.region.nodes[self.at].cache.of(self.object.position());
                    let rules = (self.props.reconciliation, notfound_ok);
                    result = Some(outcome.reconciled(rules, puts, self.now));
                }
                GetEffect::Fail(failure) => result = Some(Err(failure)),
                GetEffect::Repair { node, record } => drop(self.merge(node, &record)),
                GetEffect::Overdue { .. } | GetEffect::SetTimer(_) | GetEffect::Done => {}
            }
        }
        result.expect("a get whose calls have all returned has a result")
    }

    fn reply(&mut self, from: NodeId, put: Option<PutId>) -> GetEvent {
        if !self.responds(from) {
            return GetEvent::Failed { from, failure: ReplicaFailure::Unreachable };
        }
        let record = self.record_at(from);
        let puts =
            self.region.nodes[Region::index(from)].cache(self.now).of(self.object.position());
        let holds = self.sets.owners.contains(&from);
        let applied = put.and_then(|put| puts.get(put, record.clock()));
        GetEvent::Reply { from, reply: reply(record, holds, applied, None) }
    }

    fn put(&mut self, command: &PutCommand) -> Result<(PutOutcome, Arc<Minted>), PutFailure> {
        let now = mono(self.now);
        let plan = PutPlan {
            me: self.me(),
            n: self.props.n,
            w: self.w(),
            pw: self.props.pw,
            durability: self.props.durability,
            stand_in: true,
            is_conditional: false,
            claim: command.claim.as_deref(),
            replicas: &self.sets,
            deadline: self.deadline(),
        };
        let (mut op, effects) = PutOp::start(&plan, |node| self.state(node), |_| HEDGE_DELAY, now)?;
        let before = self.record();
        let (mut effects, mut minted, mut result) = (VecDeque::from(effects), None, None);
        while let Some(effect) = effects.pop_front() {
            let events = match (effect, minted.clone()) {
                (PutEffect::WriteLocal, _) => match self.write_local(command) {
                    Ok(new) => {
                        minted = Some(Arc::new(new));
                        self.applied = minted.clone().map(|minted| (before.clone(), minted));
                        vec![PutEvent::Minted, PutEvent::LocalDone]
                    }
                    Err(failure) => vec![PutEvent::LocalFailed(failure)],
                },
                (PutEffect::Send { node, hint_for, .. }, Some(minted)) => {
                    vec![self.send((node, hint_for), command, &minted)]
                }
                (PutEffect::KeepHint { for_node }, Some(minted)) if !minted.delta.is_empty() => {
                    let (owed, rule) = (Region::index(for_node), self.props.reconciliation);
                    self.region.nodes[self.at].keep_reference(owed, self.object, rule);
                    continue;
                }
                (PutEffect::Answer(outcome), Some(minted)) => {
                    result = Some(Ok((outcome, minted)));
                    continue;
                }
                (PutEffect::Fail(failure), _) => {
                    result = Some(Err(failure));
                    continue;
                }
                _ => continue,
            };
            effects.extend(events.into_iter().flat_map(|event| op.on_event(event, |_| true, now)));
        }
        result.expect("a put whose calls have all returned has a result")
    }

    fn write_local(&mut self, command: &PutCommand) -> Result<Minted, LocalFailure> {
        let (view, node) = (&self.region.view, &mut self.region.nodes[self.at]);
        let latest = node.record(self.object).latest_stamp().wall();
        let is_misdated = self.fault == Some(CoordinatorFault::KeepsOldTime) && latest.0 > 0;
        let now = if is_misdated { latest } else { self.now };
        let minted = node.coordinate(view, (self.object, command), now);
        let mut minted = minted.map_err(LocalFailure::Refused)?;
        if self.fault == Some(CoordinatorFault::ObservesNothing) {
            minted.record = without_provenance(&minted.record);
            minted.delta = without_provenance(&minted.delta);
            node.store(self.object, minted.record.clone(), now);
        }
        if let Some(log) = self.region.log.as_mut().filter(|_| !minted.replayed) {
            let known =
                self.sets.owners.contains(&node.id()).then(|| minted.record.clock().clone());
            let at = node.wall(self.now);
            log.push(LoggedWrite { object: self.object.clone(), dot: minted.dot, at, known });
        }
        Ok(minted)
    }

    fn send(
        &mut self,
        (from, hint_for): (NodeId, Option<NodeId>),
        command: &PutCommand,
        minted: &Minted,
    ) -> PutEvent {
        if !self.responds(from) {
            return PutEvent::Failed { from, failure: ReplicaFailure::Unreachable };
        }
        let (node, delta) = (&mut self.region.nodes[Region::index(from)], &minted.delta);
        node.learn((self.object, delta), &minted.forwarded_ids(command.put_id), self.now);
        match node.accept(&self.region.view, (self.object, delta), hint_for) {
            Ok(Accepted::Empty | Accepted::Known) => {}
            Ok(Accepted::Hint(owed)) => {
                let rule = self.props.reconciliation;
                node.keep_copy(Region::index(owed), (self.object, delta), rule);
            }
            Ok(Accepted::Merge) => return self.merge(from, delta),
            Err(refusal) => {
                let failure = ReplicaFailure::Refused(format!("{refusal:?}"));
                return PutEvent::Failed { from, failure };
            }
        }
        PutEvent::Acked { from }
    }
}

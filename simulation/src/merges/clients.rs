//! The requests of the clients. Each read is checked, and each version goes into the reference.

use std::time::Duration;

use dynamo_core::id::PutId;
use dynamo_core::params::{Quorum, WriteQuorum};
use dynamo_core::requests::quorum::{LocalFailure, PutFailure, PutFailureKind};
use dynamo_core::requests::write::{OwnReplica, Write, WriteFailure};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::put::{Minted, PutRefusal};
use dynamo_core::versions::client_view::news::context_at;
use dynamo_core::versions::clock::context::ContextKeys;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::record::{Record, Value};

use super::duplicates::Tracking;
use super::leases::Lease;
use super::objects::{Page, Use};
use super::reference::{Effect, Sight, Version};
use super::{Host, MergeMutant, Run};
use crate::regions::node::SKEW;
use crate::regions::requests::CoordinatorFault;
use crate::values::change_action;

/// One attempt of a write.
#[derive(Debug, Clone)]
pub(super) struct Intent {
    pub(super) id: PutId,
    pub(super) effect: Effect,
    /// The read whose context it sends.
    pub(super) page: Option<Page>,
    /// The TTL that it sets. A touch without one removes the expiry.
    pub(super) ttl: Option<Duration>,
    /// True if its client may send it again.
    pub(super) is_open: bool,
    pub(super) is_retry: bool,
    /// The owner that must coordinate it.
    pub(super) coordinator: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Response {
    Acknowledged,
    /// The client is told to read again.
    Conflict,
    Failed,
}

impl Run {
    pub(super) fn intent(&mut self, effect: Effect) -> Intent {
        Intent {
            id: PutId(self.number().into()),
            effect,
            page: None,
            ttl: None,
            is_open: false,
            is_retry: false,
            coordinator: None,
        }
    }

    /// Lets a moment pass, after which all hosts agree on what has expired.
    fn begin_request(&mut self) {
        let pause = 1 + self.world.below(40) as u64;
        self.wait(Duration::from_millis(pause));
    }

    pub(super) fn wait(&mut self, time: Duration) {
        self.world.now = self.world.now.plus(time);
        while self.object.reference.is_near_expiry(self.world.now) {
            self.world.now = self.world.now.plus(SKEW);
        }
    }

    /// True if the host reaches no other. Its clients then ask for quorums of one.
    fn is_alone(&self, (region, host): Host) -> bool {
        let region = &self.world.regions[region];
        (0..region.nodes.len()).all(|other| other == host || !region.reaches(host, other))
    }

    /// Reads at a router. `None` if that fails, or returns no context.
    pub(super) fn read(&mut self, router: Host) -> Option<Page> {
        self.begin_request();
        let is_alone = self.is_alone(router);
        let (world, key) = (&mut self.world, &self.object.key);
        let region = &mut world.regions[router.0];
        let mut request = region.request((router.1, key), &mut world.random, world.now)?;
        if is_alone {
            request.props.r = Quorum::One;
        }
        let record = request.get().ok()?.record;
        let sight = self.observe(&record);
        let keys = ContextKeys::derive([&b"secret"[..]]).expect("one secret");
        let token = keys.encode(&self.object.key, &context_at(&record, self.world.now, None)?);
        let context = token.and_then(|token| keys.decode(&self.object.key, &token));
        let mut context = context.expect("a context is valid for its key");
        if self.is(MergeMutant::ContextWithoutTotals) {
            context.totals = None;
        }
        Some(Page { sight, context })
    }

    /// Compares a record with the reference.
    pub(super) fn observe(&mut self, record: &Record) -> Sight {
        let now = self.world.now;
        let sight = self.object.sight(record, now);
        let reference = &self.object.reference;
        let mut differences = reference.compare(&sight, now);
        differences.retain(|difference| !difference.is_allowed);
        // The first excess names the bug: a reset that fails also leaves the retried increments.
        let anomalies = differences.iter().map(|it| (reference.anomaly(it, &sight.known), it));
        let (losses, excesses): (Vec<_>, Vec<_>) = anomalies.partition(|(it, _)| it.is_loss);
        let is_expiry_wrong = reference.expires
            && sight.is_live
            && !reference.leases(&sight.known, now).allows_expiry(sight.expires_at);
        for (anomaly, difference) in losses.first().into_iter().chain(excesses.first()) {
            self.note(*anomaly, &format!("{difference:?}"));
        }
        if is_expiry_wrong {
            self.note_unexplained(&format!("no last write has the expiry {:?}", sight.expires_at));
        }
        sight
    }

    fn write_of(&self, intent: &Intent) -> Write {
        let expires_at = intent.ttl.map(|ttl| self.world.now.plus(ttl));
        let mut action = match (self.object.change(&intent.effect), &intent.effect) {
            (Some(json), _) => change_action(&json.to_string(), expires_at),
            (None, Effect::Put(shown)) => {
                let bytes = self.object.plain(shown).to_string().into();
                Action::Put(Value { bytes, expires_at, ..Value::default() })
            }
            (None, Effect::Touch) => Action::Touch { expires_at },
            (None, _) => Action::Delete,
        };
        if let Action::Change(change) = &mut action {
            change.converts = self.object.usage == Use::Converted;
        }
        let attempt = Attempt {
            is_retry: intent.is_retry && !self.is(MergeMutant::RetryUnmarked),
            has_idempotency_key: intent.id.0.is_multiple_of(2),
            ..Attempt::default()
        };
        let context = intent.page.as_ref().map(|page| page.context.clone());
        let session = Default::default();
        Write { id: intent.id, action, context, condition: None, attempt, session }
    }

    /// The fault that a mutant puts into the coordinator of this write.
    fn fault(&self, intent: &Intent) -> Option<CoordinatorFault> {
        match (self.config.mutant?, &intent.effect, intent.ttl) {
            (MergeMutant::ReadConfirmsAll, ..) => Some(CoordinatorFault::ConfirmsAll),
            (MergeMutant::TombstoneObservesNothing, Effect::Delete, _) => {
                Some(CoordinatorFault::ObservesNothing)
            }
            (MergeMutant::ChangeKeepsOldTime, Effect::Add(_), None) => {
                Some(CoordinatorFault::KeepsOldTime)
            }
            _ => None,
        }
    }

    /// Sends one attempt to a router.
    pub(super) fn send(&mut self, router: Host, intent: &Intent) -> Response {
        self.begin_request();
        self.note_confirmed();
        let write = self.write_of(intent);
        let is_alone = self.is_alone(router);
        let fault = self.fault(intent);
        let settles_early = self.is(MergeMutant::SettledTooEarly);
        let now = self.world.now;
        let forgets_ids = self.is(MergeMutant::IdsForgotten);
        let (world, key) = (&mut self.world, &self.object.key);
        let mut request = loop {
            let region = &mut world.regions[router.0];
            match region.request((router.1, key), &mut world.random, world.now) {
                Some(request) if intent.coordinator.is_none_or(|at| at == request.at) => {
                    break request;
                }
                Some(_) => {}
                None => return Response::Failed,
            }
        };
        let host = (router.0, request.at);
        let settled = request.settled.max(self.settled);
        request.settled = if settles_early { now } else { settled };
        request.fault = fault;
        if is_alone {
            request.props.r = Quorum::One;
            request.props.w = WriteQuorum::Of(Quorum::One);
            // The requests with the usual quorums have failed by then.
            request.is_informed = true;
        }
        if forgets_ids {
            request.with_cache(|cache| *cache = DedupCache::default());
        }
        let result = request.write(write);
        if let Some((before, minted)) = request.applied.filter(|(_, minted)| !minted.replayed) {
            self.note_version(intent, (host, settled), &before, &minted);
        }
        result.map_or_else(|failure| self.response_to(&failure), |_| Response::Acknowledged)
    }

    fn response_to(&mut self, failure: &WriteFailure) -> Response {
        let WriteFailure::Put(PutFailure { kind: PutFailureKind::Local(local), .. }) = failure
        else {
            return Response::Failed;
        };
        match local {
            LocalFailure::Refused(PutRefusal::Edit(
                EditRefusal::PartlySeen | EditRefusal::TooManyRemovals,
            )) => return Response::Conflict,
            LocalFailure::Refused(PutRefusal::Edit(EditRefusal::Unasked | EditRefusal::Absent)) => {
            }
            refusal => self.note_unexplained(&format!("a write was refused: {refusal:?}")),
        }
        Response::Failed
    }

    /// Marks the first attempts that the next change may find at another host.
    fn note_confirmed(&mut self) {
        let (key, reference) = (&self.object.key, &mut self.object.reference);
        for entry in reference.entries.iter_mut().filter(|entry| entry.tracking.is_open) {
            let first = &reference.versions[entry.attempts[0]];
            let (region, host) = first.host;
            entry.tracking.is_confirmed |=
                self.world.regions.iter().enumerate().any(|(at, all)| {
                    let mut others = all.nodes.iter().enumerate();
                    others.any(|(other, node)| {
                        let mut records = node.disk.records.get(key).into_iter();
                        let has_it = records.any(|stored| stored.record.clock().covers(&first.dot));
                        let may_have_hint = at == region && all.reaches(host, other);
                        (at, other) != first.host && (has_it || may_have_hint)
                    })
                });
        }
    }

    fn note_version(
        &mut self,
        intent: &Intent,
        (host, settled): (Host, WallMs),
        before: &Record,
        minted: &Minted,
    ) {
        let now = self.world.now;
        let expires = self.object.reference.expires;
        let found = (expires || intent.effect.removes()).then(|| self.observe(before));
        let sets_expiry = intent.ttl.is_some() || intent.effect == Effect::Touch;
        let asked: Option<Option<WallMs>> = sets_expiry.then(|| intent.ttl.map(|it| now.plus(it)));
        let lease = found.as_ref().and_then(|found| Lease::of(&intent.effect, asked, found));
        let seen = intent.page.as_ref().map(|page| page.sight.clone()).or(found);
        let is_owner = self.world.regions[host.0].owners(&self.object.key).contains(&host.1);
        let reference = &mut self.object.reference;
        let version = Version {
            index: reference.versions.len(),
            write: intent.id,
            effect: intent.effect.clone(),
            dot: minted.dot,
            at: now,
            host,
            settled,
            known: reference.knowledge(&minted.record),
            seen: seen.filter(|_| intent.effect.removes()),
            has_context: intent.page.is_some(),
            lease: lease.filter(|_| expires),
        };
        reference.record(version, Tracking::new(intent.is_open, is_owner));
        if expires {
            self.observe(&minted.record);
        }
    }
}

//! One node of a simulated region: its disk, its memory of puts, and its part in requests.

use std::collections::BTreeMap;
use std::time::Duration;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{NodeId, PutId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Reconciliation;
use dynamo_core::regions::outbox::{Row, destinations};
use dynamo_core::regions::recovery::{Horizon, Recovery};
use dynamo_core::regions::restore::{ClockReading, DataStatus, RestoreCheck};
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Prefix, TreeDigest, entry_digest, scan_order};
use dynamo_core::repair::messages::reap::{
    HorizonResponse, ReapCheckResponse, ReapItem, ReapPresence, ReapQuery, ReapResult,
};
use dynamo_core::repair::reap::age::SetBack;
use dynamo_core::repair::reap::must_end_epoch;
use dynamo_core::repair::reap::pauses::Pauses;
use dynamo_core::replica::accept::{Accepted, Receiver, Refusal, add_to_hint};
use dynamo_core::replica::feed::Moment;
use dynamo_core::replica::read::with_hints;
use dynamo_core::replica::reap::{Reaped, reap};
use dynamo_core::requests::feed::message::Layout;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::merge::merge_in;
use dynamo_core::versions::apply::minting::{Epochs, apply_put};
use dynamo_core::versions::apply::put::{Minted, PutRefusal};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;

use super::settling::Settling;
use crate::cluster::store::Hint;
use crate::feed_table::{FeedTable, INTACT};

/// Time after its last change in which a record is not removed. A record that a worker has read is
/// delivered sooner, or never.
pub(super) const RECENT: Duration = Duration::from_secs(60);

/// The clock by which a host stamps writes and judges expiry is ahead by up to this much.
pub(crate) const SKEW: Duration = Duration::from_millis(400);

pub(super) fn mono(now: WallMs) -> Mono {
    Mono(now.0 * 1_000)
}

/// A record on a disk.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    pub(crate) record: Record,
    pub(crate) digest: RecordDigest,
    changed: WallMs,
}

/// All that outlasts a process. A copy of it is a snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Disk {
    pub(crate) records: BTreeMap<ObjectKey, Stored>,
    /// By the index of the node that is owed the write.
    pub(crate) hints: BTreeMap<(usize, ObjectKey), Hint>,
    pub(crate) outbox: BTreeMap<(dynamo_core::id::ClusterId, ObjectKey), Row>,
    /// The times of [`dynamo_core::repair::reap::age`].
    pub(crate) in_use: WallMs,
    pub(crate) served: Option<WallMs>,
    pub(crate) set_back: Option<WallMs>,
    pub(crate) pauses: Pauses,
    pub(crate) horizon: Option<WallMs>,
    pub(crate) reaped_at: Option<WallMs>,
    pub(crate) spread_by: Option<WallMs>,
    pub(crate) recovery: Recovery,
    pub(crate) feed: FeedTable,
    /// The epoch of the last process.
    epoch: u64,
}

#[derive(Debug)]
pub(crate) struct Node {
    pub(super) actor: Actor,
    pub(crate) disk: Disk,
    pub(super) cache: DedupCache,
    pub(crate) is_up: bool,
    pub(super) check: RestoreCheck,
    /// The time by which the clock of its age check is slow, while it lacks the cluster's time.
    pub(super) unchecked_lag: Option<Duration>,
    pub(super) status: DataStatus,
    /// During a network partition, nodes reach only the nodes on their side.
    pub(crate) side: bool,
    pub(super) settling: Settling,
}

/// The process.
impl Node {
    /// A running node with an empty disk.
    pub(super) fn new(id: NodeId, now: WallMs) -> Self {
        let actor = Actor::started(id, 0, now);
        let disk = Disk { in_use: now, ..Disk::default() };
        let (cache, status) = (DedupCache::default(), DataStatus::Verified);
        let settling = Settling::new(now);
        let check = RestoreCheck::default();
        Self {
            actor,
            disk,
            cache,
            is_up: true,
            check,
            unchecked_lag: None,
            status,
            side: false,
            settling,
        }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.actor.id().node
    }

    /// The time on its own clock.
    pub(super) fn wall(&self, now: WallMs) -> WallMs {
        let ahead = SplitMix::new(self.id().0 as u64).below(SKEW.as_millis() as u64);
        now.plus(Duration::from_millis(ahead))
    }

    /// True while it serves no client. All buckets of these runs are replicated.
    pub(crate) fn is_fenced(&self) -> bool {
        self.status == DataStatus::Unverified
            || self.disk.recovery.gap.as_ref().is_some_and(|gap| gap.is_fenced)
    }

    pub(super) fn horizon(&self, now: WallMs) -> HorizonResponse {
        let (Disk { horizon, reaped_at, .. }, status) = (&self.disk, self.status);
        let is_complete = status == DataStatus::Verified;
        HorizonResponse {
            horizon: *horizon,
            reaped_at: *reaped_at,
            spread_by: self.disk.spread_by,
            is_complete,
            is_uninformed: self.disk.spread_by.is_none(),
            is_unverified: status == DataStatus::Unverified,
            clock: Some(self.clocks(now).wall),
            unchecked_since: self.check.unchecked_since(),
            in_use: Some(self.disk.in_use),
            paused: self.check.paused(),
            ..Default::default()
        }
        .passing_on(self.check.proof())
    }

    pub(super) fn clocks(&self, now: WallMs) -> ClockReading {
        let lag_ms = self.unchecked_lag.unwrap_or_default().as_millis() as u64;
        let is_cluster_time = self.unchecked_lag.is_none();
        ClockReading { mono: mono(now), wall: WallMs(now.0 - lag_ms), is_cluster_time }
    }

    /// Decides on a record that another node sends. All nodes of these runs have the same ring.
    pub(super) fn accept(
        &self,
        view: &ClusterView,
        (object, record): (&ObjectKey, &Record),
        hint_for: Option<NodeId>,
    ) -> Result<Accepted, Refusal> {
        let partition = view.ring().partition_of(object.position());
        let receiver = Receiver {
            me: self.id(),
            view: Some(view),
            is_replica: view.needs(self.id(), partition, object.bucket()),
            is_behind: false,
            is_fenced: self.is_fenced(),
            is_full: false,
        };
        receiver.accept(record, hint_for, || self.record(object))
    }

    /// The disk as a crash at `now` would leave it.
    pub(crate) fn snapshot(&self, now: WallMs) -> Disk {
        if !self.is_up {
            return self.disk.clone();
        }
        let mut disk = Disk { epoch: self.actor.id().epoch, ..self.disk.clone() };
        match self.status {
            DataStatus::Unverified => {}
            DataStatus::Checking => disk.served = Some(now),
            DataStatus::Restored | DataStatus::Verified => {
                disk.set_back = SetBack::is_due(disk.in_use, None, now).then_some(now);
                disk.in_use = disk.in_use.max(now);
                disk.served = None;
                disk.pauses = self.check.pauses();
            }
        }
        disk
    }

    pub(crate) fn stop(&mut self, now: WallMs) {
        if self.is_up {
            self.disk = self.snapshot(now);
            (self.is_up, self.check) = (false, RestoreCheck::default());
        }
    }

    pub(super) fn start(&mut self, now: WallMs) {
        self.actor = Actor::started(self.id(), self.disk.epoch, now);
        self.cache = DedupCache::default();
        self.cache.expire(mono(now));
        self.settling = Settling::new(now);
        self.is_up = true;
    }

    /// Ends the epoch. `seen` is the highest epoch of this node that another node has shown.
    pub(super) fn end_epoch(&mut self, seen: u64) {
        // The epoch reaches the disk with `snapshot`.
        let _is_new = self.actor.on_loss(seen);
    }

    pub(super) fn cache(&mut self, now: WallMs) -> &mut DedupCache {
        self.cache.expire(mono(now));
        &mut self.cache
    }
}

impl Epochs for Node {
    type Error = PutRefusal;

    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, PutRefusal> {
        Ok(mint(&mut self.actor))
    }

    fn on_loss(&mut self, seen: u64, _: Option<&Dvv>) {
        self.end_epoch(seen);
    }
}

/// Requests.
impl Node {
    pub(crate) fn record(&self, object: &ObjectKey) -> Record {
        self.disk.records.get(object).map(|stored| stored.record.clone()).unwrap_or_default()
    }

    /// The record together with the hints that the node keeps for others.
    pub(super) fn read(&self, object: &ObjectKey, rule: Reconciliation) -> Record {
        let copies = self.disk.hints.iter().filter_map(|((_, of), hint)| match hint {
            Hint::Copy(copy) if of == object => Some(copy),
            _ => None,
        });
        with_hints(self.record(object), copies, rule)
    }

    pub(crate) fn moment(&self, now: WallMs) -> Moment {
        Moment { opening: self.actor.id().epoch, wall: self.wall(now) }
    }

    /// Stores the result of a put or merge.
    pub(crate) fn store(&mut self, object: &ObjectKey, record: Record, now: WallMs) {
        let moment = self.moment(now);
        self.disk
            .feed
            .of_mut(object.bucket())
            .on_change((object.key(), &record), moment)
            .expect(INTACT);
        self.rewrite(object, record, now);
    }

    fn erase(&mut self, object: &ObjectKey) -> Option<Stored> {
        self.disk.feed.of_mut(object.bucket()).on_removal(object.key()).expect(INTACT);
        self.disk.records.remove(object)
    }

    fn rewrite(&mut self, object: &ObjectKey, record: Record, now: WallMs) {
        let stored = Stored { digest: RecordDigest::of(&record), record, changed: now };
        self.disk.records.insert(object.clone(), stored);
    }

    /// Applies a put as its coordinator, and notes it in the outbox.
    pub(super) fn coordinate(
        &mut self,
        view: &ClusterView,
        (object, command): (&ObjectKey, &PutCommand),
        now: WallMs,
    ) -> Result<Minted, PutRefusal> {
        let (local, key) = (self.record(object), object.position());
        let mut cache = std::mem::take(self.cache(now));
        let times = (mono(now), self.wall(now));
        let outcome = apply_put((key, &local), command, self, &mut cache, times);
        self.cache = cache;
        let minted = outcome?;
        if !minted.replayed {
            self.store(object, minted.record.clone(), now);
        }
        for other in destinations(view, object.bucket()).filter(|_| !minted.record.is_empty()) {
            let key = (other, object.clone());
            let row = Row::of_write(&minted.record, now).after(self.disk.outbox.get(&key).copied());
            self.disk.outbox.insert(key, row);
        }
        Ok(minted)
    }

    /// Remembers the puts of a record that another node has sent.
    pub(super) fn learn(
        &mut self,
        (object, record): (&ObjectKey, &Record),
        told: &[(PutId, AppliedPut)],
        now: WallMs,
    ) {
        self.cache(now).learn_at(object.position(), record, told, mono(now), now);
    }

    /// Merges a record.
    pub(super) fn merge(
        &mut self,
        (object, record): (&ObjectKey, &Record),
        rule: Reconciliation,
        now: WallMs,
    ) {
        self.cache.expire(mono(now));
        let (local, puts) = (self.record(object), self.cache.of(object.position()));
        let merged = merge_in(&local, record, self.actor.id(), rule, puts);
        self.learn((object, record), &[], now);
        if let Some(seen) = merged.lost_epoch {
            self.end_epoch(seen);
        }
        if merged.changed {
            self.store(object, merged.record, now);
        }
    }

    /// Keeps a record for the node `owed`.
    pub(super) fn keep_copy(
        &mut self,
        owed: usize,
        (object, record): (&ObjectKey, &Record),
        rule: Reconciliation,
    ) {
        let key = (owed, object.clone());
        let all = add_to_hint(&self.hinted(&key), record, rule);
        self.disk.hints.insert(key, Hint::Copy(all));
    }

    /// Notes that the node `owed` lacks this node's record.
    pub(super) fn keep_reference(&mut self, owed: usize, object: &ObjectKey, rule: Reconciliation) {
        if let Some(Hint::Copy(_)) = self.disk.hints.get(&(owed, object.clone())) {
            return self.keep_copy(owed, (object, &self.record(object)), rule);
        }
        self.disk.hints.insert((owed, object.clone()), Hint::Reference);
    }

    /// The record that a hint stands for.
    pub(super) fn hinted(&self, key: &(usize, ObjectKey)) -> Record {
        match self.disk.hints.get(key) {
            Some(Hint::Copy(record)) => record.clone(),
            Some(Hint::Reference) => self.record(&key.1),
            None => Record::default(),
        }
    }

    pub(super) fn owes(&self, object: &ObjectKey) -> bool {
        self.disk.hints.keys().any(|(_, of)| of == object)
    }
}

/// Background work.
impl Node {
    /// The sum of the records in a subtree.
    pub(super) fn digest(&self, prefix: Prefix) -> TreeDigest {
        let inside =
            self.disk.records.iter().filter(|(key, _)| prefix.contains(Leaf::of(key.position())));
        let sums = inside.map(|(key, stored)| entry_digest(&key.storage_key(), stored.digest));
        TreeDigest(sums.fold(0, u128::wrapping_add))
    }

    pub(super) fn keys(&self, leaves: &[Leaf]) -> Vec<KeyEntry> {
        let inside =
            self.disk.records.iter().filter(|(key, _)| leaves.contains(&Leaf::of(key.position())));
        let entry = |(object, stored): (&ObjectKey, &Stored)| KeyEntry {
            object: object.clone(),
            digest: stored.digest,
            dead_since: None,
        };
        let mut keys: Vec<KeyEntry> = inside.map(entry).collect();
        keys.sort_by(|a, b| scan_order(&a.object, &b.object));
        keys
    }

    pub(super) fn check(
        &self,
        view: &ClusterView,
        queries: &[ReapQuery],
        now: WallMs,
    ) -> Option<ReapCheckResponse> {
        // Its last-use time cannot advance yet, so the removal would make it look like a snapshot.
        if !self.status.is_checked() || !self.check.may_reap(view) {
            return None;
        }
        let of = |query: &ReapQuery| {
            let object = &query.object;
            let digest = if query.is_about_epochs() {
                query.digest(&self.read(object, view.bucket(object.bucket()).reconciliation))
            } else {
                self.disk.records.get(object).map(|stored| stored.digest)
            };
            let stored = self.disk.records.get(object);
            let retained =
                stored.zip(Layout::of(view, object.bucket())).is_some_and(|(it, layout)| {
                    self.disk
                        .feed
                        .of(object.bucket())
                        .retains(layout, (object, &it.record), now)
                        .expect(INTACT)
                });
            ReapPresence {
                digest,
                hint: self.owes(object),
                retained,
                recent: retained || stored.is_some_and(|stored| now.since(stored.changed) < RECENT),
            }
        };
        let allows = |it: &ReapQuery| self.disk.recovery.allows_removal(view, it.object.bucket());
        queries.iter().all(allows).then(|| ReapCheckResponse {
            ring: view.version(),
            store: StoreId(0),
            epoch: self.actor.id().epoch,
            presence: queries.iter().map(of).collect(),
            actors: Vec::new(),
        })
    }

    pub(super) fn reap(
        &mut self,
        view: &ClusterView,
        items: &[ReapItem],
        now: WallMs,
    ) -> Vec<ReapResult> {
        items.iter().map(|item| self.reap_one(view, item, now)).collect()
    }

    fn reap_one(&mut self, view: &ClusterView, item: &ReapItem, now: WallMs) -> ReapResult {
        let (object, record) = (&item.object, self.record(&item.object));
        let Reaped { left, died } = match reap(item, &record, self.owes(object), now) {
            Ok(reaped) => reaped,
            Err(result) => return result,
        };
        if let Some(died) = died {
            self.disk.horizon = self.disk.horizon.max(Some(died));
            self.disk.reaped_at = Some(now);
            self.disk.recovery.note_removal(view, object.bucket(), Horizon { died, removed: now });
        }
        if let Some(left) = left {
            self.rewrite(object, left, now);
        } else {
            self.actor.on_reaped(record.clock());
            self.erase(object);
            self.cache.forget(object.position());
        }
        ReapResult::Done
    }

    /// Removes a record, and with it the knowledge of the counters that were minted for its key.
    pub(super) fn remove(&mut self, object: &ObjectKey) {
        let Some(stored) = self.erase(object) else { return };
        if must_end_epoch(&stored.record, self.actor.id()) {
            self.end_epoch(0);
        }
        self.cache.forget(object.position());
    }
}

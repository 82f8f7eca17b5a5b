//! The transfer scheduler: decides the next steps of the background worker for all moving
//! partitions of one node.
//!
//! The worker passes on its news ([`TransferScheduler::on_view`], [`TransferScheduler::on_own`], [`TransferScheduler::on_event`]) and
//! performs the effects that [`TransferScheduler::poll`] returns. It polls after every event, and once a
//! second. Work is bounded: at most [`TRANSFERS_MAX`] partitions come in at a time,
//! [`TRANSFERS_PER_SOURCE_MAX`] of them from one source, and [`RELEASES_MAX`] go out. Partitions
//! that are nearly complete come first.
//!
//! Nothing moves while worker and store work with different rings.
//!
//! Not here: requests, permits for background work, the files of the progress.
//!
//! [`TRANSFERS_MAX`]: crate::limits::TRANSFERS_MAX
//! [`TRANSFERS_PER_SOURCE_MAX`]: crate::limits::TRANSFERS_PER_SOURCE_MAX
//! [`RELEASES_MAX`]: crate::limits::RELEASES_MAX

mod event;
mod parts;
mod poll;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub use event::{AcceptLossError, MoveEffect, MoveEvent, Ticket};

use super::holders::Offers;
use super::incoming::{self, IncomingTransfer};
use super::outgoing::{self, OutgoingTransfer};
use super::progress::Progress;
use crate::entropy::Entropy;
use crate::id::{NodeId, PartitionId, StoreId};
use crate::key::Bucket;
use crate::membership::cluster_view::ClusterView;
use crate::repair::merkle::exchange::ExchangeWitness;
use crate::repair::messages::partition::PartitionsDocument;
use crate::repair::messages::worker::TransferState;
use crate::time::Mono;

/// Pause before the next look at a partition that waits for other nodes, if there is no news.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

const STILL_DIFFER: &str = "the replicas still differ after the comparison";

/// A moving partition, with the ticket of the step that is in progress.
#[derive(Debug)]
struct Task<T> {
    work: T,
    ticket: u64,
    look_at: Mono,
    /// The store that the peer had when it reported its partitions for a comparison.
    peer_store: Option<StoreId>,
}

impl<T> Task<T> {
    fn new(work: T) -> Self {
        Self { work, ticket: 0, look_at: Mono::default(), peer_store: None }
    }
}

/// All transfers of one node.
#[derive(Debug)]
pub struct TransferScheduler {
    me: NodeId,
    view: Option<Arc<ClusterView>>,
    own: Option<PartitionsDocument>,
    offers: Offers,
    /// The buckets that any node has told apart under the current ring.
    named: BTreeSet<Bucket>,
    gains: BTreeMap<PartitionId, Task<IncomingTransfer>>,
    give_ups: BTreeMap<PartitionId, Task<OutgoingTransfer>>,
    /// Progress found on disk, of partitions that were not yet looked at.
    stored: BTreeMap<PartitionId, Progress>,
    forget: BTreeSet<PartitionId>,
    minted: u64,
    records: u64,
    bytes: u64,
}

impl TransferScheduler {
    /// The transfers of node `me`, with the progress that was found on disk.
    pub fn new(me: NodeId, progress: impl IntoIterator<Item = (PartitionId, Progress)>) -> Self {
        Self {
            me,
            view: None,
            own: None,
            offers: Offers::default(),
            named: BTreeSet::new(),
            gains: BTreeMap::new(),
            give_ups: BTreeMap::new(),
            stored: progress.into_iter().collect(),
            forget: BTreeSet::new(),
            minted: 0,
            records: 0,
            bytes: 0,
        }
    }

    /// Takes a new view of the cluster.
    pub fn on_view(&mut self, view: Arc<ClusterView>) {
        let same = self.view.as_ref().is_some_and(|before| {
            before.version() == view.version() && before.classes_hash() == view.classes_hash()
        });
        self.view = Some(view);
        if !same {
            self.offers.clear();
            self.named.clear();
            self.gains.values_mut().for_each(|task| task.work.ring_changed());
            self.give_ups.values_mut().for_each(|task| task.work.ring_changed());
        }
        self.reconcile();
    }

    /// Takes the partitions of this node's own store.
    pub fn on_own(&mut self, document: PartitionsDocument) {
        if document.check().is_err() {
            return;
        }
        if self.own.as_ref().is_some_and(|before| before.store != document.store) {
            for task in self.gains.values_mut() {
                task.work.store_changed(document.store);
            }
            self.give_ups.clear();
        }
        self.own = Some(document);
        self.reconcile();
    }

    /// True if the partition is moving to or from this node.
    pub fn is_moving(&self, partition: PartitionId) -> bool {
        self.gains.contains_key(&partition) || self.give_ups.contains_key(&partition)
    }

    /// An operator accepts the loss of these partitions, which no node holds.
    ///
    /// Returns [`AcceptLossError`] if one of them is not known to be without holder; nothing
    /// changes.
    pub fn accept_loss(&mut self, partitions: &[PartitionId]) -> Result<(), AcceptLossError> {
        let found = |partition: &PartitionId| {
            self.incoming_state(*partition) == Some(TransferState::NoHolder)
        };
        if let Some(other) = partitions.iter().find(|partition| !found(partition)) {
            return Err(AcceptLossError(other.0));
        }
        for partition in partitions {
            if let Some(task) = self.gains.get_mut(partition) {
                task.work.accepted_loss = true;
                task.look_at = Mono::default();
            }
        }
        Ok(())
    }

    /// The state of an incoming partition. One that no node advertises has no holder, even if it is
    /// still queued behind others: an operator must see all losses at once.
    fn incoming_state(&self, partition: PartitionId) -> Option<TransferState> {
        let state = self.gains.get(&partition)?.work.state;
        let is_queued = matches!(state, TransferState::Waiting | TransferState::Offered);
        let is_lost = |view: &Arc<ClusterView>| {
            view.replication().values().any(|bucket| {
                bucket.owners(partition).contains(&self.me)
                    && bucket.placement.holdings().holders_of(partition).next().is_none()
            })
        };
        Some(if is_queued && self.view.as_ref().is_some_and(is_lost) {
            TransferState::NoHolder
        } else {
            state
        })
    }

    /// The effects to perform now. Every effect but [`MoveEffect::Forget`] is answered by one
    /// event.
    pub fn poll(&mut self, now: Mono, reachable: impl Fn(NodeId) -> bool) -> Vec<MoveEffect> {
        let mut effects: Vec<MoveEffect> = std::mem::take(&mut self.forget)
            .into_iter()
            .map(|partition| MoveEffect::Forget { partition })
            .collect();
        if let Some(view) = self.settled_view() {
            self.poll_gains(&view, now, &reachable, &mut effects);
            self.poll_give_ups(&view, now, &reachable, &mut effects);
        }
        effects
    }

    /// The view, if this node's own store works with the same ring.
    fn settled_view(&self) -> Option<Arc<ClusterView>> {
        let view = self.view.as_ref()?;
        let own = self.own.as_ref()?;
        let usable = own.ring == view.version() && !view.ring().is_empty();
        usable.then(|| Arc::clone(view))
    }

    /// Starts and ends transfers, to match the ring and the state of the store.
    fn reconcile(&mut self) {
        let Some(view) = self.settled_view() else { return };
        let Some(own) = &self.own else { return };
        let store = own.store;
        self.named.extend(view.replication().names().chain(parts::names(own)).cloned());
        let distinct = self.distinct_buckets(&view);
        for partition in view.partitions().iter() {
            let parts = self.parts_of(&view, partition, distinct.iter().map(Option::as_ref));
            let gains = !parts.missing.is_empty();
            let gives = !gains && (!parts.surplus.is_empty() || self.is_leftover(partition));
            let stored = self.stored.remove(&partition);
            if gains {
                let progress = stored.filter(|progress| progress.store == store).map(|progress| {
                    Progress { restarts: progress.restarts.saturating_add(1), ..progress }
                });
                let progress = progress.unwrap_or_else(|| Progress::new(store));
                let new = || Task::new(IncomingTransfer::new(progress));
                self.gains.entry(partition).or_insert_with(new).look_at = Mono::default();
            } else if self.gains.remove(&partition).is_some() || stored.is_some() {
                self.forget.insert(partition);
            }
            if gives {
                let new = || Task::new(OutgoingTransfer::new());
                self.give_ups.entry(partition).or_insert_with(new).look_at = Mono::default();
            } else {
                self.give_ups.remove(&partition);
            }
        }
    }

    /// Takes the response to an effect. Returns the effects that follow at once; then poll.
    /// Responses to steps that are no longer in progress are ignored.
    pub fn on_event(
        &mut self,
        event: MoveEvent,
        now: Mono,
        entropy: &mut impl Entropy,
    ) -> Vec<MoveEffect> {
        let ticket = match &event {
            MoveEvent::Offer { node, document } => {
                self.named.extend(document.iter().flat_map(parts::names).cloned());
                self.offers.answered(*node, document.clone(), now);
                self.gains.values_mut().for_each(|task| task.look_at = Mono::default());
                self.give_ups.values_mut().for_each(|task| task.look_at = Mono::default());
                return Vec::new();
            }
            MoveEvent::Page { ticket, .. }
            | MoveEvent::Merged { ticket }
            | MoveEvent::Saved { ticket }
            | MoveEvent::Compared { ticket, .. }
            | MoveEvent::Done { ticket }
            | MoveEvent::Dropped { ticket, .. }
            | MoveEvent::Failed { ticket, .. } => *ticket,
        };
        let is_gain = self.gains.get(&ticket.partition).is_some_and(|task| {
            task.ticket == ticket.number && task.work.step != incoming::Awaiting::Idle
        });
        let is_give_up = self.give_ups.get(&ticket.partition).is_some_and(|task| {
            task.ticket == ticket.number && task.work.step != outgoing::Awaiting::Idle
        });
        if is_gain {
            self.on_gain(ticket, event, now, entropy)
        } else {
            if is_give_up {
                self.on_give_up(ticket, event, now, entropy);
            } else if !self.gains.contains_key(&ticket.partition) {
                // A checkpoint in progress may have been written after the progress was deleted.
                self.forget.insert(ticket.partition);
            }
            Vec::new()
        }
    }

    fn on_gain(
        &mut self,
        ticket: Ticket,
        event: MoveEvent,
        now: Mono,
        entropy: &mut impl Entropy,
    ) -> Vec<MoveEffect> {
        let partition = ticket.partition;
        let (Some(view), Some(own)) = (&self.view, &self.own) else { return Vec::new() };
        let Some(task) = self.gains.get_mut(&partition) else { return Vec::new() };
        let work = &mut task.work;
        match (event, work.step.clone()) {
            (MoveEvent::Page { page, .. }, incoming::Awaiting::Fetch { .. }) => {
                match work.paged(view.partitions(), partition, &page) {
                    Ok(()) => {
                        return vec![MoveEffect::Merge {
                            ticket,
                            records: page.records,
                            puts: page.puts,
                        }];
                    }
                    Err(reason) => work.failed(reason.to_owned(), now, entropy),
                }
            }
            (MoveEvent::Merged { .. }, incoming::Awaiting::Merge { records, bytes, .. }) => {
                self.records = self.records.saturating_add(records);
                self.bytes = self.bytes.saturating_add(bytes);
                if let Some(progress) = work.merged().cloned() {
                    return vec![MoveEffect::Checkpoint { ticket, progress }];
                }
            }
            (MoveEvent::Saved { .. }, incoming::Awaiting::Save { .. }) => work.succeeded(),
            (MoveEvent::Compared { agreed, .. }, incoming::Awaiting::Compare { peer, parts }) => {
                if fits(agreed, view, own, task.peer_store) {
                    work.succeeded();
                    work.agreed.extend(parts.into_iter().map(|part| (peer, part.bucket)));
                } else {
                    self.offers.forget(peer);
                    work.failed(STILL_DIFFER.to_owned(), now, entropy);
                }
            }
            (MoveEvent::Done { .. }, incoming::Awaiting::Hold { parts }) => {
                self.gains.remove(&partition);
                self.forget.insert(partition);
                self.note_held(partition, &parts, true);
                if self.is_missing(partition) {
                    self.reconcile();
                }
            }
            (MoveEvent::Failed { reason, .. }, _) => work.failed(reason, now, entropy),
            // The driver answers effects in kind. Any other response counts as a failure.
            _ => work.failed("unexpected response to this step".to_owned(), now, entropy),
        }
        Vec::new()
    }

    fn on_give_up(
        &mut self,
        ticket: Ticket,
        event: MoveEvent,
        now: Mono,
        entropy: &mut impl Entropy,
    ) {
        let partition = ticket.partition;
        let (Some(view), Some(own)) = (&self.view, &self.own) else { return };
        let Some(task) = self.give_ups.get_mut(&partition) else { return };
        let work = &mut task.work;
        match (event, work.step) {
            (MoveEvent::Compared { agreed, .. }, outgoing::Awaiting::Compare { peer }) => {
                if fits(agreed, view, own, task.peer_store) {
                    work.agreed(peer);
                } else {
                    self.offers.forget(peer);
                    work.failed(STILL_DIFFER.to_owned(), now, entropy);
                }
            }
            (MoveEvent::Done { .. }, outgoing::Awaiting::Release) => {
                work.released(now);
                let view = Arc::clone(view);
                self.note_held(partition, &self.parts(&view, partition).surplus, false);
                self.note_own(partition, |info| info.leftover = true);
            }
            (MoveEvent::Dropped { done, dropped, spared, .. }, outgoing::Awaiting::Drop) => {
                work.dropped = work.dropped.saturating_add(dropped);
                if spared {
                    work.spared(now, entropy);
                } else {
                    work.succeeded();
                }
                if done {
                    self.note_own(partition, |info| info.leftover = false);
                    self.give_ups.remove(&partition);
                }
            }
            (MoveEvent::Failed { reason, .. }, _) => work.failed(reason, now, entropy),
            _ => work.failed("unexpected response to this step".to_owned(), now, entropy),
        }
    }
}

/// True if a comparison ended in agreement, under the ring and between the stores that it was
/// planned for.
fn fits(
    agreed: Option<ExchangeWitness>,
    view: &ClusterView,
    own: &PartitionsDocument,
    far: Option<StoreId>,
) -> bool {
    agreed.is_some_and(|witness| {
        (witness.ring, witness.near, Some(witness.far)) == (view.version(), own.store, far)
            && witness.classes.is_none_or(|classes| classes == view.classes_hash())
    })
}

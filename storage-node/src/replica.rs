//! Applies the operations of other coordinators to this node's replica. All merges of a message
//! share one commit, and so do its hints. Reads run inline, after their pages are preloaded.

use dynamo_core::id::{NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::replica::accept::{Accepted, Receiver, Refusal};
use dynamo_core::replica::damage::Exposure;
use dynamo_core::replica::read::reply;
use dynamo_core::requests::quorum::ReplicaReply;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::Mono;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::idempotency::hand_over::needs_commit;
use dynamo_core::versions::messages::replica::{RecentPuts, ReplicaOp, ReplicaResult};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use service_kit::http::error::ErrorCode;

use crate::limits::REPLICA_ANSWER_BYTES_MAX;
use crate::node::{Node, store_code};
use crate::store::StoreError;
use crate::store::hints::{KeepRequest, KeepWhat};
use crate::store::merge::MergeRequest;
use crate::store::preload::Urgency;

/// Options for handling one message.
#[derive(Debug, Clone, Copy, Default)]
pub struct Terms {
    /// The ring of its sender, if the message names it.
    pub senders_ring: Option<RingVersion>,
    /// The latest change of a bucket that its sender knows.
    pub senders_buckets: Option<u64>,
    /// Time at which its sender stops waiting.
    pub deadline: Option<Mono>,
    /// Set for background work. It reads only this node's own replicas, without hints for other
    /// nodes: it compares stored records, and a hint is not stored as a replica.
    pub work: Option<Kind>,
    /// True if its records come from a backup or another region.
    pub is_import: bool,
}

/// Options of a read.
#[derive(Debug, Clone, Copy)]
struct Wanted {
    unless: Option<RecordDigest>,
    token: bool,
    put: Option<PutId>,
}

/// The operations of one message, sorted by kind. Places are the positions in the message.
#[derive(Default)]
struct Sorted {
    merges: Vec<MergeRequest>,
    merge_places: Vec<usize>,
    hints: Vec<KeepRequest>,
    hint_places: Vec<usize>,
    merge_durability: Durability,
    hint_durability: Durability,
}

impl Node {
    /// Applies a message. The results are in the order of its operations.
    pub async fn apply(&self, ops: Vec<ReplicaOp>, terms: Terms) -> Vec<ReplicaResult> {
        let started = self.clock.mono();
        self.metrics.replica.message_ops.observe(ops.len() as f64);
        if terms.work.is_some() {
            self.metrics.replica.background.inc_by(ops.len() as u64);
        }
        if terms.work.is_some() || self.is_cold() {
            self.preload_reads(&ops, terms).await;
        }
        let mut results: Vec<Option<ReplicaResult>> = vec![None; ops.len()];
        let mut sorted = Sorted {
            merge_durability: Durability::Buffered,
            hint_durability: Durability::Buffered,
            ..Sorted::default()
        };
        let view = self.view.load_full();
        let mut answered = 0usize;
        for (place, (op, result)) in ops.into_iter().zip(&mut results).enumerate() {
            match op {
                ReplicaOp::Read { object, unless, token, put } => {
                    self.metrics.replica.reads.inc();
                    let wanted = Wanted { unless, token, put };
                    let found = self.read(view.as_deref(), &object, wanted, terms);
                    *result = Some(within_message(found, &mut answered));
                }
                ReplicaOp::Merge { object, record, hint_for, durability, puts } => {
                    self.metrics.replica.merges.inc();
                    // The store learns from other merges when it applies them.
                    if hint_for.is_some() || !puts.is_empty() {
                        self.store.learn_puts(&object, &record, &puts);
                    }
                    let stored =
                        || self.store.read_inline(&object).ok().flatten().unwrap_or_default();
                    let receiver = self.receiver(view.as_deref(), &object, terms);
                    let (record, hint_for) = match receiver.accept(&record, hint_for, stored) {
                        Ok(Accepted::Merge) => (record, None),
                        Ok(Accepted::Hint(target)) => (record, Some(target)),
                        Ok(Accepted::Known) => (Record::default(), None),
                        Ok(Accepted::Empty) if needs_commit(&puts) => (record, None),
                        Ok(Accepted::Empty) => {
                            *result = Some(ReplicaResult::Merged);
                            continue;
                        }
                        Err(refusal) => {
                            *result = Some(refused(refusal_code(refusal)));
                            continue;
                        }
                    };
                    self.sort(&mut sorted, place, object, record, hint_for, durability);
                }
            }
        }
        self.write(sorted, &mut results, terms).await;
        let results: Vec<ReplicaResult> = results
            .into_iter()
            .map(|result| result.unwrap_or_else(|| refused(ErrorCode::Internal)))
            .collect();
        let refusals = results.iter().filter(|r| matches!(r, ReplicaResult::Refused { .. }));
        self.metrics.replica.refused.inc_by(refusals.count() as u64);
        let seconds = self.clock.mono().since(started).as_secs_f64();
        self.metrics.replica.message_seconds.observe(seconds);
        results
    }

    async fn preload_reads(&self, ops: &[ReplicaOp], terms: Terms) {
        let mut objects = Vec::new();
        for op in ops {
            if let ReplicaOp::Read { object, .. } = op {
                objects.push(object);
            }
        }
        let urgency = if terms.work.is_some() { Urgency::Background } else { Urgency::Request };
        self.preload_replicas(urgency, &objects).await;
    }

    fn receiver<'v>(
        &self,
        view: Option<&'v ClusterView>,
        object: &ObjectKey,
        terms: Terms,
    ) -> Receiver<'v> {
        Receiver {
            me: self.me,
            view,
            is_replica: view.is_some_and(|view| self.takes(view, object)),
            is_behind: view.is_some_and(|v| v.is_behind(terms.senders_ring, terms.senders_buckets)),
            is_fenced: view.is_some_and(|view| self.check_fence(view, object.bucket()).is_err()),
            is_full: [self.store.state(), self.hints.state()].contains(&StoreStatus::Full),
        }
    }

    /// True if a replica of `object` belongs here: the node should have it, or still has its
    /// partition.
    pub fn takes(&self, view: &ClusterView, object: &ObjectKey) -> bool {
        let partition = view.ring().partition_of(object.position());
        self.possession
            .inventory()
            .is_some_and(|inventory| inventory.accepts(partition, object.bucket()))
    }

    fn sort(
        &self,
        sorted: &mut Sorted,
        place: usize,
        object: ObjectKey,
        record: Record,
        hint_for: Option<NodeId>,
        durability: Durability,
    ) {
        let durable = durability == Durability::Fsync;
        match hint_for {
            Some(target) => {
                let what = KeepWhat::Record(record);
                let reconciliation = self.reconciliation(object.bucket());
                sorted.hints.push(KeepRequest { object, target, what, reconciliation });
                sorted.hint_places.push(place);
                if durable {
                    sorted.hint_durability = durability;
                }
            }
            None => {
                sorted.merges.push(self.merge_of(object, record));
                sorted.merge_places.push(place);
                if durable {
                    sorted.merge_durability = durability;
                }
            }
        }
    }

    async fn write(
        &self,
        sorted: Sorted,
        results: &mut [Option<ReplicaResult>],
        Terms { deadline, is_import, work, .. }: Terms,
    ) {
        let targets: Vec<NodeId> = sorted.hints.iter().map(|hint| hint.target).collect();
        let merging = async {
            if sorted.merges.is_empty() {
                return Ok(());
            }
            if !is_import {
                return self.store.merge(sorted.merges, sorted.merge_durability, deadline).await;
            }
            let restored = sorted.merges.iter().filter(|_| work == Some(Kind::Backup));
            let restored: Vec<_> = restored.map(|merge| merge.object.clone()).collect();
            self.store.import(sorted.merges, sorted.merge_durability, deadline).await?;
            // A restored key is readable when the restore ends.
            Box::pin(self.repair_losses(&restored)).await;
            Ok(())
        };
        let keeping = async {
            if sorted.hints.is_empty() {
                return Vec::new();
            }
            self.hints.keep(sorted.hints, sorted.hint_durability, deadline).await
        };
        let (merged, kept) = tokio::join!(merging, keeping);
        for place in &sorted.merge_places {
            set(results, *place, merged);
        }
        for ((place, kept), target) in sorted.hint_places.into_iter().zip(kept).zip(targets) {
            if kept.is_ok() {
                self.handoff.noted(target, self.clock.mono());
            }
            set(results, place, kept);
        }
    }

    fn read(
        &self,
        view: Option<&ClusterView>,
        object: &ObjectKey,
        wanted: Wanted,
        terms: Terms,
    ) -> ReplicaResult {
        // Until the first ring, the store may yet turn out to be too old.
        let Some(view) = view else { return refused(ErrorCode::NotReady) };
        let allowed = if terms.work.is_some() {
            self.check_verified()
        } else {
            self.check_fence(view, object.bucket())
        };
        if allowed.is_err() {
            return refused(ErrorCode::NotReady);
        }
        let found = if terms.work.is_some() {
            self.store.read_inline(object).map(Option::unwrap_or_default)
        } else {
            self.read_replica(object, self.reconciliation(object.bucket()))
        };
        // Checked after the read, see [`Node::holds`].
        let holds = found.is_ok() && self.holds(view, object);
        let found = found.or_else(|error| match (error, Exposure::of(terms.work, wanted.put)) {
            (StoreError::Corrupt, Exposure::Fragment) => self.store.read_fragment(object),
            (StoreError::Corrupt, Exposure::Absence) => Ok(Record::default()),
            _ => Err(error),
        });
        let record = match found {
            Ok(record) => record,
            Err(error) => return refused(store_code(error)),
        };
        let applied = wanted.put.and_then(|put| self.store.applied_put(put, object, &record));
        let record = match reply(record, holds, applied, wanted.unless) {
            ReplicaReply::Record { record, .. } | ReplicaReply::Applied { record, .. } => record,
            ReplicaReply::Absent { holds } => return ReplicaResult::Absent { holds },
            ReplicaReply::Same { holds } => {
                self.metrics.replica.reads_same.inc();
                return ReplicaResult::Same { holds };
            }
        };
        let puts = if terms.work.is_some() {
            RecentPuts(self.store.superseded_puts(object, &record))
        } else {
            RecentPuts::default()
        };
        if !wanted.token {
            return ReplicaResult::Record { record, token: None, applied, puts, holds };
        }
        let context = read_context(&record, Some(self.me)).unwrap_or_default();
        match self.token(object, &context) {
            Ok(token) => ReplicaResult::Record { record, token: Some(token), applied, puts, holds },
            Err(error) => {
                tracing::warn!(%error, "failed to create a context token");
                refused(ErrorCode::Internal)
            }
        }
    }
}

fn refusal_code(refusal: Refusal) -> ErrorCode {
    match refusal {
        Refusal::TargetGone => ErrorCode::Gone,
        Refusal::Fenced => ErrorCode::NotReady,
        Refusal::NotOwner => ErrorCode::NotOwner,
        Refusal::Full => ErrorCode::StoreFull,
    }
}

/// Refuses a record that would make the response too long for a message. The sender then asks for
/// it alone.
fn within_message(result: ReplicaResult, answered: &mut usize) -> ReplicaResult {
    let ReplicaResult::Record { record, .. } = &result else { return result };
    let bytes = record.payload_bytes();
    if *answered > 0 && answered.saturating_add(bytes) > REPLICA_ANSWER_BYTES_MAX {
        return refused(ErrorCode::PayloadTooLarge);
    }
    *answered = answered.saturating_add(bytes);
    result
}

fn set(results: &mut [Option<ReplicaResult>], place: usize, done: Result<(), StoreError>) {
    if let Some(result) = results.get_mut(place) {
        *result = Some(match done {
            Ok(()) => ReplicaResult::Merged,
            Err(error) => refused(store_code(error)),
        });
    }
}

fn refused(code: ErrorCode) -> ReplicaResult {
    ReplicaResult::Refused { code: code.as_str().to_owned() }
}

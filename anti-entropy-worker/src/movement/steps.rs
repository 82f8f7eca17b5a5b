//! Performs one effect of the transfer scheduler: calls the storage nodes, and returns the event
//! for the scheduler.

use std::collections::BTreeMap;
use std::sync::Arc;

use dynamo_core::id::{NodeId, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::REPLICA_BATCH_MAX;
use dynamo_core::params::Durability;
use dynamo_core::repair::merkle::exchange::{ExchangeEnd, ExchangePlan, MergeResponse};
use dynamo_core::repair::messages::partition::{
    DropRequest, PartitionsDocument, PartitionsRequest,
};
use dynamo_core::repair::transfer::{MoveEffect, MoveEvent, Progress, Ticket};
use dynamo_core::ring::Partitions;
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::replica::PutsByKey;
use dynamo_core::versions::record::Record;
use parking_lot::Mutex;
use service_kit::disk::state_file::StateFileError;

use crate::exchange::run::Runner;
use crate::metrics::{ExchangeMetrics, TransferMetrics};
use crate::progress::ProgressFile;

/// The parts that steps need.
#[derive(Debug)]
pub struct Steps {
    /// Calls and comparisons.
    pub runner: Runner,
    /// The saved progress, which survives the process.
    pub progress: Arc<ProgressFile>,
    pub metrics: TransferMetrics,
    /// Exchange metrics, which include the exchanges run by transfers.
    pub exchanges: ExchangeMetrics,
    /// The time at which the comparison of a partition last made progress.
    pub compared: Mutex<BTreeMap<PartitionId, Mono>>,
}

impl Steps {
    /// The inventory of the local store; `None` if it does not respond.
    pub async fn own(&self) -> Option<PartitionsDocument> {
        self.offer(self.runner.stores.caller().me()).await
    }

    /// The time at which comparisons last made progress, by partition.
    pub fn touched(&self) -> BTreeMap<PartitionId, Mono> {
        self.compared.lock().clone()
    }

    /// Performs an effect; `None` if there is no event to report.
    pub async fn perform(&self, effect: MoveEffect, partitions: Partitions) -> Option<MoveEvent> {
        let stores = &self.runner.stores;
        let me = stores.caller().me();
        let (ticket, done) = match effect {
            MoveEffect::AskOffer { node } => {
                return Some(MoveEvent::Offer { node, document: self.offer(node).await });
            }
            MoveEffect::Forget { partition } => {
                if let Err(error) = self.note(partition, None).await {
                    // The next start reads this note and ignores it.
                    tracing::warn!(
                        partition = partition.0,
                        %error,
                        "cannot delete saved transfer progress"
                    );
                }
                return None;
            }
            MoveEffect::Fetch { ticket, source, after } => {
                let page = stores.page(source, ticket.partition, me, after.as_ref()).await;
                (ticket, page.map(|page| MoveEvent::Page { ticket, page }).map_err(text))
            }
            MoveEffect::Merge { ticket, records, puts } => {
                (ticket, self.merge(records, &puts).await.map(|()| MoveEvent::Merged { ticket }))
            }
            MoveEffect::Checkpoint { ticket, progress } => {
                let noted = self.note(ticket.partition, Some(&progress)).await;
                (ticket, noted.map(|()| MoveEvent::Saved { ticket }).map_err(text))
            }
            MoveEffect::Compare { ticket, peer, classes, mode } => {
                let plan = ExchangePlan::new(
                    partitions,
                    classes.into_iter().map(|class| (class, ticket.partition)),
                    mode,
                );
                (ticket, self.compare(ticket, peer, plan).await)
            }
            MoveEffect::Hold { ticket, ring, buckets } => {
                let request =
                    PartitionsRequest { ring, partitions: vec![ticket.partition], buckets };
                let held = stores.hold(me, &request).await;
                let event = held.map(|()| MoveEvent::Done { ticket }).map_err(text);
                self.metrics.held.inc_by(u64::from(event.is_ok()));
                (ticket, event)
            }
            MoveEffect::Release { ticket, ring, buckets } => {
                let request =
                    PartitionsRequest { ring, partitions: vec![ticket.partition], buckets };
                let released = stores.release(me, &request).await;
                let event = released.map(|()| MoveEvent::Done { ticket }).map_err(text);
                self.metrics.released.inc_by(u64::from(event.is_ok()));
                (ticket, event)
            }
            MoveEffect::Drop { ticket, ring, buckets } => {
                let request = DropRequest { ring, partition: ticket.partition, buckets };
                let answer = stores.drop_page(me, &request).await;
                let event = answer.map(|answer| MoveEvent::Dropped {
                    ticket,
                    done: answer.done,
                    dropped: answer.dropped,
                    spared: answer.spared,
                });
                (ticket, event.map_err(text))
            }
        };
        Some(done.unwrap_or_else(|reason| MoveEvent::Failed { ticket, reason }))
    }

    async fn offer(&self, node: NodeId) -> Option<PartitionsDocument> {
        let answer = self.runner.stores.partitions(node).await;
        answer
            .inspect_err(
                |error| tracing::debug!(%node, %error, "a node did not list its partitions"),
            )
            .ok()
    }

    /// Merges a page into the local store, in as many messages as it takes. Only the last one waits
    /// for a sync. If the store crashes before that, the closing comparison finds what it has lost.
    async fn merge(
        &self,
        records: Vec<(ObjectKey, Record)>,
        puts: &PutsByKey,
    ) -> Result<(), String> {
        let stores = &self.runner.stores;
        let mut records = records.into_iter().peekable();
        while records.peek().is_some() {
            let batch: Vec<_> = records.by_ref().take(REPLICA_BATCH_MAX).collect();
            let is_last = records.peek().is_none();
            let durability = if is_last { Durability::Fsync } else { Durability::Buffered };
            let answers = stores.merge_with(durability, stores.caller().me(), batch, puts).await;
            if answers.map_err(text)?.contains(&MergeResponse::Refused) {
                return Err("the local store refused a record".to_owned());
            }
        }
        Ok(())
    }

    async fn compare(
        &self,
        ticket: Ticket,
        peer: NodeId,
        plan: ExchangePlan,
    ) -> Result<MoveEvent, String> {
        let (clock, partition) = (&self.runner.clock, ticket.partition);
        let touch = |_| {
            let mut compared = self.compared.lock();
            compared.insert(partition, clock.mono());
        };
        let result = self.runner.run(peer, plan, touch).await;
        self.compared.lock().remove(&partition);
        self.exchanges.moved(&result.counts);
        match result.end {
            ExchangeEnd::Agreed => Ok(MoveEvent::Compared { ticket, agreed: result.witness }),
            ExchangeEnd::DifferencesLeft => Ok(MoveEvent::Compared { ticket, agreed: None }),
            ExchangeEnd::Failed { side, failure } => Err(format!("{side:?}: {failure}")),
        }
    }

    /// Saves the progress of a partition, or deletes it if there is none.
    async fn note(
        &self,
        partition: PartitionId,
        progress: Option<&Progress>,
    ) -> Result<(), StateFileError> {
        let (file, note) = (Arc::clone(&self.progress), progress.map(Progress::encode));
        let noting = tokio::task::spawn_blocking(move || match note {
            Some(note) => file.save(partition, &note),
            None => file.forget(partition),
        });
        noting.await.unwrap_or(Err(StateFileError::Abandoned))
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

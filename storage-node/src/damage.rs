//! Repairs lost records from the other replicas, as [`dynamo_core::replica::damage`] decides.

use std::error::Error;
use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::replica::damage::{Finding, INQUIRY_PUT, LossInquiry, Stake};
use dynamo_core::requests::quorum::ReplicaReply;
use dynamo_core::versions::messages::placement::Placement;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use futures_util::future::join_all;
use service_kit::shutdown::Shutdown;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::limits::{LOSS_PAUSE, LOSS_READ_TIMEOUT, LOSS_REPAIRS_MAX, LOSS_RETRY, SLICE_WAIT_MAX};
use crate::node::Node;
use crate::peers::sender::{Extras, OnOwners};
use crate::store::StoreError;

/// Runs until shutdown.
pub(crate) async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let passes = async {
        loop {
            timeout(LOSS_RETRY, node.store.loss_changed()).await.ok();
            if let Err(error) = pass(&node).await {
                tracing::debug!(%error, "the repair of lost records is postponed");
            }
            sleep(LOSS_PAUSE).await;
        }
    };
    shutdown.unless_requested(passes).await;
}

async fn pass(node: &Arc<Node>) -> Result<(), Box<dyn Error + Send + Sync>> {
    if !node.store.has_losses() {
        return Ok(());
    }
    let reviewing = Arc::clone(node);
    spawn_blocking(move || reviewing.store.review_losses()).await?;
    for objects in node.store.lost_objects().chunks(LOSS_REPAIRS_MAX) {
        let _permit = node.slices.take(Kind::Scrub, SLICE_WAIT_MAX).await?;
        node.repair_losses(objects).await;
    }
    Ok(())
}

impl Node {
    /// Tries once to end the losses among `objects`.
    pub(crate) async fn repair_losses(&self, objects: &[ObjectKey]) {
        for result in join_all(objects.iter().map(|object| self.repair_loss(object))).await {
            if let Err(error) = result {
                tracing::debug!(%error, "a lost record could not be repaired");
            }
        }
    }

    async fn repair_loss(&self, object: &ObjectKey) -> Result<(), StoreError> {
        let Some(loss) = self.store.loss(object) else { return Ok(()) };
        let view = self.view.load_full().filter(|it| self.check_fence(it, object.bucket()).is_ok());
        let (view, inventory) =
            view.zip(self.possession.inventory()).ok_or(StoreError::Unavailable)?;
        let partition = view.ring().partition_of(object.position());
        let stake = Stake::of(&inventory, partition, object.bucket());
        let lost_for = loss.found.elapsed();
        let mut inquiry =
            LossInquiry::new(self.me, &view.replica_sets(object), stake, loss.fragment);
        let peers = self.health.with(|health| inquiry.to_ask(|peer| health.reachable(peer)));
        let responses = join_all(peers.iter().map(|peer| self.inquire(*peer, object))).await;
        for (peer, response) in peers.into_iter().zip(responses) {
            let Some((placement, reply)) = response else { continue };
            inquiry.on_placement(placement);
            inquiry.on_reply(peer, reply);
        }
        let finding = inquiry.finish(self.store.dedup_cache().of(object.position()), lost_for);
        let Finding::Repair(records) = finding else { return Ok(()) };
        let merges = records.into_iter().map(|record| self.merge_of(object.clone(), record));
        self.store.merge(merges.collect(), Durability::Buffered, None).await?;
        if self.store.end_loss(object, loss).await? {
            tracing::info!(position = ?object.position(), "a lost record was repaired");
        }
        Ok(())
    }

    /// The key's nodes in the ring of `peer`, and its reply. `None` if it has failed.
    async fn inquire(&self, peer: NodeId, object: &ObjectKey) -> Option<(Placement, ReplicaReply)> {
        let (placed, placement) = oneshot::channel();
        let (replied, result) = oneshot::channel();
        let put = Some(INQUIRY_PUT);
        let read = ReplicaOp::Read { object: object.clone(), unless: None, token: false, put };
        let on_owners: OnOwners = Box::new(move |placement| drop(placed.send(placement)));
        self.peers.send(
            peer,
            read,
            self.clock.deadline(LOSS_READ_TIMEOUT),
            Extras { on_owners: Some(on_owners), claim: None },
            Box::new(move |result| drop(replied.send(result))),
        );
        let reply = match result.await.ok()?.ok()? {
            ReplicaResult::Record { record, holds, .. } => ReplicaReply::Record { record, holds },
            ReplicaResult::Absent { holds } => ReplicaReply::Absent { holds },
            _ => return None,
        };
        Some((placement.await.ok()?, reply))
    }
}

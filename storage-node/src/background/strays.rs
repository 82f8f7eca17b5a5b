//! Hands [stray copies](dynamo_core::replica::stray) over to their replicas. The Merkle tree shows
//! which partitions have records that do not belong here, so only those are read.

use std::error::Error;
use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::{Prefix, TreeDigest};
use dynamo_core::repair::messages::reap::ReapPresence;
use dynamo_core::replica::stray::{Finder, is_search_due, may_be_stray};
use dynamo_core::versions::record::digest::RecordDigest;
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::limits::{SLICE_WAIT_MAX, STRAY_INTERVAL};
use crate::node::Node;
use crate::store::hints::{KeepRequest, KeepWhat};

/// Runs until shutdown.
pub(crate) async fn run(node: Arc<Node>, shutdown: Shutdown) {
    let passes = async {
        loop {
            sleep(STRAY_INTERVAL).await;
            if let Err(error) = pass(&node).await {
                tracing::debug!(%error, "the search for stray copies is postponed");
            }
        }
    };
    shutdown.unless_requested(passes).await;
}

async fn pass(node: &Arc<Node>) -> Result<(), Box<dyn Error + Send + Sync>> {
    let is_due = is_search_due(!node.hints.totals().is_empty(), node.age.status());
    let Some(view) = node.view.load_full().filter(|_| is_due) else { return Ok(()) };
    for partition in view.partitions().iter().filter(|it| has_suspects(node, &view, *it)) {
        let (first, last) = view.partitions().range(partition);
        let mut next = Some(None);
        while let Some(cursor) = next {
            let _permit = node.slices.take(Kind::Hints, SLICE_WAIT_MAX).await?;
            let reading = Arc::clone(node);
            let page = spawn_blocking(move || reading.store.scan(first, last, cursor)).await??;
            let found = page.records.iter().map(|(object, record)| {
                let digest = record.as_ref().map(RecordDigest::of);
                (object, ReapPresence { digest, ..ReapPresence::default() })
            });
            hand_over(node, &view, found.collect()).await;
            next = page.next.map(Some);
        }
    }
    Ok(())
}

fn has_suspects(node: &Node, view: &ClusterView, partition: PartitionId) -> bool {
    let Some(inventory) = node.possession.inventory() else { return false };
    let prefix = [Prefix::of_partition(view.partitions(), partition)];
    Class::all().filter(|class| may_be_stray(&inventory, partition, *class)).any(|class| {
        let (_, digests) = node.store.tree_digests(class, &prefix);
        digests.iter().any(|digest| *digest != TreeDigest::default())
    })
}

/// Stores hints for the stray copies among the records that were `found`. If that fails, they are found again.
pub(crate) async fn hand_over(
    node: &Node,
    view: &ClusterView,
    found: Vec<(&ObjectKey, ReapPresence)>,
) {
    let Some(inventory) = node.possession.inventory() else { return };
    let gap = node.store.gap();
    let status = node.age.status();
    let finder = Finder { me: node.me, view, inventory: &inventory, status, gap: gap.as_ref() };
    let mut hints = Vec::new();
    for (object, presence) in found {
        let reconciliation = node.reconciliation(object.bucket());
        for target in finder.hint_targets(object, presence) {
            let what = KeepWhat::Reference;
            hints.push(KeepRequest { object: object.clone(), target, what, reconciliation });
        }
    }
    if !hints.is_empty() {
        node.hints.keep(hints, Durability::Fsync, None).await;
    }
}

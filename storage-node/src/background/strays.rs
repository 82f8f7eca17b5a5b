//! Deletes the [stray copies](dynamo_core::repair::reap::stray) that a start finds. The Merkle tree
//! shows which partitions have records that do not belong here, so only those are read.

use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::id::PartitionId;
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::{Prefix, TreeDigest};
use dynamo_core::repair::reap::stray::{is_stray, may_be_stray};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::versions::record::digest::RecordDigest;
use tokio::task::spawn_blocking;

use crate::node::Node;
use crate::store::StoreError;

/// The stray copies of one page of records, and the start of the next page.
type StrayPage = (Vec<(ObjectKey, RecordDigest)>, Option<Vec<u8>>);

/// Call it before the node takes its first ring, and so before it coordinates a write.
pub(crate) async fn delete_all(node: &Arc<Node>) -> Result<(), StoreError> {
    let Some(inventory) = node.possession.inventory() else { return Ok(()) };
    for partition in inventory.partitions().iter() {
        let mut next = has_suspects(node, &inventory, partition).then_some(None);
        while let Some(cursor) = next {
            let (reading, inventory) = (Arc::clone(node), Arc::clone(&inventory));
            let page = spawn_blocking(move || page(&reading, &inventory, partition, cursor));
            let (strays, cursor) = page.await.unwrap_or(Err(StoreError::Closed))?;
            if !strays.is_empty() {
                node.metrics.store.partitions.dropped.inc_by(node.store.clear_away(strays).await?);
            }
            next = cursor.map(Some);
        }
    }
    Ok(())
}

fn has_suspects(node: &Node, inventory: &Inventory, partition: PartitionId) -> bool {
    let prefix = [Prefix::of_partition(inventory.partitions(), partition)];
    Class::all().filter(|class| may_be_stray(inventory, partition, *class)).any(|class| {
        let (_, digests) = node.store.tree_digests(class, &prefix);
        digests.iter().any(|digest| *digest != TreeDigest::default())
    })
}

/// Blocks.
fn page(
    node: &Node,
    inventory: &Inventory,
    partition: PartitionId,
    cursor: Option<Vec<u8>>,
) -> Result<StrayPage, StoreError> {
    let (first, last) = inventory.partitions().range(partition);
    let page = node.store.scan(first, last, cursor)?;
    let mut strays = Vec::new();
    for (object, record) in page.records {
        let Some(record) = record else { continue };
        // The first check spares most records the lookup of a hint.
        if is_stray(inventory, &object, false)
            && is_stray(inventory, &object, node.hints.owes(&object)?)
        {
            strays.push((object, RecordDigest::of(&record)));
        }
    }
    Ok((strays, page.next))
}

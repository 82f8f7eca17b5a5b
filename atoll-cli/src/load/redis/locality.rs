//! Keeps the receipts of a region-local bucket in its region, because they have its keys.

use atoll_client::{Client, Regions};

use crate::exit;
use crate::output::Failure;

/// Makes `receipts` region-local if `bucket` is. Call it before the first receipt is written.
pub(super) async fn follow(client: &Client, bucket: &str, receipts: &str) -> Result<(), Failure> {
    let cluster = client.cluster();
    let ring = cluster.ring().await?;
    let is_local_by_default = |name| ring.local_by_default && !ring.buckets.contains_key(name);
    let is_local = ring.local_buckets.contains(bucket) || is_local_by_default(bucket);
    if !is_local || ring.local_buckets.contains(receipts) {
        return Ok(());
    }
    match cluster.set_bucket_regions(receipts, Regions::None).await {
        // Otherwise the setting only guards against a later change of the default.
        Err(error) if !is_local_by_default(receipts) => {
            let message = format!(
                "the bucket '{bucket}' is region-local, but its keys would reach other regions in \
                 '{receipts}' ({error}); with an admin key, run: atoll bucket set {receipts} \
                 --regions none"
            );
            Err(Failure::new(exit::of(&error), message))
        }
        _ => Ok(()),
    }
}

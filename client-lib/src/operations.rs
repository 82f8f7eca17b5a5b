//! Calls for operators: progress of transfers and comparisons, repairs, and reading and writing
//! everything for backups and verification.
//!
//! The bulk calls are long and heavy, so each is sent once. If the first copy is slow, a second
//! copy to another router would only make it slower. All bulk calls may be repeated, and the caller
//! repeats them after a failure.

use std::time::Duration;

use dynamo_core::id::PartitionId;
use dynamo_core::operators::messages::backup::{
    BACKUP_HORIZON_PATH, BACKUP_KEYS_PATH, BACKUP_RECORDS_PATH, BACKUP_REPORT_PATH,
    BACKUP_ROLLBACK_PREFIX, BACKUP_SUMS_PATH, BackupReport, FetchRequest, LeafKeys,
    LeafKeysRequest, LeafSums, SumsRequest,
};
use dynamo_core::operators::messages::compaction::{
    COMPACTION_PATH, ClusterCompaction, CompactionRequest,
};
use dynamo_core::operators::messages::log_level::{
    ClusterLogLevels, LOG_LEVEL_PATH, LogLevelChange,
};
use dynamo_core::operators::messages::operations::{
    ClusterAntiEntropy, ClusterRepair, ClusterTransfers, ListRequest, LossAccepted, MERGE_PATH,
    MergedDocument, RecordsRequest, RootDocument, RootRequest, SafeToStop, partition_digest_path,
    partition_keys_path, records_path,
};
use dynamo_core::operators::messages::peers::ClusterPeers;
use dynamo_core::repair::messages::partition::{Page, decode_page, encode_page};
use dynamo_core::repair::messages::reap::Horizon;
use dynamo_core::repair::messages::tree::KeysResponse;
use dynamo_core::repair::messages::worker::{
    ACCEPT_LOSS_PATH, ANTI_ENTROPY_PATH, AcceptLossRequest, REPAIR_PATH, RepairRequest,
    TRANSFERS_PATH,
};
use dynamo_core::wire::frame::FRAME_CONTENT_TYPE;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::{Cluster, json_body, parse};
use crate::error::{Error, Outcome};
use crate::limits::STOP_CHECK_TIMEOUT;
use crate::transport::exchange::{Answer, Kind, Request};

/// Time for one bulk call. It may have to wait for its share of background work.
const BULK_TIMEOUT: Duration = Duration::from_secs(30);

impl Cluster {
    /// Partitions that are being transferred, at all nodes.
    pub async fn transfers(&self) -> Result<ClusterTransfers, Error> {
        self.read(TRANSFERS_PATH).await
    }

    /// Progress of the comparison of replicas at all nodes.
    pub async fn anti_entropy(&self) -> Result<ClusterAntiEntropy, Error> {
        self.read(ANTI_ENTROPY_PATH).await
    }

    /// Response times of the nodes as their peers see them, to find a slow node.
    pub async fn peers(&self) -> Result<ClusterPeers, Error> {
        self.read("/v1/cluster/peers").await
    }

    /// The sizes of the files of all nodes, and the state of their compaction.
    pub async fn compaction(&self) -> Result<ClusterCompaction, Error> {
        self.read(COMPACTION_PATH).await
    }

    /// Starts the compaction of one node, by name or id. One that runs already goes on.
    ///
    /// Fails with `store_full` if the node's disk lacks the room.
    pub async fn start_compaction(&self, node: &str) -> Result<ClusterCompaction, Error> {
        let mut request = Request::new(Method::POST, COMPACTION_PATH, Kind::NamedWrite);
        json_body(&mut request, &CompactionRequest { node: node.to_owned() })?;
        self.send(request).await
    }

    /// The log levels of all processes. Of the routers, only the one that responds is included.
    pub async fn log_levels(&self) -> Result<ClusterLogLevels, Error> {
        self.read(LOG_LEVEL_PATH).await
    }

    /// Changes log levels until each process ends.
    ///
    /// Fails with 422 for an invalid level.
    pub async fn set_log_level(&self, change: &LogLevelChange) -> Result<ClusterLogLevels, Error> {
        let mut request = Request::new(Method::PUT, LOG_LEVEL_PATH, Kind::NamedWrite);
        json_body(&mut request, change)?;
        self.send(request).await
    }

    /// Starts comparing all replicas at once and making them equal. The scope is one partition, one
    /// bucket, or everything.
    ///
    /// Fails with 422 for a scope that is invalid.
    pub async fn start_repair(&self, scope: &RepairRequest) -> Result<ClusterRepair, Error> {
        let mut request = Request::new(Method::POST, REPAIR_PATH, Kind::Write);
        json_body(&mut request, scope)?;
        self.send(request).await
    }

    /// The progress of a repair.
    ///
    /// Fails with 404 if no node knows the repair.
    pub async fn repair(&self, id: &str) -> Result<ClusterRepair, Error> {
        let id = percent_encode(id.as_bytes(), NON_ALPHANUMERIC);
        self.read(&format!("{REPAIR_PATH}/{id}")).await
    }

    /// Accepts the loss of partitions that no node holds. Their owners start over, empty.
    ///
    /// Fails with 409 if a partition is not known to be without holder.
    pub async fn accept_loss(&self, partitions: &[PartitionId]) -> Result<LossAccepted, Error> {
        let mut request = Request::new(Method::POST, ACCEPT_LOSS_PATH, Kind::Write);
        json_body(&mut request, &AcceptLossRequest { partitions: partitions.to_vec() })?;
        parse(&self.bulk_call(request).await?, Kind::Write)
    }

    /// Checks if `node` may stop now without any partition losing its quorum, and gives the reasons
    /// against it.
    ///
    /// Fails with 404 for an unknown node.
    pub async fn safe_to_stop(&self, node: &str) -> Result<SafeToStop, Error> {
        let node = percent_encode(node.as_bytes(), NON_ALPHANUMERIC);
        let path = format!("/v1/cluster/safe-to-stop?node={node}");
        let request = Request::new(Method::GET, path, Kind::Read);
        self.send_with_min_timeout(request, STOP_CHECK_TIMEOUT).await
    }

    /// Makes the reads of records, leaf sums and leaf keys fail unless all replicas respond.
    #[must_use]
    pub fn reading_all_replicas(mut self) -> Self {
        self.reads_all_replicas = true;
        self
    }

    /// A page of all records of a partition, with all versions, merged from its holders.
    ///
    /// Fails with `quorum_unavailable` if too few holders respond.
    pub async fn records(
        &self,
        partition: PartitionId,
        page: &RecordsRequest,
    ) -> Result<Page, Error> {
        self.bulk_page(records_path(partition), page).await
    }

    /// The leaf sums of some partitions, for an incremental backup.
    pub async fn leaf_sums(&self, request: &SumsRequest) -> Result<LeafSums, Error> {
        self.bulk_json(BACKUP_SUMS_PATH.to_owned(), request).await
    }

    /// A page of the keys in some leaves, joined from all replicas.
    pub async fn leaf_keys(&self, request: &LeafKeysRequest) -> Result<LeafKeys, Error> {
        self.bulk_json(BACKUP_KEYS_PATH.to_owned(), request).await
    }

    /// The records of some objects. If the page has `next`, the objects after it were not read.
    pub async fn fetch_records(&self, request: &FetchRequest) -> Result<Page, Error> {
        self.bulk_page(BACKUP_RECORDS_PATH.to_owned(), request).await
    }

    /// How far the storage nodes have removed tombstones.
    pub async fn horizon(&self) -> Result<Horizon, Error> {
        self.read(BACKUP_HORIZON_PATH).await
    }

    /// Records in the audit log that `bucket` is about to be overwritten from a backup.
    pub async fn audit_rollback(&self, bucket: &str) -> Result<(), Error> {
        let bucket: dynamo_core::key::Bucket = bucket.parse()?;
        let request = Request::new(
            Method::POST,
            format!("{BACKUP_ROLLBACK_PREFIX}{bucket}"),
            Kind::NamedWrite,
        );
        self.send::<serde::de::IgnoredAny>(request).await.map(drop)
    }

    /// Reports a backup for the metrics of the cluster.
    pub async fn report_backup(&self, report: &BackupReport) -> Result<(), Error> {
        let mut request = Request::new(Method::POST, BACKUP_REPORT_PATH, Kind::NamedWrite);
        json_body(&mut request, report)?;
        self.send::<serde::de::IgnoredAny>(request).await.map(drop)
    }

    async fn bulk_page(&self, path: String, body: &impl Serialize) -> Result<Page, Error> {
        let answer = self.bulk(path, body).await?;
        decode_page(answer.body).map_err(|error| Error::BadAnswer {
            reason: format!("not a page of records: {error}"),
            outcome: Outcome::NotApplied,
        })
    }

    /// Merges a page of records into all their replicas.
    ///
    /// A page that was merged only in part is not an error: the response says so.
    pub async fn merge(&self, page: &Page) -> Result<MergedDocument, Error> {
        let encoded = encode_page(page).map_err(|error| Error::Parameter {
            name: "page".to_owned(),
            reason: error.to_string(),
        })?;
        let mut request = Request::new(Method::POST, MERGE_PATH, Kind::Write);
        request.header("content-type", FRAME_CONTENT_TYPE)?;
        request.body = encoded;
        parse(&self.bulk_call(request).await?, Kind::Write)
    }

    /// The keys that one node has of a partition, page by page.
    pub async fn keys_at(
        &self,
        partition: PartitionId,
        list: &ListRequest,
    ) -> Result<KeysResponse, Error> {
        self.bulk_json(partition_keys_path(partition), list).await
    }

    /// The digest of all records that one node has of a partition.
    pub async fn digest_at(
        &self,
        partition: PartitionId,
        root: &RootRequest,
    ) -> Result<RootDocument, Error> {
        self.bulk_json(partition_digest_path(partition), root).await
    }

    async fn bulk_json<T: DeserializeOwned>(
        &self,
        path: String,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        parse(&self.bulk(path, body).await?, Kind::Read)
    }

    /// Sends a large read. Its kind is a write, because a write is not sent again while the first
    /// attempt is in flight.
    async fn bulk(&self, path: String, body: &impl Serialize) -> Result<Answer, Error> {
        let mut request = Request::new(Method::POST, path, Kind::Write);
        json_body(&mut request, body)?;
        if self.reads_all_replicas {
            request.header(dynamo_core::wire::headers::ALL_REPLICAS, "true")?;
        }
        self.bulk_call(request).await.map_err(|error| error.with_outcome(Outcome::NotApplied))
    }

    async fn bulk_call(&self, request: Request) -> Result<Answer, Error> {
        self.client().routed(&request, BULK_TIMEOUT).await
    }
}

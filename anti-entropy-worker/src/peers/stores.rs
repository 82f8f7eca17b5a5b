//! The calls from a worker to storage nodes, with their messages. This module encodes and sends
//! requests, and checks the responses. Other modules decide which calls to make.

use bytes::Bytes;
use dynamo_core::class::Class;
use dynamo_core::id::{ClusterId, NodeId, PartitionId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Durability;
use dynamo_core::regions::messages::{OUTBOX_PATH, OutboxPage, OutboxRequest};
use dynamo_core::regions::recovery::RecoveryUpdate;
use dynamo_core::regions::sync::{
    LINK_SYNC_PATH, RECOVERY_PATH, StoreReport, SyncRequest, SyncState,
};
use dynamo_core::repair::admission::Kind;
use dynamo_core::repair::merkle::exchange::{MergeResponse, ReadResponse, RecordRead};
use dynamo_core::repair::merkle::{KeyEntry, Leaf, Prefix};
use dynamo_core::repair::messages::partition::{
    DropRequest, DropResponse, PARTITIONS_DROP_PATH, PARTITIONS_HOLD_PATH, PARTITIONS_PATH,
    PARTITIONS_RELEASE_PATH, Page, PageRequest, PartitionsDocument, PartitionsRequest, decode_page,
    page_path,
};
use dynamo_core::repair::messages::reap::{
    CandidatesRequest, CandidatesResponse, REAP_CANDIDATES_PATH, REAP_CHECK_PATH, REAP_PATH,
    ReapCheckRequest, ReapCheckResponse, ReapItem, ReapQuery, ReapRequest, ReapResponse,
    ReapResult,
};
use dynamo_core::repair::messages::tree::{
    DigestsRequest, DigestsResponse, KeysRequest, KeysResponse, TREE_DIGESTS_PATH, TREE_KEYS_PATH,
};
use dynamo_core::ring::RingVersion;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::{
    PutsByKey, REPLICA_BATCH_PATH, ReplicaOp, ReplicaResult, decode_response, encode_request,
};
use dynamo_core::versions::record::Record;
use dynamo_core::wire::frame::FRAME_CONTENT_TYPE;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::ErrorCode;

use super::call::{Ask, CallError, Caller};

const JSON: &str = "application/json";

/// Calls storage nodes for one kind of work. Clones share everything.
#[derive(Debug, Clone)]
pub struct Stores {
    caller: Caller,
    work: Option<Kind>,
}

impl Stores {
    /// Calls for `work`.
    pub fn new(caller: Caller, work: Kind) -> Self {
        Self { caller, work: Some(work) }
    }

    /// Calls that wait for no permit.
    pub fn in_foreground(&self) -> Self {
        Self { caller: self.caller.clone(), work: None }
    }

    /// Calls to a region that has removed tombstones up to `horizon` which this region has missed.
    pub fn having_missed(&self, horizon: Option<WallMs>) -> Self {
        let mut stores = self.clone();
        stores.caller.missed = horizon;
        stores
    }

    /// Reads of records that go to `receiver`. A store that may be a snapshot first compares itself with that node.
    pub fn reading_for(&self, receiver: NodeId) -> Self {
        let mut stores = self.clone();
        stores.caller.read_for = Some(receiver);
        stores
    }

    /// Updates and reads what a store knows of other regions.
    pub async fn recovery(
        &self,
        node: NodeId,
        update: RecoveryUpdate,
    ) -> Result<StoreReport, CallError> {
        self.in_foreground().post(node, RECOVERY_PATH, &update).await
    }

    /// Asks a region if it has sent everything. With `start` it first begins a comparison.
    pub async fn sync(&self, region: ClusterId, start: bool) -> Result<SyncState, CallError> {
        let request = SyncRequest { region: None, start };
        self.in_foreground().post(NodeId(region.0), LINK_SYNC_PATH, &request).await
    }

    /// A page of the outbox of this host.
    pub async fn outbox(&self, request: &OutboxRequest) -> Result<OutboxPage, CallError> {
        self.post(self.caller.me(), OUTBOX_PATH, request).await
    }

    /// The client that makes the calls.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// The digests of subtrees.
    pub async fn digests(
        &self,
        node: NodeId,
        class: Class,
        prefixes: &[Prefix],
    ) -> Result<DigestsResponse, CallError> {
        let request = DigestsRequest::new(class, prefixes);
        let answer: DigestsResponse = self.post(node, TREE_DIGESTS_PATH, &request).await?;
        answer.check(prefixes.len()).map_err(CallError::bad)?;
        Ok(answer)
    }

    /// A page of the keys of leaves, and the start of the next page.
    pub async fn keys(
        &self,
        node: NodeId,
        class: Class,
        leaves: &[Leaf],
        after: Option<&ObjectKey>,
    ) -> Result<(Vec<KeyEntry>, Option<ObjectKey>), CallError> {
        let request = KeysRequest::new(class, leaves, after);
        let answer: KeysResponse = self.post(node, TREE_KEYS_PATH, &request).await?;
        answer.parse().map_err(CallError::bad)
    }

    /// Records of a replica.
    pub async fn read(
        &self,
        node: NodeId,
        reads: Vec<RecordRead>,
    ) -> Result<Vec<ReadResponse>, CallError> {
        let op = |read: RecordRead| ReplicaOp::Read {
            object: read.object,
            unless: read.unless,
            token: false,
            put: None,
        };
        let results = self.batch(node, reads.into_iter().map(op).collect()).await?;
        if results.iter().any(is_too_large) {
            return Err(CallError::TooLarge);
        }
        let answer = |result| match result {
            ReplicaResult::Record { record, puts, .. } => ReadResponse::Record(record, puts),
            ReplicaResult::Same { .. } => ReadResponse::Same,
            ReplicaResult::Absent { .. } => ReadResponse::Absent,
            ReplicaResult::Merged | ReplicaResult::Refused { .. } => ReadResponse::Refused,
        };
        Ok(results.into_iter().map(answer).collect())
    }

    /// Merges records into a replica, durably.
    pub async fn merge(
        &self,
        node: NodeId,
        records: Vec<(ObjectKey, Record)>,
        puts: &PutsByKey,
    ) -> Result<Vec<MergeResponse>, CallError> {
        self.merge_with(Durability::Fsync, node, records, puts).await
    }

    /// Merges records into a replica. A later durable merge also syncs those that are buffered.
    pub async fn merge_with(
        &self,
        durability: Durability,
        node: NodeId,
        records: Vec<(ObjectKey, Record)>,
        puts: &PutsByKey,
    ) -> Result<Vec<MergeResponse>, CallError> {
        let op = |(object, record)| ReplicaOp::copy_with(durability, object, record, puts);
        let results = self.batch(node, records.into_iter().map(op).collect()).await?;
        let answer = |result| match result {
            ReplicaResult::Merged => MergeResponse::Merged,
            _ => MergeResponse::Refused,
        };
        Ok(results.into_iter().map(answer).collect())
    }

    async fn batch(
        &self,
        node: NodeId,
        ops: Vec<ReplicaOp>,
    ) -> Result<Vec<ReplicaResult>, CallError> {
        let body = encode_request(&ops)?;
        let answer = self.frame(node, REPLICA_BATCH_PATH.to_owned(), body).await?;
        decode_response(answer, ops.len()).map_err(CallError::bad)
    }

    /// The inventory of a store: the state of its partitions.
    pub async fn partitions(&self, node: NodeId) -> Result<PartitionsDocument, CallError> {
        let ask = Ask {
            work: self.work,
            method: Method::GET,
            path: PARTITIONS_PATH.to_owned(),
            content_type: JSON,
            body: Bytes::new(),
        };
        let answer: PartitionsDocument = parsed(&self.caller.call(node, &ask).await?)?;
        answer.check().map_err(CallError::bad)?;
        Ok(answer)
    }

    /// A page of the records of a partition that `for_node` must have.
    pub async fn page(
        &self,
        node: NodeId,
        partition: PartitionId,
        for_node: NodeId,
        after: Option<&ObjectKey>,
    ) -> Result<Page, CallError> {
        let body = json(&PageRequest::new(Some(for_node), after))?;
        let ask = Ask {
            work: self.work,
            method: Method::POST,
            path: page_path(partition),
            content_type: JSON,
            body,
        };
        decode_page(self.caller.call(node, &ask).await?).map_err(CallError::bad)
    }

    /// Marks partitions as complete in a store.
    pub async fn hold(&self, node: NodeId, request: &PartitionsRequest) -> Result<(), CallError> {
        self.send(node, PARTITIONS_HOLD_PATH, json(request)?).await.map(drop)
    }

    /// Tells a store to release partitions.
    pub async fn release(
        &self,
        node: NodeId,
        request: &PartitionsRequest,
    ) -> Result<(), CallError> {
        self.send(node, PARTITIONS_RELEASE_PATH, json(request)?).await.map(drop)
    }

    /// Deletes a page of the records that are left of a released partition.
    pub async fn drop_page(
        &self,
        node: NodeId,
        request: &DropRequest,
    ) -> Result<DropResponse, CallError> {
        self.post(node, PARTITIONS_DROP_PATH, request).await
    }

    /// A page of the candidates for reaping in the store of this host, and the next cursor.
    pub async fn candidates(
        &self,
        request: &CandidatesRequest,
    ) -> Result<CandidatesResponse, CallError> {
        self.post(self.caller.me(), REAP_CANDIDATES_PATH, request).await
    }

    /// The data that a node has of each object, hints included.
    pub async fn reap_check(
        &self,
        node: NodeId,
        queries: &[ReapQuery],
        now: WallMs,
    ) -> Result<ReapCheckResponse, CallError> {
        let request = ReapCheckRequest::of_queries(queries, now);
        let answer: ReapCheckResponse = self.post(node, REAP_CHECK_PATH, &request).await?;
        answer.check(queries.len()).map_err(CallError::bad)?;
        Ok(answer)
    }

    /// Removes records or shortens their clocks, if they still have the given digests.
    pub async fn reap(
        &self,
        node: NodeId,
        ring: RingVersion,
        items: &[ReapItem],
    ) -> Result<Vec<ReapResult>, CallError> {
        let request = ReapRequest::new(ring, items);
        let answer: ReapResponse = self.post(node, REAP_PATH, &request).await?;
        answer.check(items.len()).map_err(CallError::bad)?;
        Ok(answer.results)
    }

    /// Tells a node or region by when the records of a round had spread.
    pub async fn announce(
        &self,
        node: NodeId,
        ring: RingVersion,
        spread_by: WallMs,
    ) -> Result<Vec<ReapResult>, CallError> {
        let request = ReapRequest::new(ring, []).announcing(Some(spread_by));
        let answer: ReapResponse = self.post(node, REAP_PATH, &request).await?;
        Ok(answer.results)
    }

    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        node: NodeId,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, CallError> {
        parsed(&self.send(node, path, json(request)?).await?)
    }

    async fn send(&self, node: NodeId, path: &str, body: Bytes) -> Result<Bytes, CallError> {
        let ask = Ask {
            work: self.work,
            method: Method::POST,
            path: path.to_owned(),
            content_type: JSON,
            body,
        };
        self.caller.call(node, &ask).await
    }

    async fn frame(&self, node: NodeId, path: String, body: Bytes) -> Result<Bytes, CallError> {
        let ask = Ask {
            work: self.work,
            method: Method::POST,
            path,
            content_type: FRAME_CONTENT_TYPE,
            body,
        };
        self.caller.call(node, &ask).await
    }
}

fn json(request: &impl Serialize) -> Result<Bytes, CallError> {
    serde_json::to_vec(request).map(Bytes::from).map_err(CallError::bad)
}

fn parsed<T: DeserializeOwned>(answer: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(answer).map_err(CallError::bad)
}

/// True if a record did not fit into the response. The caller must then ask for fewer at once.
fn is_too_large(result: &ReplicaResult) -> bool {
    let ReplicaResult::Refused { code } = result else { return false };
    code == ErrorCode::PayloadTooLarge.as_str()
}

//! The state that all requests of one node share. Also two lookups that every part of the node
//! needs: the ring in use, and this node's own replica of an object.

use std::iter::repeat;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use dynamo_core::id::NodeId;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::replacement::has_wrong_identity;
use dynamo_core::params::Reconciliation;
use dynamo_core::repair::settling::board::Board;
use dynamo_core::replica::key_claims::KeyClaims;
use dynamo_core::replica::read::with_hints;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::actor::Completeness;
use dynamo_core::versions::clock::context::{CausalContext, ContextError};
use dynamo_core::versions::record::Record;
use parking_lot::Mutex;
use service_kit::bulk_deletes::BulkDeletes;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::ring_watch::OwnStatus;
use service_kit::telemetry::slow::SlowLog;
use service_kit::time::Clock;
use service_kit::tls::Tls;
use tokio_util::task::TaskTracker;

use crate::background::Permits;
use crate::background::load::RecentLoad;
use crate::coordinator::group::{Group, Runner};
use crate::engine::compaction::Compactor;
use crate::engine::custody::Custody;
use crate::engine::space::Space;
use crate::epoch::EpochKeeper;
use crate::freshness::ResponseTimes;
use crate::handoff::schedule::Handoff;
use crate::host::AgentContact;
use crate::last_backup::LastBackup;
use crate::metrics::Metrics;
use crate::peers::age_guard::AgeGuard;
use crate::peers::health::PeerHealth;
use crate::peers::sender::Peers;
use crate::possession::Possession;
use crate::standing::Standing;
use crate::store::hints::HintStore;
use crate::store::merge::MergeRequest;
use crate::store::preload::{Access, Urgency};
use crate::store::{Store, StoreError};
use crate::vault::Vault;

/// One storage node.
#[derive(Debug)]
pub struct Node {
    /// Its identity.
    pub me: NodeId,
    pub clock: Clock,
    /// The ring in use. `None` until one is known.
    pub view: Arc<ArcSwapOption<ClusterView>>,
    /// Whether this host has the cluster's time and settings.
    pub status: OwnStatus,
    /// The time since which a newer ring waits for the disk.
    pub adopting_since: Mutex<Option<Mono>>,
    /// The state of each partition in the store.
    pub possession: Possession,
    /// What is known about the age of the store.
    pub age: Arc<AgeGuard>,
    /// The deletes of clients that bypass the routers.
    pub deletes: BulkDeletes,
    /// Whether the node is ready to stand for its partitions.
    pub standing: Standing,
    /// The last reports to the agent.
    pub agent: Mutex<AgentContact>,
    /// The disk of the records and hints.
    pub space: Arc<Space>,
    /// The records.
    pub store: Store,
    /// Whether they may be set aside if they are damaged.
    pub custody: Arc<Custody>,
    pub hints: HintStore,
    /// Returns free space of the files of records and hints.
    pub compactor: Arc<Compactor>,
    pub last_backup: LastBackup,
    /// The actor.
    pub epochs: Arc<EpochKeeper>,
    /// The keys that sign contexts, and the credentials of links.
    pub vault: Vault,
    pub tls: Tls,
    /// Sends operations to the other nodes.
    pub peers: Peers,
    /// The keys that conditional writes have claimed here.
    pub claims: Mutex<KeyClaims>,
    /// The failure detector.
    pub health: Arc<PeerHealth>,
    /// The schedule of hint deliveries.
    pub handoff: Handoff,
    /// The sweeps of the settled time. Its marks are generations of hints.
    pub board: Mutex<Board<u64>>,
    /// Response times of replicas, for the freshness of reads.
    pub noted: ResponseTimes,
    pub metrics: Metrics,
    /// Largest size of one value in bytes.
    pub value_bytes_max: usize,
    /// The time of the last log line about an object near a size limit.
    pub size_warned_at: Mutex<Option<Mono>>,
    pub slow_log: SlowLog,
    /// Permits for background work.
    pub slices: Arc<Permits>,
    /// Number of recent operations.
    pub load: RecentLoad,
    /// The remaining work of requests that were answered already.
    pub background: TaskTracker,
}

impl Node {
    /// Runs the operations of `group`. An orderly stop waits for them.
    pub fn runner(&self, group: Arc<Group>) -> Runner {
        Runner::new(group, self.clock.clone(), &self.background)
    }

    /// The ring in use.
    ///
    /// Returns `not_ready` if no ring is known yet.
    pub fn ring(&self) -> Result<Arc<ClusterView>, Problem> {
        self.view
            .load_full()
            .ok_or_else(|| Problem::new(ErrorCode::NotReady, "the ring is not known yet"))
    }

    /// Refuses to coordinate in the place of another node. Direct clients send requests to an address,
    /// without a node ID.
    pub fn check_identity(&self) -> Result<(), Problem> {
        if self.view.load().as_ref().is_some_and(|view| has_wrong_identity(view, self.me)) {
            let detail = "this node was replaced, or has not replaced the member with its name";
            return Err(Problem::new(ErrorCode::WrongNode, detail));
        }
        Ok(())
    }

    /// The reconciliation rule of `bucket` under the ring in use.
    pub fn reconciliation(&self, bucket: &Bucket) -> Reconciliation {
        self.view
            .load()
            .as_deref()
            .map_or(Reconciliation::default(), |view| view.bucket(bucket).reconciliation)
    }

    /// Builds the merge of another replica's record into `object`, under the ring in use.
    pub fn merge_of(&self, object: ObjectKey, record: Record) -> MergeRequest {
        let held = self.view.load().as_deref().is_some_and(|view| self.holds(view, &object));
        let custody = if held { Completeness::Held } else { Completeness::Arriving };
        let reconciliation = self.reconciliation(object.bucket());
        MergeRequest { object, record, reconciliation, custody }
    }

    /// Brings the pages into memory that [`Self::read_replica`] will need for these objects.
    pub async fn preload_replicas(&self, urgency: Urgency, objects: &[&ObjectKey]) {
        self.store.preload(urgency, objects.iter().copied().zip(repeat(Access::Read))).await;
        self.hints.preload(urgency, objects.iter().copied()).await;
    }

    /// True if a read of a replica may have to wait for the disk, unless it is preloaded.
    pub fn is_cold(&self) -> bool {
        self.store.is_cold() || self.hints.is_cold()
    }

    /// This node's own replica of `object`, with the hints that it keeps for others. It may be empty.
    ///
    /// An error means that the replica has failed, not that it is empty.
    pub fn read_replica(
        &self,
        object: &ObjectKey,
        reconciliation: Reconciliation,
    ) -> Result<Record, StoreError> {
        let stored = self.store.read_inline(object)?.unwrap_or_default();
        Ok(with_hints(stored, &self.hints.for_object(object)?, reconciliation))
    }

    /// Encodes a context as a token.
    pub fn token(
        &self,
        object: &ObjectKey,
        context: &CausalContext,
    ) -> Result<String, ContextError> {
        self.vault.contexts().encode(object, context)
    }
}

/// The problem for a failed operation of the store.
pub fn store_problem(error: StoreError) -> Problem {
    use service_kit::http::error::Outcome;
    let outcome = if error.may_have_happened() { Outcome::Unknown } else { Outcome::NotApplied };
    Problem::new(store_code(error), error.to_string()).outcome(outcome)
}

/// The error code for a failed operation of the store.
pub fn store_code(error: StoreError) -> ErrorCode {
    match error {
        StoreError::Overloaded => ErrorCode::Overloaded,
        StoreError::Expired => ErrorCode::DeadlineExceeded,
        StoreError::Closed => ErrorCode::NotReady,
        StoreError::Full => ErrorCode::StoreFull,
        StoreError::Unavailable
        | StoreError::Corrupt
        | StoreError::CommitFailed
        | StoreError::HintsFull => ErrorCode::StoreUnavailable,
    }
}

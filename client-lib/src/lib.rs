//! The Rust client of Atoll, an always-writeable key-value store based on Amazon's Dynamo.
//!
//! ```no_run
//! use atoll_client::{Change, Client, Error};
//!
//! # async fn example() -> Result<(), Error> {
//! let client = Client::builder().endpoints(["http://127.0.0.1:7700"]).build()?;
//! let carts = client.bucket("carts");
//!
//! let add = Change::update([("book", Change::increment(2))]);
//! carts.change("alice", Change::update([("lines", add)])).await?;
//! let read = carts.get("alice").await?;
//! // This removes the books that the read has shown. Books added since then stay.
//! let remove = Change::update([("lines", Change::drop(["book"]))]);
//! carts.change("alice", remove).based_on(&read).await?;
//! # Ok(()) }
//! ```
//!
//! In short:
//! - Concurrent [`Change`]s to a counter, set or map merge on the server. Use them for carts.
//! - A get of a plain value may return several concurrent versions ([`Siblings`]). Put one value with the context of
//!   that get, and it supersedes them all. [`Bucket::update`] is that loop, and [`merge`] has merge
//!   functions for common cases.
//! - Every put has an idempotency key, so the client may retry it, even at another host: it is
//!   applied once. Atoll's `docs/retries.md` has the rules. A host that does not respond is avoided
//!   until it does.
//! - Every failure says if the write may have happened: [`Error::outcome`].
//! - [`Client::batch`] makes many calls in one request, [`Bucket::keys`] lists a bucket, and
//!   [`Bucket::watch`] and [`Bucket::feed`] report changes to an object and a bucket. In every mode
//!   they go to routers.
//! - [`Mode`] selects how requests are routed. In two of the three modes the client knows the ring.
//! - [`ClientBuilder::tracing`] makes each call a span of the application's trace.
//!
//! A Cargo feature selects the cryptography of TLS: `ring`, which is the default, or `aws-lc-rs`,
//! which wins if both are enabled. With neither, the client uses the provider that the application
//! has installed in rustls. The client never installs one.
//!
//! Architecture invariants: `dynamo-core`, which the servers use too, decides about placement,
//! quorums and versions. This library does not depend on any service.

#![warn(missing_docs)]

mod admin;
mod background;
mod builder;
mod client;
mod cluster;
mod context;
mod direct;
mod error;
mod kv;
pub mod limits;
pub mod merge;
mod operations;
mod regions;
mod trace;
mod transport;

pub use builder::ClientBuilder;
pub use client::{Client, Mode};
pub use cluster::{Cluster, Health, Preference, PreferenceEntry};
pub use context::Context;
pub use dynamo_core::cluster_version::ClusterVersion;
pub use dynamo_core::id::PutId;
pub use dynamo_core::key::NameError;
pub use dynamo_core::membership::api_keys::Grant;
pub use dynamo_core::membership::buckets::{BucketOptions, BucketPatch};
pub use dynamo_core::membership::messages::membership::{
    BucketDocument, BucketsDocument, ClusterDocument, CommitDocument, FinalizeDocument, MemberView,
    MoveView, NoteView, PlanDocument, PlanNode, SpreadView, StageRequest as Stage, StagedDocument,
};
pub use dynamo_core::membership::messages::ring::{NodeInfo, RingSnapshot};
pub use dynamo_core::operators::messages::api_keys::{
    ApiKey, ApiKeySource, ApiKeyStatus, CreatedApiKey, NewApiKey, RevokedApiKey,
};
pub use dynamo_core::operators::messages::compaction::{
    ClusterCompaction, CompactionDocument, CompactionEnd,
};
pub use dynamo_core::operators::messages::hosts::{ClusterHosts, HostDocument, HostProblem};
pub use dynamo_core::operators::messages::log_level::{
    ClusterLogLevels, LogLevelChange, LogLevelDocument, ProcessLogLevel, ProcessName,
};
pub use dynamo_core::operators::messages::operations::{
    ClusterAntiEntropy, ClusterRepair, ClusterTransfers, ListRequest, LossAccepted, MergedAt,
    MergedDocument, NodeReport, PartitionBehind, RecordsRequest, ReplicaApart, RootDocument,
    RootRequest, SafeToStop, StopReasonView,
};
pub use dynamo_core::operators::messages::peers::{ClusterPeers, NodeSight};
pub use dynamo_core::operators::messages::top::{
    MissingRouter, RequestRates, Top, TopRow, Traffic,
};
pub use dynamo_core::operators::messages::upgrade::{ProcessState, ProcessUpgrade, UpgradeStatus};
pub use dynamo_core::operators::messages::usage::{BucketEntry, BucketList};
pub use dynamo_core::operators::store_status::StoreStatus;
pub use dynamo_core::params::Regions;
pub use dynamo_core::params::{BucketProps, Durability, Quorum, Reconciliation, WriteQuorum};
pub use dynamo_core::regions::messages::RegionStatus;
pub use dynamo_core::regions::sync::SyncProgress;
pub use dynamo_core::repair::messages::worker::{
    RepairRequest, RepairState, TransferState, TransferView,
};
pub use dynamo_core::versions::crdt::change::Kind;
pub use error::{Error, Outcome, Problem, ReplicaResult};
pub use kv::batch::{Batch, BatchAnswer, BatchAnswers, BatchCall};
pub use kv::bucket::Bucket;
pub use kv::change::Change;
pub use kv::entry::Entry;
pub use kv::evidence::Evidence;
pub use kv::feed::{Feed, FeedPage};
pub use kv::get::{Get, GetResult};
pub use kv::keys::{Entries, Keys};
pub use kv::put::{Put, PutResult};
pub use kv::update::Update;
pub use kv::version::{Siblings, Version};
pub use kv::watch::Watch;

//! The cluster behind the routers: members, ring, plans, health, bucket properties. These calls
//! go to a router in every mode.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::ClusterId;
use dynamo_core::key::{Bucket as BucketName, ObjectKey};
use dynamo_core::membership::buckets::{BucketOptions, BucketPatch};
use dynamo_core::membership::messages::membership::{
    BUCKETS_PATH, BucketDocument, BucketsDocument, CLUSTER_PATH, COMMIT_PATH, ClusterDocument,
    CommitDocument, FINALIZE_PATH, FinalizeDocument, PLAN_PATH, PlanDocument, STAGE_PATH,
    StageRequest as Stage, StagedDocument,
};
use dynamo_core::membership::messages::ring::{RING_PATH, RingSnapshot};
use dynamo_core::operators::messages::hosts::{ClusterHosts, HOSTS_PATH};
use dynamo_core::operators::messages::upgrade::{UPGRADE_PATH, UpgradeStatus};
use dynamo_core::operators::messages::usage::BucketList;
use dynamo_core::params::{BucketProps, Regions};
use dynamo_core::regions::linking::{
    DEFAULT_REGIONS_PATH, PROFILE_PATH, Profile, Step, StepRequest,
};
use dynamo_core::regions::messages::{BucketRegions, REGIONS_PATH, RegionStatus};
use dynamo_core::regions::sync::SyncProgress;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::client::Client;
use crate::error::{Error, Outcome};
use crate::kv::routed::object_path;
use crate::limits::{BUCKET_CHANGE_TIMEOUT, REGION_SYNC_TIMEOUT};
use crate::transport::exchange::{Answer, DeadlineHeader, Kind, Pace, Request};

/// Health of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// `healthy`, `degraded` or `unavailable`.
    pub status: String,
    /// Number of members.
    pub nodes: u64,
    /// Members that the responding host reaches.
    pub nodes_reachable: u64,
    /// Partitions of the ring.
    pub partitions: u64,
    /// Partitions of which every owner is reachable and holds the partition.
    pub partitions_all_ok: u64,
    /// Partitions that have a quorum of reachable holders.
    pub partitions_quorum_ok: u64,
    /// Owners that do not hold their partition yet.
    pub pending_moves: u64,
    /// Writes that wait on fallbacks for their owners. Absent if the number is not known.
    #[serde(default)]
    pub hints: Option<u64>,
    /// Other fields of the response.
    #[serde(flatten)]
    pub more: BTreeMap<String, Value>,
}

/// The nodes that one object belongs on.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Preference {
    /// Its partition.
    pub partition: u32,
    /// Number of its replicas (N).
    pub n: u8,
    /// The nodes, in the order of the preference list.
    pub list: Vec<PreferenceEntry>,
    /// Other fields of the response.
    #[serde(flatten)]
    pub more: BTreeMap<String, Value>,
}

/// One node of a [`Preference`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PreferenceEntry {
    /// The node's id.
    pub node: String,
    /// Its name.
    pub name: String,
    /// `primary` or `fallback`.
    pub role: String,
    /// True if it holds the partition completely.
    pub holder: bool,
    /// True if the responding router reaches it.
    pub reachable: bool,
    /// Other fields of the response.
    #[serde(flatten)]
    pub more: BTreeMap<String, Value>,
}

/// Calls on the cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    client: Client,
    pub(crate) reads_all_replicas: bool,
}

impl Cluster {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, reads_all_replicas: false }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// The ring as one router sees it.
    ///
    /// Fails with `not_ready` before the cluster is founded.
    pub async fn ring(&self) -> Result<RingSnapshot, Error> {
        self.read(RING_PATH).await
    }

    /// The time at a router, in whole seconds; `None` if its response does not state it.
    pub async fn time(&self) -> Result<Option<std::time::SystemTime>, Error> {
        let request = Request::new(Method::GET, RING_PATH, Kind::Read);
        let answer = self.client.routed_to_first(&request, self.client.timeout_or(None)?).await?;
        let date = answer.headers.get("date").and_then(|date| date.to_str().ok());
        Ok(date.and_then(|date| httpdate::parse_http_date(date).ok()))
    }

    /// Members with their states.
    pub async fn status(&self) -> Result<ClusterDocument, Error> {
        self.read(CLUSTER_PATH).await
    }

    /// Members with their states, as each endpoint sees them, in no order. Hosts receive a change
    /// at different times.
    pub async fn views(&self) -> Vec<Result<ClusterDocument, Error>> {
        let mut asked = JoinSet::new();
        for base in self.client.endpoints() {
            let client = self.client.clone();
            asked.spawn(async move {
                let request = Request::new(Method::GET, CLUSTER_PATH, Kind::Read);
                parse(&client.routed_to(&base, &request).await?, Kind::Read)
            });
        }
        asked.join_all().await
    }

    /// Health of the cluster.
    pub async fn health(&self) -> Result<Health, Error> {
        self.read("/v1/cluster/health").await
    }

    /// The nodes of an object: its partition and its preference list. Each node has its role, and
    /// says if it holds the partition and is reachable.
    ///
    /// Fails with [`Error::Name`] for an invalid name.
    pub async fn preference(
        &self,
        bucket: &str,
        key: impl AsRef<[u8]>,
    ) -> Result<Preference, Error> {
        let object = object(bucket, key.as_ref())?;
        let key = percent_encode(object.key(), NON_ALPHANUMERIC);
        self.read(&format!("/v1/ring/preference?bucket={}&key={key}", object.bucket())).await
    }

    /// The versions that each replica of an object has.
    ///
    /// Fails with [`Error::Name`] for an invalid name.
    pub async fn explain(&self, bucket: &str, key: impl AsRef<[u8]>) -> Result<Value, Error> {
        let path = object_path(&object(bucket, key.as_ref())?)?;
        let mut request = Request::new(Method::GET, format!("{path}?explain"), Kind::Read);
        request.deadline = DeadlineHeader::Client;
        let answer = self.client.routed(&request, self.client.timeout_or(None)?).await?;
        parse(&answer, Kind::Read)
    }

    /// Stages a change, beside those staged already. No data moves before [`Cluster::commit`].
    ///
    /// Fails with 4xx if the change is invalid.
    pub async fn stage(&self, change: &Stage) -> Result<StagedDocument, Error> {
        let mut request = Request::new(Method::POST, STAGE_PATH, Kind::Write);
        json_body(&mut request, change)?;
        self.send(request).await
    }

    /// Drops all staged changes.
    pub async fn unstage(&self) -> Result<(), Error> {
        let request = Request::new(Method::DELETE, STAGE_PATH, Kind::NamedWrite);
        self.send::<Value>(request).await.map(drop)
    }

    /// The effect of committing the staged changes.
    ///
    /// Fails with `conflict` if nothing is staged.
    pub async fn plan(&self) -> Result<PlanDocument, Error> {
        self.read(PLAN_PATH).await
    }

    /// Commits the plan with this hash.
    ///
    /// Fails with `stale_plan` if the membership has changed since the plan was made.
    pub async fn commit(&self, plan_hash: &str) -> Result<CommitDocument, Error> {
        self.commit_at(COMMIT_PATH, plan_hash).await
    }

    /// Like [`Self::commit`], but also if the plan leaves too few hosts or too little space, or if
    /// most members do not respond.
    pub async fn force_commit(&self, plan_hash: &str) -> Result<CommitDocument, Error> {
        self.commit_at(&format!("{COMMIT_PATH}?force=true"), plan_hash).await
    }

    async fn commit_at(&self, target: &str, plan_hash: &str) -> Result<CommitDocument, Error> {
        let mut request = Request::new(Method::POST, target, Kind::Write);
        request.header("if-match", &format!("\"{}\"", plan_hash.trim_matches('"')))?;
        self.send(request).await
    }

    /// Hints that wait for delivery.
    pub async fn hints(&self) -> Result<Value, Error> {
        self.read("/v1/hints").await
    }

    /// Creates a sync point. The returned id names the hints that exist now.
    pub async fn hint_sync_point(&self) -> Result<Value, Error> {
        self.send(Request::new(Method::POST, "/v1/hints/sync-point", Kind::Write)).await
    }

    /// The delivery state of the hints of a sync point.
    ///
    /// Fails with 404 for an id that is unknown or has expired.
    pub async fn hint_sync_status(&self, id: &str) -> Result<Value, Error> {
        let id = percent_encode(id.as_bytes(), NON_ALPHANUMERIC);
        self.read(&format!("/v1/hints/sync-point/{id}")).await
    }

    /// The properties of a bucket: its own, or the defaults.
    ///
    /// Fails with [`Error::Name`] for an invalid name.
    pub async fn bucket_props(&self, bucket: &str) -> Result<BucketDocument, Error> {
        self.read(&bucket_path(bucket)?).await
    }

    /// Changes the properties that `patch` names, and keeps the others. With `force` it proceeds without
    /// a majority of the hosts, which can undo other changes of the bucket; the result then has a warning.
    ///
    /// # Errors
    /// As [`Self::set_bucket_with`]; `quorum_unavailable` without a majority.
    pub async fn patch_bucket(
        &self,
        bucket: &str,
        patch: &BucketPatch,
        force: bool,
    ) -> Result<BucketDocument, Error> {
        let path = format!("{}?force={force}", bucket_path(bucket)?);
        let mut request = Request::new(Method::PATCH, path, Kind::NamedWrite);
        json_body(&mut request, patch)?;
        self.change_bucket(request).await
    }

    /// Sends a change for which the host waits for a majority.
    async fn change_bucket<T: DeserializeOwned>(&self, mut request: Request) -> Result<T, Error> {
        request.pace = Pace::Batch;
        self.send_with_min_timeout(request, BUCKET_CHANGE_TIMEOUT).await
    }

    /// Replaces the properties of a bucket. To change only some, use [`Self::patch_bucket`]. A session
    /// bucket keeps its `reconciliation`, `pr` and `pw` where `props` has the default.
    ///
    /// Fails with [`Error::Name`] for an invalid name; 4xx if the properties contradict each other
    /// or do not fit the cluster; `quorum_unavailable` without a majority of the hosts.
    pub async fn set_bucket_props(
        &self,
        bucket: &str,
        props: &BucketProps,
    ) -> Result<BucketDocument, Error> {
        self.set_bucket(bucket, props, None).await
    }

    /// As [`Self::set_bucket_props`], and also chooses whether a delete wins over every write that has
    /// not seen it, as sessions need. `None` keeps the present choice.
    ///
    /// # Errors
    /// As [`Self::set_bucket_props`].
    pub async fn set_bucket(
        &self,
        bucket: &str,
        props: &BucketProps,
        delete_wins: Option<bool>,
    ) -> Result<BucketDocument, Error> {
        let options = BucketOptions { delete_wins, ..BucketOptions::default() };
        self.set_bucket_with(bucket, props, options).await
    }

    /// As [`Self::set_bucket_props`], and also changes the `options` that are `Some`.
    ///
    /// # Errors
    /// As [`Self::set_bucket`].
    pub async fn set_bucket_with(
        &self,
        bucket: &str,
        props: &BucketProps,
        options: BucketOptions,
    ) -> Result<BucketDocument, Error> {
        let defaults = BucketProps::default();
        let named = BucketPatch {
            pr: Some(props.pr).filter(|pr| *pr != defaults.pr),
            pw: Some(props.pw).filter(|pw| *pw != defaults.pw),
            reconciliation: Some(props.reconciliation).filter(|it| *it != defaults.reconciliation),
            delete_wins: options.delete_wins,
            touch_interval_s: options.touch_interval_s,
            feed_s: options.feed_s,
            ..BucketPatch::from(*props)
        };
        let mut request = Request::new(Method::PUT, bucket_path(bucket)?, Kind::NamedWrite);
        json_body(&mut request, &named)?;
        self.change_bucket(request).await
    }

    /// Gives a bucket the default properties again. Its objects stay.
    ///
    /// Fails with [`Error::Name`] for an invalid name; `quorum_unavailable` without a majority.
    pub async fn reset_bucket_props(&self, bucket: &str) -> Result<(), Error> {
        let request = Request::new(Method::DELETE, bucket_path(bucket)?, Kind::NamedWrite);
        self.change_bucket::<Value>(request).await.map(drop)
    }

    /// As [`Self::reset_bucket_props`], but also without a majority of the hosts. That can undo a change
    /// of the bucket's regions.
    pub async fn force_bucket_reset(&self, bucket: &str) -> Result<(), Error> {
        let path = bucket_path(bucket)? + "?force=true";
        let request = Request::new(Method::DELETE, path, Kind::NamedWrite);
        self.change_bucket::<Value>(request).await.map(drop)
    }

    /// Chooses if the objects of a bucket go to other regions.
    ///
    /// Fails with [`Error::Name`] for an invalid name.
    pub async fn set_bucket_regions(
        &self,
        bucket: &str,
        regions: Regions,
    ) -> Result<BucketDocument, Error> {
        let path = bucket_path(bucket)? + "/regions";
        let mut request = Request::new(Method::PUT, path, Kind::NamedWrite);
        json_body(&mut request, &BucketRegions { regions })?;
        self.change_bucket(request).await
    }

    /// Chooses if the objects of buckets without properties go to other regions.
    pub async fn set_default_regions(&self, regions: Regions) -> Result<(), Error> {
        let mut request = Request::new(Method::PUT, DEFAULT_REGIONS_PATH, Kind::NamedWrite);
        json_body(&mut request, &BucketRegions { regions })?;
        self.send(request).await
    }

    /// For `atoll region link`: what it checks of this cluster.
    #[doc(hidden)]
    pub async fn region_profile(&self) -> Result<Profile, Error> {
        self.read(PROFILE_PATH).await
    }

    /// For `atoll region link`: one of its steps.
    #[doc(hidden)]
    pub async fn link_region(
        &self,
        name: &str,
        cluster: ClusterId,
        step: Step,
    ) -> Result<(), Error> {
        let path = format!("{REGIONS_PATH}/{}", percent_encode(name.as_bytes(), NON_ALPHANUMERIC));
        let mut request = Request::new(Method::POST, path, Kind::NamedWrite);
        json_body(&mut request, &StepRequest { cluster, step })?;
        self.send(request).await
    }

    /// The other regions, and how far each is behind.
    pub async fn regions(&self) -> Result<Vec<RegionStatus>, Error> {
        self.read(REGIONS_PATH).await
    }

    /// Returns whether this region and the region `name` have each other's writes. With `start`,
    /// both first begin a comparison.
    pub async fn sync_region(&self, name: &str, start: bool) -> Result<SyncProgress, Error> {
        let path =
            format!("{REGIONS_PATH}/{}/sync", percent_encode(name.as_bytes(), NON_ALPHANUMERIC));
        let (method, kind) =
            if start { (Method::POST, Kind::NamedWrite) } else { (Method::GET, Kind::Read) };
        self.send_with_min_timeout(Request::new(method, path, kind), REGION_SYNC_TIMEOUT).await
    }

    /// Removes a region permanently. Its cluster is refused from then on.
    ///
    /// Fails with 404 if no region has this name.
    pub async fn forget_region(&self, name: &str) -> Result<(), Error> {
        let path = format!("{REGIONS_PATH}/{}", percent_encode(name.as_bytes(), NON_ALPHANUMERIC));
        self.send::<Value>(Request::new(Method::DELETE, path, Kind::NamedWrite)).await.map(drop)
    }

    /// Buckets that have properties of their own.
    pub async fn buckets(&self) -> Result<BucketsDocument, Error> {
        self.read(BUCKETS_PATH).await
    }

    /// Each bucket that has objects or properties of its own, with its approximate size.
    pub async fn bucket_list(&self) -> Result<BucketList, Error> {
        self.read(BUCKETS_PATH).await
    }

    /// The cluster version, the release of each process, and what prevents finalizing an upgrade.
    pub async fn upgrade_status(&self) -> Result<UpgradeStatus, Error> {
        self.read(UPGRADE_PATH).await
    }

    /// Finalizes an upgrade. Hosts cannot be downgraded afterwards. Repeating it changes nothing.
    ///
    /// Fails with `conflict` while a host runs an older release or does not respond.
    pub async fn finalize_upgrade(&self) -> Result<FinalizeDocument, Error> {
        self.send(Request::new(Method::POST, FINALIZE_PATH, Kind::NamedWrite)).await
    }

    /// Version, capacity, objects and problems of each host.
    pub async fn hosts(&self) -> Result<ClusterHosts, Error> {
        self.read(HOSTS_PATH).await
    }

    pub(crate) async fn read<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.send(Request::new(Method::GET, path, Kind::Read)).await
    }

    pub(crate) async fn send<T: DeserializeOwned>(&self, request: Request) -> Result<T, Error> {
        self.send_with_min_timeout(request, Duration::ZERO).await
    }

    /// Waits for the client's timeout, or for `least` if that is longer.
    pub(crate) async fn send_with_min_timeout<T: DeserializeOwned>(
        &self,
        request: Request,
        least: Duration,
    ) -> Result<T, Error> {
        let timeout = self.client.timeout_or(None)?.max(least);
        let answer = self.client.routed_to_first(&request, timeout).await?;
        parse(&answer, request.kind)
    }
}

fn object(bucket: &str, key: &[u8]) -> Result<ObjectKey, Error> {
    Ok(ObjectKey::new(bucket.parse()?, Bytes::copy_from_slice(key))?)
}

fn bucket_path(bucket: &str) -> Result<String, Error> {
    Ok(format!("{BUCKETS_PATH}/{}", bucket.parse::<BucketName>()?))
}

pub(crate) fn json_body(request: &mut Request, body: &impl Serialize) -> Result<(), Error> {
    request.header("content-type", "application/json")?;
    request.body = serde_json::to_vec(body)
        .map(Bytes::from)
        .map_err(|error| Error::Parameter { name: "body".to_owned(), reason: error.to_string() })?;
    Ok(())
}

/// The JSON of a response; `null` for an empty one.
pub(crate) fn parse<T: DeserializeOwned>(answer: &Answer, kind: Kind) -> Result<T, Error> {
    if !answer.status.is_success() {
        return Err(Error::refused(answer, kind));
    }
    let body: &[u8] = if answer.body.is_empty() { b"null" } else { &answer.body };
    serde_json::from_slice(body).map_err(|error| Error::BadAnswer {
        reason: format!("unexpected JSON response: {error}"),
        // The call succeeded, so the requested change has been made.
        outcome: if kind == Kind::Read { Outcome::NotApplied } else { Outcome::Unknown },
    })
}

//! Messages for reaping tombstones and expired records, and for shortening long vector clocks. The
//! worker queries every node for each key, and requests only the removals that all responses allow
//! ([`crate::repair::reap`]).

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{ActorId, NodeId, PartitionId, StoreId};
use crate::key::{NameError, ObjectKey};
use crate::limits::{REAP_KEYS_MAX, RETIRED_NODES_MAX};
use crate::repair::messages::tree::{KeysResponse, ObjectDto};
use crate::repair::reap::pauses::Pause;
use crate::ring::RingVersion;
use crate::time::WallMs;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// `POST` of a [`CandidatesRequest`]; returns a [`CandidatesResponse`].
pub const REAP_CANDIDATES_PATH: &str = "/v1/reap/candidates";

/// `POST` of a [`ReapCheckRequest`]; returns a [`ReapCheckResponse`].
pub const REAP_CHECK_PATH: &str = "/v1/reap/check";

/// `POST` of a [`ReapRequest`]; returns a [`ReapResponse`].
pub const REAP_PATH: &str = "/v1/reap";

/// `GET`; returns a [`HorizonResponse`], also before the node knows a ring.
pub const REAP_HORIZON_PATH: &str = "/v1/reap/horizon";

/// The records that a worker looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CandidateKind {
    /// Those that were deleted or expired before this time.
    DeadBefore(WallMs),
    /// The sessions that may be removed [early](crate::repair::reap::early).
    Expired {
        retry_period: Duration,
    },
    LongClock,
}

/// Asks the worker's own store for a page of its index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidatesRequest {
    pub partition: PartitionId,
    pub kind: CandidateKind,
    /// That of the previous page.
    pub cursor: Option<Vec<u8>>,
}

/// At most [`REAP_KEYS_MAX`] keys. A page may be empty although more follow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidatesResponse {
    pub found: KeysResponse,
    /// `None` after the last page.
    pub cursor: Option<Vec<u8>>,
    /// The number of dead records that this page leaves out because a change feed retains them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retained: Option<u64>,
}

/// How far the storage nodes have removed tombstones: the sum of their [`HorizonResponse`]s.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizon {
    /// The latest deletion or expiry time among the removed records; `None` if there are none.
    #[serde(rename = "removed_until_ms")]
    pub removed_until: Option<WallMs>,
    /// True if every node has responded.
    pub complete: bool,
    /// The [shed horizon](crate::versions::apply::shed::shed_horizon), if enough nodes have responded.
    #[serde(rename = "expired_until_ms", default, skip_serializing_if = "Option::is_none")]
    pub expired_until: Option<WallMs>,
}

/// See [`crate::repair::reap::age`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HorizonResponse {
    /// The latest deletion or expiry time among the records that the node has reaped.
    pub horizon: Option<WallMs>,
    /// The time by which all reaped records had [spread](crate::repair::reap::spread), including those
    /// that other nodes have reaped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread_by: Option<WallMs>,
    /// The time on the clock of its host, not that of the cluster
    /// ([`crate::versions::apply::shed::shed_horizon`]).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<WallMs>,
    /// The time at which the node last reaped a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reaped_at: Option<WallMs>,
    /// True if the node has all its partitions, and has verified that it was not just restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_complete: bool,
    /// True if the store has no partition yet, and so cannot know of any removal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
    /// True if the store only counts as empty because it cannot be read. That may pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_damaged: bool,
    /// True if its age check awaits no host but damaged ones, and has not found it restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_checked: bool,
    /// True if the store may be an old snapshot, and is not served. A new store inherits nothing from it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unverified: bool,
    /// True if the store has yet to inherit a `spread_by`, and so cannot confirm another.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_uninformed: bool,
    /// The last-use time of a store that some node has yet to confirm.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchecked_since: Option<WallMs>,
    /// The last-use time of the store. It is in the future after the cluster's time was set back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_use: Option<WallMs>,
    /// A time that covers all [pauses](crate::repair::reap::pauses) of the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<Pause>,
}

impl HorizonResponse {
    /// The response of a store that is too old according to `proof`, if there is one.
    #[must_use]
    pub fn passing_on(self, proof: Option<Self>) -> Self {
        let Some(proof) = proof else { return self };
        Self { horizon: proof.horizon, spread_by: proof.spread_by, ..self }
    }

    /// True if a damaged host may rely on the partitions that this one holds.
    pub fn can_vouch(&self) -> bool {
        self.is_complete || self.is_checked
    }
}

/// A message that breaks a limit or does not fit its request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReapMessageError {
    /// Too many elements of one list.
    #[error("too many {0}")]
    TooMany(&'static str),
    /// An order to shorten a clock by nothing.
    #[error("an order to shorten a clock must list actors")]
    NoActors,
    /// Not a name of an object.
    #[error(transparent)]
    Name(#[from] NameError),
    /// The number of results differs from the number of items requested.
    #[error("{got} responses instead of {expected}")]
    Count {
        /// Number of items requested.
        expected: usize,
        /// Number of responses.
        got: usize,
    },
}

/// The question of a round about one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReapQuery {
    pub object: ObjectKey,
    /// The last epochs to retire. Without any, the question is about the whole record.
    pub epochs: Vec<ActorId>,
}

impl ReapQuery {
    /// True if it asks for a part of the clock. The node must then include the hints that it keeps.
    pub fn is_about_epochs(&self) -> bool {
        !self.epochs.is_empty()
    }

    /// The digest with which a node that has `record` responds; `None` if it has nothing of that.
    pub fn digest(&self, record: &Record) -> Option<RecordDigest> {
        if self.is_about_epochs() {
            RecordDigest::of_epochs(record.clock(), &self.epochs)
        } else {
            (!record.is_empty()).then(|| RecordDigest::of(record))
        }
    }
}

/// Asks a node for its state of each object, anywhere on its disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReapCheckRequest {
    /// The objects, at most [`REAP_KEYS_MAX`].
    pub objects: Vec<ObjectDto>,
    /// The time by which the sender measures the grace period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<WallMs>,
    /// The [`ReapQuery::epochs`] of each object, or of none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    epochs: Vec<Vec<(NodeId, u64)>>,
}

impl ReapCheckRequest {
    /// The message for these objects.
    pub fn new<'a>(objects: impl IntoIterator<Item = &'a ObjectKey>) -> Self {
        let objects = objects.into_iter().map(ObjectDto::from).collect();
        Self { objects, now: None, epochs: Vec::new() }
    }

    /// The message for these queries, of a sender whose time is `now`.
    pub fn of_queries(queries: &[ReapQuery], now: WallMs) -> Self {
        let mut request = Self::new(queries.iter().map(|query| &query.object));
        request.now = Some(now);
        if queries.iter().any(ReapQuery::is_about_epochs) {
            request.epochs = queries.iter().map(|query| pairs(&query.epochs)).collect();
        }
        request
    }

    /// The questions, in their order.
    pub fn queries(&self) -> Result<Vec<ReapQuery>, ReapMessageError> {
        let whole = |object| ReapQuery { object, epochs: Vec::new() };
        let mut queries: Vec<ReapQuery> = self.objects()?.into_iter().map(whole).collect();
        if !self.epochs.is_empty() {
            one_each(self.epochs.len(), queries.len())?;
        }
        for (query, epochs) in queries.iter_mut().zip(&self.epochs) {
            query.epochs = actors(epochs)?;
        }
        Ok(queries)
    }

    /// The objects that are asked about.
    pub fn objects(&self) -> Result<Vec<ObjectKey>, ReapMessageError> {
        at_most(self.objects.len(), REAP_KEYS_MAX, "objects")?;
        Ok(self.objects.iter().map(ObjectKey::try_from).collect::<Result<_, _>>()?)
    }
}

/// The state of one object at a node; nothing by default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReapPresence {
    /// The [`ReapQuery::digest`] of its record. Records that are left over, or that the node should not have, count
    /// too. Absent if there is none. An unreadable record has the digest 0, which no record has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<RecordDigest>,
    /// True if it keeps a hint for the object, for any node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hint: bool,
    /// True if it received a version of its record only recently, by its own monotonic clock.
    /// Another write may still be in flight, however old the stamps are.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recent: bool,
    /// True if a change feed retains the record, which is no fault. `recent` is true then too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retained: bool,
}

/// The state of the objects at a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReapCheckResponse {
    /// The ring that the node works with.
    pub ring: RingVersion,
    pub store: StoreId,
    /// Its present actor epoch.
    pub epoch: u64,
    /// One per object, in the order of the request.
    pub presence: Vec<ReapPresence>,
    /// In the response of a whole region: its nodes with their present epochs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actors: Vec<(NodeId, u64)>,
}

impl ReapCheckResponse {
    /// Checks that there is one response for each of `expected` objects.
    pub fn check(&self, expected: usize) -> Result<(), ReapMessageError> {
        one_each(self.presence.len(), expected)
    }
}

/// The removal that is ordered for one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReapAction {
    /// Delete it.
    Remove,
    /// Delete an expired session [early](crate::repair::reap::early).
    RemoveExpired,
    /// Add markers for these last epochs to its clock.
    Retire(Vec<ActorId>),
}

impl ReapAction {
    /// False if it only shortens a clock.
    pub fn removes(&self) -> bool {
        matches!(self, Self::Remove | Self::RemoveExpired)
    }
}

/// An order for one record. It is carried out only if the record still has this digest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReapItem {
    pub object: ObjectKey,
    pub digest: RecordDigest,
    /// The removal.
    pub action: ReapAction,
}

impl ReapItem {
    /// The question to which `digest` is the response.
    pub fn query(&self) -> ReapQuery {
        let epochs = match &self.action {
            ReapAction::Retire(epochs) => epochs.clone(),
            ReapAction::Remove | ReapAction::RemoveExpired => Vec::new(),
        };
        ReapQuery { object: self.object.clone(), epochs }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ActionDto {
    Remove,
    RemoveExpired,
    Retire(Vec<(NodeId, u64)>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ItemDto {
    bucket: String,
    #[serde(with = "crate::wire::key_text")]
    key: Bytes,
    digest: RecordDigest,
    action: ActionDto,
}

/// Orders removals and shorter clocks. The node refuses it with 409 under another ring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReapRequest {
    /// The ring under which it was decided.
    pub ring: RingVersion,
    items: Vec<ItemDto>,
    /// See [`HorizonResponse::spread_by`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread_by: Option<WallMs>,
}

impl ReapRequest {
    /// The message for these items.
    pub fn new<'a>(ring: RingVersion, items: impl IntoIterator<Item = &'a ReapItem>) -> Self {
        let dto = |item: &ReapItem| ItemDto {
            bucket: item.object.bucket().to_string(),
            key: item.object.key().clone(),
            digest: item.digest,
            action: match &item.action {
                ReapAction::Remove => ActionDto::Remove,
                ReapAction::RemoveExpired => ActionDto::RemoveExpired,
                ReapAction::Retire(epochs) => ActionDto::Retire(pairs(epochs)),
            },
        };
        Self { ring, items: items.into_iter().map(dto).collect(), spread_by: None }
    }

    /// The same message, with this `spread_by`.
    #[must_use]
    pub fn announcing(self, spread_by: Option<WallMs>) -> Self {
        Self { spread_by, ..self }
    }

    pub fn items(self) -> Result<Vec<ReapItem>, ReapMessageError> {
        at_most(self.items.len(), REAP_KEYS_MAX, "items")?;
        self.items.into_iter().map(item).collect()
    }
}

fn item(dto: ItemDto) -> Result<ReapItem, ReapMessageError> {
    let object = ObjectKey::new(dto.bucket.parse()?, dto.key)?;
    let action = match dto.action {
        ActionDto::Remove => ReapAction::Remove,
        ActionDto::RemoveExpired => ReapAction::RemoveExpired,
        ActionDto::Retire(list) if list.is_empty() => {
            return Err(ReapMessageError::NoActors);
        }
        ActionDto::Retire(list) => ReapAction::Retire(actors(&list)?),
    };
    Ok(ReapItem { object, digest: dto.digest, action })
}

fn pairs(actors: &[ActorId]) -> Vec<(NodeId, u64)> {
    actors.iter().map(|actor| (actor.node, actor.epoch)).collect()
}

fn actors(pairs: &[(NodeId, u64)]) -> Result<Vec<ActorId>, ReapMessageError> {
    at_most(pairs.len(), RETIRED_NODES_MAX, "actors")?;
    Ok(pairs.iter().map(|&(node, epoch)| ActorId { node, epoch }).collect())
}

/// Result of one item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReapResult {
    /// Done, durably.
    Done,
    /// The record has changed since; nothing was done.
    Changed,
    /// There is no record.
    Absent,
}

/// The results of all items.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReapResponse {
    /// One per item, in the order of the request.
    pub results: Vec<ReapResult>,
}

impl ReapResponse {
    /// Checks that there is one result for each of `expected` items.
    pub fn check(&self, expected: usize) -> Result<(), ReapMessageError> {
        one_each(self.results.len(), expected)
    }
}

fn at_most(count: usize, limit: usize, what: &'static str) -> Result<(), ReapMessageError> {
    if count <= limit { Ok(()) } else { Err(ReapMessageError::TooMany(what)) }
}

fn one_each(got: usize, expected: usize) -> Result<(), ReapMessageError> {
    if got == expected { Ok(()) } else { Err(ReapMessageError::Count { expected, got }) }
}

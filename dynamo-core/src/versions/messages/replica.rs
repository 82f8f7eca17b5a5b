//! Node to node: operations on one node's own replica, many of them in one message. While one
//! message to a peer is in flight, further operations for that peer gather for the next one, as a
//! group commit gathers writes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::recent_puts::{AppliedDto, alias_of, puts_from_wire};
pub use super::recent_puts::{PutsByKey, RecentPuts};
use crate::id::{NodeId, PutId};
use crate::key::ObjectKey;
use crate::limits::REPLICA_BATCH_MAX;
use crate::params::Durability;
use crate::versions::claims::{ClaimReply, ClaimStep};
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::messages::placement::{self, Placement};
use crate::versions::messages::record::{RecordDto, record_from_wire, record_to_wire};
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;
use crate::wire::frame::{FrameError, decode_frame, encode_frame};

/// `POST` of a frame of operations ([`encode_request`]); returns a frame of results.
pub const REPLICA_BATCH_PATH: &str = "/v1/replica/batch";

/// The owners of each operation's key, if the request has
/// [`REPORT_OWNERS`](crate::wire::headers::REPORT_OWNERS).
pub type OwnerLists = Vec<Placement>;

/// The claim steps of a request, each with the place of its operation, in that order.
pub type ClaimSteps = Vec<(usize, ClaimStep)>;

/// What a response has beside its results.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Reports {
    pub owners: OwnerLists,
    /// The replies to the [`ClaimSteps`] that are not the default.
    pub claims: Vec<(usize, ClaimReply)>,
}

/// One operation on a replica.
#[derive(Debug, Clone, PartialEq)]
pub enum ReplicaOp {
    /// Merge a record or delta into the replica of `object`, or keep it as a hint.
    Merge {
        object: ObjectKey,
        /// The record or delta to merge.
        record: Record,
        /// Set if the receiver is a fallback for this node: the record goes to the hint store.
        hint_for: Option<NodeId>,
        /// Durability that the acknowledgement must have.
        durability: Durability,
        /// Puts that the record does not show, as the sender remembers them; at most
        /// [`crate::limits::FORWARDED_IDS_MAX`].
        puts: Vec<(PutId, AppliedPut)>,
    },
    /// Read the replica of `object`, including hints that are held for other nodes.
    Read {
        object: ObjectKey,
        /// Digest of a record that the sender has. If the replica's is equal, the response is only
        /// "same".
        unless: Option<RecordDigest>,
        /// True if a context token of the record is wanted with it. A client library needs one if
        /// it coordinates reads itself, as it cannot sign contexts (paper section 6.4).
        token: bool,
        /// A put to look up in the replica's memory. If the replica remembers it, the response is
        /// its record, even an empty one.
        put: Option<PutId>,
    },
}

impl ReplicaOp {
    /// A durable merge of a whole record, with those of its `recent` puts that it does not name.
    pub fn copy(object: ObjectKey, record: Record, recent: &PutsByKey) -> Self {
        Self::copy_with(Durability::Fsync, object, record, recent)
    }

    /// As [`Self::copy`], with this durability.
    pub fn copy_with(
        durability: Durability,
        object: ObjectKey,
        record: Record,
        recent: &PutsByKey,
    ) -> Self {
        let puts = recent.get(&object).into_iter().flat_map(|puts| &puts.0);
        let puts = puts.filter(|(id, put)| put.is_hidden_in(*id, &record)).copied().collect();
        Self::Merge { object, record, hint_for: None, durability, puts }
    }
}

/// The result of one operation.
#[derive(Debug, Clone, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a box would cost every read an allocation")]
pub enum ReplicaResult {
    /// Merged (or known already), as durably as asked.
    Merged,
    Record {
        record: Record,
        /// Its context token, if asked for.
        token: Option<String>,
        /// The version that the replica remembers of the put that was asked for.
        applied: Option<AppliedPut>,
        /// For background work, the remembered puts that the record reflects without naming them.
        puts: RecentPuts,
        /// As in [`Self::Absent`].
        holds: bool,
    },
    /// The replica's record equals the one named in the request.
    Same {
        /// As in [`Self::Absent`].
        holds: bool,
    },
    /// Nothing is stored under the key.
    Absent {
        /// True if the node holds the key's partition completely, so that this confirms absence.
        holds: bool,
    },
    /// The operation was not done, and nothing changed.
    Refused {
        /// The error code of the response to a single operation of this kind.
        code: String,
    },
}

/// Both operations in one struct. An enum whose tag is among its fields would be read twice, the
/// first time into a tree of values.
#[derive(Serialize, Deserialize)]
struct OpDto {
    op: OpName,
    bucket: String,
    key: usize,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record: Option<RecordDto>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hint_for: Option<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    durability: Option<Durability>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unless: Option<RecordDigest>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    token: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    put: Option<PutId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    puts: Vec<(PutId, AppliedDto)>,
    /// The canonical fingerprint of each of `puts`, if it differs; empty if none does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    aliases: Vec<Option<RecordDigest>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum OpName {
    Merge,
    Read,
}

#[derive(Serialize, Deserialize)]
struct RequestDto {
    ops: Vec<OpDto>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    claims: ClaimSteps,
}

/// All results in one struct, as [`OpDto`].
#[derive(Serialize, Deserialize)]
struct ResultDto {
    result: ResultName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    record: Option<RecordDto>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    applied: Option<AppliedDto>,
    /// The canonical fingerprint of `applied`, if it differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    alias: Option<RecordDigest>,
    /// With "record" and "same" it is sent only if false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    holds: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(default, skip_serializing_if = "RecentPuts::is_empty")]
    puts: RecentPuts,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ResultName {
    Merged,
    Record,
    Same,
    Absent,
    Refused,
}

impl ResultDto {
    fn of(result: ResultName) -> Self {
        Self {
            result,
            record: None,
            token: None,
            applied: None,
            alias: None,
            holds: None,
            code: None,
            puts: RecentPuts::default(),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct ResponseDto {
    results: Vec<ResultDto>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    owners: Vec<Vec<NodeId>>,
    /// Absent unless a key moves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    holders: Vec<Vec<NodeId>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    claims: Vec<(usize, ClaimReply)>,
}

/// Encodes up to [`REPLICA_BATCH_MAX`] operations as one frame.
///
/// Returns [`FrameError::HeaderTooLong`] if their metadata is too long for one frame.
pub fn encode_request<'a>(
    ops: impl IntoIterator<Item = &'a ReplicaOp>,
) -> Result<Bytes, FrameError> {
    encode_request_with_claims(ops, Vec::new())
}

/// As [`encode_request`], for operations of conditional writes.
pub fn encode_request_with_claims<'a>(
    ops: impl IntoIterator<Item = &'a ReplicaOp>,
    claims: ClaimSteps,
) -> Result<Bytes, FrameError> {
    let mut parts = Vec::new();
    let ops = ops.into_iter().map(|op| op_to_wire(op, &mut parts)).collect();
    encode_frame(&RequestDto { ops, claims }, &parts)
}

/// Decodes a frame of operations.
pub fn decode_request(message: Bytes) -> Result<Vec<ReplicaOp>, FrameError> {
    Ok(decode_request_with_claims(message)?.0)
}

/// As [`decode_request`], with the claim steps.
pub fn decode_request_with_claims(
    message: Bytes,
) -> Result<(Vec<ReplicaOp>, ClaimSteps), FrameError> {
    let (RequestDto { ops, claims }, mut parts) = decode_frame(message)?;
    let is_valid = |step: &_| !matches!(step, ClaimStep::Take(claim) if !claim.stamp.is_valid());
    if ops.len() > REPLICA_BATCH_MAX || !are_in_place(&claims, ops.len(), is_valid) {
        return Err(FrameError::Body);
    }
    let mut decoded = Vec::with_capacity(ops.len());
    for op in ops {
        let object = object(&op.bucket, parts.take(op.key)?)?;
        decoded.push(match op.op {
            OpName::Merge => ReplicaOp::Merge {
                object,
                record: record_from_wire(op.record.ok_or(FrameError::Body)?, &mut parts)?,
                hint_for: op.hint_for,
                durability: op.durability.unwrap_or_default(),
                puts: puts_from_wire(op.puts, &op.aliases)?,
            },
            OpName::Read => {
                ReplicaOp::Read { object, unless: op.unless, token: op.token, put: op.put }
            }
        });
    }
    parts.finish()?;
    Ok((decoded, claims))
}

/// True if the `items` are valid, and belong to different ones of `count` operations, in their order.
fn are_in_place<T>(items: &[(usize, T)], count: usize, is_valid: impl Fn(&T) -> bool) -> bool {
    items.is_sorted_by(|one, next| one.0 < next.0)
        && items.iter().all(|(place, item)| *place < count && is_valid(item))
}

/// Encodes the results, one per operation, in their order.
///
/// Returns [`FrameError::HeaderTooLong`] if their metadata is too long for one frame.
pub fn encode_response<'a>(
    results: impl IntoIterator<Item = &'a ReplicaResult>,
) -> Result<Bytes, FrameError> {
    encode_response_with_reports(results, Reports::default())
}

/// As [`encode_response`], with its reports.
pub fn encode_response_with_reports<'a>(
    results: impl IntoIterator<Item = &'a ReplicaResult>,
    Reports { owners, claims }: Reports,
) -> Result<Bytes, FrameError> {
    let mut parts = Vec::new();
    let results = results
        .into_iter()
        .map(|result| match result {
            ReplicaResult::Merged => ResultDto::of(ResultName::Merged),
            ReplicaResult::Record { record, token, applied, puts, holds } => {
                let (record, values) = record_to_wire(record);
                parts.extend(values);
                let (record, token) = (Some(record), token.clone());
                let (applied, alias) = (applied.map(AppliedDto::from), applied.and_then(alias_of));
                let holds = (!holds).then_some(false);
                ResultDto {
                    record,
                    token,
                    applied,
                    alias,
                    puts: puts.clone(),
                    holds,
                    ..ResultDto::of(ResultName::Record)
                }
            }
            ReplicaResult::Same { holds } => {
                ResultDto { holds: (!holds).then_some(false), ..ResultDto::of(ResultName::Same) }
            }
            ReplicaResult::Absent { holds } => {
                ResultDto { holds: Some(*holds), ..ResultDto::of(ResultName::Absent) }
            }
            ReplicaResult::Refused { code } => {
                ResultDto { code: Some(code.clone()), ..ResultDto::of(ResultName::Refused) }
            }
        })
        .collect();
    let (owners, holders) = placement::to_wire(owners);
    encode_frame(&ResponseDto { results, owners, holders, claims }, &parts)
}

/// Decodes a frame of results.
pub fn decode_response(message: Bytes, expected: usize) -> Result<Vec<ReplicaResult>, FrameError> {
    Ok(decode_response_with_reports(message, expected)?.0)
}

/// As [`decode_response`], with its reports.
pub fn decode_response_with_reports(
    message: Bytes,
    expected: usize,
) -> Result<(Vec<ReplicaResult>, Reports), FrameError> {
    let (ResponseDto { results, owners, holders, claims }, mut parts) = decode_frame(message)?;
    let owners = placement::from_wire(owners, holders)?;
    if results.len() != expected
        || ![0, expected].contains(&owners.len())
        || !are_in_place(&claims, expected, |reply| reply.lapsed.is_valid())
    {
        return Err(FrameError::Body);
    }
    let mut decoded = Vec::with_capacity(results.len());
    for result in results {
        let holds = result.holds.unwrap_or(true);
        decoded.push(match result.result {
            ResultName::Merged => ReplicaResult::Merged,
            ResultName::Record => {
                let record = result.record.ok_or(FrameError::Body)?;
                let record = record_from_wire(record, &mut parts)?;
                let applied = result.applied.map(|put| put.read(result.alias)).transpose()?;
                ReplicaResult::Record {
                    record,
                    token: result.token,
                    applied,
                    puts: result.puts,
                    holds,
                }
            }
            ResultName::Same => ReplicaResult::Same { holds },
            ResultName::Absent => {
                ReplicaResult::Absent { holds: result.holds.ok_or(FrameError::Body)? }
            }
            ResultName::Refused => {
                ReplicaResult::Refused { code: result.code.ok_or(FrameError::Body)? }
            }
        });
    }
    parts.finish()?;
    Ok((decoded, Reports { owners, claims }))
}

fn op_to_wire(op: &ReplicaOp, parts: &mut Vec<Bytes>) -> OpDto {
    let mut name = |object: &ObjectKey| {
        parts.push(object.key().clone());
        (object.bucket().as_str().to_owned(), object.key().len())
    };
    match op {
        ReplicaOp::Merge { object, record, hint_for, durability, puts } => {
            let (bucket, key) = name(object);
            let (record, values) = record_to_wire(record);
            parts.extend(values);
            let aliases = puts.iter().map(|(_, applied)| alias_of(*applied));
            let has_aliases = aliases.clone().any(|alias| alias.is_some());
            OpDto {
                op: OpName::Merge,
                bucket,
                key,
                record: Some(record),
                hint_for: *hint_for,
                durability: Some(*durability),
                unless: None,
                token: false,
                put: None,
                puts: puts
                    .iter()
                    .map(|(put, applied)| (*put, AppliedDto::from(*applied)))
                    .collect(),
                aliases: aliases.filter(|_| has_aliases).collect(),
            }
        }
        ReplicaOp::Read { object, unless, token, put } => {
            let (bucket, key) = name(object);
            OpDto {
                op: OpName::Read,
                bucket,
                key,
                record: None,
                hint_for: None,
                durability: None,
                unless: *unless,
                token: *token,
                put: *put,
                puts: Vec::new(),
                aliases: Vec::new(),
            }
        }
    }
}

fn object(bucket: &str, key: Bytes) -> Result<ObjectKey, FrameError> {
    let bucket = bucket.parse().map_err(|_| FrameError::Body)?;
    ObjectKey::new(bucket, key).map_err(|_| FrameError::Body)
}

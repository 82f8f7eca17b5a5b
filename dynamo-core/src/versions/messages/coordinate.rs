//! Router (or client library) to coordinator: one client request, parsed and validated, as a
//! frame. The coordinator answers with a frame, or with the problem document of the failure.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::{NodeId, PutId};
use crate::key::ObjectKey;
use crate::params::{Durability, Quorum, Reconciliation, WriteQuorum};
use crate::time::WallMs;
use crate::versions::apply::delete_wins::SessionHints;
use crate::versions::crdt::change::Kind;
use crate::versions::crdt::printing::Style;
use crate::versions::record::expiry::ExactExpiry;
use crate::wire::key_text;

/// `POST` of a [`GetMessage`] frame (no body bytes); returns a [`GetResponse`] frame.
pub const COORDINATE_GET_PATH: &str = "/v1/coordinate/get";

/// `POST` of a [`PutMessage`] frame; returns a [`PutResponse`] frame.
pub const COORDINATE_PUT_PATH: &str = "/v1/coordinate/put";

/// The options of a read that reach its coordinator. One that is `None` has the value of the bucket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadOptions {
    /// Replies to wait for.
    pub r: Option<Quorum>,
    /// Replies that must come from primaries.
    pub pr: Option<Quorum>,
    /// True if an unconfirmed absence counts as absence.
    pub notfound_ok: Option<bool>,
    /// True if the result has the response of each replica.
    pub explain: bool,
    /// True if a CRDT is shown as the change that would create it.
    pub as_change: bool,
}

/// A get or head.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GetMessage {
    /// The object's bucket.
    pub bucket: String,
    /// The object's key.
    #[serde(with = "key_text")]
    pub key: Bytes,
    /// Replies to wait for; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub r: Option<Quorum>,
    /// Replies of primaries to insist on; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pr: Option<Quorum>,
    /// True if unconfirmed absence may be answered as absence; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notfound_ok: Option<bool>,
    /// True if the values are wanted (false for HEAD).
    pub values: bool,
    /// True if the response must list the result of each replica.
    #[serde(default)]
    pub explain: bool,
    /// True if a CRDT is shown as the change that would make it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_change: bool,
    /// The sender's memory for the values. If they are larger, they are only described. Earlier
    /// releases send them anyway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<usize>,
    /// The [entries](Style::entries) of a CRDT that the sender needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<BTreeSet<String>>,
}

impl GetMessage {
    /// A get of the values, whatever their size.
    pub fn new(object: &ObjectKey, options: ReadOptions) -> Self {
        let ReadOptions { r, pr, notfound_ok, explain, as_change } = options;
        let (bucket, key) = (object.bucket().as_str().to_owned(), object.key().clone());
        Self {
            bucket,
            key,
            r,
            pr,
            notfound_ok,
            values: true,
            explain,
            as_change,
            bytes_max: None,
            entries: None,
        }
    }

    /// How its sender wants a CRDT to be shown.
    pub fn style(&self) -> Style<'_> {
        Style { as_change: self.as_change, entries: self.entries.as_ref() }
    }

    /// Drops the `values` of `versions` if they exceed [`Self::bytes_max`].
    pub fn fit(&self, versions: &mut VersionsView, values: &mut Vec<Bytes>) {
        if self.bytes_max.is_some_and(|max| values.iter().map(Bytes::len).sum::<usize>() > max) {
            versions.values = false;
            values.clear();
        }
    }
}

/// The content that a put writes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ContentDto {
    /// A value; its bytes are the frame's body.
    Value {
        /// Bytes of the value.
        len: usize,
        /// Content type to store.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        content_type: Option<String>,
        /// User metadata, sorted by name.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        meta: Vec<(String, String)>,
        /// Absolute expiry.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_at: Option<WallMs>,
        /// Expiry of the versions that the client has read. The value keeps it if neither
        /// `expires_at` nor the bucket sets one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept_expires_at: Option<WallMs>,
    },
    /// A delete.
    Tombstone,
}

/// `If-Match` or `If-None-Match`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// `If-Match: *`: something must be there.
    Exists,
    /// `If-None-Match: *`: nothing may be there.
    Absent,
    /// `If-Match`: the version set must be one of these entity tags.
    Matches(Vec<String>),
    /// `If-None-Match`: the version set must be none of these entity tags.
    MatchesNone(Vec<String>),
}

/// A put or delete.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PutMessage {
    /// The object's bucket.
    pub bucket: String,
    /// The object's key.
    #[serde(with = "key_text")]
    pub key: Bytes,
    /// Identifies the put across retries.
    pub put_id: PutId,
    /// The context header as the client sent it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// The content to write.
    pub content: ContentDto,
    /// Acknowledgements to wait for; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub w: Option<WriteQuorum>,
    /// Acknowledgements of primaries to insist on; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pw: Option<Quorum>,
    /// Durability that acknowledgements must have; the bucket's value if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
    /// True if the response must carry the resulting siblings.
    #[serde(default)]
    pub return_body: bool,
    /// Condition on the current version set, as far as the coordinator's read quorum knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Apart from its expiry rule, it counts only in a bucket with `delete_wins` or a touch interval.
    #[serde(default, skip_serializing_if = "SessionHints::is_empty")]
    pub session: SessionHints,
}

/// A change or a touch.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EditMessage {
    /// The write. Its value is the JSON of a change, or empty for a touch. Its expiry is the one to
    /// set; a touch without one takes the expiry away.
    pub write: PutMessage,
    /// True for a touch.
    pub touch: bool,
    /// True if the client has chosen the put id, so that this may be its retry.
    #[serde(rename = "is_named")]
    pub has_idempotency_key: bool,
    /// True if a plain JSON value becomes a CRDT before the change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub convert: bool,
    /// As [`GetMessage::entries`], for the returned value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<BTreeSet<String>>,
}

/// One sibling as clients see it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SiblingView {
    /// Entity tag of this version alone.
    pub etag: String,
    /// Time at which its coordinator accepted it.
    pub last_modified: WallMs,
    /// Bytes of the value. If values are carried, they are in the frame's body, in order.
    pub len: usize,
    /// Stored content type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// User metadata.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub meta: Vec<(String, String)>,
    /// Absolute expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallMs>,
    /// True if a client has requested the expiry, or that there is none. Only a read with
    /// `as_change` tells.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_expiry_requested: bool,
    /// The type of a CRDT. Its value is JSON then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// The stored bytes of a CRDT, with its metadata. Absent in a response with values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_len: Option<usize>,
}

/// The versions of one key as clients see them. No siblings: deleted, or absent.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct VersionsView {
    /// The context to send with the next put; absent if nothing was ever written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    /// Entity tag of the version set; absent if there is no sibling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etag: Option<String>,
    /// True if the key was deleted or has expired.
    #[serde(default)]
    pub deleted: bool,
    /// True if it has expired.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
    /// True if the values are in the frame's body.
    #[serde(default)]
    pub values: bool,
    /// The live siblings, in dot order.
    #[serde(default)]
    pub siblings: Vec<SiblingView>,
    /// Number of live siblings, even if they are not listed.
    pub sibling_count: usize,
    /// Their expiry, if a client has asked for it. Only a read tells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub custom_expiry: Option<ExactExpiry>,
}

/// Facts about the handling of a request, for the response's headers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// Replies or acknowledgements that counted when the response was given.
    pub acks: u8,
    /// Replies or acknowledgements that were needed.
    pub asked: u8,
    /// Primaries among them.
    pub primaries: u8,
    /// Replicas of the object (N).
    pub n: u8,
    /// Replicas handed to fallbacks as hints so far, or fallbacks in the read of a write.
    pub hinted: u8,
    /// The node that coordinated.
    pub coordinator: NodeId,
    /// Durability of the acknowledgements.
    pub durability: Durability,
}

/// The response of one replica, for `explain`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReplicaView {
    pub node: NodeId,
    /// The primary for which it is the fallback; `None` for a primary.
    pub fallback_for: Option<NodeId>,
    /// `record`, `absent`, or the reason why it did not respond.
    pub result: String,
    /// True if it holds the partition completely.
    pub holds: bool,
    /// Digest of its record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Its siblings: `dot` text of each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub siblings: Vec<String>,
}

/// The response to a get.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GetResponse {
    pub versions: VersionsView,
    /// Facts about the handling of the request.
    pub evidence: Evidence,
    /// The result of each asked replica, if `explain` was set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<ReplicaView>,
}

/// The response to a put.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PutResponse {
    /// The context, and with `return_body` the resulting versions. The context covers what the
    /// client has seen and its own write, never a sibling it has not read (unless returned here).
    pub versions: VersionsView,
    /// Facts about the handling of the request.
    pub evidence: Evidence,
    /// True if this put id had been applied before.
    pub replayed: bool,
}

impl PutMessage {
    /// True if applying the write twice would replace later writes, or be refused because of them.
    /// If it has an idempotency key, its sender marks even the first attempt as repeated.
    ///
    /// Any other write makes a duplicate, which the replicas drop ([`crate::versions::idempotency::duplicate`]).
    pub fn is_harmful_twice(&self, reconciliation: Reconciliation) -> bool {
        let is_blind_delete = self.content == ContentDto::Tombstone && self.context.is_none();
        reconciliation == Reconciliation::Lww || is_blind_delete || self.condition.is_some()
    }
}

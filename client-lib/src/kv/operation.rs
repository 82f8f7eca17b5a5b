//! Calls on objects as plain values. The builders create them, and the modes carry them out.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use dynamo_core::time::WallMs;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::messages::coordinate::{Condition, ReadOptions};
use dynamo_core::versions::record::expiry::ExactExpiry;

use crate::context::Context;
use crate::trace::Trace;

/// A get.
#[derive(Debug, Clone)]
pub(crate) struct GetOperation {
    pub(crate) object: ObjectKey,
    pub(crate) options: ReadOptions,
    pub(crate) timeout: Duration,
    pub(crate) trace: Trace,
}

/// The content of a put.
#[derive(Debug, Clone)]
pub(crate) enum PutContent {
    Value {
        bytes: Bytes,
        content_type: Option<String>,
        meta: BTreeMap<String, String>,
        ttl: Option<Duration>,
        /// Expiry of the versions that the value replaces. It applies unless `ttl` or the bucket
        /// sets one.
        kept_expiry: Option<WallMs>,
        /// Never set together with `ttl` or `kept_expiry`.
        exact_expiry: Option<ExactExpiry>,
    },
    Delete,
    Change {
        json: Bytes,
        ttl: Option<Duration>,
        convert: bool,
    },
    /// Without a time, the value never expires.
    Touch(Option<Duration>),
}

impl PutContent {
    /// The name of the operation in a span.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Value { .. } => "put",
            Self::Delete => "delete",
            Self::Change { .. } => "change",
            Self::Touch(_) => "touch",
        }
    }

    /// True for a change or a touch. Only routers take these.
    pub(crate) fn is_edit(&self) -> bool {
        matches!(self, Self::Change { .. } | Self::Touch(_))
    }

    /// True if the write can remove content. A touch does so by an earlier expiry. A change that
    /// this client cannot parse may still be valid for the server.
    pub(crate) fn may_remove(&self) -> bool {
        match self {
            Self::Value { .. } => false,
            Self::Delete | Self::Touch(_) => true,
            Self::Change { json, .. } => {
                Change::parse(json).ok().is_none_or(|change| change.removes())
            }
        }
    }

    /// True for a change with `set` at any depth, which replaces the increments of a counter.
    pub(crate) fn assigns(&self) -> bool {
        let Self::Change { json, .. } = self else { return false };
        Change::parse(json).is_ok_and(|change| has_assignment(&change))
    }
}

fn has_assignment(change: &Change) -> bool {
    match change {
        Change::Register(_) => true,
        Change::Map { update: Some(fields), .. } => fields.values().any(has_assignment),
        Change::Map { update: None, .. } | Change::Counter(_) | Change::Set { .. } => false,
    }
}

/// A put or delete.
#[derive(Debug, Clone)]
pub(crate) struct PutOperation {
    pub(crate) object: ObjectKey,
    pub(crate) put_id: PutId,
    /// True if the caller has chosen `put_id`, so that this may be its retry.
    pub(crate) has_idempotency_key: bool,
    pub(crate) content: PutContent,
    pub(crate) context: Option<Context>,
    pub(crate) w: Option<WriteQuorum>,
    pub(crate) pw: Option<Quorum>,
    pub(crate) durability: Option<Durability>,
    pub(crate) condition: Option<Condition>,
    pub(crate) unless_deleted: bool,
    /// True if its expiry counts as the bucket's.
    pub(crate) is_sliding: bool,
    pub(crate) timeout: Duration,
    pub(crate) trace: Trace,
}

//! A client's write, as its coordinator applies it.

use crate::id::PutId;
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::DeleteRule;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::Format;
use crate::versions::crdt::action::{ChangeAction, hash_edit};
use crate::versions::record::fingerprint::{Fingerprint, hash_value};
use crate::versions::record::{Content, Value};

/// What a write does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Stores a value.
    Put(Value),
    /// Deletes what the context has seen. Without a context, it deletes what a read finds.
    Delete,
    /// Changes a CRDT.
    Change(Box<ChangeAction>),
    /// Sets the expiry and nothing else.
    Touch { expires_at: Option<WallMs> },
}

impl Action {
    /// True if the write makes its version out of the stored value: a change or a touch.
    pub fn is_edit(&self) -> bool {
        matches!(self, Self::Change(_) | Self::Touch { .. })
    }

    /// The content that a put or delete stores.
    pub fn content(&self) -> Option<Content> {
        match self {
            Self::Put(value) => Some(Content::Value(value.clone())),
            Self::Delete => Some(Content::Tombstone),
            Self::Change(_) | Self::Touch { .. } => None,
        }
    }

    /// Bytes of the value or change that the client sent.
    pub fn length(&self) -> usize {
        match self {
            Self::Put(value) => value.bytes.len(),
            Self::Change(action) => action.json.len(),
            Self::Delete | Self::Touch { .. } => 0,
        }
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        match self {
            Self::Put(Value { bytes, content_type, meta, .. }) => {
                Fingerprint::exact(hash_value(bytes, content_type.as_deref(), meta))
            }
            Self::Delete => Fingerprint::of_plain(&Content::Tombstone),
            Self::Change(action) => action.fingerprint(),
            Self::Touch { .. } => Fingerprint::exact(hash_edit(&[])),
        }
    }
}

impl From<Content> for Action {
    fn from(content: Content) -> Self {
        match content {
            Content::Value(value) => Self::Put(value),
            Content::Tombstone => Self::Delete,
        }
    }
}

impl From<ChangeAction> for Action {
    fn from(action: ChangeAction) -> Self {
        Self::Change(Box::new(action))
    }
}

/// What the sender knows about other attempts of a write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempt {
    /// True if another attempt may have been applied.
    pub is_retry: bool,
    /// True if the client has chosen the id, so that it may have sent the write before.
    pub has_idempotency_key: bool,
    /// The time at which the first attempt began.
    pub sent: Option<WallMs>,
    /// True if `sent` is by the clock of a host, not of a client.
    pub is_from_router: bool,
}

/// One attempt of a write, with all that its coordinator has found out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutCommand {
    /// Identifies the put across retries.
    pub put_id: PutId,
    pub action: Action,
    /// The context that the client sent; `None` for a blind write.
    pub context: Option<CausalContext>,
    pub attempt: Attempt,
    /// True if the coordinator has merged the records of the replicas that respond.
    pub has_read: bool,
    /// The reconciliation of this bucket.
    pub reconciliation: Reconciliation,
    /// For last-write-wins buckets. The put was made already and lost against a version with this
    /// stamp, which its coordinator did not know. It now gets a later version.
    pub after: Option<Hlc>,
    /// The time for its stamp, if that is not the present: that of its first attempt. A delayed
    /// attempt then loses against later writes that it has not seen.
    pub written_at: Option<WallMs>,
    /// True if the put is refused when the record has a version from after `written_at`. That may be
    /// the client's next write, so the coordinator first asks the replicas for another attempt.
    pub asks_if_overtaken: bool,
    /// The latest format of CRDTs that all hosts read.
    pub format: Format,
    pub deletes: DeleteRule,
}

impl PutCommand {
    /// The first attempt of a write without a context, in a bucket with default properties.
    pub fn new(put_id: PutId, action: impl Into<Action>) -> Self {
        Self {
            put_id,
            action: action.into(),
            context: None,
            attempt: Attempt::default(),
            has_read: false,
            reconciliation: Reconciliation::Siblings,
            after: None,
            written_at: None,
            asks_if_overtaken: false,
            format: Format::default(),
            deletes: DeleteRule::default(),
        }
    }
}

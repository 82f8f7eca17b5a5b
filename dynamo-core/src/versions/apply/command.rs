//! A client's write, as its coordinator applies it.

use crate::id::{KeyHash, PutId};
use crate::params::Reconciliation;
use crate::time::WallMs;
use crate::versions::apply::delete_wins::DeleteRule;
use crate::versions::claims::HeldClaim;
use crate::versions::clock::context::CausalContext;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::rank::Rank;
use crate::versions::crdt::action::{ChangeAction, hash_edit};
use crate::versions::lww::proposal::Proposal;
use crate::versions::record::fingerprint::{Fingerprint, hash_value};
use crate::versions::record::{Content, Record, Value};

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
    /// The rank that all attempts share, in a last-write-wins bucket.
    pub proposal: Option<Proposal>,
}

/// The version for which a change or a touch is meant. A put or delete that arrives after the read may
/// have followed the acknowledgement of another attempt, so the edit must not be applied on top of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Base {
    pub record: Record,
    /// The highest rank that the read has found, or that was stored before it began.
    pub rank: Rank,
}

/// One attempt of a write, with all that its coordinator has found out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutCommand {
    pub key: KeyHash,
    /// Identifies the put across retries.
    pub put_id: PutId,
    pub action: Action,
    /// The context that the client sent; `None` for a blind write.
    pub context: Option<CausalContext>,
    pub attempt: Attempt,
    /// True if the coordinator has merged the records of the replicas that respond.
    pub has_read: bool,
    /// The rank to exceed that this read has found. The store may have lost it since: a coordinator
    /// that is no replica removes its record when it has delivered a hint.
    pub read_rank: Rank,
    /// True if that read, or the one behind the proposal, has relied on fallbacks for its quorum.
    pub is_hinted: bool,
    /// The writes that this read has found at other replicas, if the key may be a CRDT.
    pub replicated: Option<Box<Dvv>>,
    /// What the read of a change or a touch has found, in a last-write-wins bucket.
    pub base: Option<Box<Base>>,
    /// The claim of a conditional write.
    pub claim: Option<Box<HeldClaim>>,
    /// The reconciliation of this bucket.
    pub reconciliation: Reconciliation,
    pub deletes: DeleteRule,
    /// Every write from before this time is at every replica in every region, and so is every write that
    /// was made without knowing it. It is only used to forget.
    pub settled: WallMs,
}

impl PutCommand {
    /// The first attempt of a write without a context, in a bucket with default properties.
    pub fn new(put_id: PutId, action: impl Into<Action>) -> Self {
        Self {
            key: KeyHash::default(),
            put_id,
            action: action.into(),
            context: None,
            attempt: Attempt::default(),
            has_read: false,
            read_rank: Rank::default(),
            is_hinted: false,
            replicated: None,
            base: None,
            claim: None,
            reconciliation: Reconciliation::Siblings,
            deletes: DeleteRule::default(),
            settled: WallMs::default(),
        }
    }
}

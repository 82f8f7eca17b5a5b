//! Claims: of several conditional writes that have checked one version, at most one succeeds.
//!
//! The read of such a write also *claims* the key at the replicas. A replica grants it to one put at a time, before
//! it reads its record. The commit of the write ends the claim there. Claims are only in memory.
//!
//! Invariants:
//! - A write succeeds only if a majority has held its claim without a break, from before the read that it has
//!   checked until its commit. Two majorities meet, so one of two such writes has read the other. No clock is
//!   involved, and a replica that forgets a claim only makes an outcome unknown.
//! - A write that has lost its claim may still appear. If the last write wins, it has the stamp of that claim,
//!   and the next writer exceeds it. This fails only if the replicas forget the claim too.
//! - A write of a sloppy bucket that succeeds without such a majority is reported as hinted.
//!
//! | part | where |
//! |---|---|
//! | a replica's claims | [`crate::replica::key_claims`] |
//! | the grants of a read, and the acknowledgements that count | `requests/quorum/claims.rs` |
//! | pauses, stamps, and the proof that a retry needs | `requests/write/claiming.rs` |

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;

/// A random number. Each read has another, also within one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClaimId(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyClaim {
    pub id: ClaimId,
    /// The stamp that the write gets under this claim, if the last write wins.
    pub stamp: Hlc,
}

/// What an operation on a replica does with the claim of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimStep {
    /// Before a read.
    Take(KeyClaim),
    /// Before a read whose result is ignored. No version has been made under the claim.
    Release(ClaimId),
    /// After a merge.
    End(ClaimId),
}

/// Whether a replica holds the claim that it was asked about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grant {
    #[default]
    Held,
    /// Another write has the key, or has had it.
    Busy,
    /// Its store would refuse the write.
    Unwritable,
}

/// The success of a conditional write, as its coordinator remembers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Success {
    /// It has relied on fallbacks.
    Hinted,
    Exclusive,
}

/// The reply to a [`ClaimStep`]. The default is not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ClaimReply {
    pub grant: Grant,
    /// The highest stamp of the claims that have ended without their write.
    pub lapsed: Hlc,
    /// Set if this node has coordinated a successful attempt of the put.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub success: Option<Success>,
}

/// The records on top of which a write may make its version. With any other, it reads again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Basis {
    /// Those without a write that its condition has not taken into account.
    Checked(Dvv),
    Any,
    /// None: it repeats an earlier attempt, so its condition was not checked. A coordinator that is no replica
    /// removes that attempt when it has delivered a hint.
    Replay,
}

/// The claim under which a write is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldClaim {
    pub id: ClaimId,
    /// The nodes whose acknowledgements count. `None` if the write succeeds without a proof.
    pub granters: Option<Vec<NodeId>>,
    pub basis: Basis,
    /// True if its success is hinted, whatever the acknowledgements are.
    pub is_hinted: bool,
}

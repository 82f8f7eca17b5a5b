//! The cluster version: one number that decides which formats a cluster may write.
//!
//! A new binary keeps writing the formats of the release before it, so a host can be downgraded.
//! When an operator finalizes the upgrade, the version rises to [`ClusterVersion::LATEST`]. From
//! then on the new formats are allowed, and binaries that do not support the version are refused.
//!
//! To add a format, add a [`Format`] and ask [`ClusterVersion::allows`] before writing it. The first
//! new format after a release also needs a new version. Readers never ask: hosts learn of a new
//! version one after the other.
//!
//! Invariants: the version of a cluster only rises, and never passes to another cluster.
//!
//! Not here: how it is raised ([`crate::membership::finalize`]), and whether the hosts are ready
//! for that ([`crate::operators::upgrade`]).

use std::fmt;

use serde::{Deserialize, Serialize};

/// The release of this build.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The oldest release that can share a cluster with this build, at any cluster version.
pub const OLDEST_PEER_RELEASE: &str = "0.9.0";

/// The version of a cluster. A message or file that states none has [`Self::FIRST`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

/// A format that earlier releases cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// The identity files of agents and storage nodes, with the cluster version in them.
    VersionedIdentity,
    /// Gossip with the cluster version in its envelope.
    VersionedGossip,
    /// The second format of CRDTs. Linked regions must allow it too.
    SecondCrdt,
    /// The bucket property `delete_wins`, and generations in records and contexts.
    Generations,
    /// Registers with the credentials of links, versions of bucket properties, and the default for
    /// region-local buckets.
    ManagedLinks,
    /// API keys and revocations in gossip.
    ClusterKeys,
    /// The bucket property `touch_interval_s`.
    TouchInterval,
    /// The bucket property `feed_s`, and the feed index.
    Feed,
    /// Registers with the force-removed nodes of linked regions.
    RemovedNodes,
    /// The expiry rule in a write. Linked regions need not allow it: they get only records, and
    /// earlier releases read those.
    ExpiryRule,
    /// The expiry rule of a change that keeps the expiry.
    KeptExpiry,
}

impl Format {
    /// The first cluster version that allows the format.
    pub fn since(self) -> ClusterVersion {
        match self {
            Self::VersionedIdentity
            | Self::VersionedGossip
            | Self::SecondCrdt
            | Self::ManagedLinks
            | Self::Generations => ClusterVersion::V0_4,
            Self::ClusterKeys => ClusterVersion::V0_5,
            Self::TouchInterval | Self::Feed => ClusterVersion::V0_6,
            Self::RemovedNodes => ClusterVersion::V0_7,
            Self::ExpiryRule => ClusterVersion::V0_9,
            Self::KeptExpiry => ClusterVersion::V0_10,
        }
    }
}

/// A cluster version that a binary does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    /// This binary is too old.
    #[error(
        "the cluster was finalized at cluster version {0}, and Atoll {RELEASE} supports only up to \
         {latest}: run a newer release",
        latest = ClusterVersion::LATEST
    )]
    Here(ClusterVersion),
    /// The sender of a message is too old.
    #[error(
        "the cluster was finalized at cluster version {version}, and the sender supports only up to \
         {supports}: upgrade the sender to Atoll {RELEASE}"
    )]
    Sender { version: ClusterVersion, supports: ClusterVersion },
    /// The sender of a message is too old for any cluster with this build.
    #[error(
        "the sender runs a release before {OLDEST_PEER_RELEASE}, which cannot share a cluster with \
         Atoll {RELEASE}: upgrade all hosts to {OLDEST_PEER_RELEASE} first"
    )]
    TooOld,
}

impl ClusterVersion {
    /// All releases before 0.4.0.
    pub const FIRST: Self = Self(1);
    /// Release 0.4.0.
    pub const V0_4: Self = Self(2);
    /// Release 0.5.0.
    pub const V0_5: Self = Self(3);
    /// Release 0.6.0.
    pub const V0_6: Self = Self(4);
    /// Release 0.7.0.
    pub const V0_7: Self = Self(5);
    /// Release 0.8.0.
    pub const V0_8: Self = Self(6);
    /// Release 0.9.0.
    pub const V0_9: Self = Self(7);
    /// Release 0.10.0.
    pub const V0_10: Self = Self(8);
    /// The highest version that this build supports.
    pub const LATEST: Self = Self::V0_10;
    /// The highest version that [`OLDEST_PEER_RELEASE`] supports. Messages between hosts state at least
    /// this one, so older processes refuse them, as [`Self::admit`] refuses theirs.
    pub const OLDEST_PEER: Self = Self::V0_9;

    /// True if a cluster at this version may write `format`.
    pub fn allows(self, format: Format) -> bool {
        self >= format.since()
    }

    /// True if this build has nothing left to finalize.
    pub fn is_finalized(self) -> bool {
        self >= Self::LATEST
    }

    /// True for the version that is not written, because earlier releases would refuse the field.
    pub fn is_first(&self) -> bool {
        *self == Self::FIRST
    }

    /// Checks that this build can take part in a cluster at this version.
    pub fn check_supported(self) -> Result<(), Unsupported> {
        if self <= Self::LATEST { Ok(()) } else { Err(Unsupported::Here(self)) }
    }

    /// Checks that a process that `supports` versions up to this one can take part in the cluster.
    pub fn admit(self, supports: Self) -> Result<(), Unsupported> {
        if supports < self {
            return Err(Unsupported::Sender { version: self, supports });
        }
        if supports < Self::OLDEST_PEER { Err(Unsupported::TooOld) } else { Ok(()) }
    }
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

//! The cluster version: one number that decides which formats a cluster may write.
//!
//! A new binary keeps writing the formats of the release before it, so a host can be downgraded.
//! When an operator finalizes the upgrade, the version rises to [`ClusterVersion::LATEST`]. From
//! then on the new formats are allowed, and binaries that do not support the version are refused.
//!
//! A process works only in a cluster at [`ClusterVersion::LOWEST`] or above. An older one is
//! [upgraded as a whole](crate::operators::cold_upgrade).
//!
//! A format or rule that the last release cannot take part in waits for the next version. Its writer
//! compares that with the version of the cluster, or with [that of its bucket][bucket] if other regions
//! get the result. Readers never ask: hosts learn of a new version one after the other.
//!
//! Invariants: the version of a cluster only rises, and never passes to another cluster.
//!
//! Not here: how it is raised ([`crate::membership::finalize`]), and whether the hosts are ready
//! for that ([`crate::operators::upgrade`]).
//!
//! [bucket]: crate::membership::cluster_view::ClusterView::version_of

use std::fmt;

use serde::{Deserialize, Serialize};

/// The release of this build.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The oldest release that can share a cluster with this build.
pub const OLDEST_PEER_RELEASE: &str = "0.10.0";

/// The version of a cluster. A message or file that states none has [`Self::FIRST`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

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
    /// The cluster is too old.
    #[error(
        "the cluster has version {0}, and Atoll {RELEASE} needs {lowest}: run `atoll upgrade finalize` \
         once all hosts run {OLDEST_PEER_RELEASE}, or take a backup, stop all hosts and start them with \
         {RELEASE}, which cannot be undone",
        lowest = ClusterVersion::LOWEST
    )]
    Unfinalized(ClusterVersion),
    /// The cluster still writes the formats of an older version for its linked regions.
    #[error(
        "the cluster has not seen all its linked regions at version {lowest}, which Atoll {RELEASE} \
         needs: run `atoll upgrade finalize` with {OLDEST_PEER_RELEASE} in all of them and check \
         `atoll region list`, or take a backup, stop all hosts and start them with {RELEASE}, which \
         cannot be undone",
        lowest = ClusterVersion::LOWEST
    )]
    RegionsUnfinalized,
    /// The sender of a message is too old.
    #[error(
        "the cluster was finalized at cluster version {version}, and the sender supports only up to \
         {supports}: upgrade the sender to Atoll {RELEASE}"
    )]
    Sender { version: ClusterVersion, supports: ClusterVersion },
    /// The sender of a message is too old for any cluster with this build.
    #[error(
        "the sender runs a release before {OLDEST_PEER_RELEASE}, which cannot share a cluster with \
         Atoll {RELEASE}: upgrade it"
    )]
    TooOld,
}

impl ClusterVersion {
    /// Stands for a version that is not stated.
    pub const FIRST: Self = Self(1);
    /// Release 0.10.0.
    pub const V0_10: Self = Self(8);
    /// Release 0.11.0.
    pub const V0_11: Self = Self(9);
    /// The highest version that this build supports.
    pub const LATEST: Self = Self::V0_11;
    /// The lowest version at which this build works, and the highest that [`OLDEST_PEER_RELEASE`]
    /// supports. Messages between hosts state at least this one, so older processes refuse them, as
    /// [`Self::admit`] refuses theirs.
    pub const LOWEST: Self = Self::V0_10;

    /// True if this build has nothing left to finalize.
    pub fn is_finalized(self) -> bool {
        self >= Self::LATEST
    }

    /// True if this build can write the formats of a cluster at this version.
    pub fn is_current(self) -> bool {
        self >= Self::LOWEST
    }

    /// True for the version that is not written.
    pub fn is_first(&self) -> bool {
        *self == Self::FIRST
    }

    /// Checks that this build can work in a cluster at this version.
    pub fn check_usable(self) -> Result<(), Unsupported> {
        if self.is_current() { self.check_supported() } else { Err(Unsupported::Unfinalized(self)) }
    }

    /// Checks that this build can read the files and messages of a cluster at this version.
    pub fn check_supported(self) -> Result<(), Unsupported> {
        if self <= Self::LATEST { Ok(()) } else { Err(Unsupported::Here(self)) }
    }

    /// Checks that a process that `supports` versions up to this one can take part in the cluster.
    pub fn admit(self, supports: Self) -> Result<(), Unsupported> {
        if supports < self {
            return Err(Unsupported::Sender { version: self, supports });
        }
        if supports < Self::LOWEST { Err(Unsupported::TooOld) } else { Ok(()) }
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

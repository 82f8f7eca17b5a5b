//! The known issues: faults of Atoll that are not fixed yet. Each has a section under its name in
//! `docs/known-issues.md`. The limits that cannot be fixed are treated alike,
//! and have an anchor in `docs/reliability.md`.
//!
//! A check that finds a violation with the cause of a known issue records it in [`Findings`], and
//! the run continues. Any other violation fails the run. Each issue has a test that reproduces it,
//! and that fails once the issue is fixed. The fix then deletes the variant and its section.

use std::collections::BTreeMap;

macro_rules! known_issues {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// A fault of Atoll that is not fixed yet.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum KnownIssue {
            $($(#[$doc])* $variant,)*
        }

        impl KnownIssue {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Its heading or anchor in the manual.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }
    };
}

known_issues! {
    /// A second attempt of a write replaces or deletes a later write.
    RetryAppliedTwice = "retry-applied-twice",
    /// Two proposers have ranked the attempts of one write, and one of them outranks the next write. One of
    /// the two is a write to a CRDT.
    RetryOutranksNextWrite = "retry-outranks-next-write",
    /// The second version of a retried put outlives the write that replaced the put.
    ReplacedValueReturns = "replaced-value-returns",
    /// An increment that two coordinators took counts twice.
    IncrementCountsTwice = "increment-counts-twice",
    /// The second attempt of a change outlives the removal that saw the change.
    RemovedChangeReturns = "removed-change-returns",
    /// After a second failure, a conditional write with an unknown outcome replaces the one that has succeeded.
    LateWriteReplacesWinner = "late-write-replaces-winner",
    /// A put without a context saves a session that was read just before its logout arrived.
    SaveInFlightUndoesLogout = "save-in-flight-undoes-logout",
    /// A host that starts without its peers uses its wrong clock for a request with a quorum of one.
    WrongExpiryAfterStart = "wrong-expiry-after-start",
    /// Hosts that were restored from old snapshots confirm each other.
    SnapshotServesDeletedValues = "snapshot-serves-deleted-values",
    /// Hosts that were restored to an earlier, smaller ring run for a time without the later hosts.
    SnapshotWithOldRing = "snapshot-with-old-ring",
    /// A force-removed node that still coordinates acknowledges writes that the cluster refuses.
    RemovedHostAcknowledgesWrites = "removed-host-acknowledges-writes",
    /// A CRDT drops an expired life with its removals, although another host has kept renewing it.
    RenewalUndoesRemoval = "renewal-undoes-removal",
    /// A change renews the bucket's TTL of a CRDT, at a host that has missed a requested expiry.
    RenewalReplacesUnseenExpiry = "renewal-replaces-unseen-expiry",
    /// A proxy's retry is rejected as `not_applied`, although its first attempt was applied.
    ProxyHidesEarlierAttempt = "proxy-hides-earlier-attempt",
}

/// The known issues that a run has shown, each with the details of its first violation.
pub type Findings = BTreeMap<KnownIssue, String>;

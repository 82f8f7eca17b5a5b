//! Deliberate bugs of the simulated driver. The checks must notice each of them: a simulation that
//! misses them checks nothing.

use dynamo_core::params::Reconciliation;

use crate::config::{SimConfig, Workload};

/// A bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutant {
    /// A replica keeps the record with the bigger clock instead of joining the two.
    BiggerClockWins,
    /// A node that lost data goes on under its old epoch.
    NoNewEpoch,
    /// The store of a new disk counts its epochs from one again.
    NewDiskOldEpoch,
    /// A replica that has lost a record counts again after any merge.
    MergeEndsLoss,
    /// A new owner holds a partition after comparing with a replica that has lost a record of it.
    TransferIgnoresLoss,
    /// A replica that has lost a record counts again before the others have a write that it has stored.
    InquiryAwaitsNoWrite,
    /// A node never looks for copies of which it is no replica.
    StraysStay,
    /// A replica acknowledges before its disk has the record.
    AckBeforeStore,
    /// A hint is dropped when it is sent, not when it is acknowledged.
    DropHintBeforeAck,
    /// A hint is dropped although more was merged into it while it was on its way.
    DropChangedHint,
    /// A hint for a former owner stays under its name until all present owners have taken it.
    HintWaitsForAllOwners,
    /// A hint is dropped at its maximum age, although no replica may have its write.
    ExpiresUndeliveredHint,
    /// An expired hint is dropped as soon as one replica has its write.
    ExpiredHintLeavesOneCopy,
    /// The coordinator answers before the hint that makes its copy count is on disk.
    ResponseBeforeHint,
    /// A last-write-wins replica keeps what arrived last instead of what was written last.
    LastArrivalWins,
    /// A sweep of the settled time does not wait for hints.
    SettlesWithoutHints,
    /// A sweep assumes that hints have delivered everything, although some are dropped.
    SettlesWithoutComparing,
    /// A joining node claims to hold a partition that it never copied.
    IgnoredPartition,
    /// A node removes a peer that does not respond.
    DeadIsRemoved,
    /// A host with an empty volume replaces its former self although other replicas do not confirm.
    ReplacesUnconfirmed,
    /// A removal or a replacement is committed without a reservation.
    LeavesUnreserved,
    /// A node that left the ring forgets its data at once.
    LeaverDropsAll,
    /// A node holds a partition before it has been compared with the holders.
    HoldBeforeAgreement,
    /// A node that holds a partition also holds it of a bucket whose N was raised.
    RaisedCountsAsHeld,
    /// A node forgets about its copies of a bucket whose N was lowered.
    LoweredCopiesStay,
    /// A former holder stops holding once every owner advertises the partition, for any bucket.
    ReleasesOnAdvertisement,
    /// A get asks only the first N holders.
    ReadersAloneConfirm,
    /// A get relies on a new owner that is still copying the partition.
    NewOwnerReadsEarly,
    /// A pending owner does not stand in for a holder that is down.
    NewDiskNeverStandsIn,
    /// It stands in for a conditional put too.
    ConditionTrustsNewDisk,
    /// A change is stored in the generation that its coordinator finds.
    ChangeTakesFoundGeneration,
    /// A put still needs a former holder that has refused it as no replica.
    ReleaseFailsWrite,
    /// A get waits for one reply, whatever its quorum is.
    ReadQuorumTooSmall,
    /// A strict request counts a replica although that knows other owners.
    OtherRingsIgnored,
    /// Strict quorums that overlap stay below a majority.
    SmallStrictQuorumKept,
    /// A node deletes the data that it no longer owns as soon as it receives the ring.
    DropBeforeConfirmed,
    /// A former replica deletes its copy although it coordinates a write of it.
    DropsUnderWrite,
    /// A node keeps its epoch after it has removed a record that it wrote, or is to get keys again
    /// that it once had.
    KeepsEpochOnRemoval,
    /// A node mints the counters of a reaped record again.
    ReapForgetsCounters,
    /// The tree is not updated when records are removed.
    TreeForgetsRemoval,
    /// Nodes do not remember the puts that were applied.
    PutsForgotten,
    /// Nodes remember only the first version of each put that they received.
    FirstVersionRemembered,
    /// Put ids follow their commits in a journal, as before cluster version 8.
    PutIdsJournaled,
    /// A write ignores the puts that its context names.
    ContextNamesNoPuts,
    /// A node drops a key without handing its put ids over.
    PutIdsLeftBehind,
    /// Put ids are forgotten after ten minutes, although they have not settled.
    PutIdsExpireUnsettled,
    /// A forwarded put id counts for ten minutes from its arrival.
    ForwardedIdsUndated,
    /// Only the retries of a router ask the other replicas, not those of a client.
    RetryAsksNobody,
    /// A delete that found nothing is not remembered.
    EmptyDeleteForgotten,
    /// A delete without a context reads only W replicas, and takes absence without confirmation.
    DeleteReadsTooFew,
    /// A coordinator limits the number of siblings, but not their bytes.
    RecordBytesUnbounded,
    /// A node removes deleted and expired records after the grace period without asking any other
    /// node.
    ReapWithoutEvidence,
    /// A router trusts a refusal although another attempt may have been applied.
    RefusalForgetsAttempts,
    /// A router trusts the refusal of a resent message, although the first copy may be applied.
    RefusalForgetsFirstCopy,
    /// A write that was withdrawn from a stalled disk is applied when the disk resumes.
    WithdrawnWriteApplied,
    /// A stored put gets a second round if a replica has a later version, which may have read it.
    StoredPutOutranked,
    /// A put is ranked below the version that it has read.
    SuccessorRankedTooLow,
    /// Each attempt of a write gets its rank from its own coordinator.
    AttemptsChooseRanks,
    /// The delete of a CRDT gets its stamp when the store applies it.
    CrdtDeleteStampedLate,
    /// An acknowledgement does not count the fallbacks in the read of its write.
    ReadFallbacksUncounted,
    /// A store checks a proposal against its own record only, although the read has found more.
    ReadRankIgnored,
    /// A change or touch is applied on top of a write that has arrived since its read.
    EditIgnoresBase,
    /// Every host uses only its own clock.
    OwnClockOnly,
    /// A host serves with its own clock from its start, until regular gossip corrects it.
    TrustsOwnClockAtStart,
    /// An unchecked host decides expiries, although no peer has a clock near its own.
    UncheckedClockDecidesExpiry,
    /// After a failed sync a store trusts the page cache, as if its contents were on the disk.
    CacheTrustedAfterFailedSync,
    /// The names of an owner that is still copying count for a listing.
    PendingOwnerLists,
    /// Fallbacks count in the read of a key that one replica lists and another has deleted.
    DoubtfulReadIsSloppy,
    /// A page of a listing ends where the longest response does.
    LongestPageEnds,
    /// Only writes that a node coordinates wake those who wait at it.
    MergeWakesNobody,
    /// A change that comes while a waiting client's read is under way wakes nobody.
    WatchBeginsAfterRead,
    /// A version does not record that its client has sent the write before.
    RetryUnmarked,
    /// A merge keeps no version that has lost against a retry.
    NoReserve,
    /// Every change answers a waiting client, without a look at its context.
    WatchTellsWhatWasSeen,
    /// Of two states of a counter a replica keeps the one with the greater sum.
    GreaterSumWins,
    /// A replica stores the join of its states under the dot of one of them.
    JoinUnderOldDot,
    /// A touch writes the value again, with a new stamp.
    TouchWithNewStamp,
    /// A fallback that keeps a tombstone for another node needs no confirmation of it.
    FallbackConfirmsDelete,
    /// A host that has just started with a clock that is ahead sheds values by that clock alone.
    ShedsByOwnClock,
    /// Only the coordinator of a write notes it in its feed index.
    MergeMovesNoRow,
    /// An expiry is not noted in the feed index.
    ExpiryMovesNoRow,
    /// A node that joins serves a feed without having moved the rows of its partitions.
    NewHolderSkipsWalk,
    /// A store whose feed index has gone back continues at the number of a position.
    PositionsIgnoreRuns,
    /// A poll reads its keys from any one replica.
    PollReadsOneReplica,
    /// A cursor passes a key that could not be read.
    PollPassesFailedRead,
    /// Dead records are removed although consumers may still need them.
    ReaperIgnoresFeed,
    /// A replica grants every claim, so a condition is only checked against a read.
    NoClaims,
    /// A replica reads its record, and grants the claim a little later.
    ClaimAfterRead,
    /// A claim blocks its key until it is ended.
    ClaimNeverLapses,
    /// A replica grants claims although its store refuses writes.
    StalledDiskGrants,
    /// A conditional write claims its key at only two of three replicas.
    OnlyQuorumClaimed,
    /// A write that is refused or pauses keeps its claim.
    ClaimNeverReleased,
    /// A conditional write does not exceed the stamps of lapsed claims.
    LapsedStampIgnored,
    /// A conditional write is made on top of versions that arrived after its read.
    MintsOnUnchecked,
    /// A put for an absent key does not supersede the tombstone that it has read.
    CreationSparesTombstone,
    /// An acknowledgement counts although its replica has given the key to another write.
    LostClaimCounts,
    /// A replica ends a claim when the write arrives, before it has stored that.
    ClaimEndsBeforeCommit,
    /// A conditional retry succeeds whenever it finds an earlier attempt.
    RetryNeedsNoProof,
    /// No coordinator remembers that a conditional write has succeeded.
    SuccessForgotten,
    /// A conditional retry makes a version if its coordinator has removed the earlier attempt.
    RetryMintsAgain,
}

impl Mutant {
    /// All of them.
    pub const ALL: [Self; 100] = [
        Self::BiggerClockWins,
        Self::NoNewEpoch,
        Self::NewDiskOldEpoch,
        Self::MergeEndsLoss,
        Self::TransferIgnoresLoss,
        Self::InquiryAwaitsNoWrite,
        Self::StraysStay,
        Self::AckBeforeStore,
        Self::DropHintBeforeAck,
        Self::DropChangedHint,
        Self::HintWaitsForAllOwners,
        Self::ExpiresUndeliveredHint,
        Self::ExpiredHintLeavesOneCopy,
        Self::ResponseBeforeHint,
        Self::LastArrivalWins,
        Self::SettlesWithoutHints,
        Self::SettlesWithoutComparing,
        Self::IgnoredPartition,
        Self::DeadIsRemoved,
        Self::ReplacesUnconfirmed,
        Self::LeavesUnreserved,
        Self::LeaverDropsAll,
        Self::HoldBeforeAgreement,
        Self::RaisedCountsAsHeld,
        Self::LoweredCopiesStay,
        Self::ReleasesOnAdvertisement,
        Self::ReadersAloneConfirm,
        Self::NewOwnerReadsEarly,
        Self::ReleaseFailsWrite,
        Self::NewDiskNeverStandsIn,
        Self::ConditionTrustsNewDisk,
        Self::ChangeTakesFoundGeneration,
        Self::ReadQuorumTooSmall,
        Self::OtherRingsIgnored,
        Self::SmallStrictQuorumKept,
        Self::DropBeforeConfirmed,
        Self::DropsUnderWrite,
        Self::KeepsEpochOnRemoval,
        Self::ReapForgetsCounters,
        Self::TreeForgetsRemoval,
        Self::PutsForgotten,
        Self::FirstVersionRemembered,
        Self::PutIdsJournaled,
        Self::ContextNamesNoPuts,
        Self::PutIdsLeftBehind,
        Self::PutIdsExpireUnsettled,
        Self::ForwardedIdsUndated,
        Self::RetryAsksNobody,
        Self::EmptyDeleteForgotten,
        Self::DeleteReadsTooFew,
        Self::RecordBytesUnbounded,
        Self::ReapWithoutEvidence,
        Self::RefusalForgetsAttempts,
        Self::RefusalForgetsFirstCopy,
        Self::WithdrawnWriteApplied,
        Self::StoredPutOutranked,
        Self::SuccessorRankedTooLow,
        Self::AttemptsChooseRanks,
        Self::CrdtDeleteStampedLate,
        Self::ReadFallbacksUncounted,
        Self::ReadRankIgnored,
        Self::EditIgnoresBase,
        Self::RetryUnmarked,
        Self::NoReserve,
        Self::OwnClockOnly,
        Self::TrustsOwnClockAtStart,
        Self::UncheckedClockDecidesExpiry,
        Self::CacheTrustedAfterFailedSync,
        Self::PendingOwnerLists,
        Self::DoubtfulReadIsSloppy,
        Self::LongestPageEnds,
        Self::MergeWakesNobody,
        Self::WatchBeginsAfterRead,
        Self::WatchTellsWhatWasSeen,
        Self::GreaterSumWins,
        Self::JoinUnderOldDot,
        Self::TouchWithNewStamp,
        Self::FallbackConfirmsDelete,
        Self::ShedsByOwnClock,
        Self::MergeMovesNoRow,
        Self::ExpiryMovesNoRow,
        Self::NewHolderSkipsWalk,
        Self::PositionsIgnoreRuns,
        Self::PollReadsOneReplica,
        Self::PollPassesFailedRead,
        Self::ReaperIgnoresFeed,
        Self::NoClaims,
        Self::ClaimAfterRead,
        Self::ClaimNeverLapses,
        Self::StalledDiskGrants,
        Self::OnlyQuorumClaimed,
        Self::ClaimNeverReleased,
        Self::LapsedStampIgnored,
        Self::MintsOnUnchecked,
        Self::CreationSparesTombstone,
        Self::LostClaimCounts,
        Self::ClaimEndsBeforeCommit,
        Self::RetryNeedsNoProof,
        Self::SuccessForgotten,
        Self::RetryMintsAgain,
    ];

    /// The run of a seed in which the bug can show.
    #[must_use]
    pub fn run_of(self, seed: u64) -> SimConfig {
        let config = match self {
            Self::ResponseBeforeHint => SimConfig {
                nodes: 6,
                keys: 12,
                clients: 6,
                reconciliation: Reconciliation::Siblings,
                workload: Workload::Blind,
                requests: 60,
                blackouts: true,
                ..SimConfig::harsh(seed).settled()
            },
            Self::DropChangedHint => {
                SimConfig { blackouts: true, ..SimConfig::harsh(seed).settled() }
            }
            Self::DropBeforeConfirmed
            | Self::HoldBeforeAgreement
            | Self::IgnoredPartition
            | Self::KeepsEpochOnRemoval
            | Self::LeaverDropsAll
            | Self::TreeForgetsRemoval => SimConfig::moving(seed),
            Self::RaisedCountsAsHeld
            | Self::LoweredCopiesStay
            | Self::ReleasesOnAdvertisement
            | Self::ReadersAloneConfirm => SimConfig::copies(seed),
            Self::ReapForgetsCounters => SimConfig::reaping_in_one_epoch(seed),
            Self::ReapWithoutEvidence | Self::ShedsByOwnClock => SimConfig::reaping(seed),
            Self::MergeEndsLoss => SimConfig::rotting(2 * seed),
            Self::NewOwnerReadsEarly => SimConfig::strict(seed),
            Self::SmallStrictQuorumKept => SimConfig::strict(8 * seed + 1),
            Self::ReadQuorumTooSmall => SimConfig::draining(3 * seed + 1),
            Self::WithdrawnWriteApplied => SimConfig::stalling(seed),
            Self::DoubtfulReadIsSloppy => {
                SimConfig { nodes: 6, loss: 150, ..SimConfig::listing_deletes(seed).settled() }
            }
            Self::RefusalForgetsFirstCopy => SimConfig { breaks: 500, ..SimConfig::of(seed) },
            Self::OwnClockOnly => SimConfig { skew: true, ..SimConfig::reaping(seed) },
            Self::CacheTrustedAfterFailedSync => {
                SimConfig { sync_fails: 100, ..SimConfig::harsh(seed).settled() }
            }
            Self::PendingOwnerLists | Self::LongestPageEnds => SimConfig::listing(seed),
            Self::MergeWakesNobody | Self::WatchBeginsAfterRead | Self::WatchTellsWhatWasSeen => {
                SimConfig::watching(seed)
            }
            Self::FirstVersionRemembered => SimConfig::repeating(seed),
            Self::RetryAsksNobody | Self::EmptyDeleteForgotten | Self::DeleteReadsTooFew => {
                SimConfig::retrying(seed)
            }
            Self::GreaterSumWins | Self::JoinUnderOldDot => SimConfig::editing(seed),
            Self::TouchWithNewStamp => SimConfig::sessions(seed),
            Self::ReplacesUnconfirmed => SimConfig::replacing(seed),
            Self::HintWaitsForAllOwners => SimConfig::rebuilding(seed),
            Self::ExpiresUndeliveredHint | Self::ExpiredHintLeavesOneCopy => {
                SimConfig { amnesiac: None, ..SimConfig::expiring_hints(seed) }
            }
            Self::LeavesUnreserved => {
                SimConfig { nodes: 4, changes: 12, amnesiac: None, ..SimConfig::of(seed).settled() }
            }
            Self::FallbackConfirmsDelete => SimConfig::deleting(seed),
            Self::RecordBytesUnbounded => SimConfig::large(seed),
            Self::ExpiryMovesNoRow | Self::ReaperIgnoresFeed => SimConfig::reaping(seed).followed(),
            Self::PositionsIgnoreRuns => {
                SimConfig { damaged_feeds: true, ..SimConfig::copies(3 * seed + 1).followed() }
            }
            Self::MergeMovesNoRow
            | Self::NewHolderSkipsWalk
            | Self::PollReadsOneReplica
            | Self::PollPassesFailedRead => SimConfig::copies(3 * seed + 1).followed(),
            _ => self.run_with_times(seed).unwrap_or_else(|| SimConfig::of(seed)),
        };
        config.with(self)
    }

    /// The run for a bug in the order of writes, in conditional writes, in the settled time, or in the use of a clock.
    fn run_with_times(self, seed: u64) -> Option<SimConfig> {
        Some(match self {
            Self::StoredPutOutranked | Self::AttemptsChooseRanks | Self::CrdtDeleteStampedLate => {
                SimConfig::stalling(2 * seed)
            }
            Self::SuccessorRankedTooLow => SimConfig::stalling(2 * seed),
            Self::EditIgnoresBase => SimConfig::stalling(2 * seed + 1),
            Self::TrustsOwnClockAtStart => SimConfig::starting(seed),
            Self::UncheckedClockDecidesExpiry => {
                SimConfig { r: 2, w: 2, ..SimConfig::starting(3 * seed + 2) }
            }
            Self::SettlesWithoutHints => SimConfig::sweeping(2 * seed),
            Self::SettlesWithoutComparing => SimConfig::sweeping(2 * seed + 1),
            Self::ReadFallbacksUncounted => SimConfig::stalling(6 * seed + 1),
            Self::NoClaims
            | Self::ClaimAfterRead
            | Self::ClaimNeverReleased
            | Self::SuccessForgotten => SimConfig::racing(4 * seed),
            Self::LapsedStampIgnored
            | Self::LostClaimCounts
            | Self::ClaimEndsBeforeCommit
            | Self::RetryNeedsNoProof => SimConfig::racing(4 * seed + 2),
            _ => return None,
        })
    }
}

//! The order of the writes in a last-write-wins bucket.
//!
//! A write may have several attempts, and one of them can wait for a stalled disk while another is
//! acknowledged. So no attempt chooses its own [`Rank`]. One *proposer* does that for all of them: the
//! router, or the coordinator if the request has no proposal.
//!
//! Invariants:
//! - an attempt of a put or delete stores the proposed rank or nothing, and supersedes no version of a
//!   higher rank;
//! - every proposal that is stored is above every version which a quorum had when the write began;
//! - if the attempts of a put or delete store different ranks, only the lowest counts
//!   (`void`). That happens if a client sends it to two routers, or if one attempt stores the first
//!   proposal while another asks for a second.
//!
//! Together they let a write win over all writes that were acknowledged before it began, whatever the
//! clocks show and whenever an attempt resumes. An attempt reads before it stores, and one that finds another
//! stores nothing. So it cannot take a write that has read the put for a rival.
//!
//! | [`Round`] | proposal | if a version of at least that rank is found |
//! |---|---|---|
//! | first | the router's time, in the generation of the context | the coordinator reports the highest rank at its quorum |
//! | second | just above the reported rank | that version is concurrent, and wins |
//! | only | above what the coordinator has read | the same |
//!
//! A CRDT cannot drop a concurrent write. So a version that is *derived* from the stored one, by a change, a
//! touch or the delete of a CRDT, gets the proposed rank or the next one after the stored version. A change
//! keeps the [proposed generation](crate::versions::apply::delete_wins). No version is ever
//! derived from a put or delete that arrived after its read ([`Base`](crate::versions::apply::command::Base)).

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::id::PutId;
use crate::limits::PROPOSAL_AGE_MAX;
use crate::time::{Mono, WallMs};
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::record::Record;

/// Stamps in one microsecond. A millisecond has 65,536.
const STAMPS_PER_MICROSECOND: u64 = 64;

/// The place of a proposal among those of its write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Round {
    #[default]
    First,
    Second,
    /// The round of a change after another delete has passed its second. It takes the generation that it finds,
    /// so that deletes cannot starve it, and has at most one attempt that may be applied.
    Last,
    /// The proposal of a coordinator. Other attempts may have had other proposers.
    Only,
}

impl Round {
    fn is_first(&self) -> bool {
        *self == Self::First
    }
}

/// The rank for all attempts of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    pub rank: Rank,
    #[serde(default, skip_serializing_if = "Round::is_first")]
    pub round: Round,
    /// True for a delete without a context. In the second round it has the one that was reported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deletes_all: bool,
    /// True if the client says that it has sent the write before, so that it may have another proposer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_repeated: bool,
    /// True if it follows a report that has relied on fallbacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hinted: bool,
}

/// The kind of a write, as far as its proposal depends on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    Put,
    /// `is_partial` as in [`SessionHints`](crate::versions::apply::delete_wins::SessionHints).
    Delete {
        is_partial: bool,
    },
    /// A change or a touch.
    Edit,
}

/// What a proposer knows about a write to a last-write-wins bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    pub id: PutId,
    pub kind: WriteKind,
    /// The rank of its context.
    pub context: Option<Rank>,
    /// The bucket's `delete_wins`.
    pub delete_wins: bool,
}

impl Subject {
    /// The first proposal of a router. `mono` orders the writes of one millisecond.
    pub(crate) fn first_proposal(self, wall: WallMs, mono: Mono) -> Proposal {
        let now = Hlc(Hlc::at(wall).0 + mono.0 % 1_000 * STAMPS_PER_MICROSECOND);
        Proposal {
            rank: self.above(Rank::default(), now),
            round: Round::First,
            deletes_all: matches!(self.kind, WriteKind::Delete { .. }) && self.context.is_none(),
            is_repeated: false,
            is_hinted: false,
        }
    }

    /// The proposal that follows `first`, after a coordinator has reported the rank `found`.
    pub fn second_proposal(self, first: Proposal, found: Rank) -> Proposal {
        let round = if first.round == Round::First { Round::Second } else { Round::Last };
        Proposal { rank: self.above(found, first.rank.stamp), round, ..first }
    }

    /// The proposal of a coordinator that knows versions up to the rank `found`.
    pub fn only_proposal(self, found: Rank, wall: WallMs) -> Proposal {
        let first = self.first_proposal(wall, Mono(0));
        let rank = self.above(found, Hlc::at(wall));
        Proposal { rank, round: Round::Only, ..first }
    }

    /// A rank above `found`, the context and `now`. It leaves room for versions that are derived from
    /// those, and depends on the put id, so that concurrent writes seldom get the same.
    fn above(self, found: Rank, now: Hlc) -> Rank {
        let floor = found.join(self.context.unwrap_or_default());
        let half = STAMPS_PER_MICROSECOND / 2;
        let step = half + xxh3_64(&self.id.0.to_be_bytes()) % half;
        let stamp = Hlc(floor.stamp.max(now).0.saturating_add(step));
        let begins = self.delete_wins && self.kind == WriteKind::Delete { is_partial: false };
        Rank { generation: if begins { Generation(stamp) } else { floor.generation }, stamp }
    }
}

impl Proposal {
    /// True if it follows `rank` in both generation and stamp. A winning delete could do without the
    /// stamp, but restores compare the stamps of a key's versions.
    pub(crate) fn follows(&self, rank: Rank) -> bool {
        self.rank.generation >= rank.generation && self.rank.stamp > rank.stamp
    }

    /// True if `local` has a version of at least its rank.
    pub(crate) fn is_outranked(&self, local: &Record) -> bool {
        local.rank() >= self.rank
    }

    /// Checks that its write may be stored in `local`, or returns the rank that the proposer must exceed.
    /// `read_rank` is what a read has found. A write that `merges` leaves concurrent ones in place.
    pub(crate) fn check(
        &self,
        local: &Record,
        read_rank: Rank,
        merges: bool,
        now: WallMs,
    ) -> Result<(), Rank> {
        if self.is_too_old(now) {
            let present = Rank { stamp: Hlc::at(now), ..Rank::default() };
            return Err(local.rank_to_exceed().join(present));
        }
        let found = local.rank_to_exceed().max(read_rank);
        (self.round != Round::First || merges || self.follows(found)).ok_or(found)
    }

    /// True if its attempt was delayed, or the router's clock is slow. A tombstone that it would
    /// lose against may be gone by now. A second proposal can be as old as the first, plus a round.
    fn is_too_old(&self, now: WallMs) -> bool {
        let age = now.since(self.rank.stamp.wall());
        match self.round {
            Round::First => age > PROPOSAL_AGE_MAX,
            Round::Second | Round::Last => age > 2 * PROPOSAL_AGE_MAX,
            Round::Only => false,
        }
    }
}

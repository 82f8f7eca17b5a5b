//! Last write wins: which of the concurrent versions of a key stay.
//!
//! 1. **Every write has a rank:** its generation, and then its stamp. All attempts of a write through one
//!    router share a [`proposal`], which is above every write that was acknowledged before it began.
//! 2. **The highest rank wins.** A touch comes after the value whose stamp it has, and the dot breaks a tie.
//!    The clock still covers the losers, so the result does not depend on the order of merges.
//! 3. **Two kinds of loser stay beside the winner,** if they are of its generation. CRDTs and the
//!    [tombstones](super::crdt::tombstones) that have observed them merge with it. The last
//!    [stale touch](super::crdt::touches) extends it.
//! 4. **A put or delete counts with the lowest rank of its attempts.** These can differ if a client sends
//!    it to two routers, or if it takes two rounds. An attempt with a higher rank is [`void`]: it may have
//!    outranked a write that followed the first attempt, so it is dropped for that write.
//! 5. **That write must still exist.** So while a retry has not settled, the best losers stay in a
//!    [`reserve`], which no reader is shown. They are ranked again at every merge.
//!
//! [`Record::last_write`] applies rules 2 to 5, after every write and every merge.
//!
//! Not here: the version that a write makes (`apply::last_write`), and the deletes that begin a generation
//! ([`super::apply::delete_wins`]).

pub mod proposal;
pub mod reserve;
pub(crate) mod void;

use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::tombstones::merges_with;
use crate::versions::record::{Record, Sibling};

impl Record {
    /// The record with only the versions that stay by [the rule](self).
    pub fn last_write(self) -> Self {
        self.last_write_knowing(|_| Vec::new())
    }

    /// As [`Self::last_write`], at a replica that remembers the stamps of other `attempts` of a version.
    pub(crate) fn last_write_knowing(self, attempts: impl Fn(&Sibling) -> Vec<Hlc>) -> Self {
        if self.versions().nth(1).is_none() || self.retried().is_none() {
            return winners(self.without_reserve());
        }
        let record = reserve::keep_losers(void::without_void(self, attempts));
        if record.retried().is_some() { record } else { record.without_reserve() }
    }
}

/// Keeps the sibling with the highest rank, and those that stay beside it.
fn winners(record: Record) -> Record {
    if record.sibling_count() < 2 {
        return record;
    }
    let winner = record.siblings().max_by_key(|s| (s.generation, s.stamp, s.touched_at(), s.dot));
    let Some(winner) = winner else { return record };
    let renewal = record.renewal_of(winner).map(|touch| touch.dot);
    let stays =
        |s: &&Sibling| s.dot == winner.dot || Some(s.dot) == renewal || merges_with(s, winner);
    let kept: Vec<_> = record.siblings().filter(stays).map(|version| version.dot).collect();
    record.without(|version| !kept.contains(&version.dot))
}

//! Stale touches: renewals of a plain value that a put had already replaced on another host.
//!
//! A touch copies the value that it reads, with that value's stamp, so it loses against the put. But
//! its client was promised an expiry. So the last touch stays beside the winner if it came after that
//! write. It is never shown, and the winner lives until the later of their expiries. The next write
//! that has seen both leaves one sibling again.
//!
//! The winner may also be a CRDT to which the value was converted. The touch is then one more change of it.
//!
//! Invariants:
//! - A stale touch only extends. It never brings back its own content or a deleted value.
//! - A put or delete that follows a touch ends it, whatever the clocks show: its rank exceeds the time
//!   of that touch ([`Record::rank_to_exceed`]).
//! - All that depends on the expiry of a plain value takes it from [`Record::expiry_source`].
//!
//! Only a touch with a [provenance](crate::versions::record::provenance) is kept.

use super::life::Expiry;
use super::stored::{is_crdt, is_delete};
use super::{Crdt, Mark};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::rank::Rank;
use crate::versions::record::expired::{ExpiredMark, written_expiry};
use crate::versions::record::{Content, Record, Sibling};

impl Sibling {
    /// The time of the touch that made this version, if it can renew other values; else the least one.
    pub(crate) fn renewed_at(&self) -> Hlc {
        self.provenance.as_ref().map_or_else(Hlc::default, |_| self.touched_at())
    }

    /// The expiry with which a value was written; the latest time if it has none.
    fn end(&self) -> WallMs {
        written_expiry(&self.content).unwrap_or(WallMs(u64::MAX))
    }

    /// True if this is a touch of an earlier value than `value`, and came after its write.
    fn renews(&self, value: &Self) -> bool {
        let is_stale = self.generation == value.generation
            && self.stamp < value.stamp
            && self.renewed_at() != Hlc::default();
        if is_crdt(value) {
            // Its stamp is that of its last change. Only its state tells when its expiry was set.
            return is_stale && !is_delete(value);
        }
        is_stale
            && self.renewed_at() > value.stamp.max(value.renewed_at())
            && value.can_last_until(self.end())
    }

    fn can_last_until(&self, end: WallMs) -> bool {
        // A write with an expiry in the past is meant as a delete.
        let was_alive = self.content != Content::Tombstone && self.end() > self.written_at();
        let lacks_bytes = ExpiredMark::of(&self.content).is_some() && end > self.end();
        was_alive && !lacks_bytes
    }
}

impl Crdt {
    /// Takes the expiry of a stale touch in `record`, if that came after the present one was set, and extends it.
    pub(super) fn add_renewal(&mut self, record: &Record) {
        for touch in record.siblings().filter(|version| record.is_stale_touch(version)) {
            let (dot, stamp) = (touch.dot, touch.renewed_at());
            let is_shorter = self.life.expires_at().is_some_and(|at| at < touch.end());
            let is_earlier = self.life.expiry.iter().all(|mark| mark.stamp < stamp);
            if is_shorter && is_earlier && self.kind().is_some() {
                let value = Expiry { at: written_expiry(&touch.content), ..Expiry::default() };
                self.life.set_expiry(Mark { stamp, dot, value }, touch.has_requested_expiry());
                self.life.seen.insert(dot);
            }
        }
    }
}

impl Record {
    /// The touch that stays beside `winner`, the last write.
    pub(crate) fn renewal_of(&self, winner: &Sibling) -> Option<&Sibling> {
        let peers = self.siblings().filter(|sibling| sibling.generation == winner.generation);
        peers.max_by_key(|touch| (touch.renewed_at(), touch.dot)).filter(|it| it.renews(winner))
    }

    /// True if `version`, one of the siblings, is only kept for its expiry.
    pub fn is_stale_touch(&self, version: &Sibling) -> bool {
        self.sibling_count() > 1
            && version.renewed_at() != Hlc::default()
            && self.siblings().any(|value| version.renews(value))
    }

    /// The sibling whose expiry `version` has: itself, or a stale touch that extends it.
    pub fn expiry_source<'r>(&'r self, version: &'r Sibling) -> &'r Sibling {
        let extends = |touch: &&Sibling| touch.renews(version) && touch.end() > version.end();
        self.siblings().filter(extends).max_by_key(|touch| touch.end()).unwrap_or(version)
    }

    /// The time at which `version` expires, or has expired. `None` if it does not.
    pub fn expiry_of(&self, version: &Sibling) -> Option<WallMs> {
        written_expiry(&self.expiry_source(version).content)
    }

    /// True if `version`, taken by itself or with a renewal, gives a reader a value at `now`.
    pub fn has_live(&self, version: &Sibling, now: WallMs) -> bool {
        !self.is_stale_touch(version) && self.expiry_source(version).is_live(now)
    }

    /// The time of the last touch that can renew other values; the least one if there is none.
    pub(crate) fn renewed_at(&self) -> Hlc {
        self.siblings().map(Sibling::renewed_at).max().unwrap_or_default()
    }

    /// The rank that a later put or delete must exceed. Below it, a put would still replace the value,
    /// but might keep its expiry.
    pub fn rank_to_exceed(&self) -> Rank {
        let rank = self.rank();
        Rank { stamp: rank.stamp.max(self.renewed_at()), ..rank }
    }
}

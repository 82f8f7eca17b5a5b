//! What a write drops from a CRDT, so that it does not grow with age.
//!
//! Everything that waits for the settled time also has a limit, because an outage stops that time.

use bytes::Bytes;

use super::life::Life;
use super::retention::{Retention, seconds};
use super::{Crdt, EditRefusal, codec};
use crate::limits::{
    CRDT_PAST_BYTES_MAX, CRDT_PAST_LIVES_MAX, CRDT_PAST_REMOVED_BYTES_MAX, CRDT_REMOVAL_KEPT_S,
};
use crate::time::WallMs;
use crate::versions::clock::dvv::Dvv;

impl Crdt {
    /// Drops finished removals and old lives, and compacts the epochs that `clock` has retired.
    pub(super) fn forget_old(&mut self, clock: &Dvv, retention: Retention<'_>, now: WallMs) {
        let is_settled = |at: WallMs| retention.is_settled(seconds(at));
        self.past.retain(|life| !life.ends_at().is_some_and(is_settled));
        let is_over = |at: WallMs| retention.is_settled(seconds(at) + CRDT_REMOVAL_KEPT_S);
        self.waiting.retain(|_, removal| !is_over(removal.at));
        while self.past.len() > CRDT_PAST_LIVES_MAX {
            // The other side of a partition knows the oldest lives.
            let index = self.expendable_life(retention).unwrap_or(self.past.len() - 1);
            self.past.remove(index);
        }
        let mut waiting = std::mem::take(&mut self.waiting);
        waiting.retain(|_, removal| !self.has_arrived(removal));
        self.waiting = waiting;
        self.life.compact(clock, retention, now);
    }

    /// The index of the oldest expired life that has no unsettled removal.
    fn expendable_life(&self, retention: Retention<'_>) -> Option<usize> {
        let is_expendable =
            |life: &Life| life.removed_s == 0 || retention.is_settled(life.removed_s);
        self.past.iter().position(is_expendable)
    }

    /// Encodes the state after a write, without what exceeds the limits.
    ///
    /// Fails if it has more than `bytes_max`, apart from what only waits for the settled time. Counters
    /// stop listing their unsettled increments before that.
    pub(super) fn encode_within(
        &mut self,
        request: u128,
        bytes_max: usize,
        retention: Retention<'_>,
    ) -> Result<Bytes, EditRefusal> {
        self.life.receipts.trim(retention);
        self.life.floors.trim(retention);
        let mut has_long_lists = true;
        loop {
            let bytes = codec::encode(self, request);
            let is_small = self.past.len() <= 1 || bytes.len() <= CRDT_PAST_BYTES_MAX;
            if is_small && bytes.len() <= bytes_max {
                return Ok(bytes);
            }
            if let Some(index) = self.expendable_life(retention) {
                self.past.remove(index);
                continue;
            }
            let settled_bytes = self.settled_bytes();
            if settled_bytes > bytes_max && std::mem::take(&mut has_long_lists) {
                self.life.root.shorten_lists(Retention::new(WallMs(u64::MAX), None));
                continue;
            }
            if settled_bytes > bytes_max {
                return Err(EditRefusal::TooLarge(bytes_max));
            }
            let fits = bytes.len() <= settled_bytes + CRDT_PAST_REMOVED_BYTES_MAX;
            if fits || self.past.pop().is_none() {
                return Ok(bytes);
            }
        }
    }

    /// The bytes that are left once everything has settled.
    fn settled_bytes(&self) -> usize {
        let mut life = self.life.clone();
        let all = Retention::new(WallMs(u64::MAX), None);
        life.receipts.trim(all);
        life.floors.trim(all);
        codec::encode(&Self { life, ..Self::default() }, 0).len()
    }
}

impl Life {
    /// Folds the epochs whose retirement has settled, and then retires further ones.
    fn compact(&mut self, clock: &Dvv, retention: Retention<'_>, now: WallMs) {
        let retired = retention.is_settled(self.retired_s).then_some(&self.seen);
        self.root.compact(retired, clock, retention);
        let before = self.seen.clone();
        self.seen.retire(clock);
        if self.seen != before {
            self.retired_s = self.retired_s.max(seconds(now));
        }
        self.receipts.0.retain(|dot, _| !self.seen.is_retired(dot.actor));
    }
}

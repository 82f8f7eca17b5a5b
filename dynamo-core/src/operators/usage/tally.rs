//! The counts of one bucket at one node. They follow each change of a record, and need no clock for
//! that: values are counted by the time at which they expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::KeyHash;
use crate::time::WallMs;
use crate::versions::crdt::stored::{current, has_several, is_crdt, is_made_by_delete};
use crate::versions::record::{Content, Record};

const SLICE_BITS: u32 = 10;

/// Equal parts of the hash space that are counted apart. They do not depend on the ring. With the
/// default number of partitions, a slice is a partition.
pub const SLICES: usize = 1 << SLICE_BITS;

/// An expiry is rounded up by at most this part of the time to live, or to a whole second. So a
/// bucket has some hundred distinct expiries, however many objects it has.
const EXPIRY_STEPS: u64 = 64;

/// The slice that a position lies in.
pub fn slice_of(position: KeyHash) -> usize {
    (position.0 >> (u128::BITS - SLICE_BITS)) as usize
}

/// The part that one record has in the counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Footprint {
    bytes: u64,
    /// The second from which it no longer counts; `None` for never.
    end_s: Option<u64>,
}

impl Footprint {
    /// The footprint of a record; `None` if it is deleted. It lasts as long as the last sibling.
    pub fn of(record: &Record) -> Option<Self> {
        // A delete may have removed all that another state has. Only a join tells, and every merge of
        // concurrent changes would pay for two.
        if has_several(record)
            && record.siblings().all(is_crdt)
            && record.siblings().any(is_made_by_delete)
            && current(record).is_some_and(|state| state.kind().is_none())
        {
            return None;
        }
        let each = record.siblings().enumerate().filter_map(|(index, sibling)| {
            let Content::Value(value) = &sibling.content else { return None };
            // Marks of deleted and expired values have an expiry in the first second of 1970.
            if value.expires_at.is_some_and(|at| at.0 < 1000) {
                return None;
            }
            let end_s = value.expires_at.map(|at| {
                let written = sibling.stamp.max(sibling.touched_at()).wall();
                let step = (at.0.saturating_sub(written.0) / 1000 / EXPIRY_STEPS).max(1);
                at.0.div_ceil(1000).next_multiple_of(1 << step.ilog2())
            });
            // Equal siblings are one value for readers.
            let mut earlier = record.siblings().take(index);
            let is_retry = earlier.any(|other| other.content.is_same_object(&sibling.content));
            let is_hidden = is_retry || record.is_stale_touch(sibling);
            Some(Self { bytes: if is_hidden { 0 } else { value.bytes.len() as u64 }, end_s })
        });
        each.reduce(|a, b| Self {
            bytes: a.bytes + b.bytes,
            end_s: a.end_s.zip(b.end_s).map(|(a, b)| a.max(b)),
        })
    }
}

/// A number of objects, and the bytes of their values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Amount {
    pub objects: u64,
    pub bytes: u64,
}

impl Amount {
    /// The sum of both.
    pub fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    fn remove(&mut self, bytes: u64) {
        self.objects = self.objects.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}

/// The records of one bucket that have values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketTally {
    /// Records, expired ones included.
    records: u64,
    /// The same for each slice.
    slices: Vec<u32>,
    lasting: Amount,
    /// By the second from which they no longer count.
    expiring: BTreeMap<u64, Amount>,
}

impl Default for BucketTally {
    fn default() -> Self {
        let (lasting, expiring) = Default::default();
        Self { records: 0, slices: vec![0; SLICES], lasting, expiring }
    }
}

impl BucketTally {
    /// Counts a record.
    pub fn add(&mut self, position: KeyHash, footprint: Footprint) {
        self.records += 1;
        if let Some(records) = self.slices.get_mut(slice_of(position)) {
            *records = records.saturating_add(1);
        }
        let amount = match footprint.end_s {
            None => &mut self.lasting,
            Some(end_s) => self.expiring.entry(end_s).or_default(),
        };
        *amount = amount.plus(Amount { objects: 1, bytes: footprint.bytes });
    }

    /// Takes back [`Self::add`].
    pub fn remove(&mut self, position: KeyHash, footprint: Footprint) {
        self.records = self.records.saturating_sub(1);
        if let Some(records) = self.slices.get_mut(slice_of(position)) {
            *records = records.saturating_sub(1);
        }
        let Some(end_s) = footprint.end_s else { return self.lasting.remove(footprint.bytes) };
        if let Some(amount) = self.expiring.get_mut(&end_s) {
            amount.remove(footprint.bytes);
            if amount.objects == 0 {
                self.expiring.remove(&end_s);
            }
        }
    }

    /// True if no record is counted, not even an expired one.
    pub fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Frees the memory of the expiries that have passed.
    pub fn prune(&mut self, now: WallMs) {
        self.expiring = self.expiring.split_off(&(now.0 / 1000 + 1));
    }

    /// The objects that have not expired.
    pub fn living(&self, now: WallMs) -> Amount {
        let expiring = self.expiring.range(now.0 / 1000 + 1..);
        expiring.fold(self.lasting, |sum, (_, amount)| sum.plus(*amount))
    }

    /// The mean weight of the records, given a weight for each slice.
    pub(super) fn mean_weight(&self, weights: &[f64]) -> f64 {
        let weighted = self.slices.iter().zip(weights).map(|(n, weight)| f64::from(*n) * weight);
        weighted.sum::<f64>() / self.records.max(1) as f64
    }
}

//! Disk formats of an inventory. Version 1 has one depth per partition, and every release reads it.
//! Version 2 adds per-bucket holdings. Older releases do not update version 2, so it is valid only
//! together with the version 1 data that it was written with.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Inventory, Share};
use crate::by_bucket::ByBucket;
use crate::limits::REPLICAS_MAX;
use crate::ring::PartitionSet;

/// The version of both forms.
const FORMAT: u32 = 1;

/// Text that is not an inventory.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseInventoryError {
    /// Not the JSON of one.
    #[error("not an inventory: {0}")]
    Json(String),
    /// A form of a newer build.
    #[error("inventory format {0} is not supported by this build")]
    Format(u32),
    /// Tables that do not fit together.
    #[error("an inventory has one depth from 0 to {REPLICAS_MAX} per partition")]
    Depths,
}

/// Both forms of an inventory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredInventory {
    /// The depths of the partitions.
    pub depths: Vec<u8>,
    /// The holdings of the buckets; empty if there are none.
    pub buckets: Vec<u8>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DepthsForm {
    format: u32,
    needed: String,
    held: String,
    leftover: PartitionSet,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct BucketsForm {
    format: u32,
    /// Hash of the first form and of `shares`.
    sum: u64,
    shares: ByBucket<Share>,
}

impl Inventory {
    /// A store for which only a set of partitions is known, all of them held from 1: the form that
    /// earlier builds stored.
    pub fn holding(set: &PartitionSet) -> Self {
        let depths = set.partitions().iter().map(|partition| set.contains(partition).into());
        Self { depths: Some(depths.collect()), ..Self::empty(set.partitions()) }
    }

    /// The forms that are stored.
    pub fn encode(&self) -> StoredInventory {
        let digit = |depth: u8| char::from(b'0' + depth);
        let held = self.leftover.partitions().iter().map(|partition| self.held_from(partition));
        let depths = json(&DepthsForm {
            format: FORMAT,
            needed: self.needed.iter().copied().map(digit).collect(),
            held: held.map(|depth| digit(depth.unwrap_or(0))).collect(),
            leftover: self.leftover.clone(),
        });
        let (sum, shares) = (sum(&depths, &self.shares), self.shares.clone());
        let buckets =
            self.depths.is_none().then(|| json(&BucketsForm { format: FORMAT, sum, shares }));
        StoredInventory { depths, buckets: buckets.unwrap_or_default() }
    }

    /// Reads what [`Inventory::encode`] wrote. If the second form does not fit, the first is used
    /// alone: it never claims more.
    pub fn decode(stored: &StoredInventory) -> Result<Self, ParseInventoryError> {
        let form: DepthsForm = serde_json::from_slice(&stored.depths)
            .map_err(|error| ParseInventoryError::Json(error.to_string()))?;
        if form.format != FORMAT {
            return Err(ParseInventoryError::Format(form.format));
        }
        let partitions = form.leftover.partitions();
        let depths = |text: &str| -> Result<Vec<u8>, ParseInventoryError> {
            let digit = |byte: u8| byte.checked_sub(b'0').filter(|depth| *depth <= REPLICAS_MAX);
            let depths: Option<Vec<u8>> = text.bytes().map(digit).collect();
            depths.filter(|all| all.len() == partitions.len()).ok_or(ParseInventoryError::Depths)
        };
        let (needed, held) = (depths(&form.needed)?, depths(&form.held)?);
        let inventory = Self { needed, leftover: form.leftover, ..Self::empty(partitions) };
        let fits = |form: &BucketsForm| {
            (form.format, form.sum) == (FORMAT, sum(&stored.depths, &form.shares))
        };
        Ok(match serde_json::from_slice(&stored.buckets).ok().filter(fits) {
            Some(form) => Self { shares: form.shares, ..inventory },
            None => Self { depths: Some(held), ..inventory },
        })
    }
}

fn sum(depths: &[u8], shares: &ByBucket<Share>) -> u64 {
    xxh3_64(&[depths, &json(shares)].concat())
}

fn json(form: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(form).expect("strings and numbers are always JSON")
}

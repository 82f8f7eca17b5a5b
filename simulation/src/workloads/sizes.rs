//! Records near the limit of their size. No put may take a record beyond it. Merges may, and such
//! a record must be repaired and moved like any other.

use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::config::{SimConfig, Workload};
use dynamo_core::limits::RECORD_BYTES_MAX;
use dynamo_core::params::Reconciliation;
use dynamo_core::versions::record::{Content, Record, Sibling, Value};

/// Bytes of each value in [`Workload::Large`]: four fill a record.
const LARGE_BYTES: usize = RECORD_BYTES_MAX / 4;

/// Behaviours that the runs of [`SimConfig::large`] must reach.
pub(crate) const LARGE_MUST_COVER: &[&str] =
    &["too many siblings", "record beyond its limit resolved"];

impl SimConfig {
    /// The run of a seed in which large values pile up on both sides of cut links.
    #[must_use]
    pub fn large(seed: u64) -> Self {
        Self {
            keys: 1,
            clients: 3,
            requests: 12,
            cuts: true,
            reconciliation: Reconciliation::Siblings,
            workload: Workload::Large,
            ..Self::of(seed)
        }
    }
}

/// A large value that reads as `text` ([`crate::values::text_of`]).
pub(crate) fn large(text: &str) -> Content {
    let mut bytes = vec![0; LARGE_BYTES];
    bytes[..text.len()].copy_from_slice(text.as_bytes());
    Content::Value(Value { bytes: bytes.into(), ..Value::default() })
}

/// The record as a coordinator sees it that counts no bytes.
pub(crate) fn weightless(record: &Record) -> Record {
    let light = |sibling: &Sibling| Sibling {
        content: Content::Value(Value::default()),
        ..sibling.clone()
    };
    Record::new(record.clock().clone(), record.siblings().map(light))
}

impl World {
    /// Checks the size of a record that a put has made of `before`.
    pub(crate) fn demand_size(&mut self, key: Key, before: &Record, after: &Record) {
        let (before, after) = (before.payload_bytes(), after.payload_bytes());
        if after > RECORD_BYTES_MAX.max(before) {
            self.violate(format!("record too large: a put leaves {after} bytes in key {key}"));
        }
        if before > RECORD_BYTES_MAX && after <= RECORD_BYTES_MAX {
            self.covered("record beyond its limit resolved");
        }
    }
}

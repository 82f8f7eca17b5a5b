//! The busiest keys, buckets and API keys, of one router or of several.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

pub const TOP_PATH: &str = "/v1/admin/top";

/// Rows of each list unless the request has a `limit`. Three such lists fit a terminal.
pub const TOP_ROWS_DEFAULT: u16 = 10;

/// Most rows of each list. With the longest keys, a response then has 360 KiB.
pub const TOP_ROWS_MAX: u16 = 100;

/// Operations on objects, and bytes of their values in both directions.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct Traffic {
    pub reads_per_s: f64,
    pub writes_per_s: f64,
    pub deletes_per_s: f64,
    pub bytes_per_s: f64,
}

impl Traffic {
    /// Reads, writes and deletes together.
    pub fn operations_per_s(&self) -> f64 {
        self.reads_per_s + self.writes_per_s + self.deletes_per_s
    }
}

impl std::ops::AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.reads_per_s += other.reads_per_s;
        self.writes_per_s += other.writes_per_s;
        self.deletes_per_s += other.deletes_per_s;
        self.bytes_per_s += other.bytes_per_s;
    }
}

/// HTTP requests, batch items and Redis commands, and those of them that did not succeed.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
pub struct RequestRates {
    /// The number of routers in the sum.
    pub routers: u64,
    /// The longest time over which one of them has averaged.
    pub window_s: u64,
    pub per_s: f64,
    pub failed_per_s: f64,
    pub abandoned_per_s: f64,
}

impl std::ops::AddAssign for RequestRates {
    fn add_assign(&mut self, other: Self) {
        self.routers = self.routers.saturating_add(other.routers);
        self.window_s = self.window_s.max(other.window_s);
        self.per_s += other.per_s;
        self.failed_per_s += other.failed_per_s;
        self.abandoned_per_s += other.abandoned_per_s;
    }
}

/// One key, bucket or API key. Its rates are lower bounds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TopRow {
    /// The bucket, the id of the API key, or `bucket/key` with the key percent-encoded.
    pub name: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

/// A router whose traffic is not included.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingRouter {
    pub name: String,
    pub reason: String,
}

/// The response of [`TOP_PATH`]. Each list has the busiest first.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Top {
    /// The routers that are included. A router draws its id when it starts.
    pub routers: Vec<NodeId>,
    pub missing: Vec<MissingRouter>,
    /// The longest time over which one of the routers has averaged.
    pub window_s: u64,
    /// All traffic, listed or not.
    pub total: Traffic,
    #[serde(default)]
    pub requests: RequestRates,
    pub keys: Vec<TopRow>,
    pub buckets: Vec<TopRow>,
    pub api_keys: Vec<TopRow>,
}

impl Top {
    /// Adds the report of another router, unless that router is included already.
    /// [`Self::ranked`] then sums the rows.
    pub fn include(&mut self, other: Self) {
        if other.routers.iter().any(|router| self.routers.contains(router)) {
            return;
        }
        self.routers.extend(other.routers);
        self.window_s = self.window_s.max(other.window_s);
        self.total += other.total;
        self.requests += other.requests;
        self.keys.extend(other.keys);
        self.buckets.extend(other.buckets);
        self.api_keys.extend(other.api_keys);
    }

    /// Sums rows of the same name, and keeps the busiest `limit` of each list.
    pub fn ranked(mut self, limit: u16) -> Self {
        for rows in [&mut self.keys, &mut self.buckets, &mut self.api_keys] {
            let mut sums = BTreeMap::<String, Traffic>::new();
            for row in rows.drain(..) {
                *sums.entry(row.name).or_default() += row.traffic;
            }
            rows.extend(sums.into_iter().map(|(name, traffic)| TopRow { name, traffic }));
            let rate = |row: &TopRow| row.traffic.operations_per_s();
            rows.sort_by(|a, b| rate(b).total_cmp(&rate(a)));
            rows.truncate(limit.into());
        }
        self.missing.sort_by(|a, b| a.name.cmp(&b.name));
        self
    }
}

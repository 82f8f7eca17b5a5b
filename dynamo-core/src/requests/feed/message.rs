//! `POST /v1/feed/page`: one storage node's part of a poll.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::id::KeyHash;
use crate::key::Bucket;
use crate::limits::FEED_SHARDS_MAX;
use crate::membership::cluster_view::ClusterView;
use crate::membership::registers::Feed;
use crate::params::Reconciliation;
use crate::ring::PartitionSet;
use crate::time::WallMs;
use crate::wire::key_text;

/// `POST` of a [`FeedRequest`]; returns a [`FeedPage`]. A node without the index, or with another
/// [`Layout`], refuses with 503 `not_ready`.
pub const FEED_PAGE_PATH: &str = "/v1/feed/page";

/// The bits that all runs of one index share. They tell an index that was restored from a new one.
pub const INDEX_BITS: u64 = u64::MAX << 40;

/// What all hosts that take part in a poll must agree on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub feed: Feed,
    /// The bucket's N, or the size of a smaller ring.
    pub owners: u8,
    /// It decides what a read shows of the same record.
    pub is_lww: bool,
}

impl Layout {
    /// `None` if the bucket has no feed.
    pub fn of(view: &ClusterView, bucket: &Bucket) -> Option<Self> {
        let hosts = u8::try_from(view.ring().nodes().len()).unwrap_or(u8::MAX);
        let is_lww = view.bucket(bucket).reconciliation == Reconciliation::Lww;
        Some(Self { feed: view.feed(bucket)?, owners: view.bucket(bucket).n.min(hosts), is_lww })
    }
}

/// One of several equal ranges of key hashes, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shard {
    pub(super) index: u8,
    pub(super) count: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected I/N, such as 2/8, with I from 1 to N, and N up to {FEED_SHARDS_MAX}")]
pub struct ShardError;

impl Shard {
    /// All keys.
    pub const WHOLE: Self = Self { index: 1, count: 1 };

    pub fn new(index: u8, count: u8) -> Result<Self, ShardError> {
        let is_valid = (1..=count).contains(&index) && count <= FEED_SHARDS_MAX;
        is_valid.then_some(Self { index, count }).ok_or(ShardError)
    }

    pub fn contains(self, key: KeyHash) -> bool {
        (((key.0 >> 64) * u128::from(self.count)) >> 64) + 1 == u128::from(self.index)
    }
}

impl FromStr for Shard {
    type Err = ShardError;

    fn from_str(text: &str) -> Result<Self, ShardError> {
        let (index, count) = text.split_once('/').ok_or(ShardError)?;
        Self::new(index.parse().or(Err(ShardError))?, count.parse().or(Err(ShardError))?)
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}

/// How far a consumer has read the index of one store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The run and the highest number of the index when it responded. A store that has gone back in time
    /// does not know them.
    pub run: u64,
    pub head: u64,
    /// All rows up to this number have been read.
    pub number: u64,
}

/// Asks for the rows after a position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FeedRequest {
    pub bucket: Bucket,
    pub layout: Layout,
    pub shard: Shard,
    /// `None` for all rows.
    pub after: Option<Position>,
    /// Most rows to return.
    pub rows: usize,
}

/// The last change of a key in one store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    pub number: u64,
    pub at: WallMs,
    #[serde(with = "key_text")]
    pub key: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPage {
    /// The partitions that the store holds, and has walked.
    pub walked: PartitionSet,
    /// True if it has rejected the position, and starts from its first row.
    pub is_rewound: bool,
    /// By ascending number.
    pub rows: Vec<Row>,
    /// The position after all these rows.
    pub end: Position,
    /// The time of the last row that was examined, if more follow.
    pub cut_at: Option<WallMs>,
}

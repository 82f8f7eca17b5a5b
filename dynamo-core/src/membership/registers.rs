//! Last-writer-wins registers that travel with the membership: properties of buckets and the staged
//! changes. They are ordered by hybrid time, then by writer. The hybrid time of a write follows
//! everything its writer had seen, so a later decision beats an earlier one even on a slow clock.
//!
//! Not here: validation against the wall clock and the cluster ([`super::view`]).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, de};
use xxhash_rust::xxh3::xxh3_64;

use super::buckets::DEFAULTS;
use super::credentials::Credential;
use super::member::{Addresses, MemberError, check_weight, check_zone};
use super::shared_buckets::Version;
use crate::id::{ClusterId, NodeId};
use crate::limits::{CHANGES_MAX, FEED_MARGIN_S_MAX, NODES_EVER_MAX};
use crate::params::{BucketProps, Regions};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// Time and author of a write to a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteStamp {
    /// Hybrid time of the write.
    pub at: Hlc,
    /// The node that wrote. It decides between equal times.
    pub by: NodeId,
}

/// The bucket property `touch_interval_s`. The greater one wins between regions. It has a time of its
/// own, because older regions change and pass on the other properties without it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TouchInterval {
    /// The time of its last change.
    pub at: Hlc,
    pub seconds: u32,
}

impl TouchInterval {
    /// True if it was never set. It is then not written, so that the hashes of stored registers stay.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    #[must_use]
    pub(super) fn set_to(self, seconds: u32, wall: WallMs) -> Self {
        if seconds == self.seconds { self } else { Self { at: Hlc::after(self.at, wall), seconds } }
    }
}

/// The bucket property `feed_s`. Like the cursors, it stays in its region.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    /// The time of its last change. Cursors from before are void.
    pub stamp: Hlc,
    /// How far consumers may lag.
    pub seconds: u32,
}

impl Feed {
    /// Time for which a replica keeps a dead record for the consumers.
    pub fn retention(self) -> Duration {
        let margin = (self.seconds / 2).min(FEED_MARGIN_S_MAX);
        Duration::from_secs(u64::from(self.seconds) + u64::from(margin))
    }
}

/// The properties of one bucket, or the fact that they were deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketEntry {
    /// Time and author of the last write.
    pub stamp: WriteStamp,
    /// The properties; absent after a delete, which must be remembered to win over older writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub props: Option<BucketProps>,
    /// The regions that get its objects. A change of the properties keeps it.
    #[serde(default, skip_serializing_if = "Regions::is_all")]
    pub regions: Regions,
    /// See [`crate::versions::apply::delete_wins`]. Released clients refuse new fields in the properties.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete_wins: bool,
    #[serde(default, skip_serializing_if = "TouchInterval::is_unset")]
    pub touch_interval: TouchInterval,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feed: Option<Feed>,
    /// Orders the properties among regions. If it is empty, only this region has written them.
    #[serde(default, skip_serializing_if = "Version::is_empty")]
    pub version: Version,
    /// Only in the registers of [`super::credentials`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<Credential>,
    /// Only in the register behind [`Link::force_removed`](super::links::Link::force_removed).
    #[serde(
        default,
        skip_serializing_if = "BTreeSet::is_empty",
        deserialize_with = "bounded_nodes"
    )]
    pub force_removed: BTreeSet<NodeId>,
}

fn bounded_nodes<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeSet<NodeId>, D::Error> {
    let nodes = BTreeSet::deserialize(from)?;
    if nodes.len() > NODES_EVER_MAX { Err(de::Error::custom("too many nodes")) } else { Ok(nodes) }
}

impl BucketEntry {
    /// The properties, if any of them was set. A feed outlasts a reset in another region.
    pub fn custom_props(&self, defaults: BucketProps) -> Option<BucketProps> {
        self.props.or(self.feed.map(|_| defaults))
    }

    /// An entry without properties.
    pub fn empty(stamp: WriteStamp) -> Self {
        Self {
            stamp,
            props: None,
            regions: Regions::All,
            delete_wins: false,
            touch_interval: TouchInterval::default(),
            feed: None,
            version: Version::new(),
            credential: None,
            force_removed: BTreeSet::new(),
        }
    }
}

/// A change that an administrator has staged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum StagedChange {
    /// A candidate becomes a member.
    Join {
        /// The candidate.
        node: NodeId,
        /// Its zone, if it differs from the one that the node advertises.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
        /// Its weight, if it differs from the one that the node advertises.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        weight: Option<u32>,
    },
    /// A member leaves in good order.
    Leave {
        /// The member.
        node: NodeId,
    },
    /// A candidate takes a member's place.
    Replace {
        /// The member.
        node: NodeId,
        /// The candidate.
        with: NodeId,
    },
    /// A member that will not come back is removed, and its data given up.
    ForceRemove {
        /// The member.
        node: NodeId,
        /// Commit even if no other node holds a partition.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        accept_data_loss: bool,
    },
    /// A member's weight.
    SetWeight {
        /// The member.
        node: NodeId,
        weight: u32,
    },
    /// A member's zone.
    SetZone {
        /// The member.
        node: NodeId,
        /// The new zone; absent for unknown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
    },
    /// The addresses of a member. They are used if the member advertises none.
    SetAddress {
        /// The member.
        node: NodeId,
        /// The addresses; absent ones stay.
        addresses: Addresses,
    },
    /// See [`super::raising`].
    RaiseReplicas,
}

impl StagedChange {
    /// True if it takes a running node out of the ring. A forced removal does not: the replicas of a
    /// dead node are already gone.
    pub fn removes_replicas(&self) -> bool {
        matches!(self, Self::Leave { .. } | Self::SetWeight { weight: 0, .. })
    }

    /// The node that the change is about, if it is about one.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Self::Join { node, .. }
            | Self::Leave { node }
            | Self::Replace { node, .. }
            | Self::ForceRemove { node, .. }
            | Self::SetWeight { node, .. }
            | Self::SetZone { node, .. }
            | Self::SetAddress { node, .. } => Some(*node),
            Self::RaiseReplicas => None,
        }
    }

    fn check(&self) -> Result<(), MemberError> {
        match self {
            Self::Join { zone, weight, .. } => {
                check_zone(zone.as_deref())?;
                weight.map_or(Ok(()), check_weight)
            }
            Self::SetWeight { weight, .. } => check_weight(*weight),
            Self::SetZone { zone, .. } => check_zone(zone.as_deref()),
            Self::SetAddress { addresses, .. } => addresses.check(),
            Self::Leave { .. }
            | Self::Replace { .. }
            | Self::ForceRemove { .. }
            | Self::RaiseReplicas => Ok(()),
        }
    }
}

/// The staged changes. One register holds all of them, so that a plan is about all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StagedEntry {
    /// Time and author of the last write.
    pub stamp: WriteStamp,
    /// The cluster that the changes are for; absent before the founding. Changes that were staged
    /// among nodes without a cluster must not follow one of them into another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// The changes in order; empty after a commit or a drop.
    pub changes: Vec<StagedChange>,
}

impl StagedEntry {
    /// True if the changes are within their bounds.
    pub fn is_valid(&self) -> bool {
        self.changes.len() <= CHANGES_MAX && self.changes.iter().all(|c| c.check().is_ok())
    }
}

/// All registers of one agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Registers {
    /// Bucket properties by name, deleted ones included; also the facts of [`super::links`].
    pub buckets: BTreeMap<String, BucketEntry>,
    /// The staged changes, if there ever were any.
    pub staged: Option<StagedEntry>,
}

impl Registers {
    /// True if `entry` wins over the known entry of the bucket.
    pub fn bucket_is_news(&self, name: &str, entry: &BucketEntry) -> bool {
        self.buckets.get(name).is_none_or(|known| rank_bucket(entry) > rank_bucket(known))
    }

    /// True if `entry` wins over the staged changes, for an agent of `cluster`.
    pub fn staged_is_news(&self, entry: &StagedEntry, cluster: Option<ClusterId>) -> bool {
        let known = self.staged.as_ref().filter(|known| known.cluster == cluster);
        entry.cluster == cluster
            && known.is_none_or(|known| rank_staged(entry) > rank_staged(known))
    }

    /// The names of the buckets for which `matches` is true.
    pub(super) fn buckets_where(&self, matches: fn(&BucketEntry) -> bool) -> BTreeSet<String> {
        self.buckets
            .iter()
            .filter(|(_, entry)| entry.props.is_some() && matches(entry))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// The `touch_interval_s` of the buckets that have one.
    pub(super) fn touch_intervals(&self) -> BTreeMap<String, u32> {
        let set = self.buckets.iter().filter(|(_, entry)| entry.touch_interval.seconds > 0);
        set.map(|(name, entry)| (name.clone(), entry.touch_interval.seconds)).collect()
    }

    pub(super) fn feeds(&self) -> BTreeMap<String, Feed> {
        self.buckets.iter().filter_map(|(name, entry)| Some((name.clone(), entry.feed?))).collect()
    }

    /// The regions that get the objects of buckets without properties.
    pub fn default_regions(&self) -> Regions {
        self.buckets.get(DEFAULTS).map(|entry| entry.regions).unwrap_or_default()
    }

    /// The regions that get the objects of a bucket.
    pub fn regions(&self, bucket: &str) -> Regions {
        let own = self.buckets.get(bucket).filter(|entry| entry.props.is_some());
        own.map_or_else(|| self.default_regions(), |entry| entry.regions)
    }

    /// The latest hybrid time in any register.
    pub fn latest(&self) -> Hlc {
        let buckets = self.buckets.values().map(|entry| entry.stamp.at);
        buckets.chain(self.staged.iter().map(|entry| entry.stamp.at)).max().unwrap_or_default()
    }

    /// A hash of all bucket entries.
    pub fn buckets_hash(&self) -> u64 {
        if self.buckets.is_empty() {
            return 0;
        }
        let encoded = serde_json::to_vec(&self.buckets)
            .expect("bucket entries have string keys and no failing serializer");
        xxh3_64(&encoded)
    }
}

/// Order of entries: by stamp, then by hash. Only a faulty writer produces equal stamps with
/// different content; the hash makes all nodes prefer the same entry.
fn rank_bucket(entry: &BucketEntry) -> (WriteStamp, u64) {
    let encoded = serde_json::to_vec(entry).expect("a bucket entry has no failing serializer");
    (entry.stamp, xxh3_64(&encoded))
}

fn rank_staged(entry: &StagedEntry) -> (WriteStamp, u64) {
    let encoded = serde_json::to_vec(entry).expect("a staged entry has no failing serializer");
    (entry.stamp, xxh3_64(&encoded))
}

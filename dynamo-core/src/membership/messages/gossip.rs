//! Messages of a gossip round, agent to agent. Every message carries protocol version, cluster,
//! sender and a checksum over all of it: a single flipped bit in gossip once stopped a very large
//! store for eight hours.
//!
//! A round is at most two requests. The first compares hashes. If they differ, digests follow, then
//! the items that each side lacks (push and pull):
//!
//! | | request | answer |
//! |---|---|---|
//! | 1 | [`GossipBody::Probe`] | [`GossipBody::Digest`] of the parts that differ |
//! | 2 | [`GossipBody::Push`] | [`GossipBody::Give`] |
//!
//! [`crate::membership::gossip`] decides what to send.
//!
//! Gossip is hashed, stored and passed on, so an agent must understand all of it. It refuses
//! unknown fields, and a new field needs a new [`GOSSIP_PROTOCOL`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster_version::{ClusterVersion, Unsupported};
use crate::id::{ClusterId, Incarnation, NodeId};
use crate::membership::registers::WriteStamp;
use crate::membership::state::{STATE_RANGES, Stamp};
use crate::membership::view::Delta;
use crate::ring::RingVersion;

/// `POST` of a [`GossipMessage`], answered by one.
pub const GOSSIP_PATH: &str = "/v1/gossip";

/// The version that this build reads and writes.
pub const GOSSIP_PROTOCOL: u32 = 5;

/// Hashes of everything the sender knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    pub history: RingVersion,
    /// Its node states, one hash per slice of the id space.
    pub states: [u64; STATE_RANGES],
    /// Its bucket properties.
    pub buckets: u64,
    /// Its staged changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged: Option<WriteStamp>,
    /// Its API keys.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub api_keys: u64,
}

fn is_zero(hash: &u64) -> bool {
    *hash == 0
}

/// The responding agent's knowledge of the parts that differ; empty if none does.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Digest {
    /// Number of the last event per issuer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<BTreeMap<NodeId, u64>>,
    /// Stamps of the node states, per slice that differs.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub states: BTreeMap<usize, BTreeMap<NodeId, Stamp>>,
    /// Stamps of all bucket entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub buckets: Option<BTreeMap<String, WriteStamp>>,
    /// Stamp of the staged changes, as `[stamp]`, or `[]` for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staged: Option<Vec<WriteStamp>>,
    /// True if the API keys differ. Both sides then send all of theirs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub api_keys: bool,
}

/// The items that the sender lacks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Want {
    /// All events beyond these numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<BTreeMap<NodeId, u64>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub states: Vec<NodeId>,
    /// The entries of these buckets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub buckets: Vec<String>,
    /// The staged changes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub staged: bool,
    /// All API keys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub api_keys: bool,
}

/// One step of a round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GossipBody {
    /// Opens a round.
    Probe(Summary),
    /// Answers a probe.
    Digest(Digest),
    /// Sends the items that the responding agent lacks, and asks for others.
    Push {
        /// Items for the receiver.
        delta: Delta,
        /// Items that the receiver is asked for.
        want: Want,
    },
    /// Answers a push with the items that were asked for.
    Give(Delta),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GossipMessage {
    /// Always [`GOSSIP_PROTOCOL`].
    pub protocol: u32,
    /// The sender's cluster; absent before it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterId>,
    /// The version of that cluster, as far as the sender knows.
    #[serde(default, skip_serializing_if = "ClusterVersion::is_first")]
    pub cluster_version: ClusterVersion,
    /// The sending node.
    pub from: NodeId,
    /// The sending agent's incarnation.
    pub incarnation: Incarnation,
    /// The sending agent's incarnation, see [`Stamp::life`].
    pub life: u64,
    /// CRC32C over everything else.
    pub checksum: u32,
    /// The step.
    pub body: GossipBody,
}

/// Bytes that are not a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GossipDecodeError {
    /// Not the JSON of a message. The text names the place.
    #[error("not a gossip message: {0}")]
    Json(String),
    /// Written in another version of the protocol.
    #[error("gossip protocol {0} is not supported")]
    Protocol(u32),
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// Damaged on the way.
    #[error("checksum mismatch")]
    Checksum,
}

/// The one field that all versions of the message share.
#[derive(Deserialize)]
struct AnyVersion {
    protocol: u32,
}

impl GossipMessage {
    /// Puts a step into the envelope of a sender.
    pub fn seal(cluster: Option<ClusterId>, from: NodeId, stamp: Stamp, body: GossipBody) -> Self {
        let mut message = Self {
            protocol: GOSSIP_PROTOCOL,
            cluster,
            cluster_version: ClusterVersion::FIRST,
            from,
            incarnation: stamp.incarnation,
            life: stamp.life,
            checksum: 0,
            body,
        };
        message.checksum = message.sum();
        message
    }

    /// The same message from an agent that knows `cluster_version`.
    pub fn at_version(mut self, cluster_version: ClusterVersion) -> Self {
        self.cluster_version = cluster_version;
        self.checksum = self.sum();
        self
    }

    /// Reads a message and checks version and checksum. Limits of the content are checked when it
    /// is judged.
    pub fn decode(bytes: &[u8]) -> Result<Self, GossipDecodeError> {
        let message: Self = match serde_json::from_slice(bytes) {
            Ok(message) => message,
            Err(error) => {
                return Err(match serde_json::from_slice::<AnyVersion>(bytes) {
                    Ok(AnyVersion { protocol }) if protocol != GOSSIP_PROTOCOL => {
                        GossipDecodeError::Protocol(protocol)
                    }
                    _ => GossipDecodeError::Json(error.to_string()),
                });
            }
        };
        if message.protocol != GOSSIP_PROTOCOL {
            return Err(GossipDecodeError::Protocol(message.protocol));
        }
        if message.checksum != message.sum() {
            return Err(GossipDecodeError::Checksum);
        }
        message.cluster_version.check_supported()?;
        Ok(message)
    }

    /// The bytes to send.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a message has string keys only and no failing serializer")
    }

    /// Checksum over the canonical JSON of all other fields. A reader recomputes it from what it
    /// parsed, so white space may change and values may not.
    fn sum(&self) -> u32 {
        let covered =
            (self.protocol, self.cluster, self.from, self.incarnation, self.life, &self.body);
        let encoded = serde_json::to_vec(&covered)
            .expect("a message has string keys only and no failing serializer");
        let sum = crc32c::crc32c(&encoded);
        if self.cluster_version.is_first() {
            return sum;
        }
        crc32c::crc32c_append(sum, &self.cluster_version.0.to_be_bytes())
    }
}

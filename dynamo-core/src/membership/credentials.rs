//! The credentials of links, in registers beside the [facts](super::links) of each link.
//!
//! Agents store and gossip them, but cannot read them: keys of other regions are digests, and the
//! rest is encrypted by storage nodes, which have the cluster secret.
//!
//! Invariants: they are never in the ring. Those of a forgotten region are never returned.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::links::{self, LinkError};
use super::registers::{BucketEntry, Registers, WriteStamp};
use super::view::{Delta, Membership};
use crate::cluster_version::ClusterVersion;
use crate::id::ClusterId;
use crate::limits::{LINK_KEYS_MAX, LINK_SEALED_BYTES_MAX, LINKS_KNOWN_MAX};
use crate::time::WallMs;
use crate::versions::clock::hlc::Hlc;

/// The registers of one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Slot {
    /// SHA-256 of the keys that the region may present here.
    Grants,
    /// The encrypted URLs, CA and key for calls to the region.
    Access,
    /// The encrypted keys with which the region signs contexts.
    Contexts,
}

impl Slot {
    const ALL: [Self; 3] = [Self::Grants, Self::Access, Self::Contexts];

    fn prefix(self) -> &'static str {
        match self {
            Self::Grants => "_grants.",
            Self::Access => "_access.",
            Self::Contexts => "_contexts.",
        }
    }

    /// The name of the register for `cluster`.
    pub fn register(self, cluster: ClusterId) -> String {
        format!("{}{cluster}", self.prefix())
    }

    pub(super) fn parse(register: &str) -> Option<(ClusterId, Self)> {
        let of = |slot: Self| Some((register.strip_prefix(slot.prefix())?.parse().ok()?, slot));
        Self::ALL.into_iter().find_map(of)
    }
}

/// The content of a register.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    /// Digests, or one ciphertext for each cluster secret.
    pub values: Vec<String>,
    /// True if `atoll region link` has set it. Settings do not replace it then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_command: bool,
}

impl Credential {
    pub(super) fn is_valid(&self) -> bool {
        self.values.len() <= LINK_KEYS_MAX
            && self.values.iter().map(String::len).sum::<usize>() <= LINK_SEALED_BYTES_MAX
    }
}

/// A register, as the agent returns it to the processes of its host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub cluster: ClusterId,
    pub slot: Slot,
    pub stamp: WriteStamp,
    pub credential: Credential,
}

/// A change of the registers of one link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Update {
    /// Accepts a key of a cluster that can be linked as `name`; if `exclusive`, no other.
    Grant { name: String, digest: String, exclusive: bool },
    /// Links the cluster as `name`, and sets [`Slot::Access`].
    Link { name: String, access: Vec<String> },
    /// Replaces a register, unless it has changed since `seen`.
    Replace { slot: Slot, seen: Option<WriteStamp>, credential: Credential },
}

/// The registers of all clusters that are not forgotten.
pub fn stored(registers: &Registers) -> Vec<Stored> {
    let of = |(name, entry): (&String, &BucketEntry)| {
        let (cluster, slot) = Slot::parse(name)?;
        Some(Stored { cluster, slot, stamp: entry.stamp, credential: entry.credential.clone()? })
    };
    let all = registers.buckets.iter().filter_map(of);
    all.filter(|stored| !links::is_forgotten(registers, stored.cluster)).collect()
}

/// A number that changes with these registers; `None` if there are none.
pub(super) fn revision(registers: &Registers) -> Option<u64> {
    let all = registers.buckets.iter().filter(|(name, _)| Slot::parse(name).is_some());
    let stamps: Vec<WriteStamp> = all.map(|(_, entry)| entry.stamp).collect();
    (!stamps.is_empty()).then(|| xxh3_64(&serde_json::to_vec(&stamps).expect("stamps are JSON")))
}

/// The names of the registers that exist for `cluster`.
pub(super) fn names(registers: &Registers, cluster: ClusterId) -> impl Iterator<Item = String> {
    let all = Slot::ALL.into_iter().map(move |slot| slot.register(cluster));
    all.filter(|name| registers.buckets.contains_key(name))
}

/// Applies `update` to the link with `cluster`. `None` if nothing changes.
pub fn update(
    view: &Membership,
    cluster: ClusterId,
    update: Update,
    wall: WallMs,
) -> Result<Option<Delta>, LinkError> {
    let registers = view.registers();
    let known = |slot: Slot| registers.buckets.get(&slot.register(cluster));
    let link = |name: &str| links::link(view, name, cluster, ClusterVersion::LOWEST, wall);
    let (mut buckets, mut stamp) = (BTreeMap::new(), view.stamp(wall));
    let (slot, credential) = match update {
        Update::Grant { name, digest, exclusive } => {
            link(&name)?;
            let grants = registers.buckets.keys().filter(|n| n.starts_with(Slot::Grants.prefix()));
            if known(Slot::Grants).is_none() && grants.count() >= 2 * LINKS_KNOWN_MAX {
                return Err(LinkError::TooMany);
            }
            let before = known(Slot::Grants).and_then(|entry| entry.credential.clone());
            let mut values = before.unwrap_or_default().values;
            values.retain(|other| !exclusive && *other != digest);
            if values.len() >= LINK_KEYS_MAX {
                // The first is the key of the last run that completed.
                values.remove(1);
            }
            values.push(digest);
            (Slot::Grants, Credential { values, by_command: true })
        }
        Update::Link { name, access } => {
            buckets = link(&name)?.unwrap_or_default().buckets;
            (Slot::Access, Credential { values: access, by_command: true })
        }
        Update::Replace { slot, seen, credential } => {
            if !links::links(registers).iter().any(|l| l.cluster == cluster && !l.forgotten) {
                return Err(LinkError::Unknown);
            }
            if known(slot).map(|entry| entry.stamp) != seen {
                return Ok(None);
            }
            // The least stamp, so that it loses against a command that this agent has not received.
            stamp.at = Hlc::after(seen.map(|seen| seen.at).unwrap_or_default(), WallMs(0));
            (slot, credential)
        }
    };
    if !credential.is_valid() {
        return Err(LinkError::TooLarge);
    }
    let entry = BucketEntry { credential: Some(credential), ..BucketEntry::empty(stamp) };
    buckets.insert(slot.register(cluster), entry);
    Ok(Some(Delta { buckets, ..Delta::default() }))
}

//! What a version records about its write since cluster version 8.
//!
//! Invariant: a version gets its provenance when it is written, or never. Every copy keeps its key, so it
//! has the same entity tag at every replica, in every region and after a restore. Versions from before
//! have none, and merge as they did then.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::expiry::ExpiryOrigin;
use super::{Record, Sibling};
use crate::cluster_version::ClusterVersion;
use crate::id::KeyHash;
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;

/// Stands for a bucket and key in entity tags: the last bytes of the key's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyTag(pub u64);

impl KeyTag {
    pub fn of(position: KeyHash) -> Self {
        Self(position.0 as u64)
    }

    /// The tag of the object with this [storage key](crate::key::ObjectKey::storage_key).
    pub(super) fn in_storage_key(key: &[u8]) -> Option<Self> {
        key.first_chunk().map(|position| Self::of(KeyHash(u128::from_be_bytes(*position))))
    }
}

/// What a version records about its write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The key under which it was written.
    pub key: KeyTag,
    /// The time from which its expiry was counted, if its stamp is too far ahead to tell. A stamp never
    /// goes back, but a clock can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<WallMs>,
    /// The writes that a tombstone has [observed](crate::versions::crdt::tombstones).
    #[serde(skip)]
    pub observed: Option<Arc<Dvv>>,
    /// The dot of the put whose value a touch has copied. It is left out where deletes win.
    #[serde(skip)]
    pub copied: Option<Dot>,
    /// The time of the last unsettled retry of a put or delete that the write is, or has seen. Only where the
    /// last write wins, for the [reserve](crate::versions::lww::reserve).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried: Option<WallMs>,
    /// True if the read for its rank has relied on fallbacks, so that it may have missed an earlier write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hinted: bool,
    /// Where the expiry of a plain value comes from, since cluster version 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<ExpiryOrigin>,
}

impl Provenance {
    /// The provenance of an ordinary write to `key`.
    pub fn of(key: KeyHash) -> Self {
        Self {
            key: KeyTag::of(key),
            clock: None,
            observed: None,
            copied: None,
            retried: None,
            is_hinted: false,
            expiry: None,
        }
    }
}

impl Sibling {
    /// The key under which it was written, if it records that.
    pub(crate) fn key_tag(&self) -> Option<KeyTag> {
        self.provenance.as_ref().map(|provenance| provenance.key)
    }

    /// The stamp by which its put is remembered; for a touch, its time. It is the default without a
    /// provenance, and for a rank that has relied on fallbacks, which must make no other attempt void.
    pub(crate) fn known_stamp(&self) -> Hlc {
        let provenance = self.provenance.as_ref().filter(|it| !it.is_hinted);
        provenance.map_or_else(Hlc::default, |_| self.stamp.max(self.touched_at()))
    }

    /// See [`Provenance::copied`].
    pub(crate) fn copied(&self) -> Option<Dot> {
        self.provenance.as_ref()?.copied
    }

    /// The dot of the put that has stored this value, as far as it is known.
    pub(crate) fn put_dot(&self) -> Dot {
        self.copied().unwrap_or(self.dot)
    }

    /// See [`Provenance::observed`].
    pub(crate) fn observed(&self) -> Option<&Dvv> {
        self.provenance.as_ref()?.observed.as_deref()
    }
}

impl Record {
    /// True if the releases before 0.10.0 would misread it, so that it needs the third stored form.
    pub fn needs_version8(&self) -> bool {
        self.versions().any(|version| version.provenance.is_some())
            || self.clock.markers().next().is_some()
    }

    /// True if release 0.10.0 cannot read its stored form.
    pub(crate) fn needs_version9(&self) -> bool {
        self.versions().any(|version| version.expiry_origin().is_some())
    }

    /// The record of a backup, without what a bucket at this `version` must not store yet.
    #[must_use]
    pub fn for_version(self, version: ClusterVersion) -> Self {
        if version >= ClusterVersion::V0_11 || !self.needs_version9() {
            return self;
        }
        let older = |version: &Sibling| {
            let provenance = version.provenance.clone().map(|it| Provenance { expiry: None, ..it });
            Sibling { provenance, ..version.clone() }
        };
        Self::new(self.clock.clone(), self.siblings().map(older))
            .with_reserve(self.reserve().iter().map(older).collect())
            .with_lifespan(self.lifespan())
    }

    /// Gives its provenance to a record whose versions are all new, as those of a rollback are.
    #[must_use]
    pub fn written_to(mut self, key: KeyHash) -> Self {
        for sibling in self.siblings.to_mut() {
            let expiry = sibling.expiry_origin();
            sibling.provenance = Some(Provenance { expiry, ..Provenance::of(key) });
        }
        self
    }
}

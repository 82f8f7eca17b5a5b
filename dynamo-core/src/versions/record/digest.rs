//! Digests over canonical forms: equal knowledge has an equal digest, whatever bytes happen to
//! store it. (If stored bytes were hashed, equal replicas would look different forever once two
//! encodings of one value exist.) A dot names its value, so values themselves need no hashing.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use crate::binary::Writer;
use crate::id::ActorId;
use crate::text::{self, Hex};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::record::provenance::KeyTag;
use crate::versions::record::{Record, Sibling};

/// Text that is not a digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a digest has 32 hexadecimal digits")]
pub struct ParseDigestError;

/// Digest of one record: sibling dots and clock, times left out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordDigest(pub u128);

impl RecordDigest {
    /// Stands for a stored record that fails its checksum. No record has this digest.
    pub const UNREADABLE: Self = Self(0);

    /// The digest of `record`.
    pub fn of(record: &Record) -> Self {
        let mut form = Writer::with_capacity(64 * (1 + record.sibling_count()));
        form.len(record.sibling_count());
        for sibling in record.siblings() {
            write_dot(&sibling.dot, &mut form);
        }
        form.len(record.clock().vector().count());
        for (actor, entry) in record.clock().vector() {
            write_dot(&Dot { actor, counter: entry.counter }, &mut form);
        }
        for run in record.clock().loose() {
            write_dot(&Dot { actor: run.actor, counter: run.first }, &mut form);
            form.varint(run.last);
        }
        Self(xxh3_128(form.as_slice()))
    }

    /// The digest of the part of `clock` that markers for these `epochs` would replace; `None` if
    /// that is empty.
    pub fn of_epochs(clock: &Dvv, epochs: &[ActorId]) -> Option<Self> {
        let part = clock.part(|actor| epochs.iter().any(|last| actor.is_up_to(*last)));
        (!part.is_empty()).then(|| Self::of(&Record::new(part, [])))
    }
}

impl fmt::Display for RecordDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Hex::of(self.0).as_str())
    }
}

impl fmt::Debug for RecordDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for RecordDigest {
    type Err = ParseDigestError;

    fn from_str(text: &str) -> Result<Self, ParseDigestError> {
        Hex::parse(text).map(Self).ok_or(ParseDigestError)
    }
}

impl Serialize for RecordDigest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(Hex::of(self.0).as_str())
    }
}

impl<'de> Deserialize<'de> for RecordDigest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        text::deserialize(deserializer)
    }
}

/// Entity tag of a set of versions or of one version: 16 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Etag(pub u64);

impl Etag {
    /// The tag of these versions of one key, in any order.
    pub fn of<'a>(versions: impl IntoIterator<Item = &'a Sibling>) -> Self {
        Self::of_dots(versions.into_iter().map(|version| (version.dot, version.key_tag())))
    }

    /// The tag of the versions with these dots. Dots repeat across keys, so the tag includes the key if
    /// a version records it. Earlier versions keep the tag that clients know.
    pub(crate) fn of_dots(versions: impl IntoIterator<Item = (Dot, Option<KeyTag>)>) -> Self {
        let mut dots = Vec::new();
        let mut key = 0;
        for (dot, tag) in versions {
            dots.push(dot);
            key = tag.map_or(key, |tag| tag.0.max(key));
        }
        dots.sort_unstable();
        let mut form = Writer::with_capacity(40 * dots.len());
        for dot in &dots {
            write_dot(dot, &mut form);
        }
        Self(xxh3_64(form.as_slice()) ^ key)
    }
}

impl fmt::Display for Etag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Hex::of(self.0.into()).low_half())
    }
}

/// Text that is not an entity tag of Atoll.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("an entity tag has 16 hexadecimal digits")]
pub struct ParseEtagError;

impl FromStr for Etag {
    type Err = ParseEtagError;

    fn from_str(text: &str) -> Result<Self, ParseEtagError> {
        if text.len() != 16 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(ParseEtagError);
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| ParseEtagError)
    }
}

fn write_dot(dot: &Dot, form: &mut Writer) {
    form.u128(dot.actor.node.0);
    form.varint(dot.actor.epoch);
    form.varint(dot.counter);
}

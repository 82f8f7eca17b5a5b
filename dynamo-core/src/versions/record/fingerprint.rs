//! Fingerprints tell a retry from another write with the same put id.
//!
//! A change can be written in many ways: with other whitespace, escapes or order. So it has two
//! fingerprints. A stored version has the one of its exact bytes, which is therefore always kept.
//! The canonical one travels beside it.

use xxhash_rust::xxh3::Xxh3Default;

use crate::versions::record::Content;
use crate::versions::record::expired::ExpiredMark;

/// The identity of the content of a write. The expiry of a relative time to live differs between
/// the attempts of one write, so it does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The hash of the content as it was sent.
    pub exact: u128,
    /// The hash that a change would have in its canonical JSON. Equal to `exact` for other content,
    /// and if it is not known.
    pub canonical: u128,
}

impl Fingerprint {
    /// A fingerprint of which only the exact hash is known.
    pub fn exact(exact: u128) -> Self {
        Self { exact, canonical: exact }
    }

    /// The fingerprint of a plain value, of the marker that is left of one, or of a delete.
    pub fn of_plain(content: &Content) -> Self {
        Self::exact(match (ExpiredMark::of(content), content) {
            (Some(mark), _) => mark.fingerprint,
            (None, Content::Value(value)) => {
                hash_value(&value.bytes, value.content_type.as_deref(), &value.meta)
            }
            (None, Content::Tombstone) => hash([&b"tombstone"[..]]),
        })
    }

    /// The canonical hash, if it differs from the exact one.
    pub fn alias(self) -> Option<u128> {
        (self.canonical != self.exact).then_some(self.canonical)
    }

    /// True if both are of the same content.
    pub fn matches(self, other: Self) -> bool {
        self.exact == other.exact || self.canonical == other.canonical
    }
}

/// The hash of a value with these parts.
pub(crate) fn hash_value(
    bytes: &[u8],
    content_type: Option<&str>,
    meta: &[(String, String)],
) -> u128 {
    let meta = meta.iter().flat_map(|(name, text)| [name.as_bytes(), text.as_bytes()]);
    let content_type = content_type.unwrap_or_default();
    hash([&b"value"[..], bytes, content_type.as_bytes()].into_iter().chain(meta))
}

fn hash<'p>(parts: impl IntoIterator<Item = &'p [u8]>) -> u128 {
    let mut hash = Xxh3Default::new();
    for part in parts {
        hash.update(&(part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.digest128()
}

//! Fingerprints tell a retry from another write with the same put id.
//!
//! A change can be written in many ways: with other whitespace, escapes or order. So it has two
//! fingerprints. Hosts of earlier releases store and compare only the one of its exact bytes, which
//! is therefore always kept. The canonical one travels beside it, in places that they skip.

use xxhash_rust::xxh3::Xxh3Default;

use crate::versions::clock::expired::ExpiredMark;
use crate::versions::clock::record::{Content, Value};
use crate::versions::state::STATE_CONTENT_TYPE;
use crate::versions::state::change::Change;
use crate::versions::state::stored::request_of;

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

    /// The fingerprint of `change`, whose JSON is in `sent`.
    pub(crate) fn of_change(sent: &Value, change: &Change) -> Self {
        let (exact, json) = (hash_value(sent, &sent.bytes), change.canonical_json());
        Self { exact, canonical: if json == sent.bytes { exact } else { hash_value(sent, &json) } }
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

/// The fingerprint of the content of a write. A stored CRDT has the exact fingerprint of the write
/// that made it.
pub fn fingerprint(content: &Content) -> Fingerprint {
    if let Some(request) = request_of(content) {
        return Fingerprint::exact(request);
    }
    if let Some(mark) = ExpiredMark::of(content) {
        return Fingerprint::exact(mark.fingerprint);
    }
    let Content::Value(value) = content else {
        return Fingerprint::exact(hash([&b"tombstone"[..]]));
    };
    let is_edit = value.content_type.as_deref() == Some(STATE_CONTENT_TYPE);
    match is_edit.then(|| Change::parse(&value.bytes)) {
        Some(Ok(change)) => Fingerprint::of_change(value, &change),
        _ => Fingerprint::exact(hash_value(value, &value.bytes)),
    }
}

/// The hash of `value` with these bytes.
fn hash_value(value: &Value, bytes: &[u8]) -> u128 {
    let content_type = value.content_type.as_deref().unwrap_or_default();
    let meta = value.meta.iter().flat_map(|(name, text)| [name.as_bytes(), text.as_bytes()]);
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

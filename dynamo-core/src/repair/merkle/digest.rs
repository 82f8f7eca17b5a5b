//! The digest that one key adds to its leaf, and the text form of the tree's digests.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_128;

use crate::text::{self, Hex};
use crate::versions::record::digest::{ParseDigestError, RecordDigest};

/// Digest of a leaf or of a subtree; 0 for an empty one. As text 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct TreeDigest(pub u128);

impl TreeDigest {
    /// The digest of a leaf or subtree without keys.
    pub const EMPTY: Self = Self(0);

    /// True if the leaf or subtree has no key.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for TreeDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Hex::of(self.0).as_str())
    }
}

impl fmt::Debug for TreeDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for TreeDigest {
    type Err = ParseDigestError;

    fn from_str(text: &str) -> Result<Self, ParseDigestError> {
        Hex::parse(text).map(Self).ok_or(ParseDigestError)
    }
}

impl Serialize for TreeDigest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(Hex::of(self.0).as_str())
    }
}

impl<'de> Deserialize<'de> for TreeDigest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        text::deserialize(deserializer)
    }
}

/// The number that the record of one key adds to the sum of its leaf. The key is part of it.
/// Otherwise two keys that swapped their records would go unnoticed.
pub fn entry_digest(storage_key: &[u8], record: RecordDigest) -> u128 {
    let mut form = Vec::with_capacity(storage_key.len() + 16);
    form.extend_from_slice(storage_key);
    form.extend_from_slice(&record.0.to_be_bytes());
    xxh3_128(&form)
}

/// The number that a change of one key's record adds to the sum of its leaf; `None` stands for no
/// record.
pub fn entry_delta(
    storage_key: &[u8],
    old: Option<RecordDigest>,
    new: Option<RecordDigest>,
) -> u128 {
    if old == new {
        return 0;
    }
    let entry = |digest: Option<RecordDigest>| digest.map_or(0, |d| entry_digest(storage_key, d));
    entry(new).wrapping_sub(entry(old))
}

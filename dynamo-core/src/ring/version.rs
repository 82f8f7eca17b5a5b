//! The ring version: the count and hash of the membership events that the ring includes.
//!
//! Two rings of one cluster with equal versions are equal. The order is total so that all processes
//! prefer the same ring of two; between histories that forked it is only a convention, which holds
//! until gossip has merged them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::text;
use crate::text::Hex;

/// Version of a ring; the text form `number-hash` serves as its entity tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct RingVersion {
    /// Events in the history that the ring was folded from. Grows with every change.
    pub number: u64,
    /// Hash of that history.
    pub hash: u64,
}

/// Text that is not a ring version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a ring version: a decimal number, '-' and 16 hexadecimal digits expected")]
pub struct ParseRingVersionError;

impl fmt::Display for RingVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.number, Hex::of(self.hash.into()).low_half())
    }
}

impl FromStr for RingVersion {
    type Err = ParseRingVersionError;

    fn from_str(text: &str) -> Result<Self, ParseRingVersionError> {
        let (number, hash) = text.split_once('-').ok_or(ParseRingVersionError)?;
        // One text per version: an entity tag is compared as text.
        let is_plain = number == "0" || number.starts_with(|first| matches!(first, '1'..='9'));
        let is_full = hash.len() == 16 && !hash.bytes().any(|b| matches!(b, b'+' | b'A'..=b'F'));
        if !is_plain || !is_full {
            return Err(ParseRingVersionError);
        }
        Ok(Self {
            number: number.parse().map_err(|_| ParseRingVersionError)?,
            hash: u64::from_str_radix(hash, 16).map_err(|_| ParseRingVersionError)?,
        })
    }
}

impl Serialize for RingVersion {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RingVersion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        text::deserialize(deserializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_exactly_one_text() {
        let version = RingVersion { number: 7, hash: 0xab };
        assert_eq!(version.to_string(), "7-00000000000000ab");
        assert_eq!("7-00000000000000ab".parse(), Ok(version));
        assert_eq!("0-0000000000000000".parse(), Ok(RingVersion::default()));
        for bad in [
            "",
            "7",
            "7-ab",
            "07-00000000000000ab",
            "+7-00000000000000ab",
            "7-00000000000000AB",
            "7-+0000000000000ab",
            "-1-0",
        ] {
            assert_eq!(bad.parse::<RingVersion>(), Err(ParseRingVersionError), "{bad}");
        }
    }
}

//! The operations that a store accepts now, as its storage node reports them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The state of a store, or of one of its files. The number is the value of `atoll_store_state`.
///
/// ```text
/// Healthy <-> Full
///    |         |      a commit failed
///    v         v
///   ReadOnly <-> Reopening -> Healthy or Full
///                    |
///                    v         damaged for good
///                Quarantined -> Healthy or Full, empty
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum StoreStatus {
    /// Reads and writes.
    Healthy = 0,
    /// A write failed. Reads go on; writes are refused until the file is reopened.
    ReadOnly = 1,
    /// The file is being reopened, and checked if damage is suspected. Neither reads nor writes.
    Reopening = 2,
    /// The file is damaged. It is renamed and an empty file replaces it. Neither reads nor writes
    /// until then.
    Quarantined = 3,
    /// The disk is full, or nearly. Reads go on, and so do writes that add no values.
    Full = 4,
    /// The disk does not respond. This is a state of the whole store, and never of one file.
    Stalled = 5,
    /// A state that a later release has added. It counts as a failure.
    #[default]
    #[serde(other)]
    Unknown = 6,
}

impl StoreStatus {
    const KNOWN: [Self; 6] = [
        Self::Healthy,
        Self::ReadOnly,
        Self::Reopening,
        Self::Quarantined,
        Self::Full,
        Self::Stalled,
    ];

    /// Its name in responses and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::ReadOnly => "read_only",
            Self::Reopening => "reopening",
            Self::Quarantined => "quarantined",
            Self::Full => "full",
            Self::Stalled => "stalled",
            Self::Unknown => "unknown",
        }
    }

    /// True if the file serves reads. A node that only reads is still useful.
    pub fn serves_reads(self) -> bool {
        matches!(self, Self::Healthy | Self::Full | Self::ReadOnly)
    }

    /// True if the last attempted write succeeded. A full disk still refuses some writes.
    pub fn takes_writes(self) -> bool {
        matches!(self, Self::Healthy | Self::Full)
    }

    /// True if the file is not open, so that it refuses both reads and writes.
    pub fn is_closed(self) -> bool {
        matches!(self, Self::Reopening | Self::Quarantined)
    }

    /// The state with this number.
    pub fn from_number(number: u8) -> Self {
        Self::KNOWN.into_iter().find(|state| *state as u8 == number).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for StoreStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::operators::messages::hosts::HostDocument;

    #[test]
    fn names_and_numbers_are_the_released_ones() {
        let names = ["healthy", "read_only", "reopening", "quarantined", "full", "stalled"];
        for (number, name) in (0..).zip(names) {
            let status = StoreStatus::from_number(number);
            assert_eq!(status.to_string(), name);
            assert_eq!(json!(status), name);
            assert_eq!(serde_json::from_value::<StoreStatus>(json!(name)).unwrap(), status);
        }
    }

    #[test]
    fn a_state_of_a_later_release_leaves_its_document_readable() {
        let mut document = json!(HostDocument { objects: 7, ..HostDocument::default() });
        document["store"] = json!("migrating");
        let read: HostDocument = serde_json::from_value(document).unwrap();
        assert_eq!((read.store, read.objects), (StoreStatus::Unknown, 7));
    }
}

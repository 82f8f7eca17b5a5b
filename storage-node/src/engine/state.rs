//! The operations that a file accepts now. Its writer changes the state.

/// The state of one file.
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum StoreState {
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
}

impl StoreState {
    /// Every state.
    pub const ALL: [Self; 5] =
        [Self::Healthy, Self::ReadOnly, Self::Reopening, Self::Quarantined, Self::Full];

    /// Its name in responses and logs.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::ReadOnly => "read_only",
            Self::Reopening => "reopening",
            Self::Quarantined => "quarantined",
            Self::Full => "full",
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

    /// The state with this number; `Quarantined`, the strictest, if the number is unknown.
    pub(crate) fn from_number(number: u8) -> Self {
        let found = Self::ALL.into_iter().find(|state| *state as u8 == number);
        found.unwrap_or(Self::Quarantined)
    }
}

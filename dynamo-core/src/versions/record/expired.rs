//! The marker that replaces an expired value.
//!
//! A marker is a value that expired in 1970, so it reads as absent at any time and in any release.
//!
//! ```text
//! version u8 = 1 │ expiry u64 │ fingerprint u128
//! ```

use crate::binary::Writer;
use crate::time::WallMs;
use crate::versions::record::{Content, Value};

const MARK_FORMAT: u8 = 1;

/// The expiry that a marker shows to readers. A deleted CRDT has expiry 1.
const MARK_EXPIRY: WallMs = WallMs(2);

/// What is left of an expired value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpiredMark {
    /// The expiry of the value. The grace period counts from it.
    pub expired_at: WallMs,
    /// The exact [fingerprint](super::fingerprint) of the value, by which a retry of its put is known.
    pub fingerprint: u128,
}

impl ExpiredMark {
    /// The mark that `content` is, if it is one.
    pub fn of(content: &Content) -> Option<Self> {
        let Content::Value(Value { bytes, expires_at: Some(MARK_EXPIRY), .. }) = content else {
            return None;
        };
        let (at, fingerprint) = bytes.strip_prefix(&[MARK_FORMAT])?.split_first_chunk()?;
        let fingerprint = u128::from_be_bytes(fingerprint.try_into().ok()?);
        Some(Self { expired_at: WallMs(u64::from_be_bytes(*at)), fingerprint })
    }

    pub(crate) fn to_content(self) -> Content {
        let mut form = Writer::with_capacity(size_of::<Self>());
        form.u8(MARK_FORMAT);
        form.raw(&self.expired_at.0.to_be_bytes());
        form.raw(&self.fingerprint.to_be_bytes());
        let (bytes, expires_at) = (form.finish(), Some(MARK_EXPIRY));
        Content::Value(Value { bytes, expires_at, ..Value::default() })
    }
}

/// The expiry with which a value was written, also if only its mark is left.
pub fn written_expiry(content: &Content) -> Option<WallMs> {
    let Content::Value(value) = content else { return None };
    ExpiredMark::of(content).map(|mark| mark.expired_at).or(value.expires_at)
}

//! The listing cursor: the last key examined.
//!
//! ```text
//! token = base64url( version u8 = 1, or 2 in reverse │ name )
//! ```
//!
//! A key does not depend on the layout of any store, so a cursor survives restarts, upgrades and
//! rebalancing. It is unsigned, because it allows nothing that the `start` parameter does not.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use crate::limits::KEY_BYTES_MAX;

/// The versions that this build writes and reads.
const FORWARD: u8 = 1;
const REVERSE: u8 = 2;

/// Characters of the longest token: the version and the longest name.
const TOKEN_CHARS_MAX: usize = (1 + KEY_BYTES_MAX).div_ceil(3) * 4;

/// Text that is no cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    /// Not the text of a cursor.
    #[error("expected the cursor of an earlier page, unchanged, or nothing for the first page")]
    Malformed,
    #[error("it is from a listing in the other direction; give the same `reverse` for every page")]
    Direction,
    /// A cursor of another release.
    #[error(
        "it is not from a listing, or from a newer release (version {0}); start the listing again"
    )]
    Version(u8),
}

/// The token for a listing that has looked at every name up to `last`.
pub fn encode(last: &[u8], reverse: bool) -> String {
    let mut form = Vec::with_capacity(1 + last.len());
    form.push(if reverse { REVERSE } else { FORWARD });
    form.extend_from_slice(last);
    URL_SAFE_NO_PAD.encode(form)
}

/// The name in a token.
pub fn decode(token: &[u8], reverse: bool) -> Result<Bytes, CursorError> {
    if token.len() > TOKEN_CHARS_MAX {
        return Err(CursorError::Malformed);
    }
    let form = URL_SAFE_NO_PAD.decode(token).map_err(|_| CursorError::Malformed)?;
    match form.split_first() {
        Some((version @ (&FORWARD | &REVERSE), name))
            if (1..=KEY_BYTES_MAX).contains(&name.len()) =>
        {
            let fits = reverse == (*version == REVERSE);
            fits.then(|| Bytes::copy_from_slice(name)).ok_or(CursorError::Direction)
        }
        None | Some((&FORWARD | &REVERSE, _)) => Err(CursorError::Malformed),
        Some((version, _)) => Err(CursorError::Version(*version)),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_form_stays_as_it_is() {
        assert_eq!(encode(b"2026/11/cat.jpg", false), "ATIwMjYvMTEvY2F0LmpwZw");
        assert_eq!(decode(b"ATIwMjYvMTEvY2F0LmpwZw", false), Ok(Bytes::from("2026/11/cat.jpg")));
    }

    #[test]
    fn other_text_is_refused() {
        let long = encode(&[7; KEY_BYTES_MAX + 1], false);
        let malformed: [&[u8]; 7] =
            [b"", b"AQ", b"a", b"AWE=", b"A W", b"\xff\xff", long.as_bytes()];
        for token in malformed {
            assert_eq!(decode(token, false), Err(CursorError::Malformed), "{token:?}");
        }
        assert_eq!(decode(b"A2E", false), Err(CursorError::Version(3)));
        assert_eq!(decode(b"AmE", false), Err(CursorError::Direction));
        assert_eq!(decode(b"AmE", true), Ok(Bytes::from("a")));
    }

    proptest! {
        #[test]
        fn every_name_round_trips(name in prop::collection::vec(any::<u8>(), 1..=KEY_BYTES_MAX), reverse: bool) {
            let token = encode(&name, reverse);
            prop_assert!(token.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b)));
            prop_assert_eq!(decode(token.as_bytes(), reverse), Ok(Bytes::from(name)));
        }
    }
}

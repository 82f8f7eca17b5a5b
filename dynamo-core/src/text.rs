//! Ids and digests as text. Every message has several of them, so this neither allocates nor goes
//! through the machinery of `fmt`.

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use serde::de::{Deserializer, Error, Visitor};
use uuid::Uuid;

/// Hexadecimal digits of 128 bits.
const DIGITS: usize = 32;

/// 128 bits as 32 hexadecimal digits in lower case.
pub(crate) struct Hex([u8; DIGITS]);

impl Hex {
    pub(crate) fn of(bits: u128) -> Self {
        let mut digits = [0; DIGITS];
        Uuid::from_u128(bits).simple().encode_lower(&mut digits);
        Self(digits)
    }

    pub(crate) fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).expect("digits are ASCII")
    }

    /// The last 16 digits, for a number of 64 bits.
    pub(crate) fn low_half(&self) -> &str {
        self.as_str().split_at(DIGITS / 2).1
    }

    /// The bits behind exactly 32 digits.
    pub(crate) fn parse(text: &str) -> Option<u128> {
        // Only the form without hyphens has this length.
        let digits = Some(text).filter(|text| text.len() == DIGITS);
        digits.and_then(|text| Uuid::try_parse(text).ok()).map(|bits| bits.as_u128())
    }
}

/// Reads a value from its text, without a copy of the text.
pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
where
    T: FromStr<Err: fmt::Display>,
    D: Deserializer<'de>,
{
    struct Text<T>(PhantomData<T>);

    impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for Text<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
            text.parse().map_err(E::custom)
        }
    }

    deserializer.deserialize_str(Text(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_have_exactly_32_digits() {
        for bits in [0, 1, 0xab << 64, u128::MAX] {
            let text = Hex::of(bits);
            assert_eq!(text.as_str(), format!("{bits:032x}"));
            assert_eq!(Hex::parse(text.as_str()), Some(bits));
        }
        assert_eq!(Hex::parse(&"AB".repeat(16)), Some(u128::MAX / 0xff * 0xab));
        let hyphens = Uuid::from_u128(7).hyphenated().to_string();
        for bad in ["", "1", &"0".repeat(31), &"0".repeat(33), &"+".repeat(32), &hyphens] {
            assert_eq!(Hex::parse(bad), None, "{bad}");
        }
    }
}

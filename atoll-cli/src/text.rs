//! Escapes user data for terminals, and decodes small text files.
//!
//! Invariant: escaped text contains no terminal control characters.

use std::borrow::Cow;
use std::ffi::OsString;
use std::fmt::{self, Write};
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use encoding_rs::{Encoding, UTF_8};
use serde_json::{Value, json};

/// The beginning of a quoted key.
const QUOTE: &str = "$'";

/// A key of any bytes. It is displayed as it is if that is one line of text, and else in the quotes
/// of a shell: `$'a\nb'`. No two keys are displayed alike.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Key(pub(crate) Bytes);

impl Key {
    /// Its text, unless it is displayed in quotes.
    pub(crate) fn plain(&self) -> Option<&str> {
        let text = std::str::from_utf8(&self.0).ok()?;
        (!text.starts_with(QUOTE) && !text.chars().any(char::is_control)).then_some(text)
    }

    /// `document` with the field `key`, or `key_base64` if the key is not UTF-8.
    pub(crate) fn added_to(&self, mut document: Value) -> Value {
        match std::str::from_utf8(&self.0) {
            Ok(text) => document["key"] = json!(text),
            Err(_) => document["key_base64"] = json!(STANDARD.encode(&self.0)),
        }
        document
    }
}

impl From<OsString> for Key {
    fn from(argument: OsString) -> Self {
        Self(argument.into_vec().into())
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = self.plain() {
            return f.write_str(text);
        }
        f.write_str(QUOTE)?;
        for chunk in self.0.utf8_chunks() {
            for character in chunk.valid().chars() {
                if character.is_control() || matches!(character, '\'' | '\\') {
                    write!(f, "{}", character.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii())?;
                } else {
                    f.write_char(character)?;
                }
            }
            write!(f, "{}", chunk.invalid().escape_ascii())?;
        }
        f.write_char('\'')
    }
}

/// `bytes` with escapes for control characters other than tabs and line ends (`\u001b`), and for
/// bytes that are not UTF-8 (`\xff`). JSON keeps its meaning.
pub(crate) fn printable(bytes: &[u8]) -> Cow<'_, str> {
    let is_obeyed = |character: char| character.is_control() && !matches!(character, '\n' | '\t');
    if let Some(text) = std::str::from_utf8(bytes).ok().filter(|text| !text.contains(is_obeyed)) {
        return text.into();
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            let ends_line = character == '\r' && characters.peek() == Some(&'\n');
            if is_obeyed(character) && !ends_line {
                text.push_str(&format!("\\u{:04x}", u32::from(character)));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text.into()
}

/// Reads a text file without its byte-order mark. UTF-16 with such a mark becomes UTF-8.
///
/// # Errors
/// Errors of reading, and `InvalidData` for any other encoding and for invalid bytes.
pub(crate) fn read_text(mut input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    let (encoding, mark) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    let invalid = || format!("the text is not valid {}", encoding.name());
    text.map(Cow::into_owned).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, invalid()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_keys_that_need_it_are_quoted() {
        let rows: [(&[u8], &str); 6] = [
            ("it's 100% \\ \"é\"".as_bytes(), "it's 100% \\ \"é\""),
            (b"a%0Ab", "a%0Ab"),
            (b"a\nb", r"$'a\nb'"),
            (br"$'a\nb'", r"$'$\'a\\nb\''"),
            ("é\x1b[31m\u{9b}".as_bytes(), r"$'é\x1b[31m\xc2\x9b'"),
            (b"\xff\0", r"$'\xff\x00'"),
        ];
        for (key, line) in rows {
            assert_eq!(Key(Bytes::copy_from_slice(key)).to_string(), line);
        }
    }

    #[test]
    fn a_terminal_gets_only_tabs_and_line_ends() {
        assert_eq!(printable(b"a\tb\r\nc\n"), "a\tb\r\nc\n");
        assert_eq!(printable(b"a\rb\x1b\x7f\xc2\x9b\xff"), r"a\u000db\u001b\u007f\u009b\xff");
    }

    #[test]
    fn a_byte_order_mark_is_no_part_of_a_text() {
        for bytes in [&b"ab"[..], b"\xef\xbb\xbfab", b"\xff\xfea\0b\0"] {
            assert_eq!(read_text(bytes).unwrap(), "ab");
        }
    }

    #[test]
    fn invalid_bytes_are_refused_and_never_replaced() {
        for bytes in [&b"a\xe9"[..], b"\xff\xfea\0\0\xd8", b"\xff\xfea\0b"] {
            assert_eq!(read_text(bytes).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    proptest! {
        #[test]
        fn json_keeps_its_meaning(text in "[\\x00-\\xa0]{0,20}") {
            let json = serde_json::to_vec(&text).unwrap();
            let shown = printable(&json);
            prop_assert!(!shown.contains(char::is_control));
            prop_assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
        }
    }
}

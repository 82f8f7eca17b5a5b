//! Bytes as text.

use std::fmt::Write;

use dynamo_core::limits::ECHO_BYTES_MAX;

/// `text` without the byte-order mark that some editors put before UTF-8.
pub fn without_bom(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

/// Two lower-case digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::with_capacity(2 * bytes.len()), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string does not fail");
        text
    })
}

/// At most `ECHO_BYTES_MAX` bytes of a caller's input, safe for logs and error responses:
/// everything but printable ASCII is escaped.
pub fn escape_echo(input: &[u8]) -> String {
    let mut text = String::with_capacity(ECHO_BYTES_MAX);
    for &byte in input {
        let escaped = byte.escape_ascii();
        if text.len() + escaped.len() > ECHO_BYTES_MAX {
            break;
        }
        text.extend(escaped.map(char::from));
    }
    text
}

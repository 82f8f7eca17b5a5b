//! Small JSON files that end with a checksum of themselves, so that every damage is detected.
//! Neither a flipped digit nor a damaged format number is mistaken for real content.
//!
//! The checksum is the last member of the object, `crc32c`, over all bytes before it. Every later
//! format keeps it there, so that this build can tell a newer file from a damaged one.

use serde::Serialize;

/// Text between the content and the checksum.
const BEFORE: &str = ",\n  \"crc32c\": \"";

/// Text after the checksum.
const AFTER: &str = "\"\n}\n";

/// Hexadecimal digits of the checksum.
const DIGITS: usize = 8;

/// The text of `value`, an object with at least one member.
///
/// Fails if `value` cannot be represented as JSON.
pub fn encode(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut text = serde_json::to_vec_pretty(value)?;
    text.truncate(text.len().saturating_sub("\n}".len()));
    let end = end_of(&text);
    text.extend_from_slice(end.as_bytes());
    Ok(text)
}

/// The JSON of `text` without its checksum; `None` if the checksum is missing or wrong.
pub fn verified(text: &[u8]) -> Option<Vec<u8>> {
    let content = text.len().checked_sub(BEFORE.len() + DIGITS + AFTER.len())?;
    let (content, end) = text.split_at_checked(content)?;
    (end == end_of(content).as_bytes()).then(|| [content, b"\n}"].concat())
}

fn end_of(content: &[u8]) -> String {
    format!("{BEFORE}{:08x}{AFTER}", crc32c::crc32c(content))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_read_back_and_every_damage_is_detected() {
        let value = serde_json::json!({ "format": 2, "name": "a" });
        let text = encode(&value).unwrap();
        let whole: serde_json::Value = serde_json::from_slice(&text).unwrap();
        assert_eq!(whole["crc32c"].as_str().map(str::len), Some(DIGITS), "it is JSON as a whole");
        let read: serde_json::Value = serde_json::from_slice(&verified(&text).unwrap()).unwrap();
        assert_eq!(read, value);
        for bit in 0..text.len() * 8 {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(verified(&flipped), None, "bit {bit}");
        }
        for length in 0..text.len() {
            assert_eq!(verified(&text[..length]), None, "{length} bytes");
        }
    }
}

//! The patterns of `KEYS` and `SCAN`: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a plain byte.

use super::failure::Failure;
use crate::limits::REDIS_PATTERN_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pattern(Vec<Part>);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Byte(u8),
    /// One byte in one of the ranges, or in none of them.
    Class {
        ranges: Vec<(u8, u8)>,
        is_negated: bool,
    },
    /// Any number of bytes.
    Star,
}

/// True if `key` matches a pattern of `SCAN`; `None` if the pattern is too long.
pub fn key_matches(pattern: &[u8], key: &[u8]) -> Option<bool> {
    Some(Pattern::new(pattern).ok()?.matches(key))
}

impl Pattern {
    pub(super) fn new(mut text: &[u8]) -> Result<Self, Failure> {
        if text.len() > REDIS_PATTERN_BYTES_MAX {
            let reason = format!("a pattern has at most {REDIS_PATTERN_BYTES_MAX} bytes");
            return Err(Failure::unsupported(reason));
        }
        let mut parts = Vec::new();
        loop {
            let part;
            (part, text) = match text {
                [] => return Ok(Self(parts)),
                [b'*', rest @ ..] => (Part::Star, rest),
                [b'?', rest @ ..] => (Part::Class { ranges: Vec::new(), is_negated: true }, rest),
                [b'[', b'^', rest @ ..] => class(rest, true),
                [b'[', rest @ ..] => class(rest, false),
                [b'\\', byte, rest @ ..] | [byte, rest @ ..] => (Part::Byte(*byte), rest),
            };
            parts.push(part);
        }
    }

    /// The bytes with which every matching key begins.
    pub(super) fn prefix(&self) -> Vec<u8> {
        let plain = |part: &Part| if let Part::Byte(byte) = part { Some(*byte) } else { None };
        self.0.iter().map_while(plain).collect()
    }

    pub(super) fn matches(&self, key: &[u8]) -> bool {
        let (mut part, mut at) = (0, 0);
        // The places behind the last star. Earlier stars need never take more.
        let mut retry = None;
        while let Some(byte) = key.get(at) {
            let fits = match self.0.get(part) {
                Some(Part::Star) => {
                    part += 1;
                    retry = Some((part, at));
                    continue;
                }
                Some(Part::Byte(plain)) => plain == byte,
                Some(Part::Class { ranges, is_negated }) => {
                    ranges.iter().any(|(low, high)| (low..=high).contains(&byte)) != *is_negated
                }
                None => false,
            };
            (part, at) = match &mut retry {
                _ if fits => (part + 1, at + 1),
                Some((behind, from)) => {
                    *from += 1;
                    (*behind, *from)
                }
                None => return false,
            };
        }
        self.0[part..].iter().all(|part| *part == Part::Star)
    }
}

/// The class at the beginning of `text`, and the rest. One that is not closed ends with the text.
fn class(mut text: &[u8], is_negated: bool) -> (Part, &[u8]) {
    let mut ranges = Vec::new();
    loop {
        let range;
        (range, text) = match text {
            [b'\\', byte, rest @ ..] => ((*byte, *byte), rest),
            [b']', rest @ ..] | rest @ [] => return (Part::Class { ranges, is_negated }, rest),
            [one, b'-', other, rest @ ..] => ((*one.min(other), *one.max(other)), rest),
            [byte, rest @ ..] => ((*byte, *byte), rest),
        };
        ranges.push(range);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        let cases = [
            ("*", "", "a ab", ""),
            ("s:*", "s:", "s: s:1", "s t:1"),
            ("a*b*c", "a", "abc abbbc acbcbc", "ab abcd"),
            ("h?llo", "h", "hello", "hllo heello"),
            ("[^e]a[c-a]", "", "bab", "eab bad"),
            (r"a\*[\]]\", "a*", r"a*]\", r"ab]\"),
            ("a[bc", "a", "ab", "a ad"),
            ("a*a*a*a*a*a*a*a*a*b", "a", "", &"a".repeat(1000)),
        ];
        for (text, prefix, matching, others) in cases {
            let pattern = Pattern::new(text.as_bytes()).unwrap();
            assert_eq!(pattern.prefix(), prefix.as_bytes(), "{text}");
            for (keys, expected) in [(matching, true), (others, false)] {
                for key in keys.split_whitespace() {
                    assert_eq!(pattern.matches(key.as_bytes()), expected, "{text} {key}");
                }
            }
        }
    }
}

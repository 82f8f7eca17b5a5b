//! Canonical JSON for a change. It is only hashed: a register keeps its original text.
//!
//! Hosts store and compare these hashes, so the text must not change between releases.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_json::value::RawValue;

use super::change::Change;
use super::printing::write_text;
use crate::limits::CANONICAL_DEPTH_MAX;

/// A whole number with up to this many trailing zeros has no exponent. It covers 64 bits.
const ZEROS_MAX: usize = 20;

impl Change {
    /// The change without whitespace, with names and members in the order of their bytes, and with
    /// one form for each string and number. An empty `remove` or `drop` is left out if it can be.
    pub fn canonical_json(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write_canonical(&mut out);
        out
    }

    fn write_canonical(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        match self {
            Self::Counter(amount) => out.extend(format!("\"increment\":{amount}").bytes()),
            Self::Register(json) => {
                out.extend(b"\"set\":");
                write_json(json, CANONICAL_DEPTH_MAX, out);
            }
            Self::Set { add, remove } => {
                if let Some(add) = add {
                    write_names("add", add, out);
                }
                if add.is_none() || !remove.is_empty() {
                    write_names("remove", remove, out);
                }
            }
            Self::Map { update, drop } => {
                if update.is_none() || !drop.is_empty() {
                    write_names("drop", drop, out);
                }
                if let Some(update) = update {
                    write_key(b"update", out);
                    out.push(b'{');
                    for (name, change) in update {
                        write_key(name, out);
                        change.write_canonical(out);
                    }
                    out.push(b'}');
                }
            }
        }
        out.push(b'}');
    }
}

/// Writes a comma, unless an object or array has just begun.
fn separate(out: &mut Vec<u8>) {
    if !matches!(out.last(), Some(b'{' | b'[')) {
        out.push(b',');
    }
}

fn write_key(name: &[u8], out: &mut Vec<u8>) {
    separate(out);
    write_text(name, out);
    out.push(b':');
}

fn write_names(key: &str, names: &BTreeSet<Bytes>, out: &mut Vec<u8>) {
    write_key(key.as_bytes(), out);
    out.push(b'[');
    for name in names {
        separate(out);
        write_text(name, out);
    }
    out.push(b']');
}

/// Writes a JSON value. A part that is too deep or cannot be read stays as it was written.
fn write_json(json: &[u8], depth: usize, out: &mut Vec<u8>) {
    if depth.checked_sub(1).and_then(|depth| rewrite(json, depth, out)).is_none() {
        out.extend(json);
    }
}

/// Returns `None`, with nothing written, if `json` has no other form.
fn rewrite(json: &[u8], depth: usize, out: &mut Vec<u8>) -> Option<()> {
    match json.first()? {
        b'{' => {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).ok()?;
            out.push(b'{');
            for (name, value) in fields {
                write_key(name.as_bytes(), out);
                write_json(value.get().as_bytes(), depth, out);
            }
            out.push(b'}');
        }
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_slice(json).ok()?;
            out.push(b'[');
            for item in items {
                separate(out);
                write_json(item.get().as_bytes(), depth, out);
            }
            out.push(b']');
        }
        b'"' => write_text(serde_json::from_slice::<String>(json).ok()?.as_bytes(), out),
        b'-' | b'0'..=b'9' => out.extend(number(str::from_utf8(json).ok()?)?.bytes()),
        _ => return None,
    }
    Some(())
}

/// One text for `100`, `100.0` and `1E2`. It works on the digits, because floating point would make
/// different long numbers equal.
fn number(text: &str) -> Option<String> {
    let (sign, text) = text.strip_prefix('-').map_or(("", text), |rest| ("-", rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = [whole, fraction].concat();
    let zeros = all.len() - all.trim_end_matches('0').len();
    let digits = all.trim_matches('0');
    if digits.is_empty() {
        return Some(format!("{sign}0"));
    }
    let exponent = exponent.parse::<isize>().ok()?;
    let exponent = exponent.checked_add_unsigned(zeros)?.checked_sub_unsigned(fraction.len())?;
    Some(match usize::try_from(exponent) {
        Ok(zeros) if zeros <= ZEROS_MAX => format!("{sign}{digits}{}", "0".repeat(zeros)),
        _ => format!("{sign}{digits}e{exponent}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canonical(json: &str) -> String {
        String::from_utf8(Change::parse(json.as_bytes()).unwrap().canonical_json()).unwrap()
    }

    /// Each row is one change. Its first text is canonical.
    #[test]
    fn texts_have_one_canonical_form_only_if_they_are_one_change() {
        let rows: [&[&str]; 20] = [
            &[r#"{"increment":1}"#, "{ \"incr\\u0065ment\" :\n1 }\n"],
            &[r#"{"increment":-1}"#],
            &[r#"{"add":["a","é/"]}"#, r#"{"remove":[],"add":["\u00e9\/","a","a"]}"#],
            &[r#"{"remove":["a","é/"]}"#],
            &[r#"{"add":[],"remove":["a","é/"]}"#, r#"{"remove":["é/","a"],"add":[]}"#],
            &[r#"{"remove":[]}"#],
            &[r#"{"drop":[]}"#],
            &[r#"{"update":{}}"#, r#"{"update":{},"drop":[]}"#],
            &[
                r#"{"drop":["x","y"],"update":{"a":{"add":["1","2"]},"b":{"set":{"c":1,"d":null}}}}"#,
                r#"{"update":{"b":{"set":{"d":null, "c":1}},"a":{"add":["2","1"]}},"drop":["y","x"]}"#,
            ],
            &[r#"{"set":[1,[],{"<":"😀"}]}"#, r#"{"set": [ 1,[ ],{"\u003c":"\ud83d\ude00"} ] }"#],
            &[r#"{"set":[[],1,{"<":"😀"}]}"#],
            &[r#"{"set":100}"#, r#"{"set":100.0}"#, r#"{"set":1E+2}"#, r#"{"set":0.01e4}"#],
            &[r#"{"set":"100"}"#],
            &[r#"{"set":-105e-2}"#, r#"{"set":-1.050}"#],
            &[r#"{"set":0}"#, r#"{"set":0.0e7}"#],
            &[r#"{"set":1e21}"#, r#"{"set":1000000000000000000000}"#],
            &[r#"{"set":1000000000000000000001}"#],
            &[r#"{"set":1e99999999999999999999}"#],
            &[r#"{"set":"\ud83d"}"#],
            &[r#"{"set":null}"#],
        ];
        for row in rows {
            for text in row {
                assert_eq!(canonical(text), row[0]);
            }
        }
    }

    #[test]
    fn deep_nesting_does_not_overflow_the_stack() {
        let json = format!(r#"{{"set":{}{}}}"#, "[".repeat(20_000), "]".repeat(20_000));
        assert_eq!(canonical(&json), json);
    }
}

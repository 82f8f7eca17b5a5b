//! One line of a file, and the key in it.

use std::collections::BTreeMap;
use std::fmt;
use std::io;

use bytes::Bytes;
use dynamo_core::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use encoding_rs::{Encoding, UTF_8};
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

/// It begins the lines at which files were joined, if each file had one.
pub(super) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Characters of field names in a message, so that it stays a line or two.
const FIELD_NAMES_CHARS_MAX: usize = 120;

/// Wrappers in which MongoDB's Extended JSON writes a value that can be a key.
const WRAPPERS: [&str; 4] = ["$oid", "$uuid", "$numberInt", "$numberLong"];

/// A line to be stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Its number, from 1.
    pub number: u64,
    /// Its bytes, without the end of the line.
    pub bytes: Bytes,
}

/// The reason why a line cannot be stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LineError {
    /// Longer than a value may be.
    #[error("longer than {VALUE_BYTES_MAX} bytes")]
    TooLong,
    /// With bytes that are invalid in the encoding that was assumed.
    #[error("not in {}: set the file's encoding with --encoding, such as windows-1252", .0.name())]
    Encoding(&'static Encoding),
    /// Not one JSON object.
    #[error("not a JSON object: {0}")]
    Json(String),
    /// Without the key field, and with these others.
    #[error("has no field \"{0}\"; its fields: {1}")]
    NoKey(String, String),
    /// With the key field more than once.
    #[error("has the field \"{0}\" more than once")]
    KeyTwice(String),
    /// With a key that is neither a string nor a number, and a hint.
    #[error("field \"{0}\" is neither a string nor a number{1}")]
    KeyType(String, String),
    /// A row with a stray quote.
    #[error(
        "a quote is not closed, or one within a cell is not doubled; if quotes are ordinary \
         characters in this file, use --quoting none"
    )]
    Quote,
    /// A row of TSV that is also several complete rows.
    #[error(
        "quotes enclose lines that look like rows; use --quoting none if they are rows, or \
         --quoting csv if they are one cell"
    )]
    EnclosedRows,
    /// A row whose quotes the parser would keep as text.
    #[error("whitespace precedes a quote: remove it, or keep the quotes with --quoting none")]
    BlankBeforeQuote,
    /// A row with fewer cells than the header.
    #[error(
        "has {0} of the header's {1} cells; remove it if it is a title or a footer, or use \
         --pad-rows if its last cells are empty"
    )]
    FewCells(usize, usize),
    /// The same below an empty line.
    #[error(
        "looks like a footer: it follows an empty line and has too few cells; if it is data, use \
         --pad-rows --all-rows"
    )]
    Footer,
    /// One of the lines over which psql spreads a row.
    #[error("is part of a row that psql has spread over several lines; export it with psql --csv")]
    Continued,
    /// A row with more cells than the header.
    #[error("has {0} cells, the header has {1}: a cell with the separator needs quotes")]
    ManyCells(usize, usize),
    /// A bad row of several lines, and its last line.
    #[error("{0} (this affects all lines up to {1})")]
    Spanning(Box<Self>, u64),
    /// Not a line of an export.
    #[error("not a valid export line: {0}")]
    Exported(String),
    /// With a key of no bytes, or too many.
    #[error("field \"{0}\" is empty, or longer than {KEY_BYTES_MAX} bytes")]
    KeyLength(String),
}

/// What the user should know about a line that is no error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Warning {
    #[error(
        "quotes enclose lines that look like rows, and were read as one cell; use --quoting none \
         if they are rows, or --quoting csv to confirm"
    )]
    EnclosedRows,
    #[error(
        "quotes around a cell were removed; use --quoting none to keep them, or --quoting csv to confirm"
    )]
    QuotesRemoved,
    #[error("spaces around unquoted cells were trimmed, because the header has them too")]
    Trimmed,
    #[error("skipped as a ruler or a row count; if it is data, use --all-rows")]
    RulerSkipped,
    #[error("stored, but looks like a ruler or a row count")]
    RulerStored,
    #[error("skipped as a repeated header; if it is data, use --all-rows")]
    HeaderSkipped,
    #[error("stored, but has the name of the key's column; if it is a header, use --header-line")]
    HeaderStored,
    #[error("stored, but looks like a row of totals")]
    TotalStored,
    #[error(
        "stored, but has the first key with letters, so it may be a title, a header or a row of totals"
    )]
    KeyUnlike,
    #[error(
        "the row above this repeated header was stored, but has empty cells and may be a title"
    )]
    TitleStored,
    #[error("too few cells; --pad-rows stored the missing ones as empty strings")]
    Padded,
    #[error("more cells than the header; the extra ones are empty and were ignored")]
    ExtraCells,
    #[error("a cell after the last named column was stored as \"column N\", by its position")]
    UnnamedColumn,
}

/// The next item of a file.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// A line to be stored.
    Line(Line),
    /// The number of a line of blanks.
    Blank(u64),
    /// The number of a row that repeats the header, as where files were joined.
    Header(u64),
    /// The number of a row that only decorates a table.
    Ruler(u64),
    /// A line that cannot be stored.
    Bad(u64, LineError),
    End,
}

/// The records of a file, one at a time, each at most as long as allowed.
pub(super) trait Records {
    /// The next record.
    fn next_record(&mut self) -> io::Result<Next>;

    /// Number of the line that was read last.
    fn number(&self) -> u64;

    /// The warnings about the record that was read last.
    fn warnings(&self) -> &[Warning] {
        &[]
    }

    /// The place after the line `before`, for a message.
    fn place(&self, before: u64) -> String {
        format!("line {}", before + 1)
    }
}

/// The error of a file that cannot be read any further.
pub(super) fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// The key in the JSON object `bytes`. `field` is a name, or a path of names with dots. A number is
/// the key as it is spelled, and one of the [`WRAPPERS`] stands for the value in it.
pub fn key(bytes: &[u8], field: &str) -> Result<String, LineError> {
    // Check the encoding of the whole line: the parser skips the other fields without checking
    // them.
    let text = std::str::from_utf8(bytes).map_err(|_| LineError::Encoding(UTF_8))?;
    let found = find(text, field).map_err(|error| LineError::Json(with_cause(&error, bytes)))?;
    let name = || field.to_owned();
    let raw = match found {
        Occurrence::None => return Err(LineError::NoKey(name(), other_fields(text, field))),
        Occurrence::Twice => return Err(LineError::KeyTwice(name())),
        Occurrence::One(raw) => unwrapped(raw.get()),
    };
    let key = match raw.as_bytes().first() {
        Some(b'"') => serde_json::from_str(raw)
            .map_err(|error| LineError::Json(format!("field \"{field}\": {error}")))?,
        Some(b'-' | b'0'..=b'9') => raw.to_owned(),
        _ => {
            let inner = fields(raw).into_keys().next();
            let hint =
                inner.map(|inner| format!("; select a nested field: --key '{field}.{inner}'"));
            return Err(LineError::KeyType(name(), hint.unwrap_or_default()));
        }
    };
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(LineError::KeyLength(name()));
    }
    Ok(key)
}

/// The value in one of the [`WRAPPERS`], or else `json` itself.
fn unwrapped(json: &str) -> &str {
    let mut fields = if json.starts_with('{') { fields(json) } else { return json };
    match fields.pop_first() {
        Some((name, raw)) if fields.is_empty() && WRAPPERS.contains(&name.as_str()) => raw.get(),
        _ => json,
    }
}

/// The value at `path` in an object. A field with dots in its name comes before nested ones.
fn find<'a>(object: &'a str, path: &str) -> serde_json::Result<Occurrence<'a>> {
    let field = |name| {
        let mut input = serde_json::Deserializer::from_str(object);
        input.deserialize_map(Field(name)).and_then(|found| input.end().map(|()| found))
    };
    let mut found = field(path)?;
    let mut dots = path.rmatch_indices('.');
    while let (Occurrence::None, Some((dot, _))) = (&found, dots.next()) {
        found = match field(&path[..dot])? {
            Occurrence::One(raw) if raw.get().starts_with('{') => {
                find(raw.get(), &path[dot + 1..])?
            }
            Occurrence::Twice => Occurrence::Twice,
            _ => Occurrence::None,
        };
    }
    Ok(found)
}

/// The fields of an object. Any other value has none.
fn fields(json: &str) -> BTreeMap<String, &RawValue> {
    serde_json::from_str(json).unwrap_or_default()
}

/// The fields of an object that lacks `wanted`, with the likely cause if that is a common one.
fn other_fields(object: &str, wanted: &str) -> String {
    let fields = fields(object);
    let names = names_text(&fields.keys().collect::<Vec<_>>());
    let wraps = |raw: &RawValue| {
        let elements: Vec<&RawValue> = serde_json::from_str(raw.get()).unwrap_or_default();
        elements
            .first()
            .is_some_and(|first| matches!(find(first.get(), wanted), Ok(Occurrence::One(_))))
    };
    match fields.iter().find(|(_, raw)| wraps(raw)) {
        Some((name, _)) => {
            format!("{names}; the array in {name:?} has it: extract it with jq -c '.{name:?}[]'")
        }
        None if wanted.ends_with('.') => {
            format!("{names}; a shell needs quotes around a path with $")
        }
        None => match wanted.rsplit_once('.') {
            Some((outer, inner)) if WRAPPERS.contains(&inner) && fields.contains_key(outer) => {
                format!("{names}; --key '{outer}' accepts values with and without {inner}")
            }
            _ => names,
        },
    }
}

/// Names of fields or columns, for a message.
pub(super) fn names_text(names: &[impl fmt::Debug]) -> String {
    let mut names = format!("{names:?}");
    if let Some((end, _)) = names.char_indices().nth(FIELD_NAMES_CHARS_MAX) {
        names.replace_range(end.., "…");
    }
    names
}

/// The parser's complaint about a line, with the likely cause if that is a common one.
pub(super) fn with_cause(error: &serde_json::Error, line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line);
    let text = text.trim();
    let bad_line = line.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1));
    let at_error = bad_line.and_then(|line| line.get(error.column().saturating_sub(1)..));
    let at_error = at_error.unwrap_or_default();
    let cause = if text.starts_with("```") {
        "remove the Markdown code fences"
    } else if text.starts_with('#') || text.starts_with("//") || at_error.starts_with(b"//") {
        "JSON does not allow comments"
    } else if text.contains("}\r{") {
        "lines end with CR alone: convert them with tr '\\r' '\\n'"
    } else if at_error.starts_with(b"NaN") || at_error.starts_with(b"Infinity") {
        "JSON does not allow NaN or Infinity"
    } else if at_error.starts_with(b"{") && error.to_string().starts_with("trailing") {
        "each object must begin on a new line: jq -c writes one per line"
    } else if error.is_eof() {
        "the object is cut off"
    } else {
        return error.to_string();
    };
    format!("{error}; {cause}")
}

enum Occurrence<'a> {
    None,
    One(&'a RawValue),
    Twice,
}

/// Finds one field of an object and skips all others.
struct Field<'a>(&'a str);

impl<'de> Visitor<'de> for Field<'_> {
    type Value = Occurrence<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Occurrence<'de>, A::Error> {
        let mut found = Occurrence::None;
        while let Some(name) = map.next_key::<String>()? {
            if name == self.0 {
                let value = map.next_value()?;
                found = if let Occurrence::None = found {
                    Occurrence::One(value)
                } else {
                    Occurrence::Twice
                };
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Each record as its number, its text or kind or error, and its warnings. An error of reading
    /// ends them.
    pub(in crate::load) fn transcript(records: &mut dyn Records) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let record = match records.next_record() {
                Ok(Next::Line(Line { number, bytes })) => {
                    format!("{number} {}", String::from_utf8_lossy(&bytes))
                }
                Ok(Next::Blank(number)) => format!("{number} blank"),
                Ok(Next::Header(number)) => format!("{number} header"),
                Ok(Next::Ruler(number)) => format!("{number} ruler"),
                Ok(Next::Bad(number, LineError::TooLong)) => format!("{number} longer"),
                Ok(Next::Bad(number, error)) => format!("{number} {error}"),
                Ok(Next::End) => return all,
                Err(error) => {
                    all.extend(error.to_string().split(':').next().map(str::to_owned));
                    return all;
                }
            };
            let warnings = records.warnings().iter();
            all.push(warnings.fold(record, |record, warning| format!("{record} {warning:?}")));
        }
    }

    #[test]
    fn keys_are_strings_or_numbers() {
        let long = format!(r#"{{"k":"{}"}}"#, "x".repeat(KEY_BYTES_MAX + 1));
        let cases: [(&str, Result<&str, &str>); 22] = [
            (r#"{"k":"a"}"#, Ok("a")),
            (r#" {"x":[{"k":1}],"k":"a\u00e9/b"} "#, Ok("aé/b")),
            (r#"{"k":7}"#, Ok("7")),
            (r#"{"k":{"$oid":"5f1e"}}"#, Ok("5f1e")),
            (r#"{"k":{"$numberLong":"7"}}"#, Ok("7")),
            (r#"{"k":{"$oid":"5f1e","part":2}}"#, Err("neither")),
            (r#"{"k":-1.5}"#, Ok("-1.5")),
            (r#"{"k":18446744073709551615}"#, Ok("18446744073709551615")),
            (r#"{"k": 89014103211118510721 }"#, Ok("89014103211118510721")),
            (r#"{"k":1.10}"#, Ok("1.10")),
            (r#"{"k":1E999}"#, Ok("1E999")),
            (r#"{"k":-0}"#, Ok("-0")),
            (r#"{"k":"\ud800"}"#, Err("field \"k\"")),
            (r#"{"K":"a"}"#, Err(r#"no field "k"; its fields: ["K"]"#)),
            (r#"{"k":null}"#, Err("neither")),
            (r#"{"k":["a"]}"#, Err("neither")),
            (r#"{"k":""}"#, Err("is empty")),
            (&long, Err("is empty, or longer")),
            (r#"{"k":"a","k":"b"}"#, Err("more than once")),
            (r#"["k"]"#, Err("not a JSON object")),
            (r#"{"k":"a"}{"k":"b"}"#, Err("not a JSON object")),
            (r#"{"k":"a""#, Err("not a JSON object")),
        ];
        for (text, expected) in cases {
            match (key(text.as_bytes(), "k"), expected) {
                (Ok(found), Ok(wanted)) => assert_eq!(found, wanted),
                (Err(error), Err(part)) => {
                    assert!(error.to_string().contains(part), "{text}: {error}");
                }
                (found, _) => panic!("{text}: {found:?}"),
            }
        }
    }

    #[test]
    fn a_path_leads_into_objects() {
        let rows = [
            (r#"{"a":{"b":{"c":1.50}}}"#, Some("1.50")),
            (r#"{"a":{"b":{"c":"nested"}},"a.b.c":"whole"}"#, Some("whole")),
            (r#"{"a.b":{},"a":{"b.c":"x"}}"#, Some("x")),
            (r#"{"a":{"b":"text"}}"#, None),
            (r#"{"a":{"b":{"c":1}},"a":{}}"#, None),
        ];
        for (text, expected) in rows {
            assert_eq!(key(text.as_bytes(), "a.b.c").ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn common_mistakes_are_named() {
        let rows = [
            ("```json", "Markdown"),
            ("// people, by name", "comments"),
            ("{\"k\":1}\r{\"k\":2}", "CR"),
            (r#"{"k":1,"v":NaN}"#, "NaN"),
            (r#"{"k":1,"v":-Infinity}"#, "Infinity"),
            ("{\n  \"v\": NaN\n}", "NaN"),
            ("{}{}", "jq -c"),
            ("{", "cut off"),
            (r#"{"data":[{"k":1}]}"#, r#"jq -c '."data"[]'"#),
            (r#"{"k":{"no":"a"}}"#, "--key 'k.no'"),
        ];
        for (text, cause) in rows {
            let error = key(text.as_bytes(), "k").unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
        assert!(key(br#"{"k":"a"}"#, "k.$oid").unwrap_err().to_string().contains("--key 'k' "));
    }

    #[test]
    fn a_code_page_is_named() {
        assert_eq!(
            key(b"{\"k\":\"a\",\"city\":\"K\xf6ln\"}", "k"),
            Err(LineError::Encoding(UTF_8))
        );
    }
}

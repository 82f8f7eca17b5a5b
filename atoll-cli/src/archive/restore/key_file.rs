//! The keys of `--keys-from`.
//!
//! Invariant: an empty file never selects everything, and a key that selects nothing is reported.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::key::{Bucket, ObjectKey};
use serde_json::{Deserializer, Value};

use crate::exit;
use crate::human::counted;
use crate::output::{Failure, complain};
use crate::text::{Key, read_text};

/// Unknown keys that a warning names.
const NAMED_MAX: usize = 10;

/// Each key, and whether the backup or the cluster has it.
#[derive(Debug)]
pub(super) struct KeyFile(BTreeMap<Bytes, Cell<bool>>);

/// The keys that a JSON value names. A number is a key only as it is written in its line.
fn keys_in(value: &Value) -> Option<Vec<Bytes>> {
    match (value, &value["key_base64"]) {
        (Value::String(key), _) => Some(vec![key.clone().into()]),
        (Value::Array(all), _) => {
            Some(all.iter().map(keys_in).collect::<Option<Vec<_>>>()?.concat())
        }
        (_, Value::String(encoded)) => Some(vec![STANDARD.decode(encoded).ok()?.into()]),
        _ => keys_in(value.get("key")?),
    }
}

fn parse(text: &str) -> Vec<Bytes> {
    let json = |text| {
        let values = Deserializer::from_str(text).into_iter();
        Some(values.map(|value| keys_in(&value.ok()?)).collect::<Option<Vec<_>>>()?.concat())
    };
    // Without -c, jq spreads a value over several lines.
    json(text).unwrap_or_else(|| {
        let keys = |line| json(line).unwrap_or_else(|| vec![Bytes::from(str::to_owned(line))]);
        text.lines().flat_map(keys).collect()
    })
}

impl KeyFile {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let refused = |why: String| {
            Failure::new(exit::USAGE, format!("--keys-from {}: {why}", path.display()))
        };
        let is_stdin = path == Path::new("-");
        let text =
            if is_stdin { read_text(io::stdin()) } else { File::open(path).and_then(read_text) };
        let keys = parse(&text.map_err(|error| refused(error.to_string()))?);
        if keys.is_empty() {
            return Err(refused("it has no keys; nothing was changed".to_owned()));
        }
        Ok(Self(keys.into_iter().map(|key| (key, Cell::new(false))).collect()))
    }

    pub(super) fn objects(&self, bucket: &Bucket) -> impl Iterator<Item = ObjectKey> {
        self.0.keys().filter_map(|key| ObjectKey::new(bucket.clone(), key.clone()).ok())
    }

    pub(super) fn contains(&self, object: &ObjectKey) -> bool {
        self.0.contains_key(object.key())
    }

    pub(super) fn found(&self, object: &ObjectKey) {
        self.0.get(object.key()).inspect(|is_found| is_found.set(true));
    }

    /// True if there are keys that were not found.
    pub(super) fn warn_of_unknown(&self) -> bool {
        let unknown: Vec<_> = self.0.iter().filter(|(_, is_found)| !is_found.get()).collect();
        if !unknown.is_empty() {
            let count = counted(unknown.len() as u64, "key");
            complain(format!("nothing to restore was found for {count} of --keys-from:"));
        }
        for (key, _) in unknown.iter().take(NAMED_MAX) {
            complain(format!("  '{}'", Key(Bytes::clone(key))));
        }
        if unknown.len() > NAMED_MAX {
            complain("  …");
        }
        !unknown.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_people_and_jq_write_them() {
        let rows: [(&str, &[&[u8]]); 8] = [
            ("a\r\n\r\n  \nb c\r\n", &[b"a", b"b c"]),
            ("\"a\"\n\"b\\nc\"\n", &[b"a", b"b\nc"]),
            ("{\n  \"key\": \"a\",\n  \"now\": 1\n}\n{\"key_base64\":\"/w==\"}", &[b"a", b"\xff"]),
            ("[\n \"a\",\n {\"key\":\"b\"}\n]", &[b"a", b"b"]),
            ("007\n1e3\nnull\n", &[b"007", b"1e3", b"null"]),
            ("{user}:1\n\"a\"\n\"b", &[b"{user}:1", b"a", b"\"b"]),
            ("\n \n", &[]),
            ("[]", &[]),
        ];
        for (text, keys) in rows {
            assert_eq!(parse(text), keys, "{text}");
        }
    }
}

//! A CRDT change as a client sends it: one JSON object, whose keys determine the type.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::limits::{CRDT_DEPTH_MAX, CRDT_NAME_BYTES_MAX};

/// The type of a value that merges by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// A whole number.
    Counter,
    /// Strings.
    Set,
    /// Any JSON value.
    Register,
    /// Fields of any type.
    Map,
}

impl Kind {
    /// Its name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Set => "set",
            Self::Register => "register",
            Self::Map => "map",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A change of an object, or of a field. Removals come before the rest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// `increment`.
    Counter(i64),
    /// `add` and `remove`.
    Set {
        /// Members to add. An empty list creates the set.
        add: Option<BTreeSet<Bytes>>,
        /// Members to remove.
        remove: BTreeSet<Bytes>,
    },
    /// `set`, with the JSON as it was written.
    Register(Bytes),
    /// `update` and `drop`.
    Map {
        /// Changes by field. An empty list creates the map.
        update: Option<BTreeMap<Bytes, Change>>,
        /// Fields to remove.
        drop: BTreeSet<Bytes>,
    },
}

/// The reason why JSON is no change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadChange(String);

const EXPECTED: &str = "a change is a JSON object with 'increment', or 'add' and 'remove', or 'set', or 'update' and 'drop', \
    such as {\"update\":{\"book\":{\"increment\":1}},\"drop\":[\"pen\"]}";

/// Bytes of the longest number of 64 bits.
const NUMBER_BYTES_MAX: usize = 20;

type Words = BTreeMap<String, Box<RawValue>>;

impl Change {
    /// Reads a change.
    pub fn parse(json: &[u8]) -> Result<Self, BadChange> {
        Self::read(json, 0)
    }

    /// Reads the change of a field that is inside `depth` maps.
    fn read(json: &[u8], depth: usize) -> Result<Self, BadChange> {
        let mut words: Words = serde_json::from_slice(json).map_err(|_| bad(EXPECTED))?;
        let has = |names: [&str; 2]| names.iter().any(|name| words.contains_key(*name));
        let (is_set, is_map) = (has(["add", "remove"]), has(["update", "drop"]));
        let change = if is_map && depth >= CRDT_DEPTH_MAX {
            let most = format!("maps are nested at most {CRDT_DEPTH_MAX} deep");
            return Err(bad(format!("{most}; for a deeper value use 'set'")));
        } else if is_map {
            let update: Option<Words> = take(&mut words, "update", "an object of changes")?;
            let field = |entry| field(entry, depth + 1);
            let update =
                update.map(|fields| fields.into_iter().map(field).collect()).transpose()?;
            Self::Map { update, drop: names(&mut words, "drop")?.unwrap_or_default() }
        } else if is_set {
            let add = names(&mut words, "add")?;
            Self::Set { add, remove: names(&mut words, "remove")?.unwrap_or_default() }
        } else if let Some(json) = words.remove("set") {
            Self::Register(Bytes::copy_from_slice(json.get().as_bytes()))
        } else {
            let amount = take(&mut words, "increment", "a 64-bit integer")?;
            Self::Counter(amount.ok_or_else(|| bad(EXPECTED))?)
        };
        match words.keys().next() {
            Some(word) => Err(bad(format!(
                "'{}' is not valid in a change to a {}",
                short(word),
                change.kind()
            ))),
            None => Ok(change),
        }
    }

    /// The change that makes a CRDT of plain JSON: a counter of a whole number, a set of an array
    /// of strings, a map of an object. Other fields of a map become registers.
    pub(super) fn of_plain(json: &[u8]) -> Option<Self> {
        // Raw values are not checked for numbers out of range and broken escapes.
        serde_json::from_slice::<serde_json::Value>(json).ok()?;
        let Ok(fields) = serde_json::from_slice::<Words>(json) else {
            return Self::of_plain_field(json);
        };
        let update = fields.into_iter().map(|(key, json)| {
            let json = json.get().as_bytes();
            let register = || Self::Register(Bytes::copy_from_slice(json));
            Some((name(key).ok()?, Self::of_plain_field(json).unwrap_or_else(register)))
        });
        Some(Self::Map { update: Some(update.collect::<Option<_>>()?), drop: BTreeSet::new() })
    }

    fn of_plain_field(json: &[u8]) -> Option<Self> {
        if let Ok(amount) = serde_json::from_slice(json) {
            return Some(Self::Counter(amount));
        }
        let texts: Vec<String> = serde_json::from_slice(json).ok()?;
        let add = texts.into_iter().map(name).collect::<Result<_, _>>().ok()?;
        Some(Self::Set { add: Some(add), remove: BTreeSet::new() })
    }

    /// The type that it is for.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Counter(_) => Kind::Counter,
            Self::Set { .. } => Kind::Set,
            Self::Register(_) => Kind::Register,
            Self::Map { .. } => Kind::Map,
        }
    }

    /// The whole number that it sets.
    pub(super) fn assigned(&self) -> Option<i64> {
        if let Self::Register(json) = self { whole_number(json) } else { None }
    }

    /// False if it only removes. Such a change creates nothing.
    pub fn adds(&self) -> bool {
        match self {
            Self::Counter(_) | Self::Register(_) => true,
            Self::Set { add, .. } => add.is_some(),
            Self::Map { update, .. } => {
                update.as_ref().is_some_and(|all| all.is_empty() || all.values().any(Self::adds))
            }
        }
    }

    /// The number of members and fields that its target has afterwards, at the least.
    pub(super) fn least_entries(&self) -> usize {
        match self {
            Self::Counter(_) | Self::Register(_) => 0,
            Self::Set { add, .. } => add.as_ref().map_or(0, BTreeSet::len),
            Self::Map { update, .. } => {
                let added = update.iter().flat_map(BTreeMap::values).filter(|field| field.adds());
                added.map(|field| field.least_entries().max(1)).sum()
            }
        }
    }

    /// True if it adds to a set.
    pub(super) fn adds_members(&self) -> bool {
        match self {
            Self::Counter(_) | Self::Register(_) => false,
            Self::Set { add, .. } => add.is_some(),
            Self::Map { update, .. } => {
                update.iter().flat_map(BTreeMap::values).any(Self::adds_members)
            }
        }
    }

    /// True if it removes members or fields, so that its effect depends on what was seen.
    pub fn removes(&self) -> bool {
        match self {
            Self::Counter(_) | Self::Register(_) => false,
            Self::Set { remove, .. } => !remove.is_empty(),
            Self::Map { update, drop } => {
                !drop.is_empty() || update.iter().flat_map(BTreeMap::values).any(Self::removes)
            }
        }
    }
}

fn field((key, json): (String, Box<RawValue>), depth: usize) -> Result<(Bytes, Change), BadChange> {
    let change = Change::read(json.get().as_bytes(), depth);
    let change = change.map_err(|error| bad(format!("field '{}': {error}", short(&key))))?;
    Ok((name(key)?, change))
}

fn take<T: DeserializeOwned>(
    words: &mut Words,
    word: &str,
    expected: &str,
) -> Result<Option<T>, BadChange> {
    let value = words.remove(word).map(|json| serde_json::from_str(json.get())).transpose();
    value.map_err(|_| bad(format!("'{word}' takes {expected}")))
}

fn names(words: &mut Words, word: &str) -> Result<Option<BTreeSet<Bytes>>, BadChange> {
    let texts: Option<Vec<String>> = take(words, word, "an array of strings")?;
    texts.map(|texts| texts.into_iter().map(name).collect()).transpose()
}

fn name(text: String) -> Result<Bytes, BadChange> {
    if text.len() > CRDT_NAME_BYTES_MAX {
        return Err(bad(format!(
            "a set member or field name must be at most {CRDT_NAME_BYTES_MAX} bytes"
        )));
    }
    Ok(text.into())
}

/// The value of JSON that is a whole number of 64 bits.
pub(super) fn whole_number(json: &[u8]) -> Option<i64> {
    let short = Some(json).filter(|json| json.len() <= NUMBER_BYTES_MAX)?;
    std::str::from_utf8(short).ok()?.parse().ok()
}

/// The beginning of a client's text, fit for a message.
pub(super) fn short(text: &str) -> String {
    text.chars().take(40).flat_map(char::escape_debug).collect()
}

fn bad(reason: impl Into<String>) -> BadChange {
    BadChange(reason.into())
}

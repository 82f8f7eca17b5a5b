//! A key with its state, as listings with values and change feeds return it.

use bytes::Bytes;
use dynamo_core::key::decode_key;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::context::Context;
use crate::kv::batch::line::read_get;
use crate::kv::get::GetResult;

/// A key with its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// What a get would return. In a feed, it has no versions if the key was deleted or has expired.
    pub state: GetResult,
    /// True if the key has expired.
    pub expired: bool,
    json: Bytes,
}

impl Entry {
    /// The entry as the HTTP API returns it: a JSON object without line breaks.
    #[must_use]
    pub fn as_json(&self) -> &[u8] {
        &self.json
    }
}

#[derive(Deserialize)]
struct Head {
    key: String,
    status: u16,
    context: Option<String>,
    #[serde(default)]
    expired: bool,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Bytes::from(Box::<str>::from(Box::<RawValue>::deserialize(from)?).into_string());
        let Head { key, status, context, expired } =
            serde_json::from_slice(&json).map_err(D::Error::custom)?;
        let state = match status {
            404 => {
                let context = context.map(|token| Context::of_read(&token, 0));
                GetResult { deleted: context.is_some(), context, ..GetResult::default() }
            }
            _ => read_get(json.clone()).map_err(D::Error::custom)?,
        };
        Ok(Self { key: decode_key(&key).map_err(D::Error::custom)?, state, expired, json })
    }
}

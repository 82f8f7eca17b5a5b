//! One line of an export: one version of an object, as JSON.
//!
//! Keys and values are text if they are UTF-8, else base64. An object with several concurrent
//! versions has several lines. A counter, set, register or map is written as the change that makes it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::SystemTime;

use atoll_client::{BucketProps, Siblings, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::limits::VALUE_BYTES_MAX;
use dynamo_core::versions::crdt::check_first_change;
use dynamo_core::versions::record::expiry::ExactExpiry;
use encoding_rs::UTF_8;
use serde::{Deserialize, Serialize};
use service_kit::http::json::check_change;

use super::line::{LineError, with_cause};
use super::object::Object;
use crate::human::{parse_rfc3339, rfc3339};

/// Content type that a get returns if none is stored. It is omitted.
const NO_TYPE: &str = "application/octet-stream";

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Exported<'a> {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content_type: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    meta: BTreeMap<Cow<'a, str>, Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    /// True if `expires_at` comes from the bucket's TTL. Exports up to 0.10.0 do not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sliding: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// The JSON as text, like a value: a register is kept as it was written, with its line ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Cow<'a, str>>,
}

/// The expiry of an exported version.
#[derive(Debug, Clone, Copy, Default)]
pub struct Expiry {
    at: Option<SystemTime>,
    /// True if the lack of an expiry is stated, so that the TTL of no bucket gives it one.
    is_never: bool,
    is_sliding: Option<bool>,
}

impl Expiry {
    /// That of the version at `index`, in a bucket with `props`.
    pub fn of(versions: &Siblings, index: usize, props: &BucketProps) -> Self {
        let has_ttl = props.ttl_s > 0;
        let is_custom = versions.has_custom_expiry();
        let is_state = |index| versions.kind(index).is_some();
        // A read does not tell the origin for a CRDT with siblings, or at 0.10.0 without a TTL.
        let is_mixed = versions.is_conflict() && (0..versions.len()).any(is_state);
        let is_known = is_custom || (has_ttl && !is_mixed);
        Self {
            at: versions.expiry(index),
            is_never: has_ttl || is_custom,
            is_sliding: is_known.then_some(!is_custom),
        }
    }
}

/// The line of one version, with its end.
pub fn write(
    key: &[u8],
    version: &Version,
    expiry: Expiry,
    is_change: bool,
) -> serde_json::Result<Vec<u8>> {
    let (key, key_base64) = text_or_base64(key);
    let (value, value_base64) = text_or_base64(&version.value);
    let (value, change) = if is_change { (None, value) } else { (value, None) };
    let content_type =
        version.content_type.as_deref().filter(|name| *name != NO_TYPE && !is_change);
    let meta = version.meta.iter().map(|(name, value)| (name.into(), value.into())).collect();
    let never = expiry.is_never.then(|| ExactExpiry::NEVER.to_owned());
    let mut line = serde_json::to_vec(&Exported {
        key,
        key_base64,
        content_type: content_type.map(Cow::from),
        meta,
        expires_at: expiry.at.map(rfc3339).or(never),
        sliding: expiry.is_sliding,
        value,
        value_base64,
        change,
    })?;
    line.push(b'\n');
    Ok(line)
}

/// True if `line`, which lacks its line end, is marked as coming from a last-write-wins bucket.
/// Exports up to 0.9.0 have this mark, a trailing space.
pub(super) fn has_lww_mark(line: &[u8]) -> bool {
    line.ends_with(b" ")
}

/// The object that a line stands for.
pub fn read(bucket: &str, line: &[u8]) -> Result<Object, LineError> {
    let text = std::str::from_utf8(line).map_err(|_| LineError::Encoding(UTF_8))?;
    // The parser would take its elements for the fields.
    if text.trim_start().starts_with('[') {
        return Err(LineError::Exported("an array, not an object".to_owned()));
    }
    let line: Exported<'_> = serde_json::from_str(text)
        .map_err(|error| LineError::Exported(with_cause(&error, line)))?;
    let never_expires = line.expires_at.as_deref() == Some(ExactExpiry::NEVER);
    let expires_at = match line.expires_at.map(|text| parse_rfc3339(&text)) {
        None => None,
        Some(None) if never_expires => None,
        Some(Some(at)) => Some(at),
        Some(None) => {
            let reason = "expires_at is no time such as 2030-01-31T12:00:00+01:00";
            return Err(LineError::Exported(reason.to_owned()));
        }
    };
    let owned = |text: Cow<'_, str>| text.into_owned();
    let is_change = line.change.is_some();
    if is_change && (line.value.is_some() || line.content_type.is_some() || !line.meta.is_empty()) {
        return Err(LineError::Exported("a change has no value, content_type or meta".to_owned()));
    }
    let object = Object {
        is_change,
        key: bytes("key", line.key, line.key_base64)?,
        value: bytes("value", line.value.or(line.change), line.value_base64)?,
        content_type: line.content_type.map(owned),
        meta: line.meta.into_iter().map(|(name, value)| (owned(name), owned(value))).collect(),
        expires_at,
        never_expires,
        is_sliding: (expires_at.is_some() || never_expires) && line.sliding.unwrap_or(is_change),
    };
    if is_change {
        // `--replace` deletes the key first, so a refusal must come before that.
        check_new_state(&object.value)
            .map_err(|reason| LineError::Exported(format!("change: {reason}")))?;
    }
    object.check(bucket)
}

/// Checks that `json` is a change that makes a state of an absent key.
pub(crate) fn check_new_state(json: &[u8]) -> Result<(), String> {
    let change = check_change(json).map_err(|problem| problem.detail().to_owned())?;
    if !change.adds() {
        return Err("it produces no value".to_owned());
    }
    check_first_change(&change, VALUE_BYTES_MAX).map_err(|refusal| refusal.to_string())
}

fn text_or_base64(bytes: &[u8]) -> (Option<Cow<'_, str>>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text.into()), None),
        Err(_) => (None, Some(STANDARD.encode(bytes))),
    }
}

fn bytes(
    name: &str,
    text: Option<Cow<'_, str>>,
    base64: Option<String>,
) -> Result<Bytes, LineError> {
    match (text, base64) {
        (Some(text), None) => Ok(Bytes::from(text.into_owned())),
        (None, Some(text)) => match STANDARD.decode(text) {
            Ok(bytes) => Ok(bytes.into()),
            Err(_) => Err(LineError::Exported(format!("{name}_base64 is not base64"))),
        },
        _ => Err(LineError::Exported(format!("expected one of {name} and {name}_base64"))),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use proptest::prelude::*;

    use super::*;

    prop_compose! {
        fn object()(
            key in prop::collection::vec(any::<u8>(), 1..20),
            value in prop::collection::vec(any::<u8>(), 0..200),
            text in any::<Option<String>>(),
            content_type in prop::option::of("[a-z]{1,9}/[a-z]{1,9}"),
            meta in prop::collection::btree_map("[a-z-]{1,9}", "[ -~]{0,20}", 0..3),
            expires_ms in prop::option::of(0_u64..4_000_000_000_000),
            is_sliding in any::<bool>(),
        ) -> Object {
            Object {
                is_change: false,
                key: key.into(),
                value: text.map_or(value.into(), Bytes::from),
                content_type,
                meta,
                expires_at: expires_ms.map(|ms| UNIX_EPOCH + Duration::from_millis(ms)),
                never_expires: expires_ms.is_none(),
                is_sliding,
            }
        }
    }

    proptest! {
        #[test]
        fn a_line_has_everything(object in object()) {
            let version = Version {
                value: object.value.clone(),
                content_type: Some(object.content_type.clone().unwrap_or_else(|| NO_TYPE.to_owned())),
                meta: object.meta.clone(),
                last_modified: None,
                etag: None,
            };
            let expiry = Expiry { at: object.expires_at, is_never: true, is_sliding: Some(object.is_sliding) };
            let line = write(&object.key, &version, expiry, false).unwrap();
            prop_assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
            prop_assert!(line.ends_with(b"}\n"), "nothing follows the object");
            prop_assert_eq!(read("b", &line), Ok(object));
        }
    }

    #[test]
    fn a_state_beyond_the_limits_is_refused_before_anything_is_sent() {
        for (count, width, reason) in
            [(10_001, 1, "fields and members"), (9_000, 120, "bytes as it is stored")]
        {
            let members: Vec<String> = (0..count).map(|at| format!("{at:0width$}")).collect();
            let change = serde_json::json!({"add": members}).to_string();
            assert!(check_new_state(change.as_bytes()).unwrap_err().contains(reason));
        }
    }

    #[test]
    fn other_lines_are_refused_with_the_reason() {
        let rows = [
            (r#"{"key":"a"}"#, "one of value and value_base64"),
            (r#"{"value":"a"}"#, "one of key and key_base64"),
            (r#"{"key":"a","value":"b","value_base64":""}"#, "one of value"),
            (r#"{"key":"a","value_base64":"b"}"#, "not base64"),
            (r#"{"key":"a","value":{}}"#, "expected a string"),
            (r#"{"key":"","value":"b"}"#, "at least one byte"),
            (r#"{"key":"a","value":"b","expires_at":"soon"}"#, "no time"),
            (r#"{"key":"a","value":"b","change":"{}"}"#, "a change has no value"),
            (r#"{"key":"a","change":"{\"incremnt\":1}"}"#, "a change is a JSON object"),
            (r#"{"key":"a","change":"{\"drop\":[]}"}"#, "produces no value"),
            (r#"{"Package":"a"}"#, "unknown field `Package`"),
            (r#"["a",null,null,{},null,"b"]"#, "an array"),
        ];
        for (line, reason) in rows {
            let error = read("b", line.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}

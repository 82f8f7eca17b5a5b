//! The request and response lines of one call in a batch.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::versions::messages::coordinate::ReadOptions;
use dynamo_core::versions::record::expiry::ExactExpiry;
use dynamo_core::wire::headers;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{BatchAnswer, Operation};
use crate::error::{Error, Outcome, PROBLEM_JSON};
use crate::kv::evidence::Evidence;
use crate::kv::get::GetResult;
use crate::kv::operation::PutContent;
use crate::kv::routed::{
    custom_expiry, expiry_text, get_result, one_version, put_result, whole_seconds,
};
use crate::kv::version::Siblings;
use crate::transport::exchange::Answer;

#[derive(Serialize)]
struct Line<'a> {
    op: &'static str,
    bucket: &'a str,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    idempotency_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    meta: Option<&'a BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiry: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    sliding: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<&'a RawValue>,
}

impl Operation {
    pub(super) fn object(&self) -> &ObjectKey {
        match self {
            Self::Get(get) => &get.object,
            Self::Put(put) => &put.object,
        }
    }
}

/// The line of a call, with its end. `None` if the call has options that no line carries.
pub(super) fn write(operation: &Operation) -> Option<Vec<u8>> {
    let object = operation.object();
    let mut line = Line {
        op: "get",
        bucket: object.bucket().as_str(),
        key: object.key_text(),
        context: None,
        idempotency_key: None,
        content_type: None,
        meta: None,
        ttl_s: None,
        expiry: None,
        sliding: false,
        value: None,
        value_base64: None,
        change: None,
    };
    match operation {
        Operation::Get(get) => {
            if (ReadOptions { r: None, ..get.options }) != ReadOptions::default() {
                return None;
            }
        }
        Operation::Put(put) => {
            let converts = matches!(put.content, PutContent::Change { convert: true, .. });
            if converts || put.pw.is_some() || put.condition.is_some() {
                return None;
            }
            line.op = "delete";
            line.sliding = put.is_sliding;
            line.idempotency_key = Some(put.put_id.to_string());
            line.context = put.context.as_ref().map(crate::Context::token);
            if let PutContent::Value { bytes, content_type, meta, ttl, exact_expiry, .. } =
                &put.content
            {
                line.op = "put";
                line.content_type = content_type.as_deref();
                line.meta = (!meta.is_empty()).then_some(meta);
                line.ttl_s = ttl.map(whole_seconds);
                line.expiry = exact_expiry.map(expiry_text);
                match std::str::from_utf8(bytes) {
                    Ok(text) => line.value = Some(text),
                    Err(_) => line.value_base64 = Some(STANDARD.encode(bytes)),
                }
            } else if let PutContent::Change { json, ttl, .. } = &put.content {
                line.op = "change";
                line.ttl_s = ttl.map(whole_seconds);
                line.change =
                    Some(serde_json::from_slice(json).ok().filter(|_| !json.contains(&b'\n'))?);
            } else if let PutContent::Touch(ttl) = put.content {
                line.op = "touch";
                line.ttl_s = ttl.map(whole_seconds);
                line.expiry = ttl.is_none().then(|| ExactExpiry::NEVER.to_owned());
            }
        }
    }
    let mut bytes = serde_json::to_vec(&line).ok()?;
    bytes.push(b'\n');
    Some(bytes)
}

/// Fields that are headers in the response to a single call.
#[derive(Deserialize)]
struct Head {
    status: u16,
    #[serde(default)]
    context: Option<String>,
    #[serde(default)]
    custom_expiry: Option<String>,
    #[serde(default)]
    deleted: bool,
    /// Absent for a single version.
    #[serde(default)]
    sibling_count: Option<usize>,
    #[serde(default)]
    retry_after_s: Option<u32>,
}

/// The result in the response line for `operation`.
pub(super) fn read(operation: &Operation, line: Bytes) -> Result<BatchAnswer, Error> {
    let answer = answer(line)?;
    match operation {
        Operation::Put(put) => {
            let mut done = put_result(&answer)?;
            // A line includes the count only if there are several.
            let one = matches!(put.content, PutContent::Value { .. }).then_some(1);
            done.siblings = done.siblings.or(one);
            Ok(BatchAnswer::Put(done))
        }
        Operation::Get(_) => state_of(&answer).map(BatchAnswer::Get),
    }
}

/// The result in the response line of a get.
pub(crate) fn read_get(line: Bytes) -> Result<GetResult, Error> {
    state_of(&answer(line)?)
}

fn state_of(answer: &Answer) -> Result<GetResult, Error> {
    if answer.status != StatusCode::OK {
        return get_result(answer);
    }
    let (version, about) = one_version(&answer.body)?;
    let etag = version.etag.clone();
    let mut versions = Siblings::read([(version, about)]);
    versions.custom_expiry = custom_expiry(answer);
    Ok(GetResult {
        context: answer.text(headers::CONTEXT).map(crate::Context::from_token),
        deleted: false,
        etag,
        evidence: Evidence::default(),
        versions,
    })
}

/// The line in the form of the response to the single call.
fn answer(line: Bytes) -> Result<Answer, Error> {
    let bad = |reason: String| Error::BadAnswer { reason, outcome: Outcome::Unknown };
    let head: Head = serde_json::from_slice(&line)
        .map_err(|error| bad(format!("invalid JSON in a batch response line: {error}")))?;
    let status = StatusCode::from_u16(head.status)
        .map_err(|_| bad(format!("a batch response line has status {}", head.status)))?;
    let deleted = head.deleted.then(|| "true".to_owned());
    let mut headers = HeaderMap::new();
    for (name, value) in [
        (HeaderName::from_static(headers::CONTEXT), head.context),
        (HeaderName::from_static(headers::CUSTOM_EXPIRY), head.custom_expiry),
        (HeaderName::from_static(headers::DELETED), deleted),
        (
            HeaderName::from_static(headers::SIBLINGS),
            head.sibling_count.map(|count| count.to_string()),
        ),
        (CONTENT_TYPE, (head.status >= 400).then(|| PROBLEM_JSON.to_owned())),
        (RETRY_AFTER, head.retry_after_s.map(|seconds| seconds.to_string())),
    ] {
        if let Some(value) = value.and_then(|text| HeaderValue::try_from(text).ok()) {
            headers.insert(name, value);
        }
    }
    Ok(Answer { status, headers, body: line, in_doubt: false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Client;

    fn lines(calls: Vec<super::super::BatchCall>) -> Vec<Option<String>> {
        let line = |call: super::super::BatchCall| {
            let operation = call.0.unwrap();
            let id = match &operation {
                Operation::Get(_) => "none".to_owned(),
                Operation::Put(put) => put.put_id.to_string(),
            };
            write(&operation).map(|line| String::from_utf8(line).unwrap().replace(&id, "ID"))
        };
        calls.into_iter().map(line).collect()
    }

    #[tokio::test]
    async fn calls_are_lines_with_everything_that_they_carry() {
        let client = Client::builder().endpoints(["a:1"]).build().unwrap();
        let bucket = client.bucket("b");
        let context = crate::Context::from_token("CTX");
        let written = lines(vec![
            bucket.get("a b/é%").into(),
            bucket.put("k", "\"é\n").content_type("text/plain").meta("A", "b").into(),
            bucket.put(b"\0\xff", &b"\xff"[..]).ttl(std::time::Duration::from_millis(1500)).into(),
            bucket.put("k", "").expires_at(std::time::UNIX_EPOCH).context(context.clone()).into(),
            bucket.delete("k").context(context).into(),
            bucket.get("k").pr(1u8).into(),
            bucket.get("k").notfound_ok(true).into(),
            bucket.delete("k").if_exists().into(),
            bucket.put("k", "").pw(1u8).into(),
        ]);
        let expected = [
            r#"{"op":"get","bucket":"b","key":"a%20b/%C3%A9%25"}"#,
            r#"{"op":"put","bucket":"b","key":"k","idempotency_key":"ID","content_type":"text/plain","meta":{"a":"b"},"value":"\"é\n"}"#,
            r#"{"op":"put","bucket":"b","key":"%00%FF","idempotency_key":"ID","ttl_s":2,"value_base64":"/w=="}"#,
            r#"{"op":"put","bucket":"b","key":"k","context":"CTX","idempotency_key":"ID","expiry":"1970-01-01T00:00:00Z","value":""}"#,
            r#"{"op":"delete","bucket":"b","key":"k","context":"CTX","idempotency_key":"ID"}"#,
        ];
        for (line, text) in written.iter().zip(expected) {
            assert_eq!(line.as_deref(), Some(format!("{text}\n").as_str()));
        }
        assert_eq!(written[expected.len()..], [None, None, None, None], "made alone");
    }
}

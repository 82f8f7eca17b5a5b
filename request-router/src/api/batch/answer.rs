//! The line that answers one item: the status of the single request, and the content of its
//! response.

use bytes::Bytes;
use dynamo_core::wire::headers::{CONTEXT, DELETED};
use http::header::RETRY_AFTER;
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use service_kit::http::error::{Problem, ReplicaResult};

use crate::answer::Coordinated;
use crate::answer::headers::custom_expiry;
use crate::answer::siblings::{Sibling, Siblings, document, only_version, write_json};

/// Room for a line without its values, so that its buffer seldom has to grow.
const LINE_BYTES_USUAL: usize = 384;

/// A write that was done.
#[derive(Serialize)]
struct Written<'a> {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    /// Number of versions that the key has now, if they are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    sibling_count: Option<usize>,
}

#[derive(Serialize)]
struct Value<'a> {
    status: u16,
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    custom_expiry: Option<String>,
    #[serde(flatten)]
    version: Sibling<'a>,
}

/// Several siblings, in the form of a 300.
#[derive(Serialize)]
struct Several<'a> {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    custom_expiry: Option<String>,
    #[serde(flatten)]
    document: Siblings<'a>,
}

/// A refusal, without the parts that are the same for all refusals with its code.
#[derive(Serialize)]
struct Refusal<'a> {
    status: u16,
    code: &'static str,
    detail: &'a str,
    outcome: &'static str,
    retryable: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_s: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    required: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    got: Option<u32>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    replicas: &'a [ReplicaResult],
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    /// True if there was a value.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
}

/// The line of a write.
pub(super) fn written(found: &Coordinated) -> Result<Vec<u8>, Problem> {
    let status = StatusCode::NO_CONTENT.as_u16();
    let count = found.versions.sibling_count;
    let sibling_count = (count > 1).then_some(count);
    line(&Written { status, context: found.versions.context.as_deref(), sibling_count }, 0)
}

/// The line of a get that has found something.
pub(in crate::api) fn read(found: &Coordinated) -> Result<Vec<u8>, Problem> {
    let bytes = found.values.iter().map(Bytes::len).sum();
    let custom_expiry = custom_expiry(&found.versions);
    match only_version(found) {
        Some(mut version) => {
            let (context, text) = (found.versions.context.as_deref(), version.value.take());
            let mut line = line(
                &Value { status: StatusCode::OK.as_u16(), context, custom_expiry, version },
                bytes,
            )?;
            if let Some(text) = text {
                // serde_json escapes byte by byte, which would be the largest cost of the get.
                line.truncate(line.len() - b"}\n".len());
                line.extend_from_slice(b",\"value\":");
                push_string(text, &mut line);
                line.extend_from_slice(b"}\n");
            }
            Ok(line)
        }
        None => {
            let status = StatusCode::MULTIPLE_CHOICES.as_u16();
            line(&Several { status, custom_expiry, document: document(found) }, bytes)
        }
    }
}

/// The line of an item that was refused.
pub(super) fn refused(problem: &Problem) -> Vec<u8> {
    let header = |name: &str| problem.headers().get(name).and_then(|value| value.to_str().ok());
    let retry_after = problem.headers().get(RETRY_AFTER).map(HeaderValue::to_str);
    let counts = problem.known_counts();
    let refusal = Refusal {
        status: problem.status().as_u16(),
        code: problem.code().as_str(),
        detail: problem.detail(),
        outcome: problem.known_outcome().as_str(),
        retryable: problem.is_retryable(),
        retry_after_s: retry_after.and_then(|text| text.ok()?.parse().ok()),
        required: counts.map(|(required, _)| required),
        got: counts.map(|(_, got)| got),
        replicas: problem.known_replicas(),
        context: header(CONTEXT),
        deleted: header(DELETED).is_some(),
    };
    // There are only strings and numbers, so encoding cannot fail.
    line(&refusal, 0).unwrap_or_default()
}

/// Encodes a line whose values have `bytes`.
fn line(document: &impl Serialize, bytes: usize) -> Result<Vec<u8>, Problem> {
    let mut line = Vec::with_capacity(LINE_BYTES_USUAL + bytes);
    write_json(document, &mut line)?;
    line.push(b'\n');
    Ok(line)
}

/// Appends `text` as a JSON string. Blocks without special characters are checked and copied whole.
fn push_string(text: &str, out: &mut Vec<u8>) {
    let is_special = |byte: &u8| (*byte < b' ') | (*byte == b'"') | (*byte == b'\\');
    let (blocks, rest) = text.as_bytes().as_chunks::<16>();
    out.push(b'"');
    for block in blocks {
        // Without an early exit, the compiler uses vector instructions.
        if block.iter().fold(false, |any, byte| any | is_special(byte)) {
            push_escaped(block, out);
        } else {
            out.extend_from_slice(block);
        }
    }
    push_escaped(rest, out);
    out.push(b'"');
}

fn push_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    for &byte in bytes {
        match byte {
            b'"' | b'\\' => out.extend([b'\\', byte]),
            b' '.. => out.push(byte),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            0x08 => out.extend(b"\\b"),
            0x0c => out.extend(b"\\f"),
            _ => {
                out.extend(b"\\u00");
                out.extend([byte >> 4, byte & 15].map(|n| b"0123456789abcdef"[usize::from(n)]));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn strings_are_escaped_as_by_serde_json() {
        for special in ('\0'..='\u{100}').chain(['\u{2028}', '🛒']) {
            for before in 0..40 {
                let text = format!("{}{special}{}", "a".repeat(before), "z".repeat(40 - before));
                let mut out = Vec::new();
                super::push_string(&text, &mut out);
                assert_eq!(out, serde_json::to_vec(&text).unwrap(), "{text:?}");
            }
        }
    }
}

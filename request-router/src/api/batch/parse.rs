//! Reads the lines of a batch. Each line is checked as the head of the single request would be, and
//! by the same code. So a batch is refused as a whole before its first item is done.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::{ObjectKey, decode_key};
use dynamo_core::limits::META_ENTRIES_MAX;
use dynamo_core::params::BucketProps;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::context::peek_fastest;
use dynamo_core::versions::messages::coordinate::ReadOptions;
use dynamo_core::wire::headers::META_PREFIX;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde::{Deserialize, de};
use serde_json::value::RawValue;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::{check_change, parse_strict};
use service_kit::text::without_bom;
use sha2::{Digest, Sha256};

use crate::limits::{BATCH_ITEMS_MAX, BATCH_PARSED_AT_ONCE};
use crate::operations::{Action, Get, Operation, Value, Write};
use crate::request::expiry::{GivenExpiry, WriteExpiry};
use crate::request::headers::{self, parse_content_type, parse_expires_at, parse_put_id};
use crate::request::params::{quorum, write_quorum};
use crate::request::query::Query;
use crate::request::{bad_header, path, ttl};
use crate::ring_view::RingView;
use crate::state::App;

/// Parameters of a batch, which are for all of its items.
pub(super) const BATCH_PARAMETERS: [&str; 4] = ["r", "w", "durability", "timeout_ms"];

/// One line as it is sent.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Line {
    op: Op,
    bucket: String,
    key: String,
    context: Option<String>,
    value: Option<Text>,
    value_base64: Option<String>,
    content_type: Option<String>,
    meta: Option<Meta>,
    ttl_s: Option<Box<RawValue>>,
    expires_at: Option<String>,
    expiry: Option<String>,
    sliding: Option<bool>,
    idempotency_key: Option<String>,
    change: Option<Box<RawValue>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Op {
    Get,
    Put,
    Delete,
    Change,
    Touch,
}

/// A value as text.
struct Text(String);

/// Metadata in the order in which it was sent, because a map would hide a repeated name. It has at
/// most one entry too many: that is refused, and thousands would not fit into a map of headers.
struct Meta(Vec<(String, String)>);

/// Reads the lines of a batch.
pub(super) struct Parser<'a> {
    pub(super) app: &'a App,
    /// Its quorums are checked for each line, as each bucket has its own number of replicas.
    pub(super) query: &'a Query<'a>,
    pub(super) ring: Arc<RingView>,
    /// The client's own id of the batch.
    pub(super) put_id: Option<PutId>,
    pub(super) deadline: Mono,
}

impl Parser<'_> {
    /// The items of all lines.
    ///
    /// # Errors
    /// 4xx that names the first wrong line.
    pub(super) async fn items(&self, body: &Bytes) -> Result<Vec<Operation>, Problem> {
        let body = without_bom(body).trim_ascii_end();
        if body.is_empty() {
            return Ok(Vec::new());
        }
        let ends = memchr::memchr_iter(b'\n', body).chain([body.len()]);
        let count = ends.clone().count().min(BATCH_ITEMS_MAX);
        let (mut items, mut keys) = (Vec::with_capacity(count), HashMap::with_capacity(count));
        let (mut start, mut parsed) = (0, 0);
        for (end, number) in ends.zip(1..) {
            let line = &body[std::mem::replace(&mut start, end + 1)..end];
            if number > BATCH_ITEMS_MAX {
                let detail = format!("a batch has at most {BATCH_ITEMS_MAX} lines");
                return Err(bad_request(&detail));
            }
            let item = self.item(line, number).map_err(|problem| of_line(number, &problem))?;
            match keys.entry(item.object().clone()) {
                Entry::Vacant(free) => *free.insert(number),
                Entry::Occupied(taken) => {
                    let detail = format!("duplicate key, first used on line {}", taken.get());
                    return Err(of_line(number, &bad_request(&detail)));
                }
            };
            items.push(item);
            parsed += line.len();
            if parsed >= BATCH_PARSED_AT_ONCE {
                parsed = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(items)
    }

    fn item(&self, line: &[u8], number: usize) -> Result<Operation, Problem> {
        let line = parse(line)?;
        if line.change.is_some() != (line.op == Op::Change) {
            return Err(bad_request("'change' is for the op change, which needs it"));
        }
        let object = object(&line)?;
        let props = self.ring.view.bucket(object.bucket());
        refuse_control_characters(&line)?;
        let meta = meta_headers(&line)?;
        let context = line.context.as_deref().map(headers::context_text).transpose()?;
        if line.op == Op::Get {
            refuse_fields_of_puts(&line)?;
            if line.idempotency_key.is_some() {
                return Err(bad_request("'idempotency_key' is only allowed in a write"));
            }
            let options =
                ReadOptions { r: quorum(self.query, "r", props.n)?, ..Default::default() };
            let preferred = context.as_deref().and_then(peek_fastest);
            return Ok(Operation::Get(Get {
                options,
                preferred,
                ..Get::new(object, self.deadline)
            }));
        }
        let (w, durability) =
            (write_quorum(self.query, props.n)?, self.query.parsed("durability")?);
        let name = line.idempotency_key.as_ref().map(parse_put_id).transpose()?;
        let name = name.or_else(|| self.id_of(number));
        let mut write = Write { w, durability, name, context, ..Write::new(object, self.deadline) };
        if line.op == Op::Delete {
            refuse_fields_of_puts(&line)?;
            return Ok(Operation::Write(write, Action::Delete));
        }
        let expiry = self.expiry(&line, &props)?;
        let expires_at = expiry.at(self.app.clock.wall());
        write.session = expiry.hints();
        if line.op == Op::Put {
            let value = Value {
                content_type: line.content_type.as_ref().map(parse_content_type).transpose()?,
                meta: headers::meta(&meta)?,
                kept_expires_at: line.expires_at.as_ref().map(parse_expires_at).transpose()?,
                bytes: self.within_limit(value(line)?)?,
                expires_at,
            };
            return Ok(Operation::Write(write, Action::Put(value)));
        }
        let change = line.change.as_ref().map(|json| Bytes::from(json.get().to_owned()));
        let expiry = line.expiry.filter(|_| line.op == Op::Change);
        refuse_fields_of_puts(&Line { ttl_s: None, sliding: None, expiry, ..line })?;
        let Some(json) = change.map(|json| self.within_limit(json)).transpose()? else {
            return Ok(Operation::Write(write, Action::Touch { expires_at, is_relative: true }));
        };
        check_change(&json)?;
        Ok(Operation::Write(write, Action::Change { json, expires_at, convert: false }))
    }

    /// The expiry of a put, change or touch.
    fn expiry(&self, line: &Line, props: &BucketProps) -> Result<WriteExpiry, Problem> {
        let least = u64::from(line.op != Op::Touch);
        let ttl_s = line.ttl_s.as_ref().map(|it| ttl::of_write(it.get().trim_matches('"'), least));
        let given = GivenExpiry {
            ttl_s: ttl_s.transpose().map_err(|why| bad_request(&format!("'ttl_s': {why}")))?,
            exact: line.expiry.as_deref(),
            is_sliding: line.sliding.unwrap_or(false),
        };
        if line.op == Op::Touch {
            return given.for_touch(props, self.ring.view.cluster_version());
        }
        given.for_value(props)
    }

    fn within_limit(&self, value: Bytes) -> Result<Bytes, Problem> {
        let bytes_max = self.app.config.limits.value_bytes;
        if value.len() > bytes_max {
            let detail = format!("the value has more than {bytes_max} bytes");
            return Err(Problem::new(ErrorCode::PayloadTooLarge, detail));
        }
        Ok(value)
    }

    /// The id of a write in a named batch. It is the same if the body is sent again with the same
    /// `Idempotency-Key`.
    fn id_of(&self, line: usize) -> Option<PutId> {
        let batch = self.put_id?;
        let mut hash = Sha256::new();
        hash.update(b"atoll batch line v1\0");
        hash.update(batch.0.to_be_bytes());
        hash.update((line as u64).to_be_bytes());
        let digest: [u8; 32] = hash.finalize().into();
        Some(PutId(digest.iter().take(16).fold(0, |bits, byte| (bits << 8) | u128::from(*byte))))
    }
}

fn parse(line: &[u8]) -> Result<Line, Problem> {
    // Files that were joined have marks in the middle.
    let line = without_bom(line);
    match line.trim_ascii_start().first() {
        None => return Err(bad_request("it is blank: send one JSON object a line")),
        // The JSON library would take an array with the fields in order.
        Some(b'[') => return Err(bad_request("expected an object, not an array")),
        Some(_) => {}
    }
    serde_json::from_slice(line).map_err(|_| {
        // This reads the line again, and says what is wrong with it.
        let problem = parse_strict::<Line>(line).err();
        let (code, detail) = problem.map_or((ErrorCode::BadJson, String::new()), |problem| {
            // The line is one of many, so the number that the parser gives it would confuse.
            (problem.code(), problem.detail().replace("(line 1 column", "(column"))
        });
        if detail.contains("trailing characters") {
            return bad_json(
                "unexpected data after the object; with curl, --data-binary keeps line ends",
            );
        }
        if detail.starts_with("EOF") {
            return bad_json("the JSON object does not end in this line");
        }
        let code = if code == ErrorCode::BadJson { code } else { ErrorCode::BadRequest };
        Problem::new(code, detail)
    })
}

/// The key is written as in a path, so that listed keys can be used as they are.
fn object(line: &Line) -> Result<ObjectKey, Problem> {
    let key = decode_key(&line.key).map_err(|_| {
        let detail = "'key': encode a literal '%' as %25, as in a path";
        Problem::new(ErrorCode::BadPercentEncoding, detail)
    })?;
    path::named(&line.bucket, key)
}

/// Refuses text that a single request could not send in the corresponding header.
fn refuse_control_characters(line: &Line) -> Result<(), Problem> {
    let fields = [
        ("context", &line.context),
        ("content_type", &line.content_type),
        ("expires_at", &line.expires_at),
        ("idempotency_key", &line.idempotency_key),
    ];
    let has_control = |text: &str| text.bytes().any(|b| b.is_ascii_control() && b != b'\t');
    let wrong = fields.iter().find(|(_, text)| text.as_deref().is_some_and(has_control));
    wrong.map_or(Ok(()), |(name, _)| Err(not_visible(name)))
}

fn not_visible(name: &str) -> Problem {
    bad_header(name, "visible ASCII expected")
}

/// Metadata must be valid as headers, because a get returns it in headers.
fn meta_headers(line: &Line) -> Result<HeaderMap, Problem> {
    let mut head = HeaderMap::new();
    for (name, text) in line.meta.iter().flat_map(|Meta(entries)| entries) {
        let header = HeaderName::try_from(format!("{META_PREFIX}{name}"));
        let header = header.map_err(|_| bad_header(name, "is no name for metadata"))?;
        let value = HeaderValue::from_str(text).map_err(|_| not_visible(name))?;
        if head.insert(header, value).is_some() {
            return Err(bad_header(name, "is given twice"));
        }
    }
    Ok(head)
}

fn value(line: Line) -> Result<Bytes, Problem> {
    match (line.value, line.value_base64) {
        (Some(Text(text)), None) => Ok(Bytes::from(text)),
        (None, Some(text)) => STANDARD
            .decode(text)
            .map(Bytes::from)
            .map_err(|error| bad_request(&format!("'value_base64': {error}"))),
        _ => Err(bad_request("a put needs 'value' or 'value_base64', and not both")),
    }
}

/// A field that has no effect would mislead.
fn refuse_fields_of_puts(line: &Line) -> Result<(), Problem> {
    let given = [
        ("value", line.value.is_some()),
        ("value_base64", line.value_base64.is_some()),
        ("content_type", line.content_type.is_some()),
        ("meta", line.meta.is_some()),
        ("ttl_s", line.ttl_s.is_some()),
        ("expires_at", line.expires_at.is_some()),
        ("expiry", line.expiry.is_some()),
        ("sliding", line.sliding.is_some()),
    ];
    match given.into_iter().find(|(_, is_given)| *is_given) {
        Some((name, _)) => Err(bad_request(&format!("'{name}' is only allowed in a put"))),
        None => Ok(()),
    }
}

/// The refusal of the batch for a problem in one line.
fn of_line(number: usize, problem: &Problem) -> Problem {
    let detail = problem.detail();
    let detail = detail.strip_prefix("header ").unwrap_or(detail);
    Problem::new(problem.code(), format!("line {number}: {detail}"))
}

fn bad_request(detail: &str) -> Problem {
    Problem::new(ErrorCode::BadRequest, detail)
}

fn bad_json(detail: &str) -> Problem {
    Problem::new(ErrorCode::BadJson, detail)
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl Visitor<'_> for Reader {
            type Value = Text;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the value as a string, even if it is JSON")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.to_owned()))
            }

            fn visit_string<E: de::Error>(self, text: String) -> Result<Text, E> {
                Ok(Text(text))
            }
        }

        deserializer.deserialize_string(Reader)
    }
}

impl<'de> Deserialize<'de> for Meta {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = Meta;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object of strings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Meta, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    if entries.len() <= META_ENTRIES_MAX {
                        entries.push(entry);
                    }
                }
                Ok(Meta(entries))
            }
        }

        deserializer.deserialize_map(Reader)
    }
}

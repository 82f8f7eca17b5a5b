//! Reads the keys of a page of a feed or a listing, and writes an entry for each: the result of a get in
//! a batch, with its key.
//!
//! Invariants: each read is admitted and counted as a single request. A page has whole objects, and at
//! least one. It ends before the first key that fails, or for which time, size or memory do not suffice.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::VALUE_BYTES_MAX;
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::coordinate::{ReadOptions, VersionsView};
use futures_util::future::join_all;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;
use service_kit::auth::api_keys::Admitted;
use service_kit::http::admission::Slot;
use service_kit::http::body::ByteReservation;
use service_kit::http::error::{ErrorCode, Problem};

use super::batch::answer;
use super::call::Call;
use crate::answer::Coordinated;
use crate::answer::siblings::{to_json, with_status};
use crate::limits::{LIST_READS_MAX, PAGE_BYTES_MAX};
use crate::listing::read_key;
use crate::operations::{Get, Origin};
use crate::refused::Refused;

/// Judges a read. A key for which it returns `None` is left out, and an error ends the page.
pub(super) type Filter<'a> =
    &'a (dyn Fn(Result<Coordinated, Refused>) -> Result<Option<Coordinated>, Refused> + Sync);

/// The entries of a page, one in each line.
#[derive(Default)]
pub(super) struct Entries {
    /// For each of the keys that the page has passed, whether it has an entry.
    pub(super) passed: Vec<bool>,
    text: Vec<u8>,
    memory: Vec<Arc<ByteReservation>>,
}

/// A line, which is empty for a key that is left out, and its memory.
type Entry = (Vec<u8>, Option<Arc<ByteReservation>>);

#[derive(Serialize)]
struct Absent<'a> {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<&'a str>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    expired: bool,
}

pub(super) struct Reader<'a> {
    pub(super) call: &'a Call<'a>,
    pub(super) options: ReadOptions,
    pub(super) filter: Filter<'a>,
    /// The beginning of the page, and its time.
    pub(super) began: Mono,
    pub(super) timeout: Duration,
}

impl Reader<'_> {
    /// Reads a page from the beginning of `objects`. Fails only if the first one does.
    pub(super) async fn read(&self, objects: &[ObjectKey]) -> Result<Entries, Refused> {
        let (mut page, mut largest) = (Entries::default(), None);
        while page.passed.len() < objects.len() {
            // Clients hedge at half of their timeout.
            let done = page.passed.len();
            if done > 0 && self.call.app.clock.mono().since(self.began) > self.timeout / 3 {
                break;
            }
            let room = PAGE_BYTES_MAX.saturating_sub(page.text.len());
            let fitting = (room / largest.unwrap_or(VALUE_BYTES_MAX)).min(LIST_READS_MAX);
            if done > 0 && fitting == 0 {
                break;
            }
            let further = 1..fitting.min(objects.len() - done);
            let slots: Vec<_> = further.map_while(|_| self.take_slots()).collect();
            let reads = (done..=done + slots.len()).map(|at| self.entry(&objects[at], at == 0));
            for entry in join_all(reads).await {
                let is_first = page.passed.is_empty();
                match entry {
                    Ok((line, memory))
                        if is_first || page.text.len() + line.len() <= PAGE_BYTES_MAX =>
                    {
                        largest = largest.max(Some(line.len().max(1)));
                        page.passed.push(!line.is_empty());
                        page.text.extend(line);
                        page.memory.extend(memory);
                    }
                    Err(refused) if is_first => return Err(refused),
                    _ => return Ok(page),
                }
            }
        }
        Ok(page)
    }

    /// The slots for one more read at once, in the router and in the API key.
    fn take_slots(&self) -> Option<(Slot, Option<Admitted>)> {
        let app = self.call.app;
        let of_key = match app.keys.as_ref().zip(self.call.principal()) {
            Some((keys, who)) => Some(keys.slot(who)?),
            None => None,
        };
        Some((app.admission.requests.take_free()?, of_key))
    }

    async fn entry(&self, object: &ObjectKey, is_first: bool) -> Result<Entry, Refused> {
        let app = self.call.app;
        if !is_first {
            self.call.count_item()?;
        }
        // A page that ends at a slow key must still arrive in time.
        let deadline = self.began.plus(if is_first { self.timeout } else { self.timeout * 3 / 4 });
        let get = Get { options: self.options, ..Get::new(object.clone(), deadline) };
        let origin = Origin { started: app.clock.mono(), ..self.call.origin() };
        let Some(found) = (self.filter)(read_key(app, &get, origin).await)? else {
            return Ok(Entry::default());
        };
        let line = line(object, &found)?;
        match app.responses.for_entry(line.len()) {
            Some(memory) => Ok((line, Some(Arc::new(memory)))),
            None if is_first => Ok((line, found.memory)),
            None => Err(Problem::new(ErrorCode::Overloaded, "no memory for a longer page").into()),
        }
    }
}

fn line(object: &ObjectKey, found: &Coordinated) -> Result<Vec<u8>, Problem> {
    let VersionsView { context, expired, siblings, .. } = &found.versions;
    let mut line = if siblings.is_empty() {
        let (status, context) = (StatusCode::NOT_FOUND.as_u16(), context.as_deref());
        [to_json(&Absent { status, context, expired: *expired })?, vec![b'\n']].concat()
    } else {
        answer::read(found)?
    };
    // The text of a key has no character that JSON escapes.
    line.splice(1..1, format!("\"key\":\"{}\",", object.key_text()).into_bytes());
    Ok(line)
}

impl AsRef<[u8]> for Entries {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

impl Entries {
    /// The lines. They keep their memory reserved.
    pub(super) fn into_lines(self) -> Bytes {
        Bytes::from_owner(self)
    }

    /// A JSON response with the entries as the array `name`, and then the fields of `rest`.
    pub(super) fn respond(
        mut self,
        name: &str,
        rest: &impl Serialize,
    ) -> Result<Response, Problem> {
        self.text.pop();
        self.text.iter_mut().for_each(|byte| *byte = if *byte == b'\n' { b',' } else { *byte });
        let rest = to_json(rest)?;
        self.text = [b"{\"", name.as_bytes(), b"\":[", &self.text, b"],", &rest[1..]].concat();
        let mut head = HeaderMap::new();
        head.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        head.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        Ok(with_status(StatusCode::OK, head, Bytes::from_owner(self)))
    }
}

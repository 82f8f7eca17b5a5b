//! Read, merge, write: the loop that every application of an eventually consistent store needs,
//! once and tested.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use serde::de::IgnoredAny;

use crate::error::{Error, Outcome};
use crate::kv::bucket::Bucket;
use crate::kv::finite;
use crate::kv::get::GetResult;
use crate::kv::put::{Put, PutResult};
use crate::kv::version::{Siblings, Version};
use crate::limits::{UPDATE_RESENDS_MAX, UPDATE_ROUNDS_MAX};

const JSON: &str = "application/json";

/// The result of a merge function: the write that it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// This value, in place of all versions it was shown.
    Put {
        /// The bytes.
        value: Bytes,
        /// Their content type. If absent, that of the newest version is kept.
        content_type: Option<String>,
    },
    /// The deletion of the versions it was shown. If there were none, nothing is written.
    Delete,
    /// Nothing: leave it as it is.
    Keep,
}

impl Update {
    /// Writes raw bytes.
    #[must_use]
    pub fn put(value: impl Into<Bytes>) -> Self {
        Self::Put { value: value.into(), content_type: None }
    }

    /// Writes `value` as JSON.
    ///
    /// Fails with [`Error::Merge`] if JSON cannot store it, for example a NaN or an infinity.
    pub fn json(value: &impl Serialize) -> Result<Self, Error> {
        let value = finite::check(value)
            .and_then(|()| serde_json::to_vec(value))
            .map_err(|error| Error::Merge(format!("cannot be written as JSON: {error}")))?;
        Ok(Self::Put { value: value.into(), content_type: Some(JSON.to_owned()) })
    }
}

/// Variants of the loop.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct UpdateOptions {
    /// True if the write is conditional on the versions that were read.
    pub(crate) exclusive: bool,
    /// Time to live of the result. By default it keeps the expiry of the versions that were read.
    pub(crate) ttl: Option<Duration>,
}

/// Runs the loop behind [`Bucket::update`].
pub(crate) async fn update<F>(
    bucket: &Bucket,
    key: &[u8],
    options: UpdateOptions,
    mut merge: F,
) -> Result<PutResult, Error>
where
    F: FnMut(&Siblings) -> Result<Update, Error>,
{
    let mut round = 0;
    let mut resends = 0;
    let mut context_of_value = None;
    // The last attempt that a concurrent write has refused, with the versions that it was merged from.
    let mut refused: Option<(Siblings, Update, Error)> = None;
    loop {
        let mut read = bucket.get(key).await?;
        if !read.versions.is_empty() {
            context_of_value.clone_from(&read.context);
        } else if context_of_value.is_some() {
            // A write that has seen the delete would undo a logout. This one gets `key_deleted`.
            read.context.clone_from(&context_of_value);
        }
        let update = match refused.take() {
            // A touch changes the ETag, but not the result of the merge.
            Some((before, update, _))
                if resends < UPDATE_RESENDS_MAX && is_only_touched(&before, &read.versions) =>
            {
                resends += 1;
                update
            }
            Some((_, _, last)) if round >= UPDATE_ROUNDS_MAX => {
                return Err(Error::Contention { rounds: round, last: Box::new(last) });
            }
            _ => {
                round += 1;
                check_plain(&read.versions)?;
                merge(&read.versions)?
            }
        };
        let Some(put) = write_of(update.clone(), bucket, key, &read, options) else {
            return Ok(unchanged(read));
        };
        match put.await {
            // After an unknown outcome, another round could apply `merge` twice.
            Err(error) if is_conflict(&error) && error.outcome() == Outcome::NotApplied => {
                tracing::debug!(round, %error, "update hit a concurrent write; retrying");
                if resends == 0 {
                    bucket.client().pause(round - 1).await;
                }
                refused = Some((read.versions, update, error));
            }
            done => return done,
        }
    }
}

/// Refuses a CRDT, which a put would turn into a plain value.
fn check_plain(versions: &Siblings) -> Result<(), Error> {
    match (0..versions.len()).find_map(|index| versions.kind(index)) {
        Some(kind) => {
            Err(Error::Merge(format!("the object is a {kind}: use `change`, not `update`")))
        }
        None => Ok(()),
    }
}

/// True if there is a value, and its content, type and metadata are as `before`.
fn is_only_touched(before: &Siblings, now: &Siblings) -> bool {
    let is_same = |(a, b): (&Version, &Version)| {
        (&a.value, &a.content_type, &a.meta) == (&b.value, &b.content_type, &b.meta)
    };
    !now.is_empty()
        && before.len() == now.len()
        && check_plain(now).is_ok()
        && before.iter().zip(now.iter()).all(is_same)
}

/// The write that `update` asks for after `read`, if any.
fn write_of(
    update: Update,
    bucket: &Bucket,
    key: &[u8],
    read: &GetResult,
    options: UpdateOptions,
) -> Option<Put> {
    let put = match update {
        Update::Keep => return None,
        Update::Delete if read.versions.is_empty() => return None,
        Update::Put { value, content_type } => {
            let content_type = content_type_after(&read.versions, &value, content_type);
            let put = replacing(&read.versions, bucket.put(key, value));
            let put = content_type.into_iter().fold(put, Put::content_type);
            if let Some(ttl) = options.ttl { put.ttl(ttl) } else { put }
        }
        Update::Delete => bucket.delete(key),
    };
    let is_conditional = options.exclusive || read.versions.is_lww;
    Some(if is_conditional { put.if_unchanged(read) } else { put.based_on(read) })
}

fn newest(versions: &Siblings) -> Option<&Version> {
    versions.iter().max_by_key(|version| version.last_modified)
}

/// Gives `put` the expiry of the `versions`, and the metadata of the newest.
fn replacing(versions: &Siblings, put: Put) -> Put {
    let meta = newest(versions).into_iter().flat_map(|version| &version.meta);
    meta.fold(put.keep_expiry(versions), |put, (name, value)| put.meta(name, value))
}

/// The type of a `value` that replaces `versions`: the `given` one, or else that of the newest. Only JSON
/// keeps a JSON type.
fn content_type_after(versions: &Siblings, value: &[u8], given: Option<String>) -> Option<String> {
    let kept = newest(versions).and_then(|version| version.content_type.clone());
    let was_json = kept.as_deref().is_some_and(is_json);
    match given {
        Some(given) if given != JSON || !was_json => Some(given),
        Some(_) => kept.map(|name| with_utf8(&name)),
        None if was_json && serde_json::from_slice::<IgnoredAny>(value).is_err() => None,
        None => kept,
    }
}

/// `content_type` with UTF-8 in the place of any other charset.
fn with_utf8(content_type: &str) -> String {
    let parts = content_type.split(';').map(|part| match part.split_once('=') {
        Some((name, value))
            if name.trim().eq_ignore_ascii_case("charset")
                && !value.trim().trim_matches('"').eq_ignore_ascii_case("utf-8") =>
        {
            format!("{name}=utf-8")
        }
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join(";")
}

/// True for JSON's own type and those that refine it, such as `application/ld+json`.
fn is_json(content_type: &str) -> bool {
    let name = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    name == JSON || name.ends_with("+json")
}

/// The result of an update that writes nothing.
fn unchanged(read: GetResult) -> PutResult {
    PutResult {
        context: read.context,
        etag: read.etag,
        siblings: Some(read.versions.len()),
        put_id: None,
        evidence: read.evidence,
    }
}

/// True if a fresh read and merge can help: the condition failed, or the key has so many siblings
/// that only a put which has seen them all is taken.
fn is_conflict(error: &Error) -> bool {
    matches!(error.code(), Some("precondition_failed" | "too_many_siblings" | "conflict"))
}

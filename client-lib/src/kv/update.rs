//! Read, merge, write: the loop that every application of an eventually consistent store needs,
//! once and tested.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use crate::error::{Error, Outcome};
use crate::kv::bucket::Bucket;
use crate::kv::finite;
use crate::kv::get::GetResult;
use crate::kv::put::{Put, PutResult};
use crate::kv::version::Siblings;
use crate::limits::UPDATE_ROUNDS_MAX;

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
    let mut context_of_value = None;
    loop {
        round += 1;
        let mut read = bucket.get(key).await?;
        if !read.versions.is_empty() {
            context_of_value.clone_from(&read.context);
        } else if context_of_value.is_some() {
            // A write that has seen the delete would undo a logout. This one gets `key_deleted`.
            read.context.clone_from(&context_of_value);
        }
        if let Some(kind) = (0..read.versions.len()).find_map(|index| read.versions.kind(index)) {
            // A put would turn it into a plain value.
            return Err(Error::Merge(format!(
                "the object is a {kind}: use `change`, not `update`"
            )));
        }
        let put = match merge(&read.versions)? {
            Update::Keep => return Ok(unchanged(read)),
            Update::Delete if read.versions.is_empty() => return Ok(unchanged(read)),
            Update::Put { value, content_type } => {
                let put = replacing(&read.versions, bucket.put(key, value), content_type);
                if let Some(ttl) = options.ttl { put.ttl(ttl) } else { put }
            }
            Update::Delete => bucket.delete(key),
        };
        let is_conditional = options.exclusive || read.versions.is_lww;
        let put = if is_conditional { put.if_unchanged(&read) } else { put.based_on(&read) };
        match put.await {
            // After an unknown outcome, another round could apply `merge` twice.
            Err(error) if is_conflict(&error) && error.outcome() == Outcome::NotApplied => {
                if round >= UPDATE_ROUNDS_MAX {
                    return Err(Error::Contention { rounds: round, last: Box::new(error) });
                }
                tracing::debug!(round, %error, "update hit a concurrent write; retrying");
                bucket.client().pause(round - 1).await;
            }
            done => return done,
        }
    }
}

/// Gives `put` the expiry of the `versions`, and the metadata and content type of the newest.
fn replacing(versions: &Siblings, put: Put, content_type: Option<String>) -> Put {
    let newest = versions.iter().max_by_key(|version| version.last_modified);
    let meta = newest.into_iter().flat_map(|version| &version.meta);
    let put = meta.fold(put.keep_expiry(versions), |put, (name, value)| put.meta(name, value));
    let kept = newest.and_then(|version| version.content_type.clone());
    let content_type = match content_type {
        Some(given) if given != JSON || !kept.as_deref().is_some_and(is_json) => Some(given),
        _ => kept,
    };
    if let Some(name) = content_type { put.content_type(name) } else { put }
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

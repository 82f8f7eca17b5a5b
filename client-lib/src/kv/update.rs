//! Read, merge, write: the loop that every application of an eventually consistent store needs,
//! once and tested.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use crate::error::{Error, Outcome};
use crate::kv::bucket::Bucket;
use crate::kv::get::GetResult;
use crate::kv::put::PutResult;
use crate::kv::version::Siblings;
use crate::limits::UPDATE_ROUNDS_MAX;

/// The result of a merge function: the write that it asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// This value, in place of all versions it was shown.
    Put {
        /// The bytes.
        value: Bytes,
        /// Their content type. If absent, none is stored.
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

    /// Writes `value` as JSON. A NaN or an infinity becomes `null`, which cannot be read back as a
    /// number, so check [`f64::is_finite`] first.
    ///
    /// Fails with [`Error::Merge`] if it cannot be written as JSON.
    pub fn json(value: &impl Serialize) -> Result<Self, Error> {
        let value = serde_json::to_vec(value)
            .map_err(|error| Error::Merge(format!("cannot be written as JSON: {error}")))?;
        Ok(Self::Put { value: value.into(), content_type: Some("application/json".to_owned()) })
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
    loop {
        round += 1;
        let read = bucket.get(key).await?;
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
                let put = bucket.put(key, value).keep_expiry(&read.versions);
                let put = if let Some(ttl) = options.ttl { put.ttl(ttl) } else { put };
                if let Some(name) = content_type { put.content_type(name) } else { put }
            }
            Update::Delete => bucket.delete(key),
        };
        let put = if options.exclusive { put.if_unchanged(&read) } else { put.based_on(&read) };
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

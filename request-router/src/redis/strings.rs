//! Reads and writes of strings.

use bytes::Bytes;
use dynamo_core::time::WallMs;
use service_kit::auth::scope::Scope;
use service_kit::http::error::ErrorCode;

use super::failure::Failure;
use super::reply::Reply;
use super::run::{Found, Run};
use crate::limits::REDIS_RACES_MAX;
use crate::operations::{Action, Value};

impl Run<'_> {
    /// The value of a key; empty if it has none.
    pub(super) async fn string(&self, key: &Bytes) -> Result<Bytes, Failure> {
        self.find(key, true).await?.map_or(Ok(Bytes::new()), Found::into_string)
    }

    /// The write for a `SET`: a delete if its expiry has passed.
    pub(super) fn action_of_set(
        &self,
        value: &Bytes,
        at: Option<WallMs>,
    ) -> Result<Action, Failure> {
        let most = self.app().config.limits.value_bytes;
        if value.len() > most {
            return Err(Failure::unsupported(format_args!("a value has at most {most} bytes")));
        }
        if self.is_past(at)? {
            self.permit(&[Scope::Delete])?;
            return Ok(Action::Delete);
        }
        Ok(Action::Put(Value { bytes: value.clone(), expires_at: at, ..Value::default() }))
    }

    pub(super) async fn set(
        &self,
        key: &Bytes,
        value: &Bytes,
        at: Option<WallMs>,
    ) -> Result<(), Failure> {
        match self.action_of_set(value, at)? {
            Action::Put(value) => self.replace(key, value).await,
            delete => self.apply(key, delete).await,
        }
    }

    /// `SET XX`. The put has the context of the read, so it loses against a delete that the read
    /// has not seen.
    pub(super) async fn set_existing(
        &self,
        key: &Bytes,
        value: &Bytes,
        at: Option<WallMs>,
    ) -> Result<Reply, Failure> {
        let action = self.action_of_set(value, at)?;
        let bucket = &self.job.database.bucket;
        if !self.app().ring()?.view.delete_wins(bucket) {
            return Err(Failure::unsupported(format_args!(
                "SET XX could undo a DEL in this bucket; run: atoll bucket set {bucket} --delete-wins"
            )));
        }
        let Some(found) = self.find(key, false).await? else { return Ok(Reply::Nil) };
        let context = found.context.filter(|_| matches!(action, Action::Put(_)));
        let written = self.write_unless_deleted(key, action, context, false).await?;
        Ok(written.map_or(Reply::Nil, |_| Reply::OK))
    }

    /// Stores a value in place of any other. Only a put with a context replaces a CRDT.
    pub(super) async fn replace(&self, key: &Bytes, value: Value) -> Result<(), Failure> {
        let (put, mut context) = (Action::Put(value), None);
        for _ in 1..REDIS_RACES_MAX {
            match self.write(key, put.clone(), None, false).await? {
                Err(problem) if problem.code() == ErrorCode::WrongType => {}
                written => return Ok(written.map(drop)?),
            }
            // The CRDT may have been deleted since, and another may come.
            context = self.read(key, false).await?.and_then(|found| found.context);
            if context.is_some() {
                break;
            }
        }
        self.write_unless_deleted(key, put, context, false).await.map(drop)
    }
}

/// The reply to `GETRANGE`. It is a copy, so that a short reply keeps no long value in memory.
pub(super) fn range(value: &[u8], first: i64, last: i64) -> Bytes {
    if last < first && first < 0 {
        return Bytes::new();
    }
    let index = |offset: i64| {
        let distance = usize::try_from(offset.unsigned_abs()).unwrap_or(usize::MAX);
        if offset < 0 { value.len().saturating_sub(distance) } else { distance }
    };
    let end = index(last).saturating_add(1).min(value.len());
    Bytes::copy_from_slice(value.get(index(first)..end).unwrap_or_default())
}

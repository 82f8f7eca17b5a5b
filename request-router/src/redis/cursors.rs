//! The cursors of `SCAN`. Clients parse a cursor as a number, and a key does not fit into one. So a
//! cursor names a short-lived object with the last key of its page, which every router can read.
//!
//! Invariant: a key of a region-local database is stored only while these objects are region-local too.

use std::collections::VecDeque;

use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::params::{Quorum, Regions};
use dynamo_core::versions::messages::coordinate::ReadOptions;
use http::Method;
use parking_lot::Mutex;
use serde_json::json;
use service_kit::audit::Event;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::rng::OsEntropy;
use tokio::time::timeout;

use super::failure::Failure;
use super::run::Run;
use crate::agent::AgentRequest;
use crate::limits::{REDIS_CURSOR_TTL, REDIS_CURSORS_MAX};
use crate::operations::{Action, Get, Value, Write};
use crate::request::path::BUCKETS_PREFIX;
use crate::ring_view::RingView;

/// Not the bucket of the database: its listings would show the cursors.
const BUCKET: &str = "atoll.scan-cursors";

/// The cursors that this router has issued, oldest first.
#[derive(Debug, Default)]
pub(super) struct Cursors(Mutex<VecDeque<(u64, Bucket, Bytes)>>);

impl Cursors {
    /// The number is random, so that another router does not take it for one of its own. It is
    /// exact as a number of JavaScript.
    fn keep(&self, bucket: &Bucket, last: &[u8]) -> u64 {
        let (mut all, cursor) = (self.0.lock(), 1 + OsEntropy.below((1 << 53) - 1));
        if all.len() == REDIS_CURSORS_MAX {
            all.pop_front();
        }
        all.push_back((cursor, bucket.clone(), Bytes::copy_from_slice(last)));
        cursor
    }

    fn find(&self, cursor: u64, bucket: &Bucket) -> Option<Bytes> {
        let all = self.0.lock();
        let found = all.iter().rev().find(|(number, of, _)| *number == cursor && of == bucket);
        found.map(|(.., last)| last.clone())
    }
}

impl Run<'_> {
    fn cursor_object(&self, cursor: u64) -> Result<ObjectKey, Failure> {
        let key = Bytes::from(format!("{}/{cursor}", self.job.database.bucket));
        BUCKET.parse().and_then(|bucket| ObjectKey::new(bucket, key)).map_err(Failure::refused)
    }

    /// A new cursor for the keys after `last`.
    pub(super) async fn save_cursor(&self, last: Bytes) -> Result<u64, Failure> {
        let (app, origin) = (self.app(), self.origin());
        let cursor = self.redis.cursors.keep(&self.job.database.bucket, &last);
        let object = self.cursor_object(cursor)?;
        let write = Write {
            w: Some(Quorum::Quorum.into()),
            ..Write::new(object.clone(), origin.started.plus(self.timeout()))
        };
        let expires_at = Some(app.clock.wall().plus(REDIS_CURSOR_TTL));
        let put = Action::Put(Value { bytes: last, expires_at, ..Value::default() });
        let stored = async {
            self.keep_in_region(object.bucket()).await?;
            app.write(&write, put, origin).await.map_err(|refused| self.problem(refused))
        };
        // The scan can still continue at this router: with full disks it finds what to delete.
        if let Err(problem) = stored.await {
            tracing::warn!(error = problem.detail(), "other routers may not find a SCAN cursor");
        }
        Ok(cursor)
    }

    /// Makes the bucket of the `cursors` region-local, if the database is.
    async fn keep_in_region(&self, cursors: &Bucket) -> Result<(), Problem> {
        let app = self.app();
        let is_safe = |ring: &RingView| {
            ring.view.class(cursors).is_local()
                || !ring.view.class(&self.job.database.bucket).is_local()
        };
        if is_safe(&*app.ring()?) {
            return Ok(());
        }
        let path = format!("{BUCKETS_PREFIX}{cursors}/regions");
        let body = json!({ "regions": Regions::None }).to_string().into();
        let ask = AgentRequest { method: Method::PUT, path: &path, body, if_match: None, id: None };
        app.call_agent(ask).await.map_err(|refused| self.problem(refused))?;
        app.audit.note(Event {
            principal: self.origin().api_key.map(ToString::to_string).unwrap_or_default(),
            source: self.job.source.to_string(),
            action: format!("PUT {path}"),
            outcome: "asked for by a SCAN of a region-local database".to_owned(),
            ..Event::default()
        });
        let mut rings = app.watch.subscribe();
        let in_force = rings.wait_for(|ring| ring.as_deref().is_some_and(is_safe));
        if matches!(timeout(self.timeout(), in_force).await, Ok(Ok(_))) {
            return Ok(());
        }
        Err(Problem::new(ErrorCode::NotReady, format!("{cursors} is not region-local yet")))
    }

    /// The last key of the page that returned `cursor`.
    pub(super) async fn load_cursor(&self, cursor: u64) -> Result<Bytes, Failure> {
        if let Some(last) = self.redis.cursors.find(cursor, &self.job.database.bucket) {
            return Ok(last);
        }
        let origin = self.origin();
        let get = Get {
            options: ReadOptions {
                r: Some(Quorum::Quorum),
                notfound_ok: Some(false),
                ..Default::default()
            },
            ..Get::new(self.cursor_object(cursor)?, origin.started.plus(self.timeout()))
        };
        let found = self.app().get(&get, origin).await.map_err(|e| self.read_failure(e))?;
        found.values.into_iter().next().ok_or_else(|| {
            Failure::unsupported("invalid cursor: it is unknown or has expired; begin again with 0")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_belong_to_a_bucket_and_the_oldest_is_forgotten() {
        let (cursors, [one, other]) = (Cursors::default(), ["a", "b"].map(|b| b.parse().unwrap()));
        let first = cursors.keep(&one, b"k");
        assert_eq!(cursors.find(first, &one).unwrap(), "k");
        assert_eq!(cursors.find(first, &other), None);
        for _ in 0..REDIS_CURSORS_MAX {
            assert!((1..1 << 53).contains(&cursors.keep(&one, b"l")));
        }
        assert_eq!(cursors.find(first, &one), None);
    }
}

//! Following the change feed of a bucket.

use std::time::Duration;

use dynamo_core::key::{Bucket as BucketName, NameError};
use http::Method;
use serde::Deserialize;
use tokio::time::{Instant, sleep_until};

use crate::client::Client;
use crate::cluster::parse;
use crate::error::Error;
use crate::kv::entry::Entry;
use crate::kv::query::{Escaped, Query};
use crate::limits::FEED_PAUSE;
use crate::transport::exchange::{DeadlineHeader, Kind, Pace, Request};

/// The latest states of keys that were written, were deleted or have expired.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct FeedPage {
    /// Each key at most once. A state may come again in a later page.
    pub changes: Vec<Entry>,
    /// Save it after handling the changes, also if there are none. An old one expires.
    pub cursor: String,
    /// False once the consumer has caught up.
    pub more: bool,
    /// Seconds by which the cursor is behind.
    pub lag_s: u64,
}

/// The change feed of a bucket. Set options, then take its pages with [`Feed::next`].
#[derive(Debug)]
#[must_use = "a feed does nothing until it is asked for a page"]
pub struct Feed {
    client: Client,
    bucket: Result<BucketName, NameError>,
    cursor: String,
    shard: Option<String>,
    page_size: Option<usize>,
    timeout: Option<Duration>,
    /// The time of the next poll.
    due: Instant,
    has_reached_router: bool,
}

impl Feed {
    pub(crate) fn new(client: Client, bucket: Result<BucketName, NameError>) -> Self {
        Self {
            client,
            bucket,
            cursor: String::new(),
            shard: None,
            page_size: None,
            timeout: None,
            due: Instant::now(),
            has_reached_router: false,
        }
    }

    /// Continues after the page with this cursor. Without one, it starts with all existing keys.
    pub fn cursor(mut self, cursor: impl Into<String>) -> Self {
        self.cursor = cursor.into();
        self
    }

    /// Only a part of the keys: `2/8` is the second of eight. Each part has its own cursor.
    pub fn shard(mut self, shard: impl Into<String>) -> Self {
        self.shard = Some(shard.into());
        self
    }

    /// Most changes in a page: 1 to 1,000, which is the default.
    pub fn page_size(mut self, changes: usize) -> Self {
        self.page_size = Some(changes);
        self
    }

    /// Time for one poll. The default is the client's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The next page. Once it has caught up, there is one a second, which may be empty. It may be
    /// dropped at any time without losing a change.
    ///
    /// # Errors
    /// After `cursor_expired`, start again with an empty copy. Once a router has responded, transient
    /// failures are retried indefinitely, and logged as `tracing` warnings.
    pub async fn next(&mut self) -> Result<FeedPage, Error> {
        loop {
            match self.try_next().await {
                Err(error) if error.retryable() && self.has_reached_router => {
                    self.client.warnings().report("feed", self.bucket()?, &error);
                }
                result => return result,
            }
        }
    }

    /// As [`Self::next`], but it also returns transient failures. The next call tries again.
    pub async fn try_next(&mut self) -> Result<FeedPage, Error> {
        let mut request = self.request()?;
        let timeout = self.client.timeout_or(self.timeout)?;
        sleep_until(self.due).await;
        let span = self.client.start_span("feed", Some(self.bucket()?));
        request.trace = span.trace();
        let poll = self.client.call(&request, timeout, |answer| parse(answer, Kind::Read));
        let result: Result<FeedPage, Error> = span.end(poll.await);
        let pause = match &result {
            Ok(page) => {
                self.cursor.clone_from(&page.cursor);
                if page.more { Duration::ZERO } else { FEED_PAUSE }
            }
            Err(error) => error.retry_after().max(FEED_PAUSE),
        };
        self.has_reached_router |= result.as_ref().err().is_none_or(|it| it.problem().is_some());
        self.due = Instant::now() + pause;
        result
    }

    fn bucket(&self) -> Result<&BucketName, NameError> {
        self.bucket.as_ref().map_err(|error| *error)
    }

    fn request(&self) -> Result<Request, Error> {
        let mut query = Query::default();
        query.add("cursor", Some(Escaped(self.cursor.as_bytes())));
        query.add("shard", self.shard.as_ref().map(|shard| Escaped(shard.as_bytes())));
        query.add("limit", self.page_size);
        let bucket = self.bucket()?;
        let request =
            Request::new(Method::GET, query.behind(format!("/v1/feeds/{bucket}")), Kind::Read);
        Ok(Request { deadline: DeadlineHeader::Client, pace: Pace::Batch, ..request })
    }
}

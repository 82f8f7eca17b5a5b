//! Listing the keys of a bucket, page by page.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context as Wakeup, Poll};
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::key::{Bucket as BucketName, NameError, decode_key};
use dynamo_core::params::Quorum;
use futures_core::Stream;
use http::Method;
use serde::Deserialize;

use crate::client::Client;
use crate::cluster::parse;
use crate::error::{Error, Outcome};
use crate::kv::entry::Entry;
use crate::kv::get::Call;
use crate::kv::query::{Escaped, Query};
use crate::limits::PAGE_ROUNDS_MAX;
use crate::transport::exchange::{DeadlineHeader, Kind, Pace, Request};

/// The keys of a bucket in the order of their bytes, each once. Set options, then take the keys
/// with [`Keys::next`], or use it as a [`Stream`].
///
/// Keys arrive in pages. If a page fails, another host is asked for the same one. A listing ends
/// only when the cluster says that there are no more keys.
#[must_use = "a listing does nothing until it is asked for keys"]
pub struct Keys {
    client: Client,
    bucket: Result<BucketName, NameError>,
    options: Options,
    /// Keys that have arrived and were not taken yet.
    found: VecDeque<Bytes>,
    /// Their entries, in a listing with values.
    entries: VecDeque<Entry>,
    place: Place,
    fetching: Option<Call<'static, Page>>,
}

#[derive(Debug, Clone, Default)]
struct Options {
    prefix: Option<Bytes>,
    start: Option<Bytes>,
    end: Option<Bytes>,
    reverse: bool,
    values: bool,
    page_size: Option<usize>,
    r: Option<Quorum>,
    timeout: Option<Duration>,
}

/// The place of the next page.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Place {
    Beginning,
    After(String),
    End,
}

impl Keys {
    pub(crate) fn new(client: Client, bucket: Result<BucketName, NameError>) -> Self {
        Self {
            client,
            bucket,
            options: Options::default(),
            found: VecDeque::new(),
            entries: VecDeque::new(),
            place: Place::Beginning,
            fetching: None,
        }
    }

    /// Only keys that begin with these bytes.
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.options.prefix = Some(Bytes::copy_from_slice(prefix.as_ref()));
        self
    }

    /// Only this key and those after it.
    pub fn start(mut self, first: impl AsRef<[u8]>) -> Self {
        self.options.start = Some(Bytes::copy_from_slice(first.as_ref()));
        self
    }

    /// Only keys before this one.
    pub fn end(mut self, beyond: impl AsRef<[u8]>) -> Self {
        self.options.end = Some(Bytes::copy_from_slice(beyond.as_ref()));
        self
    }

    /// The same keys, from the greatest to the least.
    pub fn reverse(mut self) -> Self {
        self.options.reverse = true;
        self
    }

    /// Lists each key with its values, from the beginning. That costs the cluster a read of each, and needs
    /// the scope `read`.
    pub fn with_values(self) -> Entries {
        let options = Options { values: true, ..self.options };
        Entries(Self { options, ..Self::new(self.client, self.bucket) })
    }

    /// Keys in a page: 1 to 1,000, which is the default.
    pub fn page_size(mut self, keys: usize) -> Self {
        self.options.page_size = Some(keys);
        self
    }

    /// Replicas to ask about each key (R). The default is the bucket's setting.
    pub fn r(mut self, r: impl Into<Quorum>) -> Self {
        self.options.r = Some(r.into());
        self
    }

    /// Time for one page, retries included. The default is the client's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = Some(timeout);
        self
    }

    /// The next key, or `None` after the last one. It may be dropped at any time without losing a
    /// key.
    ///
    /// Returns the errors of a get. If [`Error::retryable`] is true, the next call asks for the
    /// same page again. Otherwise the listing has ended.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        std::future::poll_fn(|wakeup| self.poll_key(wakeup)).await.transpose()
    }

    fn poll_key(&mut self, wakeup: &mut Wakeup<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        loop {
            if let Some(key) = self.found.pop_front() {
                return Poll::Ready(Some(Ok(key)));
            }
            if self.place == Place::End {
                return Poll::Ready(None);
            }
            let mut fetching: Call<'static, Page> = match self.fetching.take() {
                Some(fetching) => fetching,
                None => self.next_page(),
            };
            let Poll::Ready(result) = fetching.as_mut().poll(wakeup) else {
                self.fetching = Some(fetching);
                return Poll::Pending;
            };
            if let Err(error) = result.and_then(|page| self.take(page)) {
                if !error.retryable() {
                    self.place = Place::End;
                }
                return Poll::Ready(Some(Err(error)));
            }
        }
    }

    fn next_page(&self) -> Call<'static, Page> {
        let client = self.client.clone();
        let bucket = self.bucket.clone();
        let request = self.request();
        let timeout = self.options.timeout;
        Box::pin(async move {
            let mut request = request?;
            let timeout = client.timeout_or(timeout)?;
            let span = client.start_span("list", Some(&bucket?));
            request.trace = span.trace();
            span.end(fetch(&client, &request, timeout).await)
        })
    }

    fn take(&mut self, page: Page) -> Result<(), Error> {
        let next = page.cursor.map_or(Place::End, Place::After);
        if page.keys.is_empty() && next == self.place {
            return Err(bad_page("an empty page did not advance the cursor"));
        }
        if self.options.values && page.values.len() != page.keys.len() {
            return Err(bad_page("a key has no entry"));
        }
        self.entries = page.values;
        let keys = page.keys.iter().map(|text| decode_key(text)).collect::<Result<_, _>>();
        self.found = keys.map_err(|_| bad_page("a key is not percent-encoded"))?;
        self.place = next;
        Ok(())
    }

    /// The request of the next page.
    fn request(&self) -> Result<Request, Error> {
        let options = &self.options;
        let mut query = Query::default();
        query.add("prefix", options.prefix.as_deref().map(Escaped));
        query.add("start", options.start.as_deref().map(Escaped));
        query.add("end", options.end.as_deref().map(Escaped));
        query.add("reverse", options.reverse.then_some(true));
        query.add("values", options.values.then_some(true));
        query.add("limit", options.page_size);
        query.add("r", options.r);
        // Some buckets allow incomplete listings by default.
        query.add("notfound_ok", Some(false));
        if let Place::After(cursor) = &self.place {
            query.add("cursor", Some(Escaped(cursor.as_bytes())));
        }
        let bucket = self.bucket.as_ref().map_err(|error| *error)?;
        let path = query.behind(format!("/v1/kv/{bucket}"));
        let mut request = Request::new(Method::GET, path, Kind::Read);
        request.deadline = DeadlineHeader::Client;
        request.pace = if options.values { Pace::Batch } else { Pace::Single };
        Ok(request)
    }
}

/// One page of the router's response.
#[derive(Debug, Deserialize)]
struct Page {
    /// The keys, percent-encoded as in a path.
    keys: Vec<String>,
    #[serde(default)]
    values: VecDeque<Entry>,
    /// Absent on the last page, and only there.
    #[serde(default)]
    cursor: Option<String>,
}

/// Gets one page. A listing has many of them and shall survive the restart of a host, so failures
/// that may pass are tried again beyond the attempts of a single call.
async fn fetch(client: &Client, request: &Request, timeout: Duration) -> Result<Page, Error> {
    let mut round = 1;
    loop {
        match client.call(request, timeout, |answer| parse(answer, Kind::Read)).await {
            Err(error)
                if error.retryable()
                    && round < PAGE_ROUNDS_MAX
                    && error.retry_after() < timeout =>
            {
                tracing::debug!(round, %error, "cannot fetch a page of keys; retrying");
                tokio::time::sleep(error.retry_after()).await;
                client.pause(round - 1).await;
                round += 1;
            }
            done => return done,
        }
    }
}

fn bad_page(reason: &str) -> Error {
    Error::BadAnswer { reason: reason.to_owned(), outcome: Outcome::NotApplied }
}

impl Stream for Keys {
    type Item = Result<Bytes, Error>;

    fn poll_next(self: Pin<&mut Self>, wakeup: &mut Wakeup<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_key(wakeup)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys")
            .field("bucket", &self.bucket)
            .field("options", &self.options)
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

/// The keys of a bucket with their values. Returned by [`Keys::with_values`].
#[derive(Debug)]
#[must_use = "a listing does nothing until it is asked for entries"]
pub struct Entries(Keys);

impl Entries {
    /// The next entry, as [`Keys::next`].
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        std::future::poll_fn(|wakeup| Pin::new(&mut *self).poll_next(wakeup)).await.transpose()
    }
}

impl Stream for Entries {
    type Item = Result<Entry, Error>;

    fn poll_next(self: Pin<&mut Self>, wakeup: &mut Wakeup<'_>) -> Poll<Option<Self::Item>> {
        let Self(keys) = self.get_mut();
        keys.poll_key(wakeup).map(|key| key?.map(|_| keys.entries.pop_front()).transpose())
    }
}

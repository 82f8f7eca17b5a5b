//! Reading an object.

use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

use dynamo_core::key::{NameError, ObjectKey};
use dynamo_core::params::Quorum;
use dynamo_core::versions::messages::coordinate::ReadOptions;

use crate::client::Client;
use crate::context::Context;
use crate::error::Error;
use crate::kv::evidence::Evidence;
use crate::kv::operation::GetOperation;
use crate::kv::version::{Siblings, Version};
use crate::trace::Trace;

/// A boxed future, so that builders can be awaited directly.
pub(crate) type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// The result of a get.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GetResult {
    /// The live versions. Empty if the object is absent or deleted.
    pub versions: Siblings,
    /// The context of this read, which [`based_on`](crate::Put::based_on) sends with a write. Absent
    /// if the object was never written.
    pub context: Option<Context>,
    /// True if the object existed and has been deleted or has expired.
    pub deleted: bool,
    /// Entity tag of the set of versions, which [`if_unchanged`](crate::Put::if_unchanged) checks.
    pub etag: Option<String>,
    /// Diagnostics on how the cluster served the request.
    pub evidence: Evidence,
}

impl GetResult {
    /// The only version, or `None` if the object is absent or deleted.
    ///
    /// Fails with [`Error::Siblings`] if there are several.
    pub fn into_one(self) -> Result<Option<Version>, Error> {
        let count = self.versions.len();
        if count > 1 {
            return Err(Error::Siblings { count, context: self.context });
        }
        Ok(self.versions.into_iter().next())
    }
}

/// Builder of a get: `.await` it, or set options first.
#[derive(Debug)]
#[must_use = "a get does nothing until it is awaited"]
pub struct Get {
    client: Client,
    object: Result<ObjectKey, NameError>,
    options: ReadOptions,
    timeout: Option<Duration>,
}

impl Get {
    pub(crate) fn new(client: Client, object: Result<ObjectKey, NameError>) -> Self {
        Self { client, object, options: ReadOptions::default(), timeout: None }
    }

    /// Replies to wait for (R). The default is the bucket's setting.
    pub fn r(mut self, r: impl Into<Quorum>) -> Self {
        self.options.r = Some(r.into());
        self
    }

    /// Replies of primaries that are required (PR). The default is the bucket's setting.
    pub fn pr(mut self, pr: impl Into<Quorum>) -> Self {
        self.options.pr = Some(pr.into());
        self
    }

    /// Allows a "not found" response without confirmation by enough primaries.
    pub fn notfound_ok(mut self, yes: bool) -> Self {
        self.options.notfound_ok = Some(yes);
        self
    }

    /// Reads a counter, set, register or map as the JSON of the change that makes it, for
    /// [`Bucket::change_json`](crate::Bucket::change_json). Plain values are read as usual.
    pub fn as_change(mut self) -> Self {
        self.options.as_change = true;
        self
    }

    /// Time for the whole call, retries included. The default is the client's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The get as a plain value.
    pub(crate) fn operation(self) -> Result<GetOperation, Error> {
        Ok(GetOperation {
            object: self.object?,
            options: self.options,
            timeout: self.client.timeout_or(self.timeout)?,
            trace: Trace::default(),
        })
    }

    async fn run(self) -> Result<GetResult, Error> {
        let client = self.client.clone();
        let operation = self.operation()?;
        let span = client.start_span("get", Some(operation.object.bucket()));
        let result = client.get(GetOperation { trace: span.trace(), ..operation }).await;
        span.end(result)
    }
}

impl IntoFuture for Get {
    type Output = Result<GetResult, Error>;
    type IntoFuture = Call<'static, GetResult>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

//! Writing and deleting an object.

use std::collections::BTreeMap;
use std::future::IntoFuture;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::{NameError, ObjectKey};
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::expiry::ExactExpiry;

use crate::client::Client;
use crate::context::Context;
use crate::error::Error;
use crate::kv::evidence::Evidence;
use crate::kv::get::{Call, GetResult};
use crate::kv::operation::{PutContent, PutOperation};
use crate::kv::version::Siblings;
use crate::trace::Trace;

const NOTHING_TO_REMOVE: &str = "the read found nothing to remove";

/// The result of a put or delete.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PutResult {
    /// The context for the next put to the same key. It covers the writer's own context and its own
    /// write, but no sibling that the writer has not read.
    pub context: Option<Context>,
    /// Entity tag of the set of versions after the put, if the response has one.
    pub etag: Option<String>,
    /// Number of versions of the object after the put, as the coordinator sees them. If it is more
    /// than one, a get will show concurrent versions.
    pub siblings: Option<usize>,
    /// The id of the put. It may be repeated under this id.
    pub put_id: Option<PutId>,
    /// Diagnostics on how the cluster served the request.
    pub evidence: Evidence,
}

/// Builder of a put, delete, change or touch: `.await` it, or set options first.
///
/// Each put has an id from the beginning, so its retries are applied once.
#[derive(Debug)]
#[must_use = "a put does nothing until it is awaited"]
pub struct Put {
    client: Client,
    object: Result<ObjectKey, NameError>,
    put_id: PutId,
    has_idempotency_key: bool,
    content: PutContent,
    context: Option<Context>,
    w: Option<WriteQuorum>,
    pw: Option<Quorum>,
    durability: Option<Durability>,
    condition: Option<Condition>,
    /// True if the condition is the ETag of a read that found nothing.
    follows_absence: bool,
    unless_deleted: bool,
    is_sliding: bool,
    timeout: Option<Duration>,
    /// The first option that cannot be honoured. Such a put is never sent.
    invalid: Option<Error>,
}

impl Put {
    pub(crate) fn value(
        client: Client,
        object: Result<ObjectKey, NameError>,
        bytes: Bytes,
    ) -> Self {
        let content = PutContent::Value {
            bytes,
            content_type: None,
            meta: BTreeMap::new(),
            ttl: None,
            kept_expiry: None,
            exact_expiry: None,
        };
        Self::new(client, object, content)
    }

    pub(crate) fn delete(client: Client, object: Result<ObjectKey, NameError>) -> Self {
        Self::new(client, object, PutContent::Delete)
    }

    pub(crate) fn new(
        client: Client,
        object: Result<ObjectKey, NameError>,
        content: PutContent,
    ) -> Self {
        Self {
            client,
            object,
            put_id: PutId(uuid::Uuid::new_v4().as_u128()),
            has_idempotency_key: false,
            content,
            context: None,
            w: None,
            pw: None,
            durability: None,
            condition: None,
            follows_absence: false,
            unless_deleted: false,
            is_sliding: false,
            timeout: None,
            invalid: None,
        }
    }

    /// The context of a read, so that the write replaces or removes only what was read. Without this
    /// option a put is concurrent with any present version, and a removal takes whatever it finds.
    ///
    /// If the key was absent, no write can remove a value that came later. A delete, a touch or a
    /// change that removes something fails with [`Error::Parameter`], and a change with `set` gets the
    /// condition [`Put::if_absent`]. `None` and an empty token stand for such a read.
    ///
    /// In a last-write-wins bucket, the later write wins whatever its context. Use
    /// [`Put::if_unchanged`] there.
    pub fn context(mut self, context: impl Into<Option<Context>>) -> Self {
        self.context = context.into().filter(|context| !context.token().is_empty());
        match self.has_seen_a_value() {
            false if self.content.may_remove() => self.refuse("context", NOTHING_TO_REMOVE),
            false if self.content.assigns() => self.if_absent(),
            _ => self,
        }
    }

    fn has_seen_a_value(&self) -> bool {
        self.context.as_ref().is_some_and(|context| !context.is_of_absence())
    }

    /// Sends the [context](Put::context) of `read`. No context limits a touch, which therefore fails
    /// here with [`Error::Parameter`]; use [`Put::if_unchanged`].
    pub fn based_on(self, read: &GetResult) -> Self {
        if matches!(self.content, PutContent::Touch(_)) {
            return self.refuse("context", "a context does not limit a touch; use if_unchanged");
        }
        self.context(read.context.clone())
    }

    /// Acknowledgements to wait for (W). The default is the bucket's setting.
    pub fn w(mut self, w: impl Into<WriteQuorum>) -> Self {
        self.w = Some(w.into());
        self
    }

    /// Acknowledgements of primaries that are required (PW). The default is the bucket's setting.
    pub fn pw(mut self, pw: impl Into<Quorum>) -> Self {
        self.pw = Some(pw.into());
        self
    }

    /// Durability that an acknowledgement stands for. The default is the bucket's setting.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = Some(durability);
        self
    }

    /// Time until the value expires, in whole seconds (rounded up). No effect on deletes.
    pub fn ttl(mut self, after: Duration) -> Self {
        if after.is_zero() && matches!(self.content, PutContent::Touch(_)) {
            return self.refuse("ttl", "a touch needs more than 0 seconds, or None for no expiry");
        }
        if let PutContent::Value { ttl, .. }
        | PutContent::Change { ttl, .. }
        | PutContent::Touch(ttl) = &mut self.content
        {
            *ttl = Some(after);
        }
        if let PutContent::Value { exact_expiry, .. } = &mut self.content {
            *exact_expiry = None;
        }
        self
    }

    /// Lets a change take over a plain JSON number, array of strings or object. No effect on other
    /// writes.
    pub fn convert(mut self, yes: bool) -> Self {
        if let PutContent::Change { convert, .. } = &mut self.content {
            *convert = yes;
        }
        self
    }

    /// Time at which the value expires, whatever the bucket's time to live. [`Self::ttl`] takes
    /// precedence. No effect on deletes.
    pub fn expires_at(self, at: SystemTime) -> Self {
        let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let at = WallMs(u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
        self.exact_expiry(ExactExpiry::At(at))
    }

    /// Stores the value without an expiry, whatever the bucket's time to live. [`Self::ttl`] takes
    /// precedence. No effect on deletes.
    pub fn never_expires(self) -> Self {
        self.exact_expiry(ExactExpiry::Never)
    }

    /// Makes the given expiry or time to live count as the bucket's, so that later updates and changes
    /// renew it. Use it to copy or edit a session without extending it.
    pub fn sliding(mut self) -> Self {
        self.is_sliding = true;
        self
    }

    fn exact_expiry(mut self, expiry: ExactExpiry) -> Self {
        if let PutContent::Value { ttl: None, exact_expiry, .. } = &mut self.content {
            *exact_expiry = Some(expiry);
        }
        self
    }

    /// Keeps the expiry of the `versions` that the value replaces. If that is from the bucket's time to
    /// live, it is renewed.
    pub(crate) fn keep_expiry(mut self, versions: &Siblings) -> Self {
        if let Some(expiry) = versions.custom_expiry {
            return self.exact_expiry(expiry);
        }
        if let PutContent::Value { kept_expiry, .. } = &mut self.content {
            *kept_expiry = versions.expires_at();
        }
        self
    }

    /// Content type to store. No effect on deletes.
    pub fn content_type(mut self, name: impl Into<String>) -> Self {
        if let PutContent::Value { content_type, .. } = &mut self.content {
            *content_type = Some(name.into());
        }
        self
    }

    /// Adds user metadata: a name of letters, digits and '-', and a printable value. Names are
    /// stored in lower case. No effect on deletes.
    pub fn meta(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        if let PutContent::Value { meta, .. } = &mut self.content {
            meta.insert(name.into().to_ascii_lowercase(), value.into());
        }
        self
    }

    /// Puts only if the set of versions has this entity tag. The coordinator checks it against the
    /// versions that its read quorum knows. Of several writes with the same tag, at most one
    /// succeeds. An empty tag stands for a read that found nothing, as in
    /// [`Put::if_unchanged`].
    ///
    /// A write has one condition. Two different ones fail with [`Error::Parameter`].
    pub fn if_match(mut self, etag: impl Into<String>) -> Self {
        let etag = etag.into();
        if etag.is_empty() {
            self.follows_absence = true;
            return self.if_absent();
        }
        self.only_if(Condition::Matches(vec![etag]))
    }

    /// Like [`Put::based_on`], but fails with `precondition_failed` if the key has changed since
    /// `read`. A key that was absent must still be absent. The coordinator checks it as in
    /// [`Put::if_match`].
    ///
    /// Batches, listings and feeds return siblings without an entity tag. With such a read, the
    /// write fails with [`Error::Parameter`].
    pub fn if_unchanged(self, read: &GetResult) -> Self {
        let put = self.context(read.context.clone());
        if read.versions.is_empty() {
            return put.if_absent();
        }
        match &read.etag {
            Some(etag) => put.if_match(etag),
            None => put.refuse("condition", "the read has no ETag; read the key with a single get"),
        }
    }

    /// Puts only if the object exists. The coordinator checks it as in [`Put::if_match`].
    pub fn if_exists(self) -> Self {
        self.only_if(Condition::Exists)
    }

    /// Puts only if the object does not exist. The coordinator checks it as in [`Put::if_match`].
    pub fn if_absent(self) -> Self {
        self.only_if(Condition::Absent)
    }

    fn only_if(mut self, condition: Condition) -> Self {
        match (&self.condition, &condition) {
            // An object with an entity tag exists.
            (Some(Condition::Matches(_)), Condition::Exists) => {}
            (None, _) | (Some(Condition::Exists), Condition::Matches(_)) => {
                self.condition = Some(condition);
            }
            (Some(earlier), _) if *earlier == condition => {}
            _ => return self.refuse("condition", "a write cannot have two different conditions"),
        }
        self
    }

    pub(super) fn refuse(mut self, name: &str, reason: &str) -> Self {
        let error = Error::Parameter { name: name.to_owned(), reason: reason.to_owned() };
        self.invalid.get_or_insert(error);
        self
    }

    /// Like [`Put::if_absent`], for imports. In a session bucket the put also loses against every
    /// delete that is still stored, with the error `key_deleted` if the coordinator knows of it.
    pub fn if_never_written(mut self) -> Self {
        self.unless_deleted = true;
        self.if_absent()
    }

    /// Names the put. It is applied once, even if it is sent several times or by another process.
    /// The cluster remembers a name for ten minutes, and while its value is there. The default is a
    /// random name.
    pub fn idempotency_key(mut self, id: PutId) -> Self {
        self.put_id = id;
        self.has_idempotency_key = true;
        self
    }

    /// Time for the whole call, retries included. The default is the client's timeout.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// The put as a plain value.
    pub(crate) fn operation(mut self) -> Result<PutOperation, Error> {
        if self.follows_absence && !self.has_seen_a_value() && self.content.may_remove() {
            self = self.refuse("condition", NOTHING_TO_REMOVE);
        }
        if let Some(error) = self.invalid {
            return Err(error);
        }
        Ok(PutOperation {
            object: self.object?,
            put_id: self.put_id,
            has_idempotency_key: self.has_idempotency_key,
            content: self.content,
            context: self.context,
            w: self.w,
            pw: self.pw,
            durability: self.durability,
            condition: self.condition,
            unless_deleted: self.unless_deleted,
            is_sliding: self.is_sliding,
            timeout: self.client.timeout_or(self.timeout)?,
            trace: Trace::default(),
        })
    }

    async fn run(self) -> Result<PutResult, Error> {
        let client = self.client.clone();
        let operation = self.operation()?;
        let span = client.start_span(operation.content.name(), Some(operation.object.bucket()));
        let result = client.put(PutOperation { trace: span.trace(), ..operation }).await;
        span.end(result)
    }
}

impl IntoFuture for Put {
    type Output = Result<PutResult, Error>;
    type IntoFuture = Call<'static, PutResult>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

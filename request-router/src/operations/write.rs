//! Puts, deletes, changes and touches.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::messages::coordinate::{Condition, ContentDto, EditMessage, PutMessage};
use dynamo_core::versions::messages::operations::OperationMessage;
use service_kit::http::error::Problem;
use service_kit::ring_watch::doubted_clock;
use service_kit::rng::OsEntropy;

use super::pauses::confirm_client;
use super::{FirstAttempt, Origin, Report, Room};
use crate::answer::Coordinated;
use crate::dispatch::Forward;
use crate::metrics::OperationKind;
use crate::refused::Refused;
use crate::state::Router;

/// The parts that all writes have. An option that is `None` has the value of the bucket.
#[derive(Debug, Clone)]
pub struct Write {
    pub object: ObjectKey,
    pub deadline: Mono,
    /// Acknowledgements to wait for.
    pub w: Option<WriteQuorum>,
    /// Acknowledgements that must come from primaries.
    pub pw: Option<Quorum>,
    pub durability: Option<Durability>,
    /// True if the result shall have the values after the write.
    pub return_body: bool,
    /// See [`EditMessage::entries`].
    pub entries: Option<BTreeSet<String>>,
    /// The id, if the client has chosen one. Then this may be its retry.
    pub name: Option<PutId>,
    pub context: Option<String>,
    pub condition: Option<Condition>,
    pub session: SessionHints,
}

/// What a write does.
#[derive(Debug, Clone)]
pub enum Action {
    Put(Value),
    Delete,
    /// Applies the checked JSON of a change. With `convert` it takes over a plain value.
    Change {
        json: Bytes,
        expires_at: Option<WallMs>,
        convert: bool,
    },
    /// Sets the expiry, or takes it away.
    Touch {
        expires_at: Option<WallMs>,
        /// True if the client has given a time to live, not a deadline.
        is_relative: bool,
    },
}

impl Action {
    pub(super) fn kind(&self) -> OperationKind {
        if matches!(self, Self::Delete) { OperationKind::Delete } else { OperationKind::Put }
    }

    pub(crate) fn expires_at(&self) -> Option<WallMs> {
        match self {
            Self::Put(Value { expires_at, .. })
            | Self::Change { expires_at, .. }
            | Self::Touch { expires_at, .. } => *expires_at,
            Self::Delete => None,
        }
    }
}

/// A value and its metadata.
#[derive(Debug, Clone, Default)]
pub struct Value {
    pub bytes: Bytes,
    pub content_type: Option<String>,
    /// Sorted by name.
    pub meta: Vec<(String, String)>,
    pub expires_at: Option<WallMs>,
    /// Expiry of the versions that the client has read. It holds if nothing else sets one.
    pub kept_expires_at: Option<WallMs>,
}

impl Write {
    /// A write without context or condition, with the options of the bucket.
    pub fn new(object: ObjectKey, deadline: Mono) -> Self {
        Self {
            object,
            deadline,
            w: None,
            pw: None,
            durability: None,
            return_body: false,
            entries: None,
            name: None,
            context: None,
            condition: None,
            session: SessionHints::default(),
        }
    }

    fn message(&self, content: ContentDto) -> PutMessage {
        let id = self.name.unwrap_or_else(|| PutId::random(&mut OsEntropy));
        PutMessage {
            bucket: self.object.bucket().as_str().to_owned(),
            key: self.object.key().clone(),
            put_id: self.session.put_id(id),
            context: self.context.clone(),
            content,
            w: self.w,
            pw: self.pw,
            durability: self.durability,
            return_body: self.return_body,
            condition: self.condition.clone(),
            session: self.session,
        }
    }

    /// The message of a change, or of a touch if there is no `json`.
    fn edit(&self, json: Option<&Bytes>, expires_at: Option<WallMs>) -> EditMessage {
        let write = self.message(ContentDto::Value {
            len: json.map_or(0, Bytes::len),
            content_type: None,
            meta: Vec::new(),
            expires_at,
            kept_expires_at: None,
        });
        EditMessage {
            write,
            touch: json.is_none(),
            has_idempotency_key: self.name.is_some(),
            convert: false,
            entries: self.entries.clone(),
        }
    }
}

impl Router {
    /// Writes an object.
    pub async fn write(
        &self,
        write: &Write,
        action: Action,
        origin: Origin<'_>,
    ) -> Result<Coordinated, Refused> {
        let mut report = Report::of_object(self, &origin, action.kind(), &write.object);
        if let Action::Put(Value { bytes, .. }) | Action::Change { json: bytes, .. } = &action {
            report.bytes = bytes.len();
        }
        let written = self.send_write(write, action, origin, &report.first_attempt).await;
        report.end_coordinated(&written);
        written
    }

    /// Fails if this router must not set `expires_at` in `bucket`, or compare it with its clock. The
    /// quorums are those that the request asks for.
    pub(crate) fn check_expiry(
        &self,
        bucket: &Bucket,
        (w, pw): (Option<WriteQuorum>, Option<Quorum>),
        expires_at: Option<WallMs>,
    ) -> Result<(), Problem> {
        if expires_at.is_none() {
            return Ok(());
        }
        let props = self.ring()?.view.bucket(bucket);
        let guard = ExpiryGuard::of_write(self.status.doubts_clock(), props, w, pw);
        if guard.refuses(expires_at) { Err(doubted_clock()) } else { Ok(()) }
    }

    async fn send_write(
        &self,
        write: &Write,
        action: Action,
        origin: Origin<'_>,
        first_attempt: &FirstAttempt,
    ) -> Result<Coordinated, Refused> {
        self.check_expiry(write.object.bucket(), (write.w, write.pw), action.expires_at())?;
        if self.pauses.is_recovering(self.clock.mono()) {
            Box::pin(confirm_client(origin)).await?;
        }
        let kind = action.kind();
        let (room, deadline) = if write.return_body {
            let bytes = self.responses.written_bytes();
            Box::pin(self.wait_for_room(bytes, write.deadline, origin)).await?
        } else {
            (Room::SMALL, write.deadline)
        };
        let turn = self.admission.turn(kind, &write.object, deadline, origin).await?;
        let ring = self.ring()?;
        let props = ring.view.bucket(write.object.bucket());
        let (message, bytes) = match action {
            Action::Put(Value { bytes, content_type, meta, expires_at, kept_expires_at }) => {
                self.metrics.value_bytes_in.observe(bytes.len() as f64);
                let kept_expires_at = kept_expires_at.filter(|_| write.session.expiry.is_replace());
                let len = bytes.len();
                let value =
                    ContentDto::Value { len, content_type, meta, expires_at, kept_expires_at };
                (OperationMessage::Put(write.message(value)), bytes)
            }
            Action::Delete => {
                self.deletes.count(origin.requester(), write.object.bucket());
                (OperationMessage::Put(write.message(ContentDto::Tombstone)), Bytes::new())
            }
            Action::Change { json, expires_at, convert } => {
                let edit = EditMessage { convert, ..write.edit(Some(&json), expires_at) };
                (OperationMessage::Edit(edit), json)
            }
            Action::Touch { expires_at, is_relative } => {
                let mut touch = write.edit(None, expires_at);
                // A skipped touch syncs nothing.
                touch.write.session.is_renewal =
                    is_relative && write.durability != Some(Durability::Fsync);
                (OperationMessage::Edit(touch), Bytes::new())
            }
        };
        self.busiest.count(&write.object, self.hit(origin, kind, bytes.len()));
        let mut may_be_retry = false;
        if let OperationMessage::Put(put) = &message {
            may_be_retry = write.name.is_some() && put.is_harmful_twice(props.reconciliation);
        }
        let forward = Forward::write(write, ring, origin, may_be_retry).until(turn.deadline);
        let mut found = self.forward(forward, &message, &bytes, first_attempt).await?;
        turn.succeed();
        if write.return_body {
            self.responses.settle(room, &mut found, true);
        }
        Ok(found)
    }
}

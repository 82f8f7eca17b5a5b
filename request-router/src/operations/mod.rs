//! The single entry point for operations on objects: get, put, delete, change and touch as typed
//! values. The routes, the batch and the listing only translate to them.
//!
//! Not here: parsing, permissions and limits of rate. The caller has checked them.

mod admission;
mod memory;
mod pauses;
mod report;
mod write;

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::coordinate::{GetMessage, ReadOptions};
use dynamo_core::versions::messages::operations::OperationMessage;
use http::HeaderValue;
use service_kit::auth::api_key::KeyId;
use service_kit::auth::scope::Scope;
use service_kit::bulk_deletes::Requester;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::request_id::RequestId;
use service_kit::shutdown::Shutdown;

pub(crate) use self::admission::Admission;
pub(crate) use self::memory::{ResponseMemory, Room, holding};
pub(crate) use self::pauses::Pauses;
pub(crate) use self::report::{FirstAttempt, Report};
pub use self::write::{Action, Value, Write};
use crate::answer::Coordinated;
use crate::dispatch::Forward;
use crate::metrics::OperationKind;
use crate::refused::Refused;
use crate::state::Router;
use crate::top::Hit;

/// The client's request that an operation belongs to.
#[derive(Debug, Clone, Copy)]
pub struct Origin<'a> {
    /// Time of its arrival.
    pub started: Mono,
    pub id: Option<&'a RequestId>,
    /// Its well-formed `traceparent`.
    pub trace: Option<&'a HeaderValue>,
    /// True if the client says that it has sent it before.
    pub is_retry: bool,
    /// Set if its client would rather wait than be refused. Its timeout then begins after the wait.
    /// The signal ends the wait when the client has left, so that no forgotten write is applied late.
    pub client_gone: Option<&'a Shutdown>,
    /// The id of the client's API key, and its address.
    pub api_key: Option<&'a KeyId>,
    pub source: Option<IpAddr>,
}

impl<'a> Origin<'a> {
    pub(crate) fn requester(self) -> Requester<'a> {
        Requester { api_key: self.api_key, source: self.source, id: self.id }
    }

    /// The result of `wait`; `None` if it is not ready, and a patient client has left.
    async fn unless_abandoned<F: Future>(self, wait: F) -> Option<F::Output> {
        let Some(client_gone) = self.client_gone else { return Some(wait.await) };
        tokio::select! {
            biased;
            // Otherwise a task that has used up its time slice would find nothing ready.
            result = tokio::task::unconstrained(wait) => Some(result),
            () = client_gone.requested() => None,
        }
    }

    /// The origin of an operation that the router makes for itself.
    pub fn internal(started: Mono) -> Self {
        Self {
            started,
            id: None,
            trace: None,
            is_retry: false,
            client_gone: None,
            api_key: None,
            source: None,
        }
    }
}

/// One operation on one object.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost every write an allocation")]
pub enum Operation {
    Get(Get),
    Write(Write, Action),
}

impl Operation {
    pub fn object(&self) -> &ObjectKey {
        match self {
            Self::Get(Get { object, .. }) | Self::Write(Write { object, .. }, _) => object,
        }
    }

    pub fn kind(&self) -> OperationKind {
        match self {
            Self::Get(_) => OperationKind::Get,
            Self::Write(_, action) => action.kind(),
        }
    }

    /// The scope that it needs at least.
    pub fn scope(&self) -> Scope {
        match self.kind() {
            OperationKind::Get => Scope::Read,
            OperationKind::Put => Scope::Write,
            OperationKind::Delete => Scope::Delete,
        }
    }
}

/// A read.
#[derive(Debug, Clone)]
pub struct Get {
    pub object: ObjectKey,
    pub deadline: Mono,
    pub options: ReadOptions,
    /// False if only the descriptions of the versions are wanted.
    pub values: bool,
    /// The fastest reader that the client's context names.
    pub preferred: Option<NodeId>,
    /// See [`GetMessage::entries`].
    pub entries: Option<BTreeSet<String>>,
}

impl Get {
    /// A read of the values, with the options of the bucket.
    pub fn new(object: ObjectKey, deadline: Mono) -> Self {
        Self {
            object,
            deadline,
            options: ReadOptions::default(),
            values: true,
            preferred: None,
            entries: None,
        }
    }

    /// Its message, if there is `room` for the values.
    pub(crate) fn message(&self, room: &Room) -> GetMessage {
        GetMessage {
            values: self.values,
            entries: self.entries.clone(),
            bytes_max: self.values.then_some(room.bytes),
            ..GetMessage::new(&self.object, self.options)
        }
    }
}

impl Router {
    /// Runs any operation.
    ///
    /// # Errors
    /// The refusal to pass on: that of a coordinator, or the router's own if none responded.
    pub async fn run(
        &self,
        operation: Operation,
        origin: Origin<'_>,
    ) -> Result<Coordinated, Refused> {
        match operation {
            Operation::Get(get) => self.get(&get, origin).await,
            // Boxed: inline it would enlarge the future of every get.
            Operation::Write(write, action) => Box::pin(self.write(&write, action, origin)).await,
        }
    }

    /// Reads an object. An absent one is a result without siblings.
    pub async fn get(&self, get: &Get, origin: Origin<'_>) -> Result<Coordinated, Refused> {
        let report = Report::of_object(self, &origin, OperationKind::Get, &get.object);
        let found = self.read(get, origin, &report.first_attempt).await;
        report.end_coordinated(&found);
        let bytes = found.as_ref().map_or(0, |found| found.values.iter().map(Bytes::len).sum());
        self.busiest.count(&get.object, self.hit(origin, OperationKind::Get, bytes));
        let found = found?;
        self.metrics.siblings.observe(found.versions.sibling_count as f64);
        self.metrics.value_bytes_out.observe(bytes as f64);
        Ok(found)
    }

    async fn read(
        &self,
        get: &Get,
        origin: Origin<'_>,
        first_attempt: &FirstAttempt,
    ) -> Result<Coordinated, Refused> {
        let turn = self.admission.turn(OperationKind::Get, &get.object, get.deadline, origin);
        let mut turn = Some(turn.await?);
        let mut deadline = turn.as_ref().map_or(get.deadline, |turn| turn.deadline);
        let mut room = if get.values { self.responses.for_read() } else { Room::SMALL };
        loop {
            let forward = Forward::read(get, self.ring()?, origin).until(deadline);
            let message = OperationMessage::Get(get.message(&room));
            let mut found = self.forward(forward, &message, &Bytes::new(), first_attempt).await?;
            // Memory bounds the further attempts.
            if let Some(turn) = turn.take() {
                turn.succeed();
            }
            let Some(bytes) = room.lacks(get, &found) else {
                self.responses.settle(room, &mut found, false);
                return Ok(found);
            };
            drop(room);
            // Boxed because it is rare: inline it would enlarge every request's future.
            (room, deadline) = Box::pin(self.wait_for_room(bytes, deadline, origin)).await?;
        }
    }

    /// Waits for memory for values of `bytes`. Returns it with the operation's deadline from then on.
    pub(crate) async fn wait_for_room(
        &self,
        bytes: usize,
        deadline: Mono,
        origin: Origin<'_>,
    ) -> Result<(Room, Mono), Problem> {
        // Half of the time is left for the operation itself.
        let left = self.clock.remaining(deadline);
        let most = origin.client_gone.is_none().then_some(left / 2);
        let room = origin.unless_abandoned(self.responses.wait(bytes, most)).await.flatten();
        let room = room.ok_or_else(|| {
            let detail = "too many response bytes are in flight (limits.body_bytes)";
            Problem::new(ErrorCode::Overloaded, detail)
        })?;
        Ok((room, if most.is_none() { self.clock.deadline(left) } else { deadline }))
    }

    /// An operation as `atoll top` counts it.
    pub(crate) fn hit<'a>(&self, origin: Origin<'a>, kind: OperationKind, bytes: usize) -> Hit<'a> {
        Hit { at: self.clock.mono(), api_key: origin.api_key, kind, bytes }
    }
}

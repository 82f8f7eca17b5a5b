//! One operation of a client, whether it came alone or with others.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::Attempt as WriteAttempt;
use dynamo_core::versions::messages::coordinate::{
    ContentDto, EditMessage, GetMessage, GetResponse, PutMessage,
};
use dynamo_core::versions::messages::operations::OperationResult;
use service_kit::http::error::Problem;
use service_kit::telemetry::trace::TraceId;

use super::get;
use super::group::Group;
use super::request::Request;
use super::timeline::Report;
use super::write::{ClientWrite, Kind, write};
use crate::node::Node;

/// What the sender says about one attempt of an operation.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The operations that came with it.
    pub group: Arc<Group>,
    pub deadline: Option<Mono>,
    /// The ring with which the sender chose this node.
    pub ring: Option<RingVersion>,
    pub write: WriteAttempt,
    pub trace_id: Option<TraceId>,
}

/// Coordinates a get.
pub async fn get(
    node: &Arc<Node>,
    attempt: Attempt,
    message: &GetMessage,
) -> Result<(GetResponse, Vec<Bytes>), Problem> {
    let Attempt { group, deadline, ring, trace_id, .. } = attempt;
    let request =
        Arc::new(Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?);
    let report = Report::begin(node, &request, "get", trace_id, 0);
    let result = get::get(node, &request, message).await;
    report.end(&result);
    result
}

/// Coordinates a put or a delete.
pub async fn put(
    node: &Arc<Node>,
    attempt: Attempt,
    message: PutMessage,
    value: Bytes,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let write = ClientWrite { kind: Kind::PutOrDelete, message, body: value, entries: None };
    coordinate(node, attempt, write).await
}

/// Coordinates a change or a touch. The sender has checked that all hosts read states.
pub async fn edit(
    node: &Arc<Node>,
    mut attempt: Attempt,
    message: EditMessage,
    json: Bytes,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let EditMessage { write, touch, has_idempotency_key, convert: converts, entries } = message;
    let kind = if touch { Kind::Touch } else { Kind::Change { converts } };
    attempt.write.has_idempotency_key = has_idempotency_key;
    coordinate(node, attempt, ClientWrite { kind, message: write, body: json, entries }).await
}

async fn coordinate(
    node: &Arc<Node>,
    attempt: Attempt,
    incoming: ClientWrite,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let Attempt { group, deadline, ring, write: attempt, trace_id } = attempt;
    let message = &incoming.message;
    let request =
        Arc::new(Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?);
    let name = if matches!(message.content, ContentDto::Tombstone) { "delete" } else { "put" };
    let report = Report::begin(node, &request, name, trace_id, incoming.body.len());
    let result = write(node, &request, incoming, attempt).await;
    report.end(&result);
    result
}

//! One operation of a client, whether it came alone or with others.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::Attempt as WriteAttempt;
use dynamo_core::versions::messages::coordinate::{
    EditMessage, GetMessage, GetResponse, PutMessage, PutResponse,
};
use service_kit::http::error::Problem;

use super::get;
use super::group::Group;
use super::request::Request;
use super::write::{Kind, write};
use crate::node::Node;

/// What the sender says about one attempt of an operation.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// The operations that came with it.
    pub group: Arc<Group>,
    pub deadline: Option<Mono>,
    /// The ring with which the sender chose this node.
    pub ring: Option<RingVersion>,
    /// True if another attempt of a write may have been applied.
    pub is_retry: bool,
    /// Time at which the first attempt of a write began.
    pub sent: Option<WallMs>,
}

/// Coordinates a get.
pub async fn get(
    node: &Arc<Node>,
    attempt: Attempt,
    message: &GetMessage,
) -> Result<(GetResponse, Vec<Bytes>), Problem> {
    let Attempt { group, deadline, ring, .. } = attempt;
    let request = Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?;
    get::get(node, &Arc::new(request), message).await
}

/// Coordinates a put or a delete.
pub async fn put(
    node: &Arc<Node>,
    attempt: Attempt,
    message: PutMessage,
    value: Bytes,
) -> Result<(PutResponse, Vec<Bytes>), Problem> {
    coordinate(node, attempt, (Kind::PutOrDelete, message, value), false).await
}

/// Coordinates a change or a touch. The sender has checked that all hosts read states.
pub async fn edit(
    node: &Arc<Node>,
    attempt: Attempt,
    message: EditMessage,
    json: Bytes,
) -> Result<(PutResponse, Vec<Bytes>), Problem> {
    let EditMessage { write, touch, has_idempotency_key, convert: converts } = message;
    let kind = if touch { Kind::Touch } else { Kind::Change { converts } };
    coordinate(node, attempt, (kind, write, json), has_idempotency_key).await
}

async fn coordinate(
    node: &Arc<Node>,
    attempt: Attempt,
    (kind, message, body): (Kind, PutMessage, Bytes),
    has_idempotency_key: bool,
) -> Result<(PutResponse, Vec<Bytes>), Problem> {
    let Attempt { group, deadline, ring, is_retry, sent } = attempt;
    let request = Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?;
    let attempt = WriteAttempt { is_retry, has_idempotency_key, sent };
    write(node, &Arc::new(request), (kind, message, body), attempt).await
}

//! One operation of a client, whether it came alone or with others.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::edit::{ChangeEdit, Edit};
use dynamo_core::versions::messages::coordinate::{
    ContentDto, EditMessage, GetAnswer, GetMessage, PutAnswer, PutMessage,
};
use dynamo_core::versions::repetition::WriteShape;
use dynamo_core::versions::state::change::Change;
use service_kit::http::error::{ErrorCode, Problem};

use super::group::Group;
use super::refusal::not_owner;
use super::request::Request;
use super::{get, repeated, write};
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
    pub is_repeated: bool,
    /// Time at which the first attempt of a write began.
    pub sent: Option<WallMs>,
}

/// Coordinates a get.
///
/// # Errors
/// The problem to answer with.
pub async fn get(
    node: &Arc<Node>,
    attempt: Attempt,
    message: &GetMessage,
) -> Result<(GetAnswer, Vec<Bytes>), Problem> {
    let Attempt { group, deadline, ring, .. } = attempt;
    let request = Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?;
    get::get(node, &Arc::new(request), message).await
}

/// Coordinates a put or a delete.
///
/// # Errors
/// The problem to answer with.
pub async fn put(
    node: &Arc<Node>,
    attempt: Attempt,
    message: PutMessage,
    value: Bytes,
) -> Result<(PutAnswer, Vec<Bytes>), Problem> {
    let (request, may_be_applied) = admit(node, attempt, &message).await?;
    if may_be_applied {
        node.metrics.coordinator.repeated.inc();
        let is_harmful = WriteShape::of(&message, request.props.reconciliation).is_harmful_twice();
        // Boxed because it is rare: inline it would enlarge every request's future.
        Box::pin(repeated::catch_up(node, &request, message.put_id, is_harmful)).await;
    }
    write::put(node, &request, message, None, value).await
}

/// Coordinates a change or a touch. The sender has checked that all hosts read states.
///
/// # Errors
/// The problem to answer with.
pub async fn edit(
    node: &Arc<Node>,
    attempt: Attempt,
    message: EditMessage,
    json: Bytes,
) -> Result<(PutAnswer, Vec<Bytes>), Problem> {
    let EditMessage { write, touch, is_named, convert: converts } = message;
    if write.content == ContentDto::Tombstone {
        return Err(Problem::new(ErrorCode::BadFrame, "a delete is no change"));
    }
    let (request, is_repeated) = admit(node, attempt, &write).await?;
    let has_asked = is_repeated || is_named;
    let edit = if touch {
        Edit::Touch
    } else {
        let change = Change::parse(&json)
            .map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))?;
        let bytes_max = node.value_bytes_max;
        Edit::Change(Box::new(ChangeEdit { change, bytes_max, is_repeated, has_asked, converts }))
    };
    if has_asked {
        node.metrics.coordinator.repeated.inc();
        repeated::catch_up(node, &request, write.put_id, true).await;
    }
    write::put(node, &request, write, Some(edit), json).await
}

/// Checks that this node takes the write. Also says if another attempt of it may have been applied.
async fn admit(
    node: &Node,
    attempt: Attempt,
    message: &PutMessage,
) -> Result<(Arc<Request>, bool), Problem> {
    let Attempt { group, deadline, ring, is_repeated, sent } = attempt;
    let request = Request::new(node, group, &message.bucket, message.key.clone(), deadline, ring)?;
    if node.gives_up(&request.view, &request.object) {
        // The data here is being deleted, so new writes are refused.
        return Err(not_owner(&request));
    }
    let request = Arc::new(request);
    let may_be_applied = is_repeated || repeated::may_be_applied(node, &request, sent).await;
    Ok((request, may_be_applied))
}

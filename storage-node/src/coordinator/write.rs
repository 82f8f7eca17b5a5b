//! Puts, deletes, changes and touches as clients send them. The context is verified and the condition is checked.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::limits::LAST_WRITE_TRIES;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::quorum::{Outcome, PutFailure, PutOutcome, PutPlan, WriteGoal};
use dynamo_core::versions::client_view::{edit_view, put_view, tag_after};
use dynamo_core::versions::clock::record::{Content, Value};
use dynamo_core::versions::edit::{Edit, may_hide_state};
use dynamo_core::versions::expiry::expiry_of_put;
use dynamo_core::versions::messages::coordinate::{ContentDto, Evidence, PutAnswer, PutMessage};
use dynamo_core::versions::replica::{Minted, PutCommand};
use dynamo_core::versions::state::STATE_CONTENT_TYPE;
use service_kit::http::error::{ErrorCode, Problem};

use super::condition::check;
use super::put::write;
use super::refusal::{context_problem, context_too_long, put_problem};
use super::repeated::catch_up;
use super::request::{Request, parameter};
use super::{blind_delete, edit};
use crate::metrics::RequestEnd;
use crate::node::Node;
use crate::store::preload::{Access, Urgency};

/// Answers a client's write. `body` has the bytes of the value, or of the change.
pub async fn put(
    node: &Arc<Node>,
    request: &Arc<Request>,
    message: PutMessage,
    edit: Option<Edit>,
    body: Bytes,
) -> Result<(PutAnswer, Vec<Bytes>), Problem> {
    let is_delete = matches!(message.content, ContentDto::Tombstone);
    let metrics = &node.metrics.coordinator;
    let edits = edit.as_ref().map(|edit| match edit {
        Edit::Change(_) => &metrics.changes,
        Edit::Touch => &metrics.touches,
    });
    let result = answer(node, request, message, edit, body).await;
    let end = result.as_ref().map_or_else(RequestEnd::of, |_| RequestEnd::Ok);
    let seconds = node.clock.mono().since(request.started).as_secs_f64();
    let kind = if is_delete { &metrics.delete } else { &metrics.put };
    kind.of(end).observe(seconds);
    if let Some(edits) = edits {
        edits.of(end).inc();
    }
    result
}

async fn answer(
    node: &Arc<Node>,
    request: &Arc<Request>,
    message: PutMessage,
    edit: Option<Edit>,
    body: Bytes,
) -> Result<(PutAnswer, Vec<Bytes>), Problem> {
    let plan = plan(node, request, &message)?;
    let content = content(node, request, message.content, edit.as_ref(), body)?;
    let context = message
        .context
        .as_deref()
        .map(|header| node.contexts.decode(&request.object, header).map_err(context_problem))
        .transpose()?;
    let checked = match &message.condition {
        // Boxed because it is rare: inline it would enlarge every request's future.
        Some(condition) => Some(Box::pin(check(node, request, condition, message.put_id)).await?),
        None => None,
    };
    let access = Access::write_of(&content);
    node.store.preload(Urgency::Request, [(&request.object, access)]).await;
    let command = PutCommand {
        put_id: message.put_id,
        context: context.clone(),
        content,
        edit,
        reconciliation: request.props.reconciliation,
        after: None,
    };
    let is_edit = command.edit.is_some();
    let (outcome, minted) = apply(node, request, &plan, command).await?;
    let metrics = &node.metrics.coordinator;
    metrics.acks.observe(f64::from(outcome.acks));
    if outcome.hinted > 0 {
        metrics.fallbacks_used.inc();
    }
    let now = node.clock.wall();
    let token = |context: &_| node.token(&request.object, context);
    let view = if is_edit && !message.return_body {
        edit_view(&minted.record, context.as_ref(), now, token)
    } else {
        put_view(&minted, context.as_ref(), now, message.return_body, node.me, token)
    };
    let (mut versions, values) = view.map_err(|error| context_too_long(&error))?;
    if let Some(seen) = checked.filter(|_| !message.return_body && versions.etag.is_some()) {
        versions.etag = tag_after(&seen, &minted, now).map(|etag| etag.to_string());
    }
    let evidence = Evidence {
        acks: outcome.acks,
        asked: outcome.asked,
        primaries: outcome.primaries,
        n: outcome.n,
        hinted: outcome.hinted,
        coordinator: node.me,
        durability: plan.durability,
    };
    let replayed = minted.replayed && !minted.found_nothing();
    Ok((PutAnswer { versions, evidence, replayed }, values))
}

fn plan<'r>(
    node: &Node,
    request: &'r Request,
    message: &PutMessage,
) -> Result<PutPlan<'r>, Problem> {
    let w = request.w(message.w);
    Ok(PutPlan {
        me: node.me,
        n: request.props.n,
        w: WriteGoal::resolve(w, request.props.n).map_err(|e| parameter("w", &e))?,
        pw: request.strict("pw", message.pw, request.props.pw)?,
        durability: message.durability.unwrap_or(request.props.durability),
        stand_in: request.is_same_ring(),
        replicas: &request.replicas,
        deadline: request.deadline,
    })
}

/// Does the write, after the reads that it needs. Those ways are boxed: inline they would enlarge the
/// future of every put.
async fn apply(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    command: PutCommand,
) -> Result<(PutOutcome, Arc<Minted>), Problem> {
    if let Some(edit) = &command.edit {
        return Box::pin(edit::edit(node, request, plan, edit, &command)).await;
    }
    if command.content == Content::Tombstone {
        let Some(context) = &command.context else {
            return Box::pin(blind_delete::delete(node, request, plan, command)).await;
        };
        if may_hide_state(&edit::own_record(node, request), context, node.clock.wall()) {
            Box::pin(catch_up(node, request, command.put_id, false)).await;
        }
    }
    let written = write_last(node, request, plan, command).await;
    written.map_err(|failure| put_problem(node, request, &failure))
}

/// Writes the object. In a last-write-wins bucket it writes again if replicas keep a later version
/// that this node did not know. So a slow clock does not lose an acknowledged put.
pub(super) async fn write_last(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    command: PutCommand,
) -> Result<(PutOutcome, Arc<Minted>), PutFailure> {
    if request.props.reconciliation == Reconciliation::Siblings {
        return write(node, request, plan, command).await;
    }
    let mut written = write(node, request, plan, command.clone()).await?;
    for _ in 1..LAST_WRITE_TRIES {
        let Some(later) = written.0.later.filter(|_| written.1.is_current()) else { break };
        node.metrics.coordinator.outdone.inc();
        let again = PutCommand { after: Some(later), ..command.clone() };
        // A reader may have seen the first version.
        let unknown = |failure| PutFailure { outcome: Outcome::Unknown, ..failure };
        written = write(node, request, plan, again).await.map_err(unknown)?;
    }
    Ok(written)
}

/// The content of a message. Checks its limits, because clients may talk to a coordinator directly.
fn content(
    node: &Node,
    request: &Request,
    dto: ContentDto,
    edit: Option<&Edit>,
    body: Bytes,
) -> Result<Content, Problem> {
    let ContentDto::Value { len, content_type, meta, expires_at, kept_expires_at } = dto else {
        if body.is_empty() {
            return Ok(Content::Tombstone);
        }
        return Err(Problem::new(ErrorCode::BadFrame, "a delete has no bytes"));
    };
    if len != body.len() {
        return Err(Problem::new(ErrorCode::BadFrame, "the value is not as long as announced"));
    }
    if len > node.value_bytes_max {
        let detail = format!("a value has at most {} bytes", node.value_bytes_max);
        return Err(Problem::new(ErrorCode::PayloadTooLarge, detail));
    }
    if content_type.as_deref() == Some(STATE_CONTENT_TYPE) {
        let detail = format!("Content-Type: {STATE_CONTENT_TYPE} is reserved");
        return Err(Problem::new(ErrorCode::BadHeader, detail));
    }
    let expires_at = match edit {
        Some(Edit::Touch) => expires_at,
        _ => expiry_of_put(expires_at, request.props.ttl_s, kept_expires_at, node.clock.wall()),
    };
    // With this type, a put with the same id and bytes is another write.
    let content_type = edit.map_or(content_type, |_| Some(STATE_CONTENT_TYPE.to_owned()));
    let value = Value { bytes: body, content_type, meta, expires_at };
    if value.is_within_limits() {
        return Ok(Content::Value(value));
    }
    Err(Problem::new(ErrorCode::HeaderTooLarge, "content type or metadata too long"))
}

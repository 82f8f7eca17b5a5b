//! Puts, deletes, changes and touches as clients send them: their messages and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::requests::quorum::{PutPlan, WriteGoal};
use dynamo_core::requests::write::{Outranked, Write, WriteFailure, Written};
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::client_view::{edit_view, put_view, styled_view, tag_after};
use dynamo_core::versions::crdt::CRDT_CONTENT_TYPE;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::crdt::printing::Style;
use dynamo_core::versions::messages::coordinate::{ContentDto, Evidence, PutMessage, PutResponse};
use dynamo_core::versions::messages::operations::{OperationResult, RankReport};
use dynamo_core::versions::record::Value;
use dynamo_core::versions::record::expiry::expiry_of_put;
use service_kit::http::error::{ErrorCode, Problem};

use super::refusal::{context_problem, context_too_long, write_problem};
use super::request::{Request, parameter};
use super::steps;
use crate::metrics::RequestEnd;
use crate::node::Node;

/// The meaning of a [`PutMessage`] and its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    PutOrDelete,
    Change { converts: bool },
    Touch,
}

/// A client's write, as it arrives.
pub(super) struct ClientWrite {
    pub(super) kind: Kind,
    pub(super) message: PutMessage,
    /// The bytes of the value, or of the change.
    pub(super) body: Bytes,
    /// The entries that the returned value of a change needs.
    pub(super) entries: Option<BTreeSet<String>>,
}

/// Handles a client's write.
pub(super) async fn write(
    node: &Arc<Node>,
    request: &Arc<Request>,
    write: ClientWrite,
    attempt: Attempt,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let metrics = &node.metrics.coordinator;
    let (kind, is_delete) = (write.kind, matches!(write.message.content, ContentDto::Tombstone));
    let result = answer(node, request, write, attempt).await;
    if let Ok((OperationResult::Outranked(_), _)) = result {
        // The second round counts as the write.
        metrics.outdone.inc();
        return result;
    }
    let end = result.as_ref().map_or_else(RequestEnd::of, |_| RequestEnd::Ok);
    let seconds = node.clock.mono().since(request.started).as_secs_f64();
    if is_delete { &metrics.delete } else { &metrics.put }.of(end).observe(seconds);
    match kind {
        Kind::PutOrDelete => {}
        Kind::Change { .. } => metrics.changes.of(end).inc(),
        Kind::Touch => metrics.touches.of(end).inc(),
    }
    result
}

async fn answer(
    node: &Arc<Node>,
    request: &Arc<Request>,
    ClientWrite { kind, message, body, entries }: ClientWrite,
    attempt: Attempt,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let plan = plan(node, request, &message)?;
    let ttl_s = message.session.expiry.default_ttl_s(request.props.ttl_s);
    let action = action(node, ttl_s, kind, message.content, body)?;
    let context = message
        .context
        .as_deref()
        .map(|header| {
            node.vault.contexts().decode(&request.object, header).map_err(context_problem)
        })
        .transpose()?;
    let write = Write {
        id: message.put_id,
        action,
        context,
        condition: message.condition,
        attempt,
        session: message.session,
    };
    let returned =
        message.return_body.then_some(Style { as_change: false, entries: entries.as_ref() });
    match steps::run(node, request, &plan, write).await {
        Ok(written) => response(node, request, (kind, returned), &plan, written),
        Err(WriteFailure::Outranked(Outranked { rank, hinted, context })) => {
            // A delete must work even if the clock has outgrown a token.
            let context = context.and_then(|context| node.token(&request.object, &context).ok());
            let report = RankReport { rank, hinted, context };
            Ok((OperationResult::Outranked(report), Vec::new()))
        }
        Err(failure) => Err(write_problem(node, request, &failure)),
    }
}

fn response(
    node: &Node,
    request: &Request,
    (kind, returned): (Kind, Option<Style<'_>>),
    plan: &PutPlan<'_>,
    Written { outcome, minted, context, checked, is_skipped }: Written,
) -> Result<(OperationResult, Vec<Bytes>), Problem> {
    let metrics = &node.metrics.coordinator;
    metrics.acks.observe(f64::from(outcome.acks));
    if is_skipped {
        metrics.touches_skipped.inc();
    }
    if outcome.hinted > 0 {
        metrics.fallbacks_used.inc();
    }
    let now = node.clock.wall();
    let token = |context: &_| node.token(&request.object, context);
    let view = match (returned, kind) {
        (Some(style), _) => styled_view(&minted.record, now, (true, style), Some(node.me), token),
        (None, Kind::PutOrDelete) => {
            put_view(&minted, context.as_ref(), now, false, node.me, token)
        }
        (None, _) => edit_view(&minted.record, context.as_ref(), now, token),
    };
    let (mut versions, values) = view.map_err(|error| context_too_long(&error))?;
    if let Some(seen) = checked.filter(|_| returned.is_none() && versions.etag.is_some()) {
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
    Ok((OperationResult::Written(PutResponse { versions, evidence, replayed }), values))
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
        is_conditional: message.condition.is_some(),
        claim: None,
        replicas: &request.replicas,
        deadline: request.deadline,
    })
}

/// Decodes the action of a message. Checks its limits, because clients may talk to a coordinator
/// directly.
fn action(
    node: &Node,
    default_ttl_s: u64,
    kind: Kind,
    dto: ContentDto,
    body: Bytes,
) -> Result<Action, Problem> {
    let ContentDto::Value { len, content_type, meta, expires_at, kept_expires_at } = dto else {
        return match kind {
            Kind::PutOrDelete if body.is_empty() => Ok(Action::Delete),
            Kind::PutOrDelete => {
                Err(Problem::new(ErrorCode::BadFrame, "a delete must not have a body"))
            }
            _ => Err(Problem::new(ErrorCode::BadFrame, "a delete cannot also be a change")),
        };
    };
    if len != body.len() {
        return Err(Problem::new(
            ErrorCode::BadFrame,
            "the value does not match its declared length",
        ));
    }
    if len > node.value_bytes_max {
        let detail = format!("a value has at most {} bytes", node.value_bytes_max);
        return Err(Problem::new(ErrorCode::PayloadTooLarge, detail));
    }
    if content_type.as_deref() == Some(CRDT_CONTENT_TYPE) {
        let detail = format!("Content-Type: {CRDT_CONTENT_TYPE} is reserved");
        return Err(Problem::new(ErrorCode::BadHeader, detail));
    }
    let with_default =
        || expiry_of_put(expires_at, default_ttl_s, kept_expires_at, node.clock.wall());
    match kind {
        Kind::Touch => Ok(Action::Touch { expires_at }),
        Kind::Change { converts } => {
            let change = Change::parse(&body)
                .map_err(|error| Problem::new(ErrorCode::Unprocessable, error.to_string()))?;
            let (expires_at, bytes_max) = (with_default(), node.value_bytes_max);
            let action = ChangeAction::new(change, body);
            Ok(ChangeAction { expires_at, bytes_max, converts, ..action }.into())
        }
        Kind::PutOrDelete => {
            let value = Value { bytes: body, content_type, meta, expires_at: with_default() };
            if value.is_within_limits() {
                return Ok(Action::Put(value));
            }
            Err(Problem::new(ErrorCode::HeaderTooLarge, "content type or metadata too long"))
        }
    }
}

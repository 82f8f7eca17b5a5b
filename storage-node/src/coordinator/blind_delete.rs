//! A delete without a context. Thin, see [`dynamo_core::versions::blind_delete`].

use std::sync::Arc;

use dynamo_core::requests::quorum::{GetOutcome, Outcome, PutOutcome, PutPlan, WriteGoal};
use dynamo_core::versions::blind_delete::{context_to_delete, replies_needed, replies_with_value};
use dynamo_core::versions::replica::{Minted, PutCommand};
use dynamo_core::versions::state::stored::is_state;
use service_kit::http::error::Problem;

use super::edit::{own_record, take_over};
use super::get::{GetNeeds, gather};
use super::refusal::{get_problem, put_problem};
use super::request::Request;
use super::write::write_last;
use crate::node::Node;

/// Reads the object, and deletes the versions found.
///
/// # Errors
/// The problem of the read, or of the write.
pub(super) async fn delete(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    command: PutCommand,
) -> Result<(PutOutcome, Arc<Minted>), Problem> {
    let (object, put) = (&request.object, command.put_id);
    let seen = read(node, request, plan.w.count()).await?.record;
    if seen.siblings().any(is_state) {
        take_over(node, request, seen.clone(), &command).await?;
    }
    let local = own_record(node, request);
    let context = context_to_delete(&seen, &local, node.clock.wall());
    // The write finds this outcome, stores nothing, and tells the other replicas.
    let is_noted = context.is_none() && node.store.remember_nothing_deleted(put, object, &local);
    write_last(node, request, plan, PutCommand { context, ..command }).await.map_err(|failure| {
        if is_noted && failure.outcome == Outcome::NotApplied {
            node.store.forget_nothing_deleted(put, object);
        }
        put_problem(node, request, &failure)
    })
}

/// The versions at the replicas that answer in time, for a write that waits for `w` of them.
pub(super) async fn read(
    node: &Arc<Node>,
    request: &Arc<Request>,
    w: u8,
) -> Result<GetOutcome, Problem> {
    let (props, r) = (&request.props, request.r(None)?);
    let bucket_w = WriteGoal::resolve(props.w, props.n).map_or(w, WriteGoal::count);
    let (fewer, needed) = (replies_with_value(r, w, bucket_w), replies_needed(r, w));
    let needs = |r| GetNeeds { r, pr: props.pr, notfound_ok: false, explain: true };
    let mut seen = gather(node, request, needs(fewer)).await;
    let is_absent =
        seen.as_ref().is_ok_and(|seen| seen.record.visible(node.clock.wall()).is_empty());
    if is_absent && fewer < needed {
        seen = gather(node, request, needs(needed)).await;
    }
    seen.map_err(|failure| get_problem(&failure))
}

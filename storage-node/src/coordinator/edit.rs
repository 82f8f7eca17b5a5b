//! A change or a touch. Thin, see [`dynamo_core::versions::edit`].

use std::sync::Arc;

use dynamo_core::params::Durability;
use dynamo_core::requests::quorum::{
    LocalFailure, Outcome as WriteOutcome, PutFailure, PutFailureKind, PutOutcome, PutPlan,
};
use dynamo_core::versions::clock::record::{Content, Record};
use dynamo_core::versions::edit::{Edit, is_out_of_reach, to_touch};
use dynamo_core::versions::replica::{Minted, PutCommand, PutRefusal};
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::blind_delete::read;
use super::put::write;
use super::refusal::{edit_refused, put_problem};
use super::repeated::catch_up;
use super::request::Request;
use super::write::write_last;
use crate::node::{Node, store_code};

/// Applies the edit of `command`, after a read if its effect depends on one.
///
/// # Errors
/// The problem of the read, or of the write.
pub(super) async fn edit(
    node: &Arc<Node>,
    request: &Arc<Request>,
    plan: &PutPlan<'_>,
    edit: &Edit,
    command: &PutCommand,
) -> Result<(PutOutcome, Arc<Minted>), Problem> {
    let context = command.context.as_ref();
    let reads_first = edit.reads_first(context, || own_record(node, request));
    let problem = |failure| put_problem(node, request, &failure);
    if reads_first {
        let seen = read(node, request, plan.w.count()).await?;
        if *edit == Edit::Touch {
            to_touch(&seen.record, command.reconciliation, node.clock.wall())
                .map_err(|refusal| edit_refused(&refusal))?;
        } else if context.is_some_and(|c| is_out_of_reach(&seen.record, c, seen.primaries, seen.n))
        {
            let detail = "no replica that answers has all that the context has seen";
            return Err(
                Problem::new(ErrorCode::QuorumUnavailable, detail).outcome(Outcome::NotApplied)
            );
        }
        take_over(node, request, seen.record, command).await?;
    }
    if *edit == Edit::Touch {
        // A touch that has lost against a later write is not made again.
        return write(node, request, plan, command.clone()).await.map_err(problem);
    }
    let asked = || PutCommand { edit: Some(edit.clone().asked()), ..command.clone() };
    let first = if reads_first { asked() } else { command.clone() };
    match write_last(node, request, plan, first).await {
        // The record here may be out of date. Without an answer of the others it decides all the same.
        Err(failure) if !reads_first && is_misfit(&failure) => {
            catch_up(node, request, command.put_id, true).await;
            write_last(node, request, plan, asked()).await.map_err(problem)
        }
        written => written.map_err(problem),
    }
}

fn is_misfit(failure: &PutFailure) -> bool {
    failure.outcome == WriteOutcome::NotApplied
        && matches!(failure.kind, PutFailureKind::Local(LocalFailure::Refused(PutRefusal::Edit(_))))
}

/// The record of this node, which the write has preloaded. If it is unreadable, the write reports it.
pub(super) fn own_record(node: &Node, request: &Request) -> Record {
    node.store.read_inline(&request.object).ok().flatten().unwrap_or_default()
}

/// Merges the result of a read into the record of this node, before it applies `command`.
pub(super) async fn take_over(
    node: &Node,
    request: &Request,
    seen: Record,
    command: &PutCommand,
) -> Result<(), Problem> {
    if own_record(node, request).contains(&seen) {
        return Ok(());
    }
    let merge = node.merge_of(request.object.clone(), seen);
    let merged = if command.content == Content::Tombstone {
        node.store.merge_for_delete(merge, request.deadline).await
    } else {
        node.store.merge(vec![merge], Durability::Buffered, Some(request.deadline)).await
    };
    merged.map(drop).map_err(|error| {
        Problem::new(store_code(error), error.to_string()).outcome(Outcome::NotApplied)
    })
}

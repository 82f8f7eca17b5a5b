//! Operations of other coordinators on this node's replica, and reads of clients that coordinate
//! themselves. Such clients may not send records. A record carries dots and a causal past, which
//! only nodes may create: a forged record could overwrite any data.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use dynamo_core::requests::quorum::reported_owners;
use dynamo_core::versions::messages::replica::{
    ReplicaOp, ReplicaResult, Reports, decode_request_with_claims, encode_response_with_reports,
};
use dynamo_core::versions::messages::version7::check_reader;
use dynamo_core::wire::frame::FrameError;
use dynamo_core::wire::headers::{BACKGROUND, BUCKETS_CHANGED, READ_FOR, REPORT_OWNERS, number};
use http::HeaderMap;
use http::header::USER_AGENT;
use http::request::Parts;
use service_kit::auth::scope::Scope;
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::PeerContext;

use super::caller::Caller;
use super::coordinate::{bad_frame, frame_response};
use super::{Api, only_nodes, senders_ring};
use crate::background::kind_of;
use crate::node::Node;
use crate::replica::Terms;

/// `POST /v1/replica/batch`.
pub async fn batch(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (Parts { headers, .. }, body) = request.into_parts();
    let bodies = if caller.peer().sender.is_some() { &api.record_bodies } else { &api.bodies };
    let held = bodies.read(&headers, body).await?;
    let (ops, steps) = decode_request_with_claims(held.bytes().clone()).map_err(bad_frame)?;
    let peer = caller.peer();
    refuse_force_removed(&api.node, peer)?;
    if !steps.is_empty() {
        only_nodes(peer)?;
    }
    let has_merges = ops.iter().any(|op| matches!(op, ReplicaOp::Merge { .. }));
    for op in &ops {
        match op {
            ReplicaOp::Merge { .. } => only_nodes(peer)?,
            ReplicaOp::Read { object, .. } => {
                caller.permit(Scope::Read, object.bucket().as_str())?;
            }
        }
    }
    if caller.is_client() && headers.contains_key(BACKGROUND) {
        return Err(Problem::new(
            ErrorCode::Forbidden,
            "only nodes of the cluster may request background work",
        ));
    }
    if ops.iter().any(|op| matches!(op, ReplicaOp::Read { .. })) {
        let read_for = headers.get(header_name!(READ_FOR));
        let read_for = read_for.and_then(|node| node.to_str().ok()?.parse().ok());
        api.node.admit_reader(peer, read_for).await?;
    }
    if has_merges {
        api.node.admit_writer()?;
    }
    if api.node.space.is_stalled() && api.node.is_cold() {
        // Even a read would wait for the disk.
        let problem = Problem::new(ErrorCode::StoreUnavailable, "the disk is stalled");
        return Err(problem.outcome(Outcome::NotApplied));
    }
    if headers.contains_key(header_name!(BACKGROUND)) && has_merges {
        api.node.store.yield_to_requests().await;
    }
    let _slice = api.node.slices.admit(&headers, peer.deadline).await?;
    let terms = Terms {
        senders_ring: senders_ring(&headers),
        senders_buckets: headers
            .get(header_name!(BUCKETS_CHANGED))
            .and_then(|at| number(at.to_str().ok()?)),
        deadline: peer.deadline,
        work: kind_of(&headers),
        is_import: peer.sender.is_some_and(|sender| sender.role == ProcessRole::Router),
    };
    let mut reported = Vec::new();
    if headers.contains_key(header_name!(REPORT_OWNERS)) {
        for ReplicaOp::Read { object, .. } | ReplicaOp::Merge { object, .. } in &ops {
            reported.push(object.clone());
        }
    }
    let claims = api.node.begin_claims(&ops, steps);
    let results = api.node.apply(ops, terms).await;
    let claims = api.node.end_claims(claims, &results);
    check_records(&headers, &results)?;
    // Loaded last: a transfer under any later ring finds these writes.
    let view = api.node.view.load();
    let owners = reported.iter().map(|object| reported_owners(view.as_deref(), object)).collect();
    response(&results, Reports { owners, claims })
}

fn response(results: &[ReplicaResult], reports: Reports) -> Result<Response, Problem> {
    let frame = encode_response_with_reports(results, reports).map_err(|error| {
        if results.len() > 1 && matches!(error, FrameError::HeaderTooLong) {
            return Problem::new(ErrorCode::PayloadTooLarge, "request fewer records at once");
        }
        tracing::error!(%error, "failed to encode a response");
        Problem::new(ErrorCode::Internal, "failed to encode the response").outcome(Outcome::Unknown)
    })?;
    Ok(frame_response(frame))
}

/// Refuses the direct read of a client that would misread its result.
fn check_records(headers: &HeaderMap, results: &[ReplicaResult]) -> Result<(), Problem> {
    let Some(agent) = headers.get(USER_AGENT) else { return Ok(()) };
    let records = results.iter().filter_map(|result| match result {
        ReplicaResult::Record { record, .. } => Some(record),
        _ => None,
    });
    check_reader(agent.as_bytes(), records)
        .map_err(|older| Problem::new(ErrorCode::ProtocolVersion, older.to_string()))
}

/// A router is exempt: it only forwards records from backups and other regions.
fn refuse_force_removed(node: &Node, peer: &PeerContext) -> Result<(), Problem> {
    if let Some(sender) = peer.sender
        && sender.role != ProcessRole::Router
        && node.view.load().as_ref().is_some_and(|view| view.is_force_removed(sender.node))
    {
        let detail = format!("node {} was force-removed, so its data is refused", sender.node);
        return Err(Problem::new(ErrorCode::Gone, detail).outcome(Outcome::NotApplied));
    }
    Ok(())
}

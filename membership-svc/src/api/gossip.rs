//! The receiving side of gossip.

use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request, State};
use axum::response::{IntoResponse, Response};
use dynamo_core::membership::buckets::claims::ClaimStep;
use dynamo_core::membership::gossip::GossipRefusal;
use dynamo_core::membership::messages::gossip::{
    GOSSIP_PROTOCOL, GossipDecodeError, GossipMessage,
};
use dynamo_core::wire::headers::{BUCKET_CLAIM, HOST_CLOCK, HOST_STATUS, TIME};
use http::HeaderValue;
use http::header::CONTENT_TYPE;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::require_json;
use service_kit::peer::X_ATOLL_INCARNATION;
use service_kit::peer::gate::sender_supports;
use service_kit::tls::PeerCertificate;

use super::{ApiState, problem};

/// `POST /v1/gossip`.
///
/// # Errors
/// Nothing is taken from a refused message.
///
/// | status | reason |
/// |---|---|
/// | 400 | the body is no gossip message, or is damaged |
/// | 401 | the certificate belongs to another node |
/// | 409 | `stale_incarnation`; `wrong_cluster`, also for a release that the cluster has left behind |
/// | 426 | another protocol version |
/// | 503 | too much gossip arrives |
pub async fn receive(State(state): State<ApiState>, request: Request) -> Result<Response, Problem> {
    let client = request.extensions().get::<ConnectInfo<SocketAddr>>();
    let ip = client.map(|ConnectInfo(address)| address.ip().to_canonical());
    let step = request.headers().get(BUCKET_CLAIM).map(HeaderValue::as_bytes);
    let step = step.and_then(|json| serde_json::from_slice(json).ok());
    let claims = &state.agent.bucket_claims;
    let mut is_held = true;
    let received = read(&state, request).await;
    let answered = match received {
        Ok(message) => {
            if let Some(ClaimStep::Take(claim)) = &step {
                is_held = claims.lock().take(claim, state.agent.clock.mono());
            }
            let handled = state.agent.on_request(message, ip).await;
            if let Some(ClaimStep::End(claim)) = &step {
                is_held = claims.lock().end(claim);
            }
            handled.map_err(|error| problem(error, refused))
        }
        Err(refusal) => Err(refusal),
    };
    let answer = match answered {
        Ok(answer) => answer.encode(),
        Err(refusal) => {
            state.agent.metrics.refused.with_label_values(&[refusal.code().as_str()]).inc();
            return Err(refusal);
        }
    };
    state.agent.metrics.bytes_sent.inc_by(answer.len() as u64);
    let mut response = Body::from(answer).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(HOST_STATUS, HeaderValue::from_static(state.agent.status_for_peers().as_str()));
    if !is_held {
        headers.insert(BUCKET_CLAIM, HeaderValue::from_static("busy"));
    }
    let reading = state.agent.time.reading();
    headers.insert(HOST_CLOCK, HeaderValue::from(reading.shown.0));
    if let Some(median) = reading.median {
        headers.insert(TIME, HeaderValue::from(median.0));
    }
    Ok(response)
}

async fn read(state: &ApiState, request: Request) -> Result<GossipMessage, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let held = state.bodies.read(&parts.headers, body).await?;
    state.agent.metrics.bytes_received.inc_by(held.bytes().len() as u64);
    // An older release may write another protocol, and is still told why it is refused.
    if let Some(supports) = sender_supports(&parts.headers) {
        let admitted = state.agent.view().cluster_version().admit(supports);
        admitted.map_err(|error| {
            tracing::warn!(%error, "rejected gossip from an older release");
            // An agent logs the detail of a refusal only if it has this code.
            Problem::new(ErrorCode::WrongCluster, error.to_string())
        })?;
    }
    let decoded = GossipMessage::decode(held.bytes()).map_err(|error| match error {
        GossipDecodeError::Json(_) => Problem::new(ErrorCode::BadJson, error.to_string()),
        GossipDecodeError::Checksum => Problem::new(ErrorCode::DigestMismatch, error.to_string()),
        GossipDecodeError::Protocol(_) | GossipDecodeError::Unsupported(_) => {
            Problem::new(ErrorCode::ProtocolVersion, error.to_string())
                .versions(GOSSIP_PROTOCOL, GOSSIP_PROTOCOL)
        }
    });
    let message = decoded?;
    if let Some(shown) = parts.extensions.get::<PeerCertificate>() {
        shown.check(message.from)?;
    }
    Ok(message)
}

fn refused(refusal: GossipRefusal) -> Problem {
    let detail = refusal.to_string();
    match refusal {
        GossipRefusal::WrongCluster { mine, theirs } => {
            tracing::warn!(%mine, %theirs, "rejected gossip from another cluster");
            Problem::new(ErrorCode::WrongCluster, detail)
        }
        GossipRefusal::Unsupported(_) => Problem::new(ErrorCode::WrongCluster, detail),
        GossipRefusal::StaleIncarnation { newer } => {
            tracing::warn!(newer = newer.incarnation.0, "rejected gossip from an older process");
            Problem::new(ErrorCode::StaleIncarnation, detail)
                .header(X_ATOLL_INCARNATION, HeaderValue::from(newer.incarnation.0))
        }
        GossipRefusal::Stranger | GossipRefusal::Itself | GossipRefusal::OutOfTurn => {
            Problem::new(ErrorCode::Conflict, detail)
        }
        GossipRefusal::Overloaded => Problem::new(ErrorCode::Overloaded, detail).retry_after_s(1),
    }
}

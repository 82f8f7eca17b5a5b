//! The version of this agent and of the routers that follow it, and finalizing an upgrade.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{RawQuery, State};
use dynamo_core::membership::finalize::{self, FinalizeError};
use dynamo_core::membership::messages::membership::{FinalizeDocument, FinalizeRequest};
use dynamo_core::operators::messages::upgrade::ProcessVersion;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::StrictJson;
use service_kit::limits::WATCH_RETRY;
use service_kit::peer::ProcessRole;
use service_kit::peer::gate::PeerSender;
use service_kit::time::Clock;

use super::{ApiState, no_query, problem};

/// Time for which a router counts as running after a poll. It polls again at once.
const BETWEEN_POLLS: Duration = Duration::from_secs(1);

/// Time after the agent's start within which its routers poll again, with a margin for busy hosts.
const RECONNECT: Duration = WATCH_RETRY.saturating_mul(6);

/// The routers of older releases that poll the ring here. Routers are no nodes, and have no address
/// between hosts, so their polls are the only evidence of them.
#[derive(Debug, Clone, Default)]
pub(super) struct OlderRouters(Arc<Mutex<Polls>>);

#[derive(Debug, Default)]
struct Polls {
    open: usize,
    last_ended: Option<Mono>,
}

/// One open poll of an older router.
pub(super) struct OlderPoll<'a>(&'a OlderRouters, &'a Clock);

impl OlderRouters {
    /// Counts a poll until the result is dropped, if `sender` is an older router.
    pub(super) fn poll<'a>(
        &'a self,
        sender: PeerSender,
        clock: &'a Clock,
    ) -> Option<OlderPoll<'a>> {
        if sender.role != ProcessRole::Router || sender.supports?.is_finalized() {
            return None;
        }
        self.0.lock().open += 1;
        Some(OlderPoll(self, clock))
    }

    fn any(&self, now: Mono) -> bool {
        let polls = self.0.lock();
        polls.open > 0 || polls.last_ended.is_some_and(|ended| now.since(ended) < BETWEEN_POLLS)
    }
}

impl Drop for OlderPoll<'_> {
    fn drop(&mut self) {
        let mut polls = self.0.0.lock();
        polls.open -= 1;
        polls.last_ended = Some(self.1.mono());
    }
}

/// `GET /v1/version`.
pub async fn version(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<ProcessVersion>, Problem> {
    no_query(query.as_deref())?;
    let now = state.agent.clock.mono();
    let older_router = state.older_routers.any(now);
    let starting = now.since(state.started) < RECONNECT;
    let view = state.agent.view();
    let own =
        ProcessVersion { node: Some(view.me()), ..ProcessVersion::new(view.cluster_version()) };
    Ok(Json(ProcessVersion { ring: Some(view.version()), older_router, starting, ..own }))
}

/// `POST /v1/cluster/upgrade/finalize`, from a router that has checked all hosts.
///
/// Fails with 409 if this agent knows a host that was not checked, or does not support the version.
pub async fn finalize(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
    StrictJson(request): StrictJson<FinalizeRequest>,
) -> Result<Json<FinalizeDocument>, Problem> {
    no_query(query.as_deref())?;
    let changed = state.agent.change(|view| finalize::finalize(view, &request)).await;
    let changed = changed.map_err(|error| problem(error, |error| refused(&error)))?;
    let cluster_version = state.agent.view().cluster_version();
    if changed {
        tracing::info!(target: "audit", %cluster_version, "the upgrade is finalized");
        crate::gossip::announce(&state.agent, &state.client).await;
    }
    Ok(Json(FinalizeDocument { cluster_version, changed }))
}

fn refused(error: &FinalizeError) -> Problem {
    let code = match error {
        FinalizeError::NoRing => ErrorCode::NotReady,
        FinalizeError::Unchecked(_) | FinalizeError::Unsupported(_) => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}

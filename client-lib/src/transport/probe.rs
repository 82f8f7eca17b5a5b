//! The background task that pings suspect endpoints. After a response of its own, even an error, an
//! endpoint is trusted again, unless it refuses to serve. The client ends the task.

use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use tokio::task::JoinSet;

use crate::limits::{PROBE_SILENCE, PROBE_TIMEOUT};
use crate::transport::call::Caller;
use crate::transport::endpoints::Role;
use crate::transport::exchange::{Kind, Request};

/// The path of a probe. Every listener either knows it or returns 404, and both are enough.
const PROBE_PATH: &str = "/v1/ping";

/// Pings the endpoints of `caller` whenever that is due.
pub(crate) async fn probe_suspects(caller: Arc<Caller>) {
    let mut probes = JoinSet::new();
    loop {
        let now = Instant::now();
        for base in caller.endpoints.due(now) {
            probes.spawn(probe(Arc::clone(&caller), base));
        }
        let next = caller.endpoints.next_probe();
        let pause = next.map_or(Duration::MAX, |at| at.saturating_duration_since(now));
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = caller.endpoints.probe_scheduled() => {}
            Some(_) = probes.join_next() => {}
        }
    }
}

/// Pings `base`, and records the result.
pub(crate) async fn probe(caller: Arc<Caller>, base: Arc<str>) {
    let (mut request, sent) = (Request::new(Method::GET, PROBE_PATH, Kind::Read), Instant::now());
    let (role, checks_serving) = (caller.endpoints.role, caller.endpoints.checks_serving);
    if checks_serving {
        request.require_serving("region");
    }
    // The fallback may be far away.
    let factor = if role == Some(Role::Fallback) { 2 } else { 1 };
    let (silence, timeout) = (PROBE_SILENCE * factor, PROBE_TIMEOUT * factor);
    let mut exchange = std::pin::pin!(caller.http.exchange_within(&base, &request, timeout));
    let result = match tokio::time::timeout(silence, &mut exchange).await {
        Ok(result) => result,
        Err(_) => {
            caller.endpoints.failed_during(&base, sent, Instant::now());
            exchange.await
        }
    };
    match result {
        Some(Ok(answer)) if answer.is_not_serving() => {
            caller.endpoints.refused(&base, Instant::now())
        }
        Some(Ok(answer)) if !answer.is_from_proxy() => {
            caller.endpoints.answered(&base, sent, checks_serving)
        }
        _ => caller.endpoints.failed(&base, Instant::now()),
    }
}

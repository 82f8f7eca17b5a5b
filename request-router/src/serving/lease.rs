//! Finds out through a Kubernetes Lease whether another router can serve.
//!
//! A pod without quorums cannot tell whether it is cut off or all others are down. It should leave
//! the Service only in the first case. So it clears the holder of the Lease again and again, and
//! any router that can serve takes the Lease and increments `leaseTransitions`. While that number
//! changes, the pod is replaced. No clocks are compared, and a healthy cluster only reads.
//!
//! Invariant: the router that took the Lease last sees no change, so it stays in the Service. So
//! does a router that cannot reach the API. A router whose storage node is unready is not in the
//! Service, so it never takes the Lease.

use std::path::Path;

use dynamo_core::membership::messages::membership::{NODE_PATH, NodeView};
use dynamo_core::time::Mono;
use serde_json::{Value, json};
use service_kit::kubernetes::{ACCOUNT_DIR, Kubernetes};
use service_kit::peer::PeerRequest;
use tokio::time::sleep;

use super::Status;
use crate::dispatch::probe::PING;
use crate::limits::{LEASE_EVIDENCE, LEASE_INTERVAL, LEASE_TIMEOUT};
use crate::state::App;

/// Runs until it is dropped, if the settings name a Lease.
pub(crate) async fn run(app: App) {
    let Ok(Some((namespace, name))) = app.config.lease() else { return };
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
    let mut lease = Lease { name, path, api: None, evidence: Evidence::default() };
    let mut is_failing = false;
    loop {
        let status = app.serving.borrow().clone();
        let result = lease.step(&app, &status).await;
        if let Err(error) = &result {
            app.metrics.lease_errors.inc();
            if !is_failing {
                tracing::warn!(%error, "the Kubernetes Lease is unavailable");
            }
        }
        is_failing = result.is_err();
        app.serving.send_if_modified(|status| {
            let is_replaced = status.outage.is_some() && lease.evidence.holds(app.clock.mono());
            std::mem::replace(&mut status.is_replaced, is_replaced) != is_replaced
        });
        sleep(LEASE_INTERVAL).await;
    }
}

struct Lease<'a> {
    name: &'a str,
    path: String,
    /// Made again after an error, as the CA of the cluster may have changed. But it stays while the
    /// API has asked for a pause.
    api: Option<Kubernetes>,
    evidence: Evidence,
}

impl Lease<'_> {
    async fn step(&mut self, app: &App, status: &Status) -> Result<(), String> {
        if status.is_confirmed {
            self.evidence = Evidence::default();
        }
        let api = match self.api.take() {
            Some(api) => api,
            None => Kubernetes::new(None, Path::new(ACCOUNT_DIR), LEASE_TIMEOUT)?,
        };
        let result = self.exchange(&api, app, status).await;
        self.api = (result.is_ok() || api.is_paused()).then_some(api);
        result
    }

    async fn exchange(
        &mut self,
        api: &Kubernetes,
        app: &App,
        status: &Status,
    ) -> Result<(), String> {
        if !status.is_confirmed {
            // From the first doubt on, so that the result is known when the outage begins.
            let fields = self.with_spec(&json!({ "holderIdentity": "" }));
            let lease = api.apply(&self.path, "atoll-not-serving", &fields).await?;
            self.evidence.observe(transitions(&lease), app.clock.mono());
        } else if let Some(lease) = api.get(&self.path).await?
            && lease["spec"]["holderIdentity"].as_str().is_none_or(str::is_empty)
            && is_storage_ready(app).await
        {
            let pod = std::env::var("HOSTNAME").unwrap_or_else(|_| "router".to_owned());
            let next = transitions(&lease) % i64::from(i32::MAX) + 1;
            let spec = json!({ "holderIdentity": pod, "leaseTransitions": next });
            api.apply(&self.path, "atoll-serving", &self.with_spec(&spec)).await?;
        }
        Ok(())
    }

    fn with_spec(&self, spec: &Value) -> Value {
        json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": { "name": self.name },
            "spec": spec,
        })
    }
}

/// True if the storage node of this pod says that it is ready. Its agent knows which node that is.
async fn is_storage_ready(app: &App) -> bool {
    let ask = async {
        let request = PeerRequest::get(&app.config.membership, NODE_PATH, LEASE_TIMEOUT);
        let response = app.peers.call(request).await.ok()?;
        let own: NodeView = serde_json::from_slice(&response.body).ok()?;
        let ring = app.ring().ok()?;
        let address = ring.view.node(own.node)?.addresses.storage.as_deref()?;
        let request = PeerRequest::get(address, PING, LEASE_TIMEOUT).to(own.node);
        let response = app.peers.call(request).await.ok()?;
        serde_json::from_slice::<Value>(&response.body).ok()?["ready"].as_bool()
    };
    ask.await == Some(true)
}

fn transitions(lease: &Value) -> i64 {
    lease["spec"]["leaseTransitions"].as_i64().unwrap_or(0)
}

/// The signs of another router that can serve.
#[derive(Default)]
struct Evidence {
    /// The last count of transitions, and when it was read.
    seen: Option<(i64, Mono)>,
    /// The Lease was taken after this time.
    taken_after: Option<Mono>,
}

impl Evidence {
    fn observe(&mut self, transitions: i64, now: Mono) {
        // A Lease that was deleted counts from 0 again.
        if let Some((before, at)) = self.seen.replace((transitions, now))
            && transitions > before
        {
            self.taken_after = Some(at);
        }
    }

    fn holds(&self, now: Mono) -> bool {
        self.taken_after.is_some_and(|at| now.since(at) < LEASE_EVIDENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_transition_is_evidence() {
        let mut evidence = Evidence::default();
        let steps = [
            (0, 7, false, "an old holder"),
            (1, 8, true, "taken"),
            (3, 8, true, "a short stall"),
            (9, 8, false, "nobody takes it"),
            (60, 9, false, "taken at some time while the API was unreachable"),
            (61, 0, false, "deleted"),
            (62, 1, true, "taken again"),
        ];
        for (second, transitions, expected, what) in steps {
            let now = Mono(0).plus(std::time::Duration::from_secs(second));
            evidence.observe(transitions, now);
            assert_eq!(evidence.holds(now), expected, "{what}");
        }
    }
}

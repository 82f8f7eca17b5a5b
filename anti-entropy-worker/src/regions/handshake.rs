//! The handshake with a region, every few seconds and after each change of a bucket or the ring.
//! The link is up if both clusters have linked each other.

use std::sync::Arc;

use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::messages::usage::{USAGE_PATH, UsageRequest};
use dynamo_core::operators::usage::estimate::buckets_in_use;
use dynamo_core::regions::far::{LinkRefusal, mesh};
use dynamo_core::regions::linking::{
    AgentLinks, AgentRequest, LINK_PROFILE_PATH, LINKS_PATH, Probe, Profile, clock_skew_ms,
};
use dynamo_core::regions::messages::{
    Caller, HandshakeResponse, LINK_HELLO_PATH, LinkRequest, REGIONS_PATH,
};
use dynamo_core::regions::{finalizing, mismatch, removed};
use http::{Method, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Far, Region, Regions};
use crate::limits::{REGION_HANDSHAKE_INTERVAL, REGION_HANDSHAKE_TIMEOUT, REGION_RING_POLL};
use crate::peers::call::CallError;
use crate::peers::region::Routers;

impl Regions {
    pub(super) async fn repeat_handshake(&self, region: &Region) {
        loop {
            let was_unlike = !region.progress.lock().unlike.is_empty();
            let link = self.look_at(region).await;
            let (is_up, before) = (link.is_ok(), region.link.borrow().clone());
            let linked = self.view.load().as_deref().and_then(|view| self.linked(view, region));
            if let Some(cluster) = linked {
                self.outages.lock().note_handshake(cluster, is_up, self.runner.clock.mono());
            }
            if before != link {
                match &link {
                    Ok(far) if before.is_ok_and(|of| Far { rules: far.rules, ..of } == *far) => {}
                    Ok(far) => {
                        tracing::info!(region.name, %far.cluster, "the link is up");
                    }
                    Err(why) => tracing::warn!(region.name, why, "the link is down"),
                }
                region.link.send_modify(|known| *known = link);
            }
            if is_up {
                // A new mismatch usually ends as soon as the region has applied the properties.
                let is_new = !was_unlike && !region.progress.lock().unlike.is_empty();
                let pause = if is_new { REGION_RING_POLL } else { REGION_HANDSHAKE_INTERVAL };
                timeout(pause, region.doubted.notified()).await.ok();
            } else {
                region.routers.reconnect();
                sleep(REGION_RETRY).await;
            }
        }
    }

    async fn look_at(&self, region: &Region) -> Result<Far, String> {
        let view = self.view.load_full().ok_or("this host has no ring yet")?;
        self.load_access(&view, region).await?;
        let (linked, sent) = (self.linked(&view, region), self.runner.clock.wall());
        let me = self.runner.stores.caller().me();
        let hello = handshake(&region.routers, &view, me, linked).await;
        let is_forgotten = linked.is_some() && hello.as_ref().is_err_and(says_forgotten);
        region.progress.lock().is_forgotten_there = is_forgotten;
        if is_forgotten {
            return Err(format!(
                "it has forgotten this region, and will never accept its writes again; move the \
                 clients, save what only this region has with `atoll export`, and replace this \
                 cluster with an empty one for `atoll region link`; or, to keep it without that \
                 region, run `atoll region forget {}`",
                region.name
            ));
        }
        let hello = hello.map_err(explain)?;
        let call = (sent, self.runner.clock.wall());
        region.progress.lock().clock_skew_ms = hello.time_ms.map(|time| clock_skew_ms(call, time));
        region.progress.lock().current =
            hello.cluster_version.is_current().then_some(hello.cluster);
        let current = self.all().iter().filter_map(|it| it.progress.lock().current).collect();
        finalizing::check(&view, &hello, &current).map_err(|refusal| refusal.to_string())?;
        if linked != Some(hello.cluster) {
            let mut known = view.links().chain(view.forgotten_links()).map(|link| link.cluster);
            // In all other cases the agent refuses the link, and says why.
            if linked.is_none()
                && hello.cluster != view.cluster()
                && !known.any(|id| id == hello.cluster)
            {
                self.check_merge(&view, region).await?;
            }
            let HandshakeResponse { cluster, cluster_version, .. } = hello;
            self.link(region, LinkRequest { cluster, cluster_version }).await?;
            return Err("it is being linked".to_owned());
        }
        if !hello.is_linked {
            return Err(format!("it refuses: {}", LinkRefusal::Unlinked(view.cluster())));
        }
        let HandshakeResponse { cluster, partitions, .. } = hello;
        let hello = Arc::new(hello);
        region.hello.store(Some(Arc::clone(&hello)));
        self.configure(&view, region, &hello).await;
        self.note_finalized(&view).await;
        Ok(Far { cluster, partitions, rules: mismatch::rules_digest(&view, &hello) })
    }

    /// Tells the agent when all linked regions are finalized. Every handshake tries that anew.
    async fn note_finalized(&self, view: &ClusterView) {
        let hellos: Vec<_> =
            self.all().iter().filter_map(|region| region.hello.load_full()).collect();
        let hellos: Vec<&HandshakeResponse> = hellos.iter().map(Arc::as_ref).collect();
        if finalizing::may_finalize(view, &hellos) {
            let request = AgentRequest::Finalized(view.links().map(|link| link.cluster).collect());
            if let Err(why) =
                self.ask_agent::<AgentLinks>((Method::POST, LINKS_PATH), &request).await
            {
                tracing::debug!(why, "the cluster version of the regions was not stored");
            }
        }
    }

    /// Refuses a new link from the settings between two clusters with data, unless it is confirmed.
    async fn check_merge(&self, view: &ClusterView, region: &Region) -> Result<(), String> {
        if region.settings.as_ref().is_some_and(|settings| settings.merge_data) {
            return Ok(());
        }
        let there = region.routers.json(LINK_PROFILE_PATH, None, &()).await;
        let there: Profile = there.map_err(|error| error.to_string())?;
        let mut calls = JoinSet::new();
        for node in view.nodes().filter(|node| node.status.may_hold()) {
            let (stores, node) = (self.runner.stores.in_foreground(), node.id);
            let call = async move { stores.post(node, USAGE_PATH, &UsageRequest::default()).await };
            calls.spawn(timeout(REGION_HANDSHAKE_TIMEOUT, call));
        }
        let reports: Vec<_> = calls.join_all().await.into_iter().flatten().flatten().collect();
        let in_use = buckets_in_use(view, &reports);
        let here = Profile::new(view, in_use.as_ref(), self.runner.clock.wall());
        if !here.needs_confirmation(&there) {
            return Ok(());
        }
        Err(format!(
            "both clusters may hold data, and counters that exist in both would add up; confirm with \
             `atoll region link {0} URL --merge-data`, or set regions.{0}.merge_data = true",
            region.name
        ))
    }

    /// Asks the agent to link a cluster. The next ring has the link.
    async fn link(&self, region: &Region, link: LinkRequest) -> Result<(), String> {
        self.ask_agent((Method::PUT, &format!("{REGIONS_PATH}/{}", region.name)), &link).await
    }

    /// Checks that this host reaches a region at each of its URLs, and that their versions fit.
    pub async fn probe(&self, probe: Probe) -> Result<(), String> {
        let view = self.view.load_full().ok_or("this host has no ring yet")?;
        let mut calls = JoinSet::new();
        let me = self.runner.stores.caller().me();
        for url in probe.access.routers.clone() {
            let (routers, view, mut access) =
                (Routers::new(me), Arc::clone(&view), probe.access.clone());
            access.routers = vec![url.clone()];
            routers.set(access)?;
            calls.spawn(async move {
                let hello = handshake(&routers, &view, me, None).await.map_err(explain)?;
                if hello.cluster != probe.cluster {
                    return Err(format!("{url} leads to another cluster"));
                }
                let checked = finalizing::check(&view, &hello, &Default::default());
                checked.map_err(|refusal| refusal.to_string())
            });
        }
        calls.join_all().await.into_iter().collect()
    }
}

/// Naming the `linked` cluster lets it say that it has forgotten this one, whose key it has erased.
async fn handshake(
    routers: &Routers,
    view: &ClusterView,
    me: NodeId,
    linked: Option<ClusterId>,
) -> Result<HandshakeResponse, CallError> {
    let caller = linked.map(|to| Caller { from: view.cluster(), to, mesh: mesh(view) });
    routers.json(LINK_HELLO_PATH, caller, &removed::handshake(view, me)).await
}

/// A router has no other reason for a `conflict` in a handshake. An error of a proxy has no known outcome.
fn says_forgotten(error: &CallError) -> bool {
    matches!(error, CallError::Refused(problem)
        if problem.code() == ErrorCode::Conflict && problem.known_outcome() != Outcome::Unknown)
}

fn explain(error: CallError) -> String {
    match error {
        CallError::Refused(problem) if problem.status() == StatusCode::UNAUTHORIZED => {
            "it refuses the key (unauthorized): the URL leads to another cluster, this region was \
             forgotten there, or the key was replaced; `atoll region link` issues a new one"
                .to_owned()
        }
        CallError::Refused(problem) => format!("it refuses: {problem}"),
        other => other.to_string(),
    }
}

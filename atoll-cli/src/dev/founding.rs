//! Bootstraps a new cluster as an operator would: wait until the hosts discover each other, stage
//! them all, look at the plan, commit it, and wait until every router agrees and the link to
//! another region is up.

use std::time::{Duration, Instant};

use dynamo_core::limits::MEMBERS_MAX;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::messages::membership::{
    CLUSTER_PATH, COMMIT_PATH, ClusterDocument, MemberView, PLAN_PATH, PlanDocument, STAGE_PATH,
    StageRequest,
};
use dynamo_core::membership::messages::ring::{RING_PATH, RingSnapshot};
use dynamo_core::regions::messages::{REGIONS_PATH, RegionStatus};
use reqwest::header::IF_MATCH;
use serde::de::DeserializeOwned;

use crate::dev::args::Service;
use crate::dev::layout::{Place, node_name};
use crate::dev::ready::{POLL, http};
use crate::dev::security::Access;

/// Time for founding a fresh cluster.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Time for the link to the other region. It is short, as one of the two may be forgotten.
const LINK_TIMEOUT: Duration = Duration::from_secs(10);

/// Founds the cluster of the hosts in `places`. Waits until the router of each host sees every
/// founder as a holder. Does nothing if the cluster was founded before: its members are then up to
/// its operator.
///
/// # Errors
/// The missing step, if the founding is not done within `TIMEOUT`.
pub(super) async fn found(places: &[Place], founders: u16, access: &Access) -> Result<(), String> {
    let http = http(access.api_key.as_deref(), access.ca_file.as_deref(), TIMEOUT)?;
    let deadline = Instant::now() + TIMEOUT;
    let names: Vec<String> = (1..=founders).map(node_name).collect();
    let of = |service: Service| {
        places
            .iter()
            .filter(move |place| place.service == service && place.host <= founders)
            .map(|place| format!("{}://{}", access.scheme(), place.listen))
    };
    // Send administration requests to a router: agents may accept only hosts of the cluster.
    let Some(router) = of(Service::Router).next() else { return Ok(()) };
    let url = format!("{router}{CLUSTER_PATH}");
    let found: ClusterDocument = repeat(deadline, || get(&http, &url)).await?;
    if found.cluster.is_some() {
        return Ok(());
    }
    // Storage nodes report their stores only after a while, and a plan may be out of date when it
    // is committed.
    repeat(deadline, || try_to_found(&http, &router, &names)).await?;
    for router in of(Service::Router) {
        repeat(deadline, || sees_all(&http, &router, &names)).await?;
    }
    Ok(())
}

/// Repeats `step` until it succeeds. After `deadline`, returns its error.
async fn repeat<T, F: Future<Output = Result<T, String>>>(
    deadline: Instant,
    step: impl Fn() -> F,
) -> Result<T, String> {
    loop {
        match step().await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(POLL).await,
            result => return result,
        }
    }
}

/// Waits until the other region takes the writes of the cluster of `router`.
///
/// # Errors
/// The problem of the link, if it is not up within `LINK_TIMEOUT`.
pub(super) async fn wait_for_link(router: &Place, access: &Access) -> Result<(), String> {
    let http = http(access.api_key.as_deref(), access.ca_file.as_deref(), LINK_TIMEOUT)?;
    let url = format!("{}://{}{REGIONS_PATH}", access.scheme(), router.listen);
    let deadline = Instant::now() + LINK_TIMEOUT;
    loop {
        let problem = match get::<Vec<RegionStatus>>(&http, &url).await.map(|mut all| all.pop()) {
            Ok(Some(link)) if link.reachable => return Ok(()),
            Ok(link) => link.and_then(|link| link.problem).unwrap_or("no worker responds".into()),
            Err(reason) => reason,
        };
        if Instant::now() >= deadline {
            return Err(problem);
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn try_to_found(
    http: &reqwest::Client,
    router: &str,
    names: &[String],
) -> Result<(), String> {
    let cluster: ClusterDocument = get(http, &format!("{router}{CLUSTER_PATH}")).await?;
    // An earlier commit may have been applied although its response was lost.
    if cluster.cluster.is_some() {
        return Ok(());
    }
    let complete = |member: &&MemberView| {
        member.status == MemberStatus::Candidate && member.addresses.storage.is_some()
    };
    let known = |name: &&String| {
        cluster.members.iter().filter(complete).any(|member| member.name == **name)
    };
    if let Some(missing) = names.iter().find(|name| !known(name)) {
        return Err(format!("{missing} is not known to the other hosts yet"));
    }
    debug_assert!(names.len() <= MEMBERS_MAX, "a development cluster is small");
    let stage = format!("{router}{STAGE_PATH}");
    answered(http.delete(&stage).send().await).await?;
    for name in names {
        let join = StageRequest::Join { node: name.clone(), zone: None, weight: None };
        answered(http.post(&stage).json(&join).send().await).await?;
    }
    let plan: PlanDocument = get(http, &format!("{router}{PLAN_PATH}")).await?;
    if let Some(refusal) = plan.refusals.first() {
        return Err(format!("cluster bootstrap rejected: {}", refusal.detail));
    }
    let commit =
        http.post(format!("{router}{COMMIT_PATH}")).header(IF_MATCH, format!("\"{}\"", plan.plan));
    answered(commit.send().await).await.map(drop)
}

/// Checks that a router has a ring in which every founder owns and holds partitions.
async fn sees_all(http: &reqwest::Client, router: &str, names: &[String]) -> Result<(), String> {
    let ring: RingSnapshot = get(http, &format!("{router}{RING_PATH}")).await?;
    let missing = names.iter().find(|name| {
        let node = ring.nodes.iter().find(|node| node.name == **name);
        !node.is_some_and(|node| {
            node.status == MemberStatus::Member
                && node.holds.as_ref().is_some_and(|held| !held.is_empty())
        })
    });
    match missing {
        Some(name) => Err(format!("the router at {router} does not see {name} holding data yet")),
        None => Ok(()),
    }
}

async fn get<T: DeserializeOwned>(http: &reqwest::Client, url: &str) -> Result<T, String> {
    let body = answered(http.get(url).send().await).await?;
    serde_json::from_slice(&body).map_err(|error| format!("{url}: {error}"))
}

async fn answered(sent: reqwest::Result<reqwest::Response>) -> Result<Vec<u8>, String> {
    let response = sent.map_err(|error| error.to_string())?;
    let (status, url) = (response.status(), response.url().clone());
    let body = response.bytes().await.map_err(|error| error.to_string())?;
    if status.is_success() {
        return Ok(body.to_vec());
    }
    Err(format!("{url}: {status}: {}", String::from_utf8_lossy(&body)))
}

//! The routes that make a link and keep it configured ([`dynamo_core::regions::linking`]).

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use dynamo_core::id::NodeId;
use dynamo_core::limits::{LINK_ACCESS_BYTES_MAX, LINK_REFRESH, LINK_ROUTERS_MAX};
use dynamo_core::membership::credentials::{Slot, Update};
use dynamo_core::membership::links::LinkError;
use dynamo_core::membership::shared_buckets::{Adoption, Offer};
use dynamo_core::operators::usage::estimate::buckets_in_use;
use dynamo_core::regions::linking::{
    Access, AdoptRequest, AgentLinks, AgentRequest, DEFAULT_REGIONS_PATH, LINKS_BUCKETS_PATH,
    LINKS_PATH, Probe, ProbeResult, Profile, RegionConfig, Step, StepRequest, Unsealed,
    VaultRequest,
};
use dynamo_core::regions::messages::BucketRegions;
use dynamo_core::requests::failure_detector::PeerState;
use http::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::auth::api_key::KeyDigest;
use service_kit::auth::api_keys::ApiKeys;
use service_kit::http::error::{ErrorCode, Problem};

use super::link::{admitted, json};
use crate::answer::siblings::to_json;
use crate::api::call::Call;
use crate::api::{fresh_json, usage};
use crate::fan_out::{HostRequest, reports};
use crate::limits::{AGENT_TIMEOUT, LINK_CONFIG_TIMEOUT, LINK_STEP_TIMEOUT, VAULTS_ASKED_MAX};
use crate::node_reply::NodeResponse;
use crate::state::App;

/// This region
///
/// What `atoll region link` checks: its version, its clock, its links, and whether it holds data.
#[utoipa::path(get, operation_id = "get_region", path = "/v1/region", tag = "regions",
    responses((status = 200, description = "The profile of this cluster", body = Object)))]
pub async fn profile(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        let in_use = in_use(&app).await?;
        Ok::<_, Problem>(Profile::new(&app.ring()?.view, in_use.as_ref(), app.clock.wall()))
    };
    let result = result.await;
    call.conclude(result.map(fresh_json))
}

/// This region, for one that is about to link it
#[utoipa::path(post, operation_id = "link_profile", path = "/v1/link/profile", tag = "regions",
    responses((status = 200, description = "The profile of this cluster", body = Object)))]
pub async fn link_profile(app: State<App>, request: Request) -> Response {
    profile(app, request).await
}

/// Choose the regions of buckets without properties
#[utoipa::path(put, operation_id = "put_default_regions", path = "/v1/region/bucket-defaults",
    tag = "regions",
    request_body(content = Object, description = "{\"regions\":\"none\"} or {\"regions\":\"all\"}"),
    responses((status = 204, description = "The default is set"),
              (status = 501, description = "The upgrade is not finalized")))]
pub async fn bucket_defaults(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        call.no_parameters()?;
        let (regions, _) = call.json::<BucketRegions>(body).await?;
        app.check_replication(regions.regions).await?;
        agent(&app, (Method::PUT, DEFAULT_REGIONS_PATH), &regions).await
    };
    let result = result.await;
    call.conclude(result.map(|()| StatusCode::NO_CONTENT.into_response()))
}

/// Take one step of linking a region
///
/// `atoll region link` takes these steps in both regions. Each may be repeated.
#[utoipa::path(post, operation_id = "link_region", path = "/v1/regions/{name}", tag = "regions",
    params(("name" = String, Path, description = "1 to 32 of a-z 0-9 - _")),
    request_body(content = Object), responses(
        (status = 204, description = "The step is done"),
        (status = 409, description = "The name is taken, or the region is forgotten or unreachable"),
        (status = 501, description = "The upgrade is not finalized")))]
pub async fn step(State(app): State<App>, Path(name): Path<String>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = take_step(&call, name, body).await;
    call.conclude(result.map(|()| StatusCode::NO_CONTENT.into_response()))
}

async fn take_step(call: &Call<'_>, name: String, body: Body) -> Result<(), Problem> {
    call.no_parameters()?;
    let (app, (StepRequest { cluster, step }, _)) = (call.app, call.json(body).await?);
    match step {
        Step::Grant { digest, exclusive } => {
            KeyDigest::from_hex(&digest).ok_or_else(|| invalid("digest: expected a SHA-256"))?;
            let grant = Update::Grant { name, digest, exclusive };
            agent_links(app, AgentRequest::Update(cluster, grant)).await.map(drop)
        }
        Step::Probe(access) => probe(app, &Probe { cluster, access: checked(access)? }).await,
        Step::Link(access) => {
            let link = VaultRequest::Link { name, cluster, access: checked(access)? };
            let own = agent_links(app, AgentRequest::Read).await?.node;
            vault(app, own, &link, LINK_STEP_TIMEOUT).await.map(drop)
        }
    }
}

fn invalid(detail: impl ToString) -> Problem {
    Problem::new(ErrorCode::Unprocessable, detail.to_string())
}

fn checked(access: Access) -> Result<Access, Problem> {
    if !(1..=LINK_ROUTERS_MAX).contains(&access.routers.len()) {
        return Err(invalid(format!("a link has 1 to {LINK_ROUTERS_MAX} URLs")));
    }
    let fits = to_json(&access)?.len() <= LINK_ACCESS_BYTES_MAX;
    if fits { Ok(access) } else { Err(invalid(LinkError::TooLarge)) }
}

/// Succeeds if all workers that respond reach the region.
async fn probe(app: &App, probe: &Probe) -> Result<(), Problem> {
    let question = HostRequest::workers(Method::POST, LINKS_PATH).with_body(to_json(probe)?.into());
    let question = HostRequest { timeout: LINK_STEP_TIMEOUT, ..question };
    let hosts = reports::<ProbeResult>(app.ask_all(&app.ring()?, question).await);
    if hosts.iter().all(|host| host.report.is_none()) {
        return Err(Problem::new(ErrorCode::NotReady, "no worker responds"));
    }
    let failed =
        hosts.into_iter().find_map(|of| Some(format!("{}: {}", of.name, of.report?.problem?)));
    failed.map_or(Ok(()), |detail| Err(Problem::new(ErrorCode::Conflict, detail)))
}

/// The context keys of this region, and digests of its API keys and bucket properties
#[utoipa::path(post, operation_id = "link_config", path = "/v1/link/config", tag = "regions",
    responses((status = 200, description = "The keys and digests", body = Object),
              (status = 409, description = "The caller's cluster is not linked")))]
pub async fn config(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        admitted(&call, false)?;
        let links = agent_links(&app, AgentRequest::Read).await?;
        let keys = vault(&app, links.node, &VaultRequest::Read, LINK_CONFIG_TIMEOUT).await;
        Ok::<_, Problem>(RegionConfig {
            context_keys: keys.unwrap_or_default().context_keys,
            api_keys: app.keys.as_ref().map(ApiKeys::states).unwrap_or_default(),
            buckets: links.buckets,
        })
    };
    let result = result.await;
    call.conclude(result.map(fresh_json))
}

/// Merge bucket properties into this region
#[utoipa::path(post, operation_id = "link_buckets", path = "/v1/link/buckets", tag = "regions",
    request_body(content = Object), responses(
        (status = 200, description = "The buckets that changed, and the conflicts", body = Object),
        (status = 409, description = "The caller's cluster is not linked")))]
pub async fn buckets(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = async {
        let from = admitted(&call, false)?.caller;
        let offer = Offer { from, ..json(&call, body).await? };
        let request = AdoptRequest { offer, in_use: in_use(&app).await? };
        agent::<Adoption>(&app, (Method::POST, LINKS_BUCKETS_PATH), &request).await
    };
    let result = result.await;
    call.conclude(result.map(fresh_json))
}

/// Keeps the keys of links current, and leaves the states of API keys for this host's worker.
pub(crate) async fn follow_keys(app: App) {
    let (Some(keys), mut rings) = (&app.keys, app.watch.subscribe()) else { return };
    loop {
        let has_links = rings.borrow_and_update().as_ref().is_some_and(|ring| {
            ring.view.links_revision().is_some() || ring.view.links().next().is_some()
        });
        if has_links
            && let Ok(links) = agent_links(&app, AgentRequest::ApiKeys(keys.states())).await
        {
            let grants = links.stored.iter().filter(|stored| stored.slot == Slot::Grants);
            let digests = grants.flat_map(|grant| &grant.credential.values);
            keys.set_link_keys(digests.filter_map(|hex| KeyDigest::from_hex(hex)).collect());
        }
        if let Ok(Err(_)) = tokio::time::timeout(LINK_REFRESH, rings.changed()).await {
            return;
        }
    }
}

async fn in_use(app: &App) -> Result<Option<BTreeSet<String>>, Problem> {
    let ring = app.ring()?;
    let nodes = usage::ask(app, &ring, Vec::new()).await?;
    let reports: Vec<_> = nodes.into_iter().filter_map(|node| node.report).collect();
    Ok(buckets_in_use(&ring.view, &reports))
}

async fn agent<T: DeserializeOwned>(
    app: &App,
    route: (Method, &str),
    body: &impl Serialize,
) -> Result<T, Problem> {
    app.peers.json(&app.config.membership, route, body, AGENT_TIMEOUT).await
}

pub(super) async fn agent_links(app: &App, request: AgentRequest) -> Result<AgentLinks, Problem> {
    agent(app, (Method::POST, LINKS_PATH), &request).await
}

/// Asks a storage node, if possible the node `own` of this host.
async fn vault(
    app: &App,
    own: NodeId,
    request: &VaultRequest,
    timeout: Duration,
) -> Result<Unsealed, Problem> {
    let question =
        HostRequest::storage(Method::POST, LINKS_PATH).with_body(to_json(request)?.into());
    let (question, ring) = (HostRequest { timeout, ..question }, app.ring()?);
    let mut nodes: Vec<_> = ring.view.members().collect();
    nodes.sort_by_key(|node| (app.balance.state(node.id) == PeerState::Down, node.id != own));
    nodes.truncate(VAULTS_ASKED_MAX);
    let mut failure = Problem::new(ErrorCode::NotReady, "no storage node responds");
    for node in nodes {
        let responses = app.ask_each([(node, question.clone())].into_iter()).await;
        if let Some(NodeResponse::Error(problem)) = responses.first().map(|of| &of.said) {
            failure = problem.clone();
        }
        if let Some(unsealed) = reports(responses).pop().and_then(|node| node.report) {
            return Ok(unsealed);
        }
    }
    Err(failure)
}

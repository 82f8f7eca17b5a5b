//! `/v1/api-keys`: creates, lists and revokes the API keys of the cluster.
//!
//! A command first asks all hosts, so that it covers keys that have not been gossiped here, and those
//! of other hosts' files. It stores its facts at this host's agent, and then at all others.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::membership::api_keys::{KEY_FACTS_PATH, KeyFact, KeyFacts, KeyState};
use dynamo_core::membership::cluster_view::{MemberStatus, NodeInfo};
use dynamo_core::operators::api_keys::{self, KeyCommandError};
use dynamo_core::operators::messages::api_keys::{
    API_KEYS_PATH, ApiKey, ApiKeyList, CreatedApiKey, RevokedApiKey,
};
use dynamo_core::operators::messages::hosts::{HOST_PATH, HostDocument};
use dynamo_core::operators::messages::operations::NodeReport;
use http::Method;
use http::header::AUTHORIZATION;
use service_kit::audit::Event;
use service_kit::auth::api_key::{InvalidKeyId, KeyDigest, KeyId, mint};
use service_kit::auth::api_keys::ApiKeys;
use service_kit::auth::key_file::KeyEntry;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::rng::OsEntropy;

use super::call::Call;
use super::fresh_json;
use crate::agent::AgentRequest;
use crate::fan_out::{HostRequest, Process, reports};
use crate::limits::KEY_FACTS_TIMEOUT;
use crate::refused::Refused;
use crate::request::query::Query;
use crate::state::App;

/// The API keys
///
/// All versions of the cluster's keys, and of those in the key files of the routers that respond.
#[utoipa::path(get, operation_id = "list_api_keys", path = "/v1/api-keys", tag = "admin",
    params(("local" = Option<bool>, Query, description = "only this router's key file")),
    responses((status = 200, description = "The list `keys`", body = Object)))]
pub async fn list(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = async {
        let is_local = Query::parse(call.query(), &["local"])?.switch("local")? == Some(true);
        let keys = if is_local { own(&app)?.of_file() } else { survey(&call).await?.keys };
        Ok::<_, Problem>(fresh_json(ApiKeyList { keys }))
    };
    let result = result.await;
    call.conclude(result)
}

/// Create an API key, or a new version of one
///
/// Earlier versions stay valid. Omitted permissions are those of the latest version. If that has an
/// expiry, give `expires_at_ms`, or `never_expires: true`. The scopes `admin` and `replicate` cannot be
/// limited to `buckets`.
#[utoipa::path(post, operation_id = "create_api_key", path = "/v1/api-keys/{id}", tag = "admin",
    params(("id" = String, Path, description = "1 to 32 of a-z 0-9 -")),
    request_body(content = Object, description = "{\"scopes\":[\"read\"],\"buckets\":[\"carts\"]}; also `requests_per_s`, `requests_at_once`, and `expires_at_ms` or `never_expires`"),
    responses((status = 200, description = "The `key`, which is shown only this once", body = Object),
              (status = 422, description = "The permissions or the expiry are missing or invalid"),
              (status = 501, description = "The upgrade is not finalized")))]
pub async fn create(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = make(&call, body).await.map(fresh_json);
    call.conclude(result)
}

/// Revoke an API key
///
/// This also covers keys from files, and cannot be undone. The hosts in `unreached` may accept the key
/// until they reach a peer. Repeat the request to check them again.
#[utoipa::path(delete, operation_id = "revoke_api_key", path = "/v1/api-keys/{id}", tag = "admin",
    params(("id" = String, Path, description = "1 to 32 of a-z 0-9 -"),
        ("version" = Option<u32>, Query, description = "only this version"),
        ("force" = Option<bool>, Query, description = "even the last admin key")),
    responses((status = 200, description = "The `revoked` versions, and the `unreached` hosts", body = Object),
              (status = 404, description = "No such key or version"),
              (status = 409, description = "It is the last valid admin key"),
              (status = 501, description = "The upgrade is not finalized")))]
pub async fn revoke(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = end(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn make(call: &Call<'_>, body: Body) -> Result<CreatedApiKey, Refused> {
    call.no_parameters()?;
    let (id, (new, _)) = (id_in(call)?, call.json(body).await?);
    let _alone = call.app.changing_keys.lock().await;
    let Survey { keys, hosts, .. } = survey(call).await?;
    let (version, grant) =
        api_keys::create(&keys, id.as_str(), new, call.app.clock.wall()).map_err(refused)?;
    KeyEntry::of_grant(id.clone(), &grant)
        .map_err(|reason| Problem::new(ErrorCode::Unprocessable, reason))?;
    let (key, id) = (mint(&id, &mut OsEntropy), id.to_string());
    let fact = KeyFact { state: KeyState::Created(grant.clone()), id: id.clone(), version };
    let action =
        format!("create version {version} of the API key '{id}': {}", grant.scopes.join(","));
    let facts = KeyFacts([(KeyDigest::of(&key).to_hex(), fact)].into());
    let unreached = store(call, &facts, &hosts, action).await?.into_iter().collect();
    Ok(CreatedApiKey { id, version, key, grant, unreached })
}

async fn end(call: &Call<'_>) -> Result<RevokedApiKey, Refused> {
    let query = Query::parse(call.query(), &["version", "force"])?;
    let (version, is_forced) = (query.parsed("version")?, query.switch("force")? == Some(true));
    let (id, _alone) = (id_in(call)?.to_string(), call.app.changing_keys.lock().await);
    let Survey { keys, hosts, mut silent_routers } = survey(call).await?;
    let facts =
        api_keys::revoke(&keys, &id, version, is_forced, call.app.clock.wall()).map_err(refused)?;
    let mut revoked: Vec<u32> = facts.0.values().map(|fact| fact.version).collect();
    revoked.sort_unstable();
    revoked.dedup();
    let action = format!("revoke the versions {revoked:?} of the API key '{id}'");
    silent_routers.extend(store(call, &facts, &hosts, action).await?);
    Ok(RevokedApiKey { id, revoked, unreached: silent_routers.into_iter().collect() })
}

/// Without authentication, anybody could leave a key behind for the day that it is switched on.
fn own(app: &App) -> Result<&ApiKeys, Problem> {
    let detail = "this router asks for no API keys: create an admin key in a file with `atoll keys \
                  new --file`, and set auth.mode and auth.keys_file";
    app.keys.as_ref().ok_or_else(|| Problem::new(ErrorCode::Conflict, detail))
}

fn id_in(call: &Call<'_>) -> Result<KeyId, Problem> {
    let id = call.path().rsplit('/').next().unwrap_or_default().parse();
    id.map_err(|error: InvalidKeyId| Problem::new(ErrorCode::BadRequest, error.to_string()))
}

/// What the hosts know, as far as they respond.
struct Survey {
    keys: Vec<ApiKey>,
    /// The hosts whose routers may serve clients: also candidates, and removed ones that still run.
    hosts: Vec<NodeInfo>,
    /// The hosts whose key files are unknown.
    silent_routers: BTreeSet<String>,
}

async fn survey(call: &Call<'_>) -> Result<Survey, Problem> {
    let (app, mut files, ring) = (call.app, own(call.app)?.of_file(), call.app.ring()?);
    let (mut hosts, removed): (Vec<NodeInfo>, Vec<NodeInfo>) =
        ring.view.nodes().cloned().partition(|node| ring.view.is_present(node.id));
    let path = format!("{API_KEYS_PATH}?local=true");
    let question =
        HostRequest { process: Process::Router, ..HostRequest::storage(Method::GET, path) };
    let routers = hosts.iter().filter(|it| app.can_ask_routers() && it.addresses.router.is_some());
    let routers: Vec<_> = routers.map(|node| (node, question.clone())).collect();
    let (none, question) = (KeyFacts::default(), HostRequest::storage(Method::GET, HOST_PATH));
    let stores: Vec<_> = removed.iter().map(|node| (node, question.clone())).collect();
    let (routers, agents, stores) = tokio::join!(
        app.ask_each_as(call.headers().get(AUTHORIZATION), routers.into_iter()),
        send_to_agents(app, &hosts, &none),
        app.ask_each(stores.into_iter()),
    );
    let mut silent_routers = BTreeSet::new();
    for (router, name) in reports::<ApiKeyList>(routers).into_iter().map(|it| labelled(it, &hosts))
    {
        match router {
            Some(list) => files.extend(list.keys),
            None => drop(silent_routers.insert(name)),
        }
    }
    let stores = removed.into_iter().zip(reports::<HostDocument>(stores));
    hosts.extend(stores.filter_map(|(node, store)| store.report.map(|_| node)));
    let mut cluster = own(app)?.of_cluster();
    agents.into_iter().filter_map(|agent| agent.report).for_each(|facts| cluster.merge(facts));
    Ok(Survey { keys: api_keys::list(&cluster, files, app.clock.wall()), hosts, silent_routers })
}

/// A report, and the name of its host. One that is no member may share a member's name.
fn labelled<T>(of: NodeReport<T>, hosts: &[NodeInfo]) -> (Option<T>, String) {
    let status = hosts.iter().find(|host| host.id == of.node).map(|host| host.status);
    match status.filter(|status| *status != MemberStatus::Member) {
        Some(status) => (of.report, format!("{} ({})", of.name, status.as_str())),
        None => (of.report, of.name),
    }
}

/// Stores `facts`, and returns the names of the `hosts` that have not confirmed them.
async fn store(
    call: &Call<'_>,
    facts: &KeyFacts,
    hosts: &[NodeInfo],
    action: String,
) -> Result<BTreeSet<String>, Refused> {
    let (app, method, path) = (call.app, Method::POST, KEY_FACTS_PATH);
    let request = AgentRequest { method, path, body: json(facts), if_match: None, id: call.id() };
    app.call_agent(request).await?;
    app.audit.note(Event {
        principal: call.principal().map(|who| who.id().to_string()).unwrap_or_default(),
        action,
        outcome: "stored".to_owned(),
        request_id: call.id().map(|id| id.as_str().to_owned()).unwrap_or_default(),
        ..Event::default()
    });
    let agents = send_to_agents(app, hosts, facts).await.into_iter().map(|it| labelled(it, hosts));
    let unreached = agents.filter(|(known, _)| !known.as_ref().is_some_and(|it| it.covers(facts)));
    let unreached = unreached.map(|(_, name)| name).collect();
    // The caller's next request must find the change in force here.
    let (keys, mut rings) = (own(app)?, app.watch.subscribe());
    let in_force = async { rings.wait_for(|_| keys.of_cluster().covers(facts)).await.is_ok() };
    tokio::time::timeout(KEY_FACTS_TIMEOUT, in_force).await.ok();
    Ok(unreached)
}

async fn send_to_agents(
    app: &App,
    hosts: &[NodeInfo],
    facts: &KeyFacts,
) -> Vec<NodeReport<KeyFacts>> {
    let mut question = HostRequest::storage(Method::POST, KEY_FACTS_PATH).with_body(json(facts));
    question.process = Process::Membership;
    if !facts.is_empty() {
        question.timeout = KEY_FACTS_TIMEOUT;
    }
    let questions: Vec<_> = hosts.iter().map(|node| (node, question.clone())).collect();
    reports(app.ask_each(questions.into_iter()).await)
}

fn json(facts: &KeyFacts) -> Bytes {
    serde_json::to_vec(facts).expect("facts are always JSON").into()
}

fn refused(error: KeyCommandError) -> Problem {
    let code = match error {
        KeyCommandError::NoScopes
        | KeyCommandError::NothingToKeep
        | KeyCommandError::Expired
        | KeyCommandError::NoExpiry
        | KeyCommandError::TwoExpiries
        | KeyCommandError::NotLimited => ErrorCode::Unprocessable,
        KeyCommandError::Unknown => ErrorCode::NotFound,
        KeyCommandError::LastAdmin => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}

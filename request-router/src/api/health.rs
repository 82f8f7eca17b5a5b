//! `/v1/cluster/health` and `/v1/cluster/safe-to-stop`: the partitions that the hosts can serve right
//! now, according to their reports. Simultaneous requests share one round of questions.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::raising;
use dynamo_core::operators::health::{HealthStatus, PartitionHealth};
use dynamo_core::operators::hosts::Diagnosis;
use dynamo_core::operators::impact::request_failures;
use dynamo_core::operators::messages::hosts::{HostDocument, HostProblem};
use dynamo_core::operators::messages::operations::{NodeReport, SafeToStop, StopReasonView};
use dynamo_core::operators::stopping::{FullQuorum, StopRisk, stopping};
use dynamo_core::regions::messages::RegionStatus;
use dynamo_core::repair::messages::worker::{TRANSFERS_PATH, TransfersDocument};
use http::Method;
use serde::Serialize;
use service_kit::auth::api_keys::ApiKeys;
use service_kit::http::error::Problem;

use super::call::Call;
use super::hosts::{check_links, survey};
use super::{fresh_json, resolve};
use crate::fan_out::{HostRequest, reports};
use crate::limits::FAN_OUT_TIMEOUT;
use crate::request::bad_parameter;
use crate::request::query::Query;
use crate::serving::http::require_caught_up;
use crate::serving::processes;
use crate::state::App;

/// The health of the cluster.
#[derive(Debug, Serialize, utoipa::ToSchema)]
pub struct Health {
    /// `healthy`, `degraded` or `unavailable`.
    status: &'static str,
    /// Members of the ring.
    nodes: usize,
    /// Members whose storage process responded just now.
    nodes_reachable: usize,
    /// Partitions of the ring.
    partitions: u32,
    /// Partitions whose replicas are all in place and store writes.
    partitions_all_ok: u32,
    /// Partitions with a quorum of primaries for reads and writes.
    partitions_quorum_ok: u32,
    /// Members that still have to get or to give up a copy, summed over the partitions.
    pending_moves: u32,
    /// Hints that the reachable nodes keep for others.
    hints: u64,
    /// Milliseconds between the clock that is furthest ahead and the one that is furthest behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    clocks_apart_ms: Option<u64>,
    /// The cluster version, which decides the formats that are written.
    cluster_version: u32,
    /// True while this router supports a higher cluster version. It does not affect `status`.
    upgrade_unfinalized: bool,
    /// Hosts that cannot do their job: `node`, `name`, `problem` and `detail`. A member makes the
    /// cluster `degraded`, and so does a host that fails to join.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    host_problems: Vec<HostProblem>,
    /// What reads and writes get, with one sentence for each group of buckets. Absent while all succeed.
    /// It names only buckets that the caller may see, and does not affect `status`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    request_failures: Vec<String>,
    /// Says that the cluster has three hosts or more, but keeps fewer replicas by default, or that a
    /// session bucket still has the strict quorums of fewer replicas. It does not affect `status`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    replica_warnings: Vec<String>,
    /// Certificates and API keys that expire soon. They do not affect `status`. Only an admin sees
    /// the keys of others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    expiry_warnings: Vec<String>,
    /// Names of the linked regions.
    regions: Vec<String>,
    /// Problems with other regions. After ten seconds they make the cluster `degraded`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    region_warnings: Vec<String>,
    /// The host, link or bucket that holds back the settled time, once that is clearly late. It does not affect
    /// `status`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    settling_warnings: Vec<String>,
}

/// The health of the cluster
#[utoipa::path(get, path = "/v1/cluster/health", tag = "cluster",
    responses((status = 200, description = "Its health as this router sees it", body = Health)))]
pub async fn health(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = check(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn check(call: &Call<'_>) -> Result<Health, Problem> {
    call.no_parameters()?;
    let ring = call.app.ring()?;
    require_caught_up(call.app, call.headers()).await?;
    let (app, view) = (call.app, &ring.view);
    let (hosts, failed, answers, links) = tokio::join!(
        survey(app, view),
        processes::failed(app, view),
        app.ask_for_hints(&ring),
        links(call, view)
    );
    let mut diagnosis = Diagnosis::new(view, &hosts).with_processes(&failed);
    let health = PartitionHealth::of_cluster(view, |node| diagnosis.availability(node));
    if diagnosis.doubts_links(&hosts) {
        diagnosis.add_links(&hosts, &check_links(app, view, &diagnosis).await);
    }
    if health.pending_moves > 0 {
        diagnosis.add_transfers(&transfers(app, view, &diagnosis).await);
    }
    let availability = |node| diagnosis.availability(node);
    let clocks = || answers.iter().filter_map(|answer| answer.number("clock_ms"));
    let is_degraded = diagnosis.is_degraded() || links.iter().any(RegionStatus::is_degraded);
    let at_best = if is_degraded { HealthStatus::Degraded } else { HealthStatus::Healthy };
    let reachable = view.members().filter(|info| diagnosis.is_reachable(info.id));
    Ok(Health {
        status: health.status().max(at_best).as_str(),
        nodes: view.members().count(),
        nodes_reachable: reachable.count(),
        partitions: health.partitions,
        partitions_all_ok: health.all_ok,
        partitions_quorum_ok: health.quorum_ok,
        pending_moves: health.pending_moves,
        hints: answers.iter().filter_map(|answer| answer.number("hints")).sum(),
        clocks_apart_ms: clocks().max().zip(clocks().min()).map(|(last, first)| last - first),
        cluster_version: ring.view.cluster_version().0,
        upgrade_unfinalized: !ring.view.cluster_version().is_finalized(),
        host_problems: diagnosis.problems(),
        request_failures: request_failures(view, availability, |it| call.sees(it.as_str())),
        replica_warnings: raising::warning(view)
            .into_iter()
            .chain(raising::unfinished(view, |it| call.sees(it.as_str())))
            .collect(),
        expiry_warnings: expiry_warnings(call, &hosts),
        regions: ring.view.links().map(|link| link.name.clone()).collect(),
        region_warnings: links.iter().flat_map(RegionStatus::warnings).collect(),
        settling_warnings: settling_warnings(&hosts, &links),
    })
}

/// The transfers of the workers that are known to respond, so that no other delays the response again.
async fn transfers(
    app: &App,
    view: &ClusterView,
    diagnosis: &Diagnosis<'_>,
) -> Vec<NodeReport<TransfersDocument>> {
    let question = HostRequest::workers(Method::GET, TRANSFERS_PATH);
    let running =
        view.nodes().filter(|node| node.status.may_hold() && diagnosis.has_worker(node.id));
    let questions = Vec::from_iter(running.map(|node| (node, question.clone())));
    reports(app.ask_each(questions.into_iter()).await)
}

/// The hosts have their warning from one leader, so any of them will do. It would blame a host for a
/// bucket that a region does not take.
fn settling_warnings(hosts: &[NodeReport<HostDocument>], links: &[RegionStatus]) -> Vec<String> {
    let warning = hosts.iter().find_map(|host| host.report.as_ref()?.settling_warning.clone());
    let causes = warning.iter().flat_map(|_| links).filter_map(RegionStatus::settling_obstacle);
    let causes = Vec::from_iter(causes);
    if causes.is_empty() { Vec::from_iter(warning) } else { causes }
}

fn expiry_warnings(call: &Call<'_>, hosts: &[NodeReport<HostDocument>]) -> Vec<String> {
    let mut places: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for host in hosts {
        for warning in host.report.iter().flat_map(|report| &report.expiry_warnings) {
            places.entry(warning.clone()).or_default().insert(&host.name);
        }
    }
    for warning in call.app.tls.warnings() {
        places.entry(warning).or_insert_with(|| ["this router"].into());
    }
    let of_hosts = places
        .into_iter()
        .map(|(warning, at)| format!("{}: {warning}; renew it", Vec::from_iter(at).join(", ")));
    let is_shown =
        |id: &str| call.principal().is_some_and(|who| who.is_admin() || who.id().as_str() == id);
    let keys =
        call.app.keys.iter().flat_map(ApiKeys::expiries).filter(|(key, _)| is_shown(&key.id));
    let of_keys = keys.filter_map(|(_, expiry)| expiry.warning(call.app.clock.wall()));
    of_hosts
        .chain(of_keys.map(|warning| format!("{warning}; rotate it, and revoke this version")))
        .collect()
}

/// The regions that are linked. A cluster without links asks nobody.
async fn links(call: &Call<'_>, view: &ClusterView) -> Vec<RegionStatus> {
    if view.links().next().is_none() {
        return Vec::new();
    }
    let mut all = super::regions::statuses(call, FAN_OUT_TIMEOUT).await.unwrap_or_default();
    all.retain(|status| status.cluster.is_some());
    all
}

/// Check whether a node can be stopped
///
/// It can if no partition loses its quorum. The check considers the nodes that are down, store
/// no writes or cannot reach each other, the partitions that they hold, and unfinished transfers.
#[utoipa::path(get, path = "/v1/cluster/safe-to-stop", tag = "cluster",
    params(("node" = String, Query, description = "id or name")),
    responses((status = 200, description = "The response, with the reasons if it is not safe", body = Object),
              (status = 404, description = "No such node")))]
pub async fn safe_to_stop(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = judge(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn judge(call: &Call<'_>) -> Result<SafeToStop, Problem> {
    let query = Query::parse(call.query(), &["node"])?;
    let name = query.text("node")?.ok_or_else(|| bad_parameter("node", "is required"))?;
    let ring = call.app.ring()?;
    let node = resolve(&ring.view, name)?;
    let (app, view) = (call.app, &ring.view);
    let (hosts, failed, answers, links) = tokio::join!(
        survey(app, view),
        processes::failed(app, view),
        app.ask_for_hints(&ring),
        links(call, view)
    );
    let diagnosis = Diagnosis::new(view, &hosts).with_processes(&failed);
    let reachability = check_links(app, view, &diagnosis).await;
    let are_linked = |one, other| reachability.are_linked(one, other);
    let verdict = stopping(view, node, |node| diagnosis.availability(node), are_linked);
    let nodes = view.nodes().map(|info| info.id);
    let silent = nodes.filter(|node| !diagnosis.is_reachable(*node));
    let own = answers.iter().find(|answer| answer.node == node);
    let warn = |n: &u8| {
        format!("objects of buckets with n={n} lose their quorum whenever one of their nodes stops")
    };
    Ok(SafeToStop {
        node,
        name: ring.view.node(node).map(|info| info.name.clone()),
        safe: verdict.partitions_at_risk == 0,
        partitions_at_risk: verdict.partitions_at_risk,
        reasons: verdict.risks.iter().map(reason).collect(),
        moves_delayed: verdict.moves_delayed,
        hints_kept: own.and_then(|answer| answer.number("hints")),
        unreachable: silent.collect(),
        warnings: verdict
            .always_short
            .iter()
            .map(warn)
            .chain(full_quorum_warnings(call, &verdict.full_quorums))
            .chain(diagnosis.problems().into_iter().map(|problem| problem.detail))
            .chain(reachability.warnings(view))
            .chain(links.iter().flat_map(RegionStatus::warnings))
            .collect(),
    })
}

/// Names only the buckets that the caller may see.
fn full_quorum_warnings(call: &Call<'_>, all: &[FullQuorum]) -> BTreeSet<String> {
    let warn = |FullQuorum { bucket, quorums }: &FullQuorum| {
        let subject = match bucket {
            Some(bucket) if call.sees(bucket.as_str()) => format!("the bucket {bucket} needs"),
            Some(_) => "another bucket needs".to_owned(),
            None => "buckets with the default properties need".to_owned(),
        };
        let quorums: Vec<_> =
            quorums.iter().map(|(name, count)| format!("{name}={count}")).collect();
        format!(
            "{subject} every replica ({}), so requests can fail while a replica is stopped",
            quorums.join(", ")
        )
    };
    all.iter().map(warn).collect()
}

fn reason(risk: &StopRisk) -> StopReasonView {
    StopReasonView {
        reason: risk.reason.as_str().to_owned(),
        n: risk.n,
        partitions: risk.partitions,
        first: risk.first,
        already: risk.already,
    }
}

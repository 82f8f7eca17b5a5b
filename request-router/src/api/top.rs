//! `/v1/admin/top`: the busiest keys, buckets and API keys of all routers.
//!
//! Routers have only a client port, so this one asks the others with the caller's API key.
//! Invariant: a router with a certificate never sends that key in plaintext.

use std::collections::BTreeSet;

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::key::Bucket;
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::operators::messages::top::{
    MissingRouter, TOP_PATH, TOP_ROWS_DEFAULT, TOP_ROWS_MAX, Top,
};
use http::Method;
use http::header::AUTHORIZATION;
use service_kit::http::error::Problem;

use super::call::Call;
use super::fresh_json;
use crate::fan_out::{HostRequest, Process, reports};
use crate::request::query::Query;
use crate::state::App;

/// The busiest keys, buckets and API keys
///
/// Rates over the last 15 to 30 seconds, summed over this router and those of all hosts. Items of
/// batches and Redis commands are included. `missing` names the routers that are not. `requests`
/// sums the rates of their `/v1/stats`.
#[utoipa::path(get, operation_id = "get_top", path = "/v1/admin/top", tag = "admin",
    params(("limit" = Option<u16>, Query, minimum = 1, maximum = 100, description = "rows of each list; default 10"),
        ("bucket" = Option<String>, Query, description = "list only the keys of this bucket"),
        ("local" = Option<bool>, Query, description = "only this router")),
    responses((status = 200, description = "The three lists, the busiest first", body = Object)))]
pub async fn top(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = rank(&call).await.map(fresh_json);
    call.conclude(result)
}

async fn rank(call: &Call<'_>) -> Result<Top, Problem> {
    let query = Query::parse(call.query(), &["limit", "bucket", "local"])?;
    let limit = query.number("limit", 1..=TOP_ROWS_MAX.into())?;
    let limit = limit.and_then(|rows| u16::try_from(rows).ok()).unwrap_or(TOP_ROWS_DEFAULT);
    let bucket = query.parsed::<Bucket>("bucket")?;
    let mut top = call.app.busiest.report(call.app.clock.mono(), bucket.as_ref());
    top.requests = call.app.requests.rates();
    top.routers.push(call.app.peers.identity().node());
    if query.switch("local")? != Some(true) {
        // More rows than were asked for: the leader of the sum need not lead at any one router.
        let only = bucket.map(|bucket| format!("&bucket={bucket}")).unwrap_or_default();
        let path = format!("{TOP_PATH}?local=true&limit={TOP_ROWS_MAX}{only}");
        include_others(call, path, &mut top).await?;
    }
    Ok(top.ranked(limit))
}

async fn include_others(call: &Call<'_>, path: String, top: &mut Top) -> Result<(), Problem> {
    let app = call.app;
    let key = call.headers().get(AUTHORIZATION).filter(|_| app.keys.is_some());
    if !app.can_ask_routers() {
        let reason =
            "TLS between hosts is off or optional; name each router in `atoll top --direct`";
        top.missing.push(MissingRouter { name: "other routers".into(), reason: reason.into() });
        return Ok(());
    }
    let ring = app.ring()?;
    let question =
        HostRequest { process: Process::Router, ..HostRequest::workers(Method::GET, path) };
    let hosts = ring.view.nodes().filter(|node| node.status.may_hold());
    let answers = app.ask_each_as(key, hosts.map(|node| (node, question.clone()))).await;
    let mut seen = BTreeSet::new();
    for NodeReport { node, name, refused, report, .. } in reports::<Top>(answers) {
        let reason = match (report, refused) {
            (Some(report), _) if seen.insert(report.routers.clone()) => {
                top.include(report);
                continue;
            }
            (Some(_), _) => "it advertises the same router as another host".to_owned(),
            (None, Some(code)) => format!("refused with {code}"),
            (None, None)
                if ring.view.node(node).is_some_and(|it| it.addresses.router.is_none()) =>
            {
                "it advertises no router".to_owned()
            }
            (None, None) => "no response".to_owned(),
        };
        top.missing.push(MissingRouter { name, reason });
    }
    Ok(())
}

//! A GET that waits until there is something that its client has not seen.
//!
//! The wait happens at a storage node. Here the request is checked and counted, and the node's
//! response is returned as for a GET. If there is nothing new in time, it is 304.

use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use dynamo_core::key::ObjectKey;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::messages::watch::WatchMessage;
use dynamo_core::wire::headers::{CONTEXT, TIMEOUT_MS};
use http::header::{CACHE_CONTROL, CONNECTION};
use http::{HeaderMap, HeaderValue, StatusCode};
use service_kit::auth::lasting::while_permitted;
use service_kit::auth::scope::Scope;
use service_kit::http::entrance::LongPoll;
use service_kit::http::error::Problem;

use crate::answer::siblings::with_status;
use crate::answer::{self, Coordinated};
use crate::api::call::Call;
use crate::limits::WATCH_MS_DEFAULT;
use crate::operations::{Get, Room, holding};
use crate::refused::Refused;
use crate::request::accept::Accept;
use crate::request::params::{GET_PARAMETERS, GetParams};
use crate::request::query::Query;
use crate::request::{bad_header, bad_parameter, conditions, headers};
use dynamo_core::limits::TIMEOUT_MS_DEFAULT;

/// The parts of a watch that a plain GET does not have.
#[derive(Debug, PartialEq, Eq)]
struct WatchParams {
    /// The versions that the client has seen.
    context: Option<String>,
    /// Longest time until the response.
    timeout: Duration,
}

impl WatchParams {
    /// Reads them, and refuses parameters of a GET that make no sense here.
    fn read(query: Option<&str>, head: &HeaderMap, params: &GetParams) -> Result<Self, Problem> {
        if params.options.explain {
            return Err(bad_parameter("explain", "does not go together with watch"));
        }
        if params.sibling.is_some() {
            let why = "does not go together with watch: a change replaces siblings";
            return Err(bad_parameter("sibling", why));
        }
        let query = Query::parse(query, &GET_PARAMETERS)?;
        // A script may have no context yet, and send an empty one.
        let given = query.text("context")?.filter(|text| !text.is_empty());
        let context = match (given, headers::context(head)?) {
            (Some(_), Some(_)) => {
                return Err(bad_parameter("context", "give it here or in the header, not in both"));
            }
            (Some(text), None) => Some(headers::context_text(text)?),
            (None, context) => context,
        };
        let has_time = query.bytes("timeout_ms").is_some() || head.contains_key(TIMEOUT_MS);
        let timeout =
            if has_time { params.timeout } else { Duration::from_millis(WATCH_MS_DEFAULT) };
        Ok(Self { context, timeout })
    }
}

/// Handles a GET or HEAD with `watch`.
pub(super) async fn watch(
    call: &Call<'_>,
    object: ObjectKey,
    params: &GetParams,
) -> Result<Response, Refused> {
    let WatchParams { context, timeout } = WatchParams::read(call.query(), call.headers(), params)?;
    let accept = Accept::parse(call.headers())?;
    let condition = conditions::parse(call.headers())?;
    let etags = known_etags(condition.as_ref())?;
    let _place = call.app.watches.enter()?;
    // With the values also for HEAD, which needs them for the length of several siblings.
    let mut get = params.get(object, None, call.started());
    get.deadline = call.started().plus(timeout);
    let message = WatchMessage { get: get.message(&Room::SMALL), context, etags };
    let answered = news(call, &get, message.clone());
    let answered = call.app.shutdown.unless_requested(answered);
    let permitted = || call.permit_again(Scope::Read, get.object.bucket());
    let answered = match while_permitted(permitted, answered).await {
        Ok(answered) => answered,
        Err(problem) => Some(Err(problem.into())),
    };
    let result = match answered {
        Some(Ok(Some(found))) => {
            let condition = condition.as_ref();
            let wish = answer::read::Wish { params, accept: &accept, condition };
            answer::read::respond(&found, wish).map(|response| holding(response, &found))
        }
        Some(Err(refused)) => Err(refused),
        Some(Ok(None)) => Ok(unchanged(message.context.as_deref())),
        None => {
            // This process stops. The client asks again elsewhere.
            let mut response = unchanged(message.context.as_deref());
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
            Ok(response)
        }
    };
    Ok(waited(call, result))
}

/// Waits for news. A watch holds no memory meanwhile, so a large value is fetched once there is room.
async fn news(
    call: &Call<'_>,
    get: &Get,
    mut message: WatchMessage,
) -> Result<Option<Coordinated>, Refused> {
    let (app, origin, mut room, mut deadline) =
        (call.app, call.origin(), Room::SMALL, get.deadline);
    loop {
        let attempt = Get { deadline, ..get.clone() };
        let Some(mut found) = app.watch(&attempt, &message, origin).await? else { return Ok(None) };
        let Some(bytes) = room.lacks(get, &found) else {
            app.responses.settle(room, &mut found, false);
            return Ok(Some(found));
        };
        drop(room);
        // The news may have come at the end of the poll. Its value has the time of a usual read.
        let usual = || app.clock.deadline(Duration::from_millis(TIMEOUT_MS_DEFAULT));
        (room, _) = app.wait_for_room(bytes, get.deadline.max(usual()), origin).await?;
        (message.get, deadline) = (get.message(&room), usual());
    }
}

/// The version sets that the client has, from `If-None-Match`.
fn known_etags(condition: Option<&Condition>) -> Result<Vec<String>, Problem> {
    match condition {
        None => Ok(Vec::new()),
        Some(Condition::MatchesNone(etags)) => Ok(etags.clone()),
        Some(Condition::Absent) => {
            Err(bad_header("If-None-Match", "'*' does not go together with watch: name versions"))
        }
        Some(Condition::Exists | Condition::Matches(_)) => {
            let why = "does not go together with watch, which waits for other versions";
            Err(bad_header("If-Match", why))
        }
    }
}

/// 304 with the context that the client sent. So it can always go on with that of the last
/// response.
fn unchanged(context: Option<&str>) -> Response {
    let mut head = HeaderMap::new();
    if let Some(context) = context.and_then(|text| HeaderValue::from_str(text).ok()) {
        head.insert(CONTEXT, context);
    }
    with_status(StatusCode::NOT_MODIFIED, head, Body::empty())
}

/// The response to a request that has waited. A refusal becomes one here, as a change may also be a
/// 404. No cache may keep the response: the same request gets another one later.
fn waited(call: &Call<'_>, result: Result<Response, Refused>) -> Response {
    let mut response = result.unwrap_or_else(|refused| {
        call.app.metrics.refused(&refused.problem);
        let problem = call.problem(refused);
        match call.id() {
            Some(id) => problem.request_id(id.as_str()).into_response(),
            None => problem.into_response(),
        }
    });
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.extensions_mut().insert(LongPoll);
    response
}

#[cfg(test)]
mod tests {
    use dynamo_core::params::BucketProps;
    use service_kit::http::error::ErrorCode;

    use super::*;

    fn read(query: &str, head: &HeaderMap) -> Result<WatchParams, Problem> {
        let params = GetParams::read(Some(query), head, &BucketProps::default())?;
        WatchParams::read(Some(query), head, &params)
    }

    #[test]
    fn context_and_time_come_from_parameters_or_headers() {
        let none = HeaderMap::new();
        let of = |context: Option<&str>, ms| {
            let context = context.map(str::to_owned);
            Ok(WatchParams { context, timeout: Duration::from_millis(ms) })
        };
        assert_eq!(read("watch", &none), of(None, WATCH_MS_DEFAULT));
        assert_eq!(read("watch&context=&timeout_ms=60000", &none), of(None, 60_000));
        assert_eq!(read("watch&context=AQ.Ag", &none), of(Some("AQ.Ag"), WATCH_MS_DEFAULT));
        let mut head = HeaderMap::new();
        head.insert(CONTEXT, HeaderValue::from_static("AQ"));
        head.insert(TIMEOUT_MS, HeaderValue::from_static("10"));
        assert_eq!(read("watch", &head), of(Some("AQ"), 10));
        assert_eq!(read("watch&context=Ag", &head).unwrap_err().code(), ErrorCode::BadParameter);
        assert_eq!(read("watch&context=a%20b", &none).unwrap_err().code(), ErrorCode::BadContext);
        for senseless in ["explain", "sibling=ab"] {
            let refused = read(&format!("watch&{senseless}"), &none).unwrap_err();
            assert_eq!(refused.code(), ErrorCode::BadParameter, "{senseless}");
        }
    }

    #[test]
    fn only_conditions_that_name_known_versions_make_sense() {
        let known = Condition::MatchesNone(vec!["ab".to_owned()]);
        assert_eq!(known_etags(None), Ok(Vec::new()));
        assert_eq!(known_etags(Some(&known)), Ok(vec!["ab".to_owned()]));
        for senseless in [Condition::Absent, Condition::Exists, Condition::Matches(Vec::new())] {
            let refused = known_etags(Some(&senseless)).unwrap_err();
            assert_eq!(refused.code(), ErrorCode::BadHeader, "{senseless:?}");
        }
    }
}

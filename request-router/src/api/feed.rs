//! `/v1/feeds/{bucket}`: drives one [`Poll`] of a change feed.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::limits::FEED_KEYS_MAX;
use dynamo_core::params::Quorum;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::feed::cursor::Cursor;
use dynamo_core::requests::feed::message::{FeedRequest, Shard};
use dynamo_core::requests::feed::poll::{Poll, PollError, PollPlan};
use dynamo_core::requests::listing::page::{NoPage, Refusal};
use dynamo_core::versions::messages::coordinate::ReadOptions;
use serde_json::json;
use service_kit::auth::scope::Scope;
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use utoipa::IntoParams;

use super::call::Call;
use super::entries::Reader;
use super::kv::described::BucketPath;
use crate::answer::Coordinated;
use crate::limits::{FEED_STRAGGLER_WAIT, LIST_RETRY_PAUSE};
use crate::listing::ask::Asked;
use crate::metrics::OperationKind;
use crate::openapi::documents::FeedPage;
use crate::openapi::headers::TimeoutHeader;
use crate::refused::Refused;
use crate::request::accept::{Accept, JSON, not_acceptable};
use crate::request::params::timeout;
use crate::request::query::Query;
use crate::request::{bad_parameter, path};
use crate::state::App;

pub(crate) const FEED_PARAMETERS: [&str; 4] = ["cursor", "shard", "limit", "timeout_ms"];

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "described, never built")]
struct FeedQuery {
    /// The cursor of the last page that was handled. Empty to start with all existing keys.
    cursor: Option<String>,
    /// `2/8` is the second of eight parts of the keys. Each has its own cursor. At most 64.
    shard: Option<String>,
    /// Most changes of a page. Default: 1,000.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
    /// Time for the poll in milliseconds. Default: 2,000.
    #[param(minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
}

/// Poll the change feed of a bucket
///
/// Returns the latest state of each key that was written, was deleted or has expired, at least once.
/// Handle the changes, then save the cursor, also that of an empty page. It needs the bucket property
/// `feed_s`, and the scopes `list` and `read`.
#[utoipa::path(get, operation_id = "poll_feed", path = "/v1/feeds/{bucket}", tag = "objects",
    params(BucketPath, FeedQuery, TimeoutHeader),
    responses(
        (status = 200, description = "A page of changes", body = FeedPage),
        (status = 400, description = "Malformed request, or a cursor of another bucket or shard"),
        (status = 406, description = "Accept does not allow application/json"),
        (status = 409, description = "feed_disabled; conflict: the cursor is from a linked region"),
        (status = 410, description = "cursor_expired: start again, with an empty copy"),
        (status = 501, description = "The upgrade is not finalized"),
        (status = 503, description = "Too few replicas respond, or have built their index; retry"),
    ))]
pub async fn poll(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = respond(&call).await;
    let word = match &result {
        Ok(_) => "ok",
        Err(refused) if refused.problem.code() == ErrorCode::CursorExpired => "expired",
        Err(_) => "refused",
    };
    app.metrics.feed.polls.with_label_values(&[word]).inc();
    call.conclude(result)
}

async fn respond(call: &Call<'_>) -> Result<Response, Refused> {
    let (app, bucket) = (call.app, path::bucket(call.path(), path::FEEDS_PREFIX)?);
    call.permit(Scope::Read, &bucket)?;
    let (plan, timeout) = parameters(call, bucket)?;
    app.busiest.count_in_bucket(&plan.bucket, app.hit(call.origin(), OperationKind::Get, 0));
    let mut asked = Asked::new(app, call.origin(), call.started().plus(timeout));
    let (poll, keys) = loop {
        match collect(app, plan.clone(), &mut asked, timeout).await {
            // A feed that was just enabled is ready in a moment, unless its bucket is large.
            Err(problem)
                if problem.code() == ErrorCode::NotReady
                    && call.left(timeout / 4) > LIST_RETRY_PAUSE =>
            {
                tokio::time::sleep(LIST_RETRY_PAUSE).await;
            }
            collected => break collected?,
        }
    };
    let r = Some(Quorum::Count(poll.read_quorum()));
    let options = ReadOptions { r, pr: r, notfound_ok: Some(false), ..ReadOptions::default() };
    let filter = &|found: Result<Coordinated, Refused>| {
        let found = found?;
        poll.check_read(found.evidence.n).map_err(problem)?;
        Ok(Some(found))
    };
    let changes =
        Reader { call, options, filter, began: call.started(), timeout }.read(&keys).await?;
    let polled = poll.finish(&keys[..changes.passed.len()], app.clock.wall()).map_err(problem)?;
    let lag = app.metrics.feed.lag_seconds.with_label_values(&[plan.bucket.as_str()]);
    lag.observe(polled.lag.as_secs_f64());
    let (cursor, lag_s) = (polled.cursor.encode(), polled.lag.as_secs());
    Ok(changes
        .respond("changes", &json!({"cursor": cursor, "more": polled.more, "lag_s": lag_s}))?)
}

fn parameters(call: &Call<'_>, bucket: Bucket) -> Result<(PollPlan, Duration), Problem> {
    let query = Query::parse(call.query(), &FEED_PARAMETERS)?;
    if !Accept::parse(call.headers())?.takes(JSON) {
        return Err(not_acceptable(JSON));
    }
    let cursor = query
        .bytes("cursor")
        .map(<[u8]>::trim_ascii)
        .filter(|token| !token.is_empty())
        .map(Cursor::decode);
    let cursor = cursor.transpose().map_err(|error| {
        bad_parameter(
            "cursor",
            format!("expected the cursor of an earlier poll, unchanged ({error})"),
        )
    })?;
    let shard = query.parsed("shard")?.unwrap_or(Shard::WHOLE);
    let limit =
        query.number("limit", 1..=FEED_KEYS_MAX as u64)?.map_or(FEED_KEYS_MAX, |it| it as usize);
    Ok((PollPlan { bucket, shard, cursor, limit }, timeout(&query, call.headers())?))
}

/// Asks all stores. Returns the poll, and the keys to read.
async fn collect(
    app: &App,
    plan: PollPlan,
    asked: &mut Asked<'_, FeedRequest>,
    timeout: Duration,
) -> Result<(Poll, Vec<ObjectKey>), Problem> {
    let ring = app.ring()?;
    app.status.require_cluster_time()?;
    let (mut poll, requests) = Poll::start(plan, &ring.view, app.clock.wall()).map_err(problem)?;
    asked.send(&ring, requests);
    while !poll.is_covered()
        && let Some((node, response)) = asked.next().await
    {
        poll.on_response(node, response);
    }
    let stragglers = async {
        while poll.open().any(|node| app.balance.state(node) != PeerState::Down)
            && let Some((node, response)) = asked.next().await
        {
            poll.on_response(node, response);
        }
    };
    tokio::time::timeout(FEED_STRAGGLER_WAIT.min(timeout / 8), stragglers).await.ok();
    asked.let_finish();
    let keys = poll.keys().map_err(problem)?;
    Ok((poll, keys))
}

fn problem(error: PollError) -> Problem {
    let code = match error {
        PollError::OtherBucket | PollError::OtherShard(_) => return bad_parameter("cursor", error),
        PollError::Unavailable(refusal) => return unavailable(refusal),
        PollError::Disabled(_) => ErrorCode::FeedDisabled,
        PollError::TooManyHosts => ErrorCode::Unprocessable,
        PollError::OtherRegion(_) => ErrorCode::Conflict,
        PollError::Behind => ErrorCode::NotReady,
        PollError::Expired(_) => ErrorCode::CursorExpired,
    };
    Problem::new(code, error.to_string()).outcome(Outcome::NotApplied)
}

fn unavailable(Refusal { reason, required, got }: Refusal) -> Problem {
    let (code, detail) = match reason {
        NoPage::NotReady => (ErrorCode::NotReady, "hosts are still building the feed's index"),
        NoPage::Overloaded => (ErrorCode::Overloaded, "too many polls and listings run"),
        NoPage::Silent => {
            (ErrorCode::QuorumUnavailable, "too few replicas of some partition respond")
        }
    };
    let problem = Problem::new(code, format!("{detail}; try again with the same cursor"));
    problem.retry_after_s(1).counts(required.into(), got.into()).outcome(Outcome::NotApplied)
}

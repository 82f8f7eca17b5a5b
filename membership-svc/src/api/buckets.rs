//! Properties of buckets. Every change keeps some properties, so it first reads them from a majority.
//! Only a `PATCH` is refused without one.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, RawQuery, State};
use dynamo_core::key::{Bucket, NameError};
use dynamo_core::membership::buckets::majority::NoMajority;
use dynamo_core::membership::buckets::{self, BucketError, BucketOptions, BucketPatch};
use dynamo_core::membership::messages::membership::{BucketDocument, BucketsDocument};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::BucketProps;
use dynamo_core::regions::messages::BucketRegions;
use dynamo_core::time::WallMs;
use http::{HeaderMap, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::http::json::StrictJson;
use service_kit::http::warning_headers;

use super::{ApiState, no_query, problem};
use crate::gossip::announce;
use crate::majority::{self, Timeouts};

/// `GET /v1/buckets`.
///
/// Fails with 503 `not_ready` before the founding.
pub async fn list(
    State(state): State<ApiState>,
    RawQuery(query): RawQuery,
) -> Result<Json<BucketsDocument>, Problem> {
    no_query(query.as_deref())?;
    let view = state.agent.view();
    let defaults = view.fold().map(|fold| fold.defaults).ok_or_else(not_founded)?;
    let own = view.registers().buckets.iter();
    let buckets: BTreeMap<String, BucketProps> = own
        .filter_map(|(name, entry)| Some((name.clone(), entry.custom_props(defaults)?)))
        .collect();
    Ok(Json(BucketsDocument { defaults, buckets }))
}

/// `GET /v1/buckets/{bucket}`.
///
/// Fails with 400 for an invalid name, 503 `not_ready` before the founding.
pub async fn get(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<Json<BucketDocument>, Problem> {
    no_query(query.as_deref())?;
    document(&state, &parse(&name)?, None).map(Json)
}

/// `PUT /v1/buckets/{bucket}`: replaces all properties. Absent ones get their documented default.
/// With `?unless_set` they are only [proposed](buckets::propose). The query also has the options.
///
/// Fails with 400 for an invalid name, 422 for properties that do not fit together or the cluster.
pub async fn put(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    StrictJson(props): StrictJson<BucketProps>,
) -> Result<Json<BucketDocument>, Problem> {
    let (mut is_proposal, mut options) = (false, BucketOptions::default());
    for parameter in query.iter().flat_map(|query| query.split('&')) {
        let seconds = |name: &str| parameter.strip_prefix(name).and_then(|it| it.parse().ok());
        let (interval, feed) = (seconds("touch_interval_s="), seconds("feed_s="));
        match parameter {
            "unless_set" => is_proposal = true,
            "delete_wins=true" => options.delete_wins = Some(true),
            "delete_wins=false" => options.delete_wins = Some(false),
            _ if interval.is_some() => options.touch_interval_s = interval,
            _ if feed.is_some() => options.feed_s = feed,
            other => no_query(Some(other))?,
        }
    }
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| match is_proposal {
        true => buckets::propose(view, &bucket, props, options),
        false => buckets::set_with(view, &bucket, Some(props), options, wall),
    };
    change(&state, &bucket, Timeouts::SHORT, WithoutMajority::Warn, decide).await.map(Json)
}

/// `PATCH /v1/buckets/{bucket}`: changes the named properties.
///
/// Fails as [`put`] does, and with 503 `quorum_unavailable` without a majority, unless `?force=true`.
pub async fn patch(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    StrictJson(patch): StrictJson<BucketPatch>,
) -> Result<Json<BucketDocument>, Problem> {
    let without_majority = match query.as_deref() {
        Some("force=true") => WithoutMajority::Warn,
        other => no_query(other).map(|()| WithoutMajority::Refuse)?,
    };
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::patch(view, &bucket, &patch, wall);
    change(&state, &bucket, Timeouts::PATCH, without_majority, decide).await.map(Json)
}

/// `DELETE /v1/buckets/{bucket}`: returns the bucket to the defaults. The response has no body, so its
/// warnings are headers.
///
/// Fails with 400 for an invalid name, 503 `not_ready` before the founding.
pub async fn delete(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<(StatusCode, HeaderMap), Problem> {
    no_query(query.as_deref())?;
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::set(view, &bucket, None, wall);
    let reset = change(&state, &bucket, Timeouts::SHORT, WithoutMajority::Warn, decide).await?;
    Ok((StatusCode::NO_CONTENT, warning_headers(&reset.warnings)))
}

/// `PUT /v1/buckets/{bucket}/regions`.
///
/// Fails with 400 for an invalid name.
pub async fn put_regions(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    StrictJson(BucketRegions { regions }): StrictJson<BucketRegions>,
) -> Result<Json<BucketDocument>, Problem> {
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::set_regions(view, &bucket, regions, wall);
    change(&state, &bucket, Timeouts::SHORT, WithoutMajority::Warn, decide).await.map(Json)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WithoutMajority {
    Refuse,
    Warn,
}

/// Reads the bucket from a majority, applies `decide` under the agent's lock, and sends the result.
async fn change(
    state: &ApiState,
    bucket: &Bucket,
    timeouts: Timeouts,
    without_majority: WithoutMajority,
    decide: impl FnOnce(&Membership, WallMs) -> Result<Option<Delta>, BucketError> + Send,
) -> Result<BucketDocument, Problem> {
    let ApiState { agent, client, .. } = state;
    agent.view().fold().ok_or_else(not_founded)?;
    let names = [bucket.to_string()];
    let read = majority::read(agent, client, &names, timeouts).await;
    let read = read.map_err(|error| problem(error, |never| match never {}))?;
    if without_majority == WithoutMajority::Refuse {
        read.map_err(no_majority)?;
    }
    let mut feed_before = None;
    let mut props_before = None;
    let changing = agent.change(|view| {
        feed_before = view.registers().buckets.get(bucket.as_str()).and_then(|entry| entry.feed);
        props_before = view.bucket(bucket);
        decide(view, agent.clock.wall())
    });
    let is_changed = changing.await.map_err(|error| problem(error, |error| refused(&error)))?;
    let mut document = document(state, bucket, props_before)?;
    let BucketDocument { own, regions, feed_s, .. } = document;
    document.warnings.extend(buckets::feed_warning(feed_before.map(|feed| feed.seconds), feed_s));
    let announcing = async {
        if is_changed {
            tracing::info!(target: "audit", %bucket, own, ?regions, "bucket properties set");
            announce(agent, client).await;
        }
    };
    if let Err(lack) = read {
        announcing.await;
        tracing::warn!(%bucket, %lack, "bucket properties were set without a majority");
        document.warnings.push(format!(
            "{lack}: this change can undo any change of this bucket that the other hosts have, such as \
             delete_wins or feed_s, or be undone by it; check the properties when they are back"
        ));
        return Ok(document);
    }
    // Also if nothing has changed: an earlier attempt may have reached only this agent.
    let (written, ()) = tokio::join!(majority::write(agent, client, &names, timeouts), announcing);
    if !matches!(written, Ok(Ok(()))) {
        let warning = "a majority of the hosts has not stored the change yet; until then, a change of \
                       this bucket at another host can undo it";
        document.warnings.push(warning.to_owned());
    }
    Ok(document)
}

fn no_majority(lack: NoMajority) -> Problem {
    let count = |hosts: usize| u32::try_from(hosts).unwrap_or(u32::MAX);
    let detail = format!(
        "{lack}, so the change could undo other changes of this bucket; use another host, or force=true"
    );
    Problem::new(ErrorCode::QuorumUnavailable, detail)
        .counts(count(lack.members / 2 + 1), count(lack.reached))
        .outcome(Outcome::NotApplied)
}

/// `before` are the properties that a change has just replaced.
fn document(
    state: &ApiState,
    bucket: &Bucket,
    before: Option<BucketProps>,
) -> Result<BucketDocument, Problem> {
    let view = &*state.agent.view();
    let props = view.bucket(bucket).ok_or_else(not_founded)?;
    let entry = view.registers().buckets.get(bucket.as_str());
    let delete_wins = entry.is_some_and(|entry| entry.delete_wins);
    let mut warnings = buckets::warnings(view, &props, delete_wins);
    warnings.extend(buckets::strict_warning(bucket.as_str(), &before.unwrap_or(props), &props));
    warnings.extend(buckets::replacement_warning(view, &props).filter(|_| state.replaces_itself));
    Ok(BucketDocument {
        bucket: bucket.to_string(),
        own: entry.is_some_and(|entry| entry.custom_props(props).is_some()),
        props,
        regions: view.registers().regions(bucket.as_str()),
        delete_wins,
        touch_interval_s: entry.map(|entry| entry.touch_interval.seconds).filter(|it| *it > 0),
        feed_s: entry.and_then(|entry| entry.feed).map(|feed| feed.seconds),
        warnings,
    })
}

fn parse(name: &str) -> Result<Bucket, Problem> {
    name.parse().map_err(|error: NameError| {
        let code = match error {
            NameError::Reserved => ErrorCode::ReservedBucket,
            _ => ErrorCode::BadBucket,
        };
        Problem::new(code, error.to_string())
    })
}

fn not_founded() -> Problem {
    refused(&BucketError::NotFounded)
}

fn refused(error: &BucketError) -> Problem {
    let code = match error {
        BucketError::NotFounded => {
            let detail = format!("{error}, or this host has lost its history: see `atoll health`");
            return Problem::new(ErrorCode::NotReady, detail);
        }
        BucketError::NotFinalized(_) => ErrorCode::NotImplemented,
        BucketError::DeleteWinsSiblings
        | BucketError::FeedRange
        | BucketError::FeedHosts
        | BucketError::Props(..)
        | BucketError::Members { .. } => ErrorCode::Unprocessable,
        BucketError::TooMany => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}

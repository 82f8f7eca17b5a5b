//! Properties of buckets.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::{Path, RawQuery, State};
use dynamo_core::key::{Bucket, NameError};
use dynamo_core::membership::buckets::{self, BucketError, BucketOptions};
use dynamo_core::membership::messages::membership::{BucketDocument, BucketsDocument};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::BucketProps;
use dynamo_core::regions::messages::BucketRegions;
use http::StatusCode;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::json::StrictJson;

use super::{ApiState, no_query, problem};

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
    document(&state, &parse(&name)?).map(Json)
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
    let (bucket, wall) = (parse(&name)?, state.agent.clock.wall());
    let decide = |view: &Membership| match is_proposal {
        true => buckets::propose(view, &bucket, props, options),
        false => buckets::set_with(view, &bucket, Some(props), options, wall),
    };
    set(&state, &bucket, true, decide).await?;
    document(&state, &bucket).map(Json)
}

/// `DELETE /v1/buckets/{bucket}`: returns the bucket to the defaults.
///
/// Fails with 400 for an invalid name, 503 `not_ready` before the founding.
pub async fn delete(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<StatusCode, Problem> {
    no_query(query.as_deref())?;
    let (bucket, wall) = (parse(&name)?, state.agent.clock.wall());
    set(&state, &bucket, false, |view| buckets::set(view, &bucket, None, wall)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `PUT /v1/buckets/{bucket}/regions`.
///
/// Fails with 400 for an invalid name.
pub async fn put_regions(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    StrictJson(BucketRegions { regions }): StrictJson<BucketRegions>,
) -> Result<Json<BucketDocument>, Problem> {
    let (agent, bucket) = (&state.agent, parse(&name)?);
    let wall = agent.clock.wall();
    let setting = agent.change(|view| buckets::set_regions(view, &bucket, regions, wall));
    if setting.await.map_err(|error| problem(error, |error| refused(&error)))? {
        tracing::info!(target: "audit", %bucket, ?regions, "bucket regions updated");
        crate::gossip::announce(agent, &state.client).await;
    }
    document(&state, &bucket).map(Json)
}

async fn set(
    state: &ApiState,
    bucket: &Bucket,
    own: bool,
    decide: impl FnOnce(&Membership) -> Result<Option<Delta>, BucketError> + Send,
) -> Result<(), Problem> {
    let agent = &state.agent;
    let setting = agent.change(decide);
    let changed = setting.await.map_err(|error| problem(error, |error| refused(&error)))?;
    if changed {
        tracing::info!(target: "audit", %bucket, own, "bucket properties set");
        crate::gossip::announce(agent, &state.client).await;
    }
    Ok(())
}

fn document(state: &ApiState, bucket: &Bucket) -> Result<BucketDocument, Problem> {
    let view = &*state.agent.view();
    let props = view.bucket(bucket).ok_or_else(not_founded)?;
    let entry = view.registers().buckets.get(bucket.as_str());
    let delete_wins = entry.is_some_and(|entry| entry.delete_wins);
    let mut warnings = buckets::warnings(view, &props, delete_wins);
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
        BucketError::NotFounded => ErrorCode::NotReady,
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

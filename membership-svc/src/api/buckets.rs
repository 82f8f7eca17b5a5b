//! Properties of buckets. Every change keeps some properties, so it first claims them at a majority.
//! Without one it is refused, unless it has `?force=true` or is a proposal, which undoes nothing.

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::Json;
use axum::extract::{Path, RawQuery, State};
use dynamo_core::key::{Bucket, NameError};
use dynamo_core::membership::buckets::majority::NoMajority;
use dynamo_core::membership::buckets::quorums::strict_warning;
use dynamo_core::membership::buckets::{self, BucketError, BucketPatch};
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
use crate::majority::{self, Claim, Timeouts};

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

/// `PUT /v1/buckets/{bucket}`: [replaces](buckets::put) the properties. With `?unless_set` they are only
/// [proposed](buckets::propose). The query also has the options.
///
/// Fails with 400 for an invalid name, 422 for properties that do not fit together or the cluster, and
/// 503 `quorum_unavailable` without a majority.
pub async fn put(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    StrictJson(mut named): StrictJson<BucketPatch>,
) -> Result<Json<BucketDocument>, Problem> {
    let mut kind = Kind::Checked;
    for parameter in query.iter().flat_map(|query| query.split('&')) {
        let seconds = |name: &str| parameter.strip_prefix(name).and_then(|it| it.parse().ok());
        let (interval, feed) = (seconds("touch_interval_s="), seconds("feed_s="));
        match parameter {
            "unless_set" => kind = Kind::Proposal,
            "delete_wins=true" => named.delete_wins = Some(true),
            "delete_wins=false" => named.delete_wins = Some(false),
            _ if interval.is_some() => named.touch_interval_s = interval,
            _ if feed.is_some() => named.feed_s = feed,
            other => kind = Kind::of(Some(other))?,
        }
    }
    let bucket = parse(&name)?;
    let props = named.apply(BucketProps::default());
    let decide = |view: &Membership, wall| match kind {
        Kind::Proposal => buckets::propose(view, &bucket, props, named.options()),
        Kind::Checked | Kind::Forced => buckets::put(view, &bucket, &named, wall),
    };
    change(&state, &bucket, kind, decide).await.map(Json)
}

/// `PATCH /v1/buckets/{bucket}`: changes the named properties.
///
/// Fails as [`put`] does.
pub async fn patch(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    StrictJson(patch): StrictJson<BucketPatch>,
) -> Result<Json<BucketDocument>, Problem> {
    let kind = Kind::of(query.as_deref())?;
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::patch(view, &bucket, &patch, wall);
    change(&state, &bucket, kind, decide).await.map(Json)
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
    let kind = Kind::of(query.as_deref())?;
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::set(view, &bucket, None, wall);
    let reset = change(&state, &bucket, kind, decide).await?;
    Ok((StatusCode::NO_CONTENT, warning_headers(&reset.warnings)))
}

/// `PUT /v1/buckets/{bucket}/regions`.
///
/// Fails with 400 for an invalid name.
pub async fn put_regions(
    State(state): State<ApiState>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    StrictJson(BucketRegions { regions }): StrictJson<BucketRegions>,
) -> Result<Json<BucketDocument>, Problem> {
    let kind = Kind::of(query.as_deref())?;
    let bucket = parse(&name)?;
    let decide = |view: &Membership, wall| buckets::set_regions(view, &bucket, regions, wall);
    change(&state, &bucket, kind, decide).await.map(Json)
}

/// What a change does without a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// It is refused.
    Checked,
    /// It is made, with a warning.
    Forced,
    /// It is made after a shorter wait, and loses to every other change.
    Proposal,
}

impl Kind {
    fn of(query: Option<&str>) -> Result<Self, Problem> {
        match query {
            Some("force=true") => Ok(Self::Forced),
            other => no_query(other).map(|()| Self::Checked),
        }
    }
}

/// Reads the bucket from a majority, applies `decide` under the agent's lock, and sends the result.
async fn change(
    state: &ApiState,
    bucket: &Bucket,
    kind: Kind,
    decide: impl FnOnce(&Membership, WallMs) -> Result<Option<Delta>, BucketError> + Send,
) -> Result<BucketDocument, Problem> {
    let ApiState { agent, client, .. } = state;
    agent.view().fold().ok_or_else(not_founded)?;
    let names = [bucket.to_string()];
    let failed = |error| problem(error, |never: Infallible| match never {});
    let (claim, read) = if kind == Kind::Proposal {
        (None, majority::read(agent, client, &names, Timeouts::PROPOSAL).await.map_err(failed)?)
    } else {
        let taken = Claim::take(agent, client, bucket.as_str()).await.map_err(failed)?;
        taken.map(|(claim, read)| (Some(claim), read)).ok_or_else(busy)?
    };
    if kind == Kind::Checked {
        read.map_err(no_majority)?;
    }
    let mut feed_before = None;
    let mut props_before = None;
    let changing = agent.change(|view| {
        feed_before = view.registers().buckets.get(bucket.as_str()).and_then(|entry| entry.feed);
        props_before = view.bucket(bucket);
        if kind == Kind::Checked && claim.as_ref().is_some_and(Claim::has_lapsed) {
            return Err(busy());
        }
        decide(view, agent.clock.wall()).map_err(|error| refused(&error))
    });
    let is_changed = changing.await.map_err(|error| problem(error, |refusal| refusal))?;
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
    let writing = async {
        match claim {
            Some(claim) => claim.write().await,
            None => Some(majority::write(agent, client, &names, Timeouts::PROPOSAL).await),
        }
    };
    let (written, ()) = tokio::join!(writing, announcing);
    if !matches!(written.ok_or_else(overtaken)?, Ok(Ok(()))) {
        let warning = "a majority of the hosts has not stored the change yet; until then, a change of \
                       this bucket at another host can undo it";
        document.warnings.push(warning.to_owned());
    }
    Ok(document)
}

fn busy() -> Problem {
    let detail = "another change of this bucket is running, or a host is slow; try again";
    Problem::new(ErrorCode::Conflict, detail).retryable(true)
}

fn overtaken() -> Problem {
    let detail = "the change was slow, and another change of this bucket may have overlapped with it; \
                  check the properties, because either may be undone";
    Problem::new(ErrorCode::DeadlineExceeded, detail).outcome(Outcome::Unknown)
}

fn no_majority(lack: NoMajority) -> Problem {
    let count = |hosts: usize| u32::try_from(hosts).unwrap_or(u32::MAX);
    let detail = format!(
        "{lack}, so the change could undo other changes of this bucket; use another host, or force=true (--force in the CLI)"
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
    let mut warnings = buckets::warnings(view, &props);
    warnings.extend(strict_warning(bucket.as_str(), &before.unwrap_or(props), &props));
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
        BucketError::DeleteWinsSiblings
        | BucketError::FeedRange
        | BucketError::FeedHosts
        | BucketError::Props(..)
        | BucketError::QuorumBeforeMove { .. }
        | BucketError::Members { .. } => ErrorCode::Unprocessable,
        BucketError::TooMany | BucketError::AwaitsRegions => ErrorCode::Conflict,
    };
    Problem::new(code, error.to_string())
}

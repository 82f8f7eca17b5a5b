//! One page of a listing. Asks all holders at once, and reads the keys on which they differ.
//!
//! Not here: the responses that count, and the names that follow from them
//! ([`dynamo_core::requests::listing`]).

pub(crate) mod ask;

use std::sync::Arc;

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::requests::listing::page::{
    Draft, NoPage, PageOp, PagePlan, Refusal, primaries_to_settle,
};
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::coordinate::{ReadOptions, VersionsView};
use futures_util::{StreamExt, stream};
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use self::ask::Asked;
use crate::answer::Coordinated;
use crate::limits::{LIST_READS_MAX, RING_REFRESH_WAIT};
use crate::metrics::OperationKind;
use crate::operations::{Get, Origin, Report};
use crate::refused::Refused;
use crate::request::list::ListParams;
use crate::state::App;

/// The page that begins where the range of `params` does.
pub(crate) async fn page(
    app: &App,
    origin: Origin<'_>,
    bucket: &Bucket,
    params: &ListParams,
) -> Result<Draft, Refused> {
    let (clock, metrics) = (&app.clock, &app.metrics.list);
    app.busiest.count_in_bucket(bucket, app.hit(origin, OperationKind::Get, 0));
    let report = Report::of_listing(app, &origin, bucket);
    let began = clock.mono();
    let until = began.plus(params.timeout);
    let result = match ask_holders(app, origin, bucket, params, until).await {
        Ok(draft) => read_doubtful(app, origin, params, until, draft).await,
        Err(problem) => Err(problem.into()),
    };
    report.end(&result);
    metrics.seconds.observe(clock.mono().since(began).as_secs_f64());
    let word = match &result {
        Ok(page) if page.complete => "complete",
        Ok(_) => "incomplete",
        Err(_) => "refused",
    };
    metrics.pages.with_label_values(&[word]).inc();
    result
}

async fn ask_holders(
    app: &App,
    origin: Origin<'_>,
    bucket: &Bucket,
    params: &ListParams,
    until: Mono,
) -> Result<Draft, Problem> {
    let mut ring = app.ring()?;
    if ring.view.ring().is_empty() {
        return Err(Problem::new(ErrorCode::NotReady, "the ring has no members yet"));
    }
    let plan = PagePlan {
        bucket: bucket.clone(),
        range: params.range.clone(),
        limit: params.limit,
        r: params.r,
        incomplete_ok: params.notfound_ok,
    };
    let (mut op, questions) = PageOp::start(plan, &ring.view);
    let mut asked = Asked::new(app, origin, until);
    asked.send(&ring, questions);
    let mut has_refreshed = false;
    loop {
        if op.is_outdated() && !has_refreshed {
            has_refreshed = true;
            app.newer_ring(&ring, RING_REFRESH_WAIT).await;
        }
        let newest = app.ring()?;
        if !Arc::ptr_eq(&newest, &ring) {
            ring = newest;
            let questions = op.on_view(&ring.view);
            asked.send(&ring, questions);
        }
        if let Some(outcome) = op.outcome() {
            asked.let_finish();
            return outcome.map_err(refused);
        }
        match asked.next().await {
            Some((node, Ok(page))) => op.on_page(node, page),
            Some((node, Err(why))) => op.on_failure(node, why),
            None => op.on_deadline(),
        }
    }
}

fn refused(refusal: Refusal) -> Problem {
    let Refusal { reason, required, got } = refusal;
    let problem = match reason {
        NoPage::NotReady => {
            let detail = "the lists of keys are still being built; try again in a while";
            Problem::new(ErrorCode::NotReady, detail).retry_after_s(5)
        }
        NoPage::Overloaded => {
            let detail = "too many listings run; try again in a moment";
            Problem::new(ErrorCode::Overloaded, detail).retry_after_s(1)
        }
        NoPage::Silent => {
            let detail = "too few replicas of some partition respond; with notfound_ok the page lacks \
                 their keys";
            Problem::new(ErrorCode::AbsenceUnconfirmed, detail)
        }
    };
    problem.counts(required.into(), got.into()).outcome(Outcome::NotApplied)
}

/// Reads the keys that live at one replica and are deleted at another. That also brings the stale
/// replica up to date.
async fn read_doubtful(
    app: &App,
    origin: Origin<'_>,
    params: &ListParams,
    until: Mono,
    draft: Draft,
) -> Result<Draft, Refused> {
    let doubtful = draft.candidates.iter().filter(|candidate| candidate.doubtful);
    let doubtful: Vec<&ObjectKey> = doubtful.map(|candidate| &candidate.object).collect();
    if doubtful.is_empty() {
        return Ok(draft);
    }
    app.metrics.list.conflicts.inc_by(doubtful.len() as u64);
    let ring = app.ring()?;
    let options = |object: &ObjectKey| {
        let primaries = primaries_to_settle(&ring.view.replica_sets(object), params.r);
        let pr = (!params.notfound_ok).then_some(primaries.into());
        ReadOptions { pr, ..params.read_options() }
    };
    let mut results = versions(app, origin, options, until, &doubtful).await.into_iter();
    draft.settle(|_| results.next().map_or(Ok(true), |found| Ok(found?.sibling_count > 0)))
}

/// The versions that reads of `objects` find, without their values, in the same order.
pub(crate) async fn versions(
    app: &App,
    origin: Origin<'_>,
    options: impl Fn(&ObjectKey) -> ReadOptions + Copy,
    until: Mono,
    objects: &[&ObjectKey],
) -> Vec<Result<VersionsView, Refused>> {
    let read = |index: usize| async move {
        let get = Get {
            options: options(objects[index]),
            values: false,
            ..Get::new(objects[index].clone(), until)
        };
        Ok(read_key(app, &get, origin).await?.versions)
    };
    stream::iter(0..objects.len()).map(read).buffered(LIST_READS_MAX).collect().await
}

/// Reads a key of a page. Its quorum is a number that fits this router's ring, so it is not the
/// client's fault if a coordinator with a lower N refuses it.
pub(crate) async fn read_key(
    app: &App,
    get: &Get,
    origin: Origin<'_>,
) -> Result<Coordinated, Refused> {
    app.get(get, origin).await.map_err(|refused| match refused.problem.code() {
        ErrorCode::BadParameter => {
            let detail = "the bucket's n has just changed; try again";
            Problem::new(ErrorCode::NotReady, detail).outcome(Outcome::NotApplied).into()
        }
        _ if refused.has_failed_store() => {
            Refused { problem: name_unreadable(refused.problem, &get.object), ..refused }
        }
        _ => refused,
    })
}

/// Names a key that a store has failed to read. The client has not asked for that key, and its feed
/// or listing cannot pass it. The key comes last, because a long detail is cut.
fn name_unreadable(problem: Problem, object: &ObjectKey) -> Problem {
    problem.with_detail(format!(
        "too few replicas can read a record; if `atoll verify` finds it unreadable, run `atoll \
         restore` or `atoll delete --unreadable` for the URL-encoded key {}/{}",
        object.bucket(),
        object.key_text()
    ))
}

//! One page of a listing. Asks all holders at once, and reads the keys on which they differ.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::params::Quorum;
use dynamo_core::requests::listing::page::{Draft, NoPage, PageOp, PagePlan, Refusal};
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::coordinate::VersionsView;
use service_kit::http::error::{ErrorCode, Outcome, Problem};

use super::ask::Asked;
use crate::api::call::Call;
use crate::limits::{LIST_READS_MAX, RING_REFRESH_WAIT};
use crate::operations::Get;
use crate::refused::Refused;
use crate::request::list::ListParams;

/// The page that begins where the range of `params` does.
///
/// # Errors
/// The refusal for the client.
pub(super) async fn page(
    call: &Call<'_>,
    bucket: &Bucket,
    params: &ListParams,
) -> Result<Draft, Refused> {
    let (clock, metrics) = (&call.app.clock, &call.app.metrics.list);
    let began = clock.mono();
    let until = began.plus(params.timeout);
    let result = match ask_holders(call, bucket, params, until).await {
        Ok(draft) => read_doubtful(call, params, until, draft).await,
        Err(problem) => Err(problem.into()),
    };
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
    call: &Call<'_>,
    bucket: &Bucket,
    params: &ListParams,
    until: Mono,
) -> Result<Draft, Problem> {
    let mut ring = call.app.ring()?;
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
    let mut asked = Asked::new(call, until);
    asked.send(&mut op, &ring, questions);
    let mut has_refreshed = false;
    loop {
        if op.is_outdated() && !has_refreshed {
            has_refreshed = true;
            call.app.newer_ring(&ring, RING_REFRESH_WAIT).await;
        }
        let newest = call.app.ring()?;
        if !Arc::ptr_eq(&newest, &ring) {
            ring = newest;
            let questions = op.on_view(&ring.view);
            asked.send(&mut op, &ring, questions);
        }
        if let Some(outcome) = op.outcome() {
            asked.let_finish();
            return outcome.map_err(refused);
        }
        asked.next(&mut op).await;
    }
}

fn refused(refusal: Refusal) -> Problem {
    let Refusal { reason, required, got } = refusal;
    let problem = match reason {
        NoPage::OldRelease => {
            let detail = "some hosts run a release that cannot list keys; upgrade all hosts first";
            Problem::new(ErrorCode::NotImplemented, detail)
        }
        NoPage::NotReady => {
            let detail = "the lists of keys are still being built; try again in a while";
            Problem::new(ErrorCode::NotReady, detail).retry_after_s(5)
        }
        NoPage::Overloaded => {
            let detail = "too many listings run; try again in a moment";
            Problem::new(ErrorCode::Overloaded, detail).retry_after_s(1)
        }
        NoPage::Silent => {
            let detail = "too few replicas of some partition answer; with notfound_ok the page \
                 lacks their keys";
            Problem::new(ErrorCode::AbsenceUnconfirmed, detail)
        }
    };
    problem.counts(required.into(), got.into()).outcome(Outcome::NotApplied)
}

/// Reads the keys that live at one replica and are deleted at another. That also brings the stale
/// replica up to date.
async fn read_doubtful(
    call: &Call<'_>,
    params: &ListParams,
    until: Mono,
    draft: Draft,
) -> Result<Draft, Refused> {
    let doubtful: Vec<ObjectKey> = draft
        .candidates
        .iter()
        .filter(|candidate| candidate.doubtful)
        .map(|candidate| candidate.object.clone())
        .collect();
    if doubtful.is_empty() {
        return Ok(draft);
    }
    call.app.metrics.list.conflicts.inc_by(doubtful.len() as u64);
    let reads = doubtful.iter().map(|object| versions(call, params, until, object));
    let mut results = all(reads, LIST_READS_MAX).await.into_iter();
    draft.settle(|_| results.next().map_or(Ok(true), |found| Ok(found?.sibling_count > 0)))
}

/// The versions that a read finds, without their values.
pub(super) async fn versions(
    call: &Call<'_>,
    params: &ListParams,
    until: Mono,
    object: &ObjectKey,
) -> Result<VersionsView, Refused> {
    let get = Get {
        r: Some(Quorum::Count(params.r)),
        notfound_ok: Some(params.notfound_ok),
        values: false,
        ..Get::new(object.clone(), until)
    };
    Ok(call.app.get(&get, call.origin()).await?.versions)
}

/// Runs the futures, at most `most` at once. The results come in the order of the futures.
pub(super) async fn all<F: Future>(
    futures: impl Iterator<Item = F>,
    most: usize,
) -> Vec<F::Output> {
    let mut waiting = futures.enumerate();
    let mut running: Vec<(usize, Pin<Box<F>>)> = Vec::with_capacity(most);
    let mut done: Vec<(usize, F::Output)> = Vec::new();
    poll_fn(|cx| {
        loop {
            let free = most.saturating_sub(running.len());
            running.extend(waiting.by_ref().take(free).map(|(i, future)| (i, Box::pin(future))));
            if running.is_empty() {
                return Poll::Ready(());
            }
            let before = done.len();
            running.retain_mut(|(index, future)| match future.as_mut().poll(cx) {
                Poll::Ready(output) => {
                    done.push((*index, output));
                    false
                }
                Poll::Pending => true,
            });
            if done.len() == before {
                return Poll::Pending;
            }
        }
    })
    .await;
    done.sort_by_key(|(index, _)| *index);
    done.into_iter().map(|(_, output)| output).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn futures_run_side_by_side_up_to_a_limit() {
        let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let work = |number: u64| {
            let (running, most) = (&running, &most);
            async move {
                most.fetch_max(running.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(20 - number % 3 * 9)).await;
                running.fetch_sub(1, Ordering::Relaxed);
                number
            }
        };
        assert_eq!(all((0..10).map(work), 4).await, (0..10).collect::<Vec<_>>());
        assert_eq!(most.load(Ordering::Relaxed), 4);
        assert_eq!(all((0..0).map(work), 4).await, Vec::<u64>::new());
    }
}

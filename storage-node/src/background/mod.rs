//! Permits for background work (paper section 6.5). Every piece of work beside the requests holds
//! one while it runs. [`SliceController`] sets their number from the latency and failures that
//! requests see. [`SliceQueue`] decides which work is next.
//!
//! | module | what |
//! |---|---|
//! | [`control`] | feeds the controller once a second |
//! | `disk` | notices a stalled disk, and one without free inodes |
//! | [`feed`] | builds and clears the indexes of change feeds |
//! | [`load`] | number of recent operations |
//! | [`scrub`] | compares tree and records, at a steady pace |
//! | [`shed`] | builds the expiry index, and handles its timers |
//!
//! This module only does the waiting. A permit is a value, and dropping it admits the next work.
//!
//! [`SliceController`]: dynamo_core::repair::admission::SliceController

pub mod age;
pub mod control;
mod counting;
pub(crate) mod disk;
pub mod feed;
pub mod load;
pub(crate) mod measure;
pub mod scrub;
pub mod shed;
pub(crate) mod strays;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dynamo_core::repair::admission::{Kind, SliceQueue, Ticket};
use dynamo_core::time::Mono;
use dynamo_core::wire::headers::BACKGROUND;
use http::HeaderMap;
use parking_lot::Mutex;
use service_kit::header_name;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::time::Clock;
use tokio::sync::oneshot;

use crate::limits::{SLICE_RETRY_AFTER_S, SLICE_WAIT_MAX};
use crate::metrics::SliceMetrics;

/// The kind of background work that a request's headers name.
pub fn kind_of(headers: &HeaderMap) -> Option<Kind> {
    headers.get(header_name!(BACKGROUND))?.to_str().ok()?.parse().ok()
}

/// Reasons why no permit was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoSlice {
    /// Too much work of this kind waits.
    #[error("too much background work of kind {0} is waiting; try again later")]
    Full(Kind),
    /// No permit became free in time.
    #[error("no permit for background work of kind {0} became free in time")]
    Late(Kind),
}

impl From<NoSlice> for Problem {
    fn from(error: NoSlice) -> Self {
        Self::new(ErrorCode::Overloaded, error.to_string()).retry_after_s(SLICE_RETRY_AFTER_S)
    }
}

/// The permits of one node.
#[derive(Debug)]
pub struct Permits {
    inner: Mutex<Inner>,
    clock: Clock,
    metrics: SliceMetrics,
}

#[derive(Debug)]
struct Inner {
    queue: SliceQueue,
    waiting: BTreeMap<Ticket, oneshot::Sender<()>>,
}

/// A permit to run one piece of background work. Dropping it gives it back.
#[derive(Debug)]
#[must_use = "the work is admitted only while this is kept"]
pub struct Permit {
    slices: Arc<Permits>,
    ticket: Ticket,
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.slices.finish(self.ticket);
    }
}

impl Permits {
    /// Creates `slices` permits.
    pub fn new(slices: u32, max: u32, clock: Clock, metrics: SliceMetrics) -> Self {
        metrics.slices.set(i64::from(slices));
        metrics.slices_max.set(i64::from(max));
        let inner = Inner { queue: SliceQueue::new(slices), waiting: BTreeMap::new() };
        Self { inner: Mutex::new(inner), clock, metrics }
    }

    /// Waits for a permit, at most `wait`.
    pub async fn take(self: &Arc<Self>, kind: Kind, wait: Duration) -> Result<Permit, NoSlice> {
        let asked = self.clock.mono();
        let (granted, answer) = oneshot::channel();
        let ticket = self.ask(kind, asked.plus(wait), granted).ok_or_else(|| {
            self.count(kind, |of| of.refused_full.inc());
            NoSlice::Full(kind)
        })?;
        // From here on dropping `slice` gives the ticket back, even if the wait is given up.
        let slice = Permit { slices: Arc::clone(self), ticket };
        match tokio::time::timeout(wait, answer).await {
            Ok(Ok(())) => {
                self.count(kind, |of| of.granted.inc());
                let waited = self.clock.mono().since(asked);
                self.metrics.wait_seconds.observe(waited.as_secs_f64());
                Ok(slice)
            }
            Ok(Err(_)) | Err(_) => {
                self.count(kind, |of| of.refused_late.inc());
                Err(NoSlice::Late(kind))
            }
        }
    }

    /// Takes a permit for optional work. `None` if no permit is free or other work waits for one.
    #[must_use]
    pub fn take_free(self: &Arc<Self>, kind: Kind) -> Option<Permit> {
        let ticket = {
            let mut inner = self.inner.lock();
            let ticket = inner.queue.take_free(kind)?;
            self.show(&inner);
            ticket
        };
        self.count(kind, |of| of.granted.inc());
        Some(Permit { slices: Arc::clone(self), ticket })
    }

    /// Takes a permit if the request's headers say that it is background work. `None` for other
    /// requests.
    ///
    /// Returns 400 for a header with an unknown kind of work, 503 `overloaded` if no permit becomes
    /// free in time.
    pub async fn admit(
        self: &Arc<Self>,
        headers: &HeaderMap,
        deadline: Option<Mono>,
    ) -> Result<Option<Permit>, Problem> {
        if !headers.contains_key(header_name!(BACKGROUND)) {
            return Ok(None);
        }
        let kind = kind_of(headers).ok_or_else(|| {
            Problem::new(ErrorCode::BadRequest, format!("{BACKGROUND}: no such kind of work"))
        })?;
        let left = deadline.map_or(SLICE_WAIT_MAX, |deadline| self.clock.remaining(deadline));
        Ok(Some(self.take(kind, left.min(SLICE_WAIT_MAX)).await?))
    }

    /// Changes the number of permits.
    pub fn set(&self, slices: u32) {
        let mut inner = self.inner.lock();
        inner.queue.set_slices(slices);
        self.grant(&mut inner);
        drop(inner);
        self.metrics.slices.set(i64::from(slices));
    }

    fn ask(&self, kind: Kind, deadline: Mono, granted: oneshot::Sender<()>) -> Option<Ticket> {
        let mut inner = self.inner.lock();
        let ticket = inner.queue.ask(kind, deadline).ok()?;
        inner.waiting.insert(ticket, granted);
        self.grant(&mut inner);
        Some(ticket)
    }

    fn finish(&self, ticket: Ticket) {
        let mut inner = self.inner.lock();
        inner.waiting.remove(&ticket);
        inner.queue.finish(ticket);
        self.grant(&mut inner);
    }

    fn grant(&self, inner: &mut Inner) {
        for ticket in inner.queue.grant() {
            if let Some(granted) = inner.waiting.remove(&ticket) {
                // If the wait was given up at this very moment, dropping the permit gives the
                // ticket back.
                granted.send(()).ok();
            }
        }
        self.show(inner);
    }

    fn show(&self, inner: &Inner) {
        self.metrics.in_use.set(i64::try_from(inner.queue.running()).unwrap_or(i64::MAX));
        self.metrics.waiting.set(i64::try_from(inner.waiting.len()).unwrap_or(i64::MAX));
    }

    fn count(&self, kind: Kind, inc: impl FnOnce(&crate::metrics::KindMetrics)) {
        if let Some(of) = self.metrics.of(kind) {
            inc(of);
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus::Registry;

    use super::*;
    use crate::metrics::Metrics;

    const LONG: Duration = Duration::from_secs(60);

    fn slices(count: u32) -> Arc<Permits> {
        let metrics = Metrics::register(&Registry::new()).unwrap().slices;
        Arc::new(Permits::new(count, 16, Clock::system(), metrics))
    }

    #[tokio::test]
    async fn dropped_permit_is_free_again_even_if_its_wait_was_given_up() {
        let slices = slices(1);
        let first = slices.take(Kind::Scrub, LONG).await.unwrap();
        let late = slices.take(Kind::Scrub, Duration::ZERO).await.unwrap_err();
        assert_eq!(late, NoSlice::Late(Kind::Scrub));
        {
            let giving_up = slices.take(Kind::Hints, LONG);
            tokio::pin!(giving_up);
            assert!(futures_poll_once(giving_up.as_mut()).await.is_none());
        }
        assert_eq!(slices.metrics.waiting.get(), 0);
        drop(first);
        let _second = slices.take(Kind::Hints, Duration::from_millis(1)).await.unwrap();
        assert_eq!(slices.metrics.in_use.get(), 1);
        slices.set(2);
        let _third = slices.take(Kind::Hints, Duration::from_millis(1)).await.unwrap();
        let of = slices.metrics.of(Kind::Hints).unwrap();
        assert_eq!((of.granted.get(), of.refused_late.get()), (2, 0));
    }

    #[tokio::test]
    async fn optional_work_takes_only_free_permits() {
        let slices = slices(1);
        let repair = slices.take_free(Kind::ReadRepair).unwrap();
        assert!(slices.take_free(Kind::ReadRepair).is_none());
        assert_eq!(slices.metrics.in_use.get(), 1);
        let waiting = slices.take(Kind::Exchange, LONG);
        tokio::pin!(waiting);
        assert!(futures_poll_once(waiting.as_mut()).await.is_none());
        drop(repair);
        assert!(slices.take_free(Kind::ReadRepair).is_none(), "who waits comes first");
        drop(waiting.await.unwrap());
        assert!(slices.take_free(Kind::ReadRepair).is_some());
        assert_eq!(slices.metrics.of(Kind::ReadRepair).unwrap().granted.get(), 2);
    }

    async fn futures_poll_once<F: Future>(mut future: std::pin::Pin<&mut F>) -> Option<F::Output> {
        std::future::poll_fn(|context| match future.as_mut().poll(context) {
            std::task::Poll::Ready(output) => std::task::Poll::Ready(Some(output)),
            std::task::Poll::Pending => std::task::Poll::Ready(None),
        })
        .await
    }

    #[tokio::test]
    async fn headers_name_the_kind() {
        let slices = slices(1);
        let mut headers = HeaderMap::new();
        assert!(slices.admit(&headers, None).await.unwrap().is_none());
        headers.insert(BACKGROUND, "transfer".parse().unwrap());
        let held = slices.admit(&headers, None).await.unwrap();
        assert!(held.is_some());
        let past = slices.clock.mono();
        let busy = slices.admit(&headers, Some(past)).await.unwrap_err();
        assert_eq!(busy.code(), ErrorCode::Overloaded);
        for bad in ["scrub", "", "Transfer"] {
            headers.insert(BACKGROUND, bad.parse().unwrap());
            let refused = slices.admit(&headers, None).await.unwrap_err();
            assert_eq!(refused.code(), ErrorCode::BadRequest, "{bad}");
        }
    }
}

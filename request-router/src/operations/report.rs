//! The stages of an operation in the router, and its line in the slow-operation log.

use std::sync::OnceLock;

use bytes::Bytes;
use dynamo_core::id::{KeyHash, NodeId};
use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::time::Mono;
use service_kit::http::error::ErrorCode;
use service_kit::http::request_id::RequestId;
use service_kit::telemetry::hosts::host_name;
use service_kit::telemetry::slow::{ABANDONED, millis};
use service_kit::telemetry::trace::{describe_current, trace_id};

use super::Origin;
use crate::answer::Coordinated;
use crate::metrics::OperationKind;
use crate::refused::Refused;
use crate::state::Router;

/// The coordinator that was asked first, and when.
pub(crate) type FirstAttempt = OnceLock<(NodeId, Mono)>;

/// Reports an operation to its span and to the log when it is dropped, so also if it is abandoned.
pub(crate) struct Report<'a> {
    router: &'a Router,
    origin: &'a Origin<'a>,
    operation: &'static str,
    bucket: &'a Bucket,
    /// `None` for a listing.
    key: Option<KeyHash>,
    began: Mono,
    pub(super) first_attempt: FirstAttempt,
    pub(super) bytes: usize,
    attempts: Option<usize>,
    result: &'static str,
}

impl<'a> Report<'a> {
    pub(crate) fn of_listing(
        router: &'a Router,
        origin: &'a Origin<'a>,
        bucket: &'a Bucket,
    ) -> Self {
        Self {
            router,
            origin,
            operation: "list",
            bucket,
            key: None,
            began: router.clock.mono(),
            first_attempt: OnceLock::new(),
            bytes: 0,
            attempts: None,
            result: ABANDONED,
        }
    }

    pub(super) fn of_object(
        router: &'a Router,
        origin: &'a Origin<'a>,
        kind: OperationKind,
        object: &'a ObjectKey,
    ) -> Self {
        let mut report = Self::of_listing(router, origin, object.bucket());
        (report.operation, report.key) = (kind.as_str(), Some(object.position()));
        report
    }

    pub(crate) fn end<T>(mut self, result: &Result<T, Refused>) {
        self.result = result.as_ref().map_or_else(|it| it.problem.code().as_str(), |_| "ok");
    }

    pub(super) fn end_coordinated(mut self, result: &Result<Coordinated, Refused>) {
        if let Ok(found) = result {
            self.bytes = self.bytes.max(found.values.iter().map(Bytes::len).sum());
            self.attempts = Some(found.trip.attempts);
        }
        self.end(result);
    }

    fn log(&self, now: Mono, suppressed: u64) {
        let (coordinator, sent) = self.first_attempt.get().copied().unzip();
        // A listing has no queue.
        let sent = sent.unwrap_or(if self.key.is_some() { now } else { self.began });
        tracing::info!(
            parent: None,
            operation = self.operation,
            bucket = self.bucket.as_str(),
            key_digest = self.key.map(debug),
            bytes = self.bytes,
            result = self.result,
            total_ms = millis(now.since(self.origin.started)),
            receive_ms = millis(self.began.since(self.origin.started)),
            queue_ms = millis(sent.since(self.began)),
            storage_ms = millis(now.since(sent)),
            coordinator = coordinator.map(host_name),
            attempts = self.attempts,
            request_id = self.origin.id.map(RequestId::as_str),
            trace_id = self.origin.trace.and_then(|it| trace_id(it.as_bytes())).map(display),
            suppressed,
            "slow operation"
        );
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        describe_current(self.bucket.as_str(), self.bytes);
        let (log, now) = (&self.router.slow_log, self.router.clock.mono());
        // These were too slow for their client, whatever time they took.
        let is_too_slow = [ABANDONED, ErrorCode::Overloaded.as_str()].contains(&self.result);
        if (is_too_slow || log.is_slow(now.since(self.origin.started)))
            && let Some(suppressed) = log.admit(now)
        {
            self.log(now, suppressed);
        }
    }
}

//! The response time of each replica of an operation, and its line in the slow-operation log.

use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::http::error::Problem;
use service_kit::telemetry::hosts::host_name;
use service_kit::telemetry::slow::{ABANDONED, millis};
use service_kit::telemetry::trace::{TraceId, describe_current};

use super::request::Request;
use crate::node::Node;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Read,
    Write,
}

/// One message to a replica, which may be the local one.
#[derive(Debug, Clone, Copy)]
struct Call {
    stage: Stage,
    node: NodeId,
    sent: Mono,
    ended: Option<Mono>,
}

impl Call {
    fn took(&self, now: Mono) -> Duration {
        self.ended.unwrap_or(now).since(self.sent)
    }

    fn describe(&self, now: Mono) -> String {
        let stage = if self.stage == Stage::Read { "read" } else { "write" };
        let pending = if self.ended.is_none() { ">" } else { "" };
        format!("{stage} {} {pending}{} ms", host_name(self.node), millis(self.took(now)))
    }
}

/// The calls of one operation, oldest first.
#[derive(Debug, Default)]
pub(super) struct Timeline(Mutex<Vec<Call>>);

impl Timeline {
    pub(super) fn sent(&self, stage: Stage, node: NodeId, sent: Mono) {
        self.0.lock().push(Call { stage, node, sent, ended: None });
    }

    pub(super) fn ended(&self, stage: Stage, node: NodeId, now: Mono) {
        let is_open = |call: &&mut Call| (call.stage, call.node, call.ended) == (stage, node, None);
        if let Some(call) = self.0.lock().iter_mut().find(is_open) {
            call.ended = Some(now);
        }
    }
}

/// Reports an operation to its span and to the log when it is dropped, so also if it is abandoned.
pub(super) struct Report<'a> {
    node: &'a Node,
    request: &'a Request,
    operation: &'static str,
    trace_id: Option<TraceId>,
    bytes: usize,
    result: &'static str,
}

impl<'a> Report<'a> {
    pub(super) fn begin(
        node: &'a Node,
        request: &'a Request,
        operation: &'static str,
        trace_id: Option<TraceId>,
        bytes: usize,
    ) -> Self {
        Self { node, request, operation, trace_id, bytes, result: ABANDONED }
    }

    pub(super) fn end<T>(mut self, result: &Result<(T, Vec<Bytes>), Problem>) {
        self.result = result.as_ref().map_or_else(|problem| problem.code().as_str(), |_| "ok");
        if let Ok((_, values)) = result {
            self.bytes = self.bytes.max(values.iter().map(Bytes::len).sum());
        }
    }

    fn log(&self, now: Mono, suppressed: u64) {
        let Request { object, started, timeline, .. } = self.request;
        let calls = timeline.0.lock().clone();
        let first_at = calls.first().map_or(now, |call| call.sent);
        let write_at =
            calls.iter().find(|call| call.stage == Stage::Write).map_or(now, |call| call.sent);
        // A success has not waited for the calls that are still open.
        let awaited = calls.iter().filter(|call| self.result != "ok" || call.ended.is_some());
        let slowest = awaited.max_by_key(|call| call.took(now));
        let slowest = slowest.filter(|call| call.took(now) > first_at.since(*started));
        let replicas: Vec<_> = calls.iter().map(|call| call.describe(now)).collect();
        tracing::info!(
            parent: None,
            operation = self.operation,
            bucket = object.bucket().as_str(),
            key_digest = ?object.position(),
            bytes = self.bytes,
            result = self.result,
            total_ms = millis(now.since(*started)),
            prepare_ms = millis(first_at.since(*started)),
            read_ms = millis(write_at.since(first_at)),
            write_ms = millis(now.since(write_at)),
            slowest_host = host_name(slowest.map_or(self.node.me, |call| call.node)),
            replicas = replicas.join(", "),
            trace_id = self.trace_id.map(display),
            suppressed,
            "slow operation"
        );
    }
}

impl Drop for Report<'_> {
    fn drop(&mut self) {
        describe_current(self.request.object.bucket().as_str(), self.bytes);
        let (log, now) = (&self.node.slow_log, self.node.clock.mono());
        if log.is_slow(now.since(self.request.started))
            && let Some(suppressed) = log.admit(now)
        {
            self.log(now, suppressed);
        }
    }
}

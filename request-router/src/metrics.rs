//! Metrics of the router itself. Rates, durations and sizes by route come from
//! `service_kit::metrics::HttpMetrics`, and those of calls to peers from its peer client.

use std::time::Duration;

use dynamo_core::requests::routing::{AttemptCause, ChoiceReason};
use http::StatusCode;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use service_kit::http::error::Problem;
use service_kit::metrics;
use service_kit::metrics::{COUNT_BUCKETS, SIZE_BUCKETS};

/// From a second to the longest `feed_s`.
const LAG_BUCKETS: [f64; 10] =
    [1.0, 10.0, 60.0, 300.0, 900.0, 3_600.0, 21_600.0, 86_400.0, 604_800.0, 2_592_000.0];

metrics! {
    pub struct RouterMetrics {
        pub client_requests: IntCounterVec = "atoll_client_requests_total",
            "HTTP object requests, batch items and Redis data commands, by result: ok (client errors \
             included), failed, or abandoned by the client.", by(&["protocol", "operation", "result"]);
        pub client_hedges: IntCounterVec = "atoll_client_hedges_completed_total",
            "Hedged requests of clients that were ok. Each explains one abandoned request.",
            by(&["protocol", "operation"]);
        pub client_seconds: HistogramVec = "atoll_client_request_seconds",
            "Latency of HTTP object requests, batch items and Redis data commands. Includes \
             abandoned ones, but no watches.", by(&["operation"]);
        pub forwards: IntCounter = "atoll_router_forwards_total",
            "Object requests that were forwarded to a coordinator; retries are not counted.";
        pub retries: IntCounter = "atoll_router_retries_total",
            "Retries at another coordinator after a failure.";
        pub hedges: IntCounter = "atoll_router_hedges_total",
            "Hedged requests, sent because a coordinator was slow.";
        pub hedges_won: IntCounter = "atoll_router_hedges_won_total",
            "Hedged requests that completed first.";
        pub hedges_denied: IntCounter = "atoll_router_hedges_denied_total",
            "Hedges that the hedge budget did not allow.";
        pub not_owner: IntCounter = "atoll_router_not_owner_total",
            "Responses from storage nodes that are not a replica of the key under their ring.";
        pub message_operations: Histogram = "atoll_router_message_operations",
            "Operations in each message to a coordinator.", buckets(&COUNT_BUCKETS);
        pub coordination_seconds: Histogram = "atoll_router_coordination_seconds",
            "Time from the choice of a coordinator to its response.";
        pub queued: IntGauge = "atoll_router_queued_operations",
            "Operations that wait for admission because the cluster is busy.";
        pub queue_seconds: Histogram = "atoll_router_queue_seconds",
            "Time that operations waited for admission. Those that started at once are not counted.";
        pub memory_waits: IntCounter = "atoll_router_response_memory_waits_total",
            "Operations that waited for memory for a large response.";
        pub siblings: Histogram = "atoll_router_siblings",
            "Versions that reads returned.", buckets(&COUNT_BUCKETS);
        pub value_bytes_in: Histogram = "atoll_router_value_bytes_in",
            "Bytes of the values that puts carried.", buckets(&SIZE_BUCKETS);
        pub value_bytes_out: Histogram = "atoll_router_value_bytes_out",
            "Bytes of the values that reads returned.", buckets(&SIZE_BUCKETS);
        pub bytes_in_flight: IntGauge = "atoll_router_body_bytes_in_flight",
            "Bytes of request bodies that are in memory.";
        pub not_serving: IntGaugeVec = "atoll_router_not_serving",
            "1 while /servingz fails for this reason, otherwise 0.", by(&["reason"]);
        pub lease_errors: IntCounter = "atoll_router_lease_errors_total",
            "Failed requests for the Kubernetes Lease that takes a partitioned pod out of the Service.";
        pub list: ListMetrics;
        pub feed: FeedMetrics;
        pub batch: BatchMetrics;
        pub redis: RedisMetrics;
        let reasons: IntCounterVec = "atoll_router_coordinator_choices_total",
            "Requests by the reason for the choice of their first coordinator.", by(&["reason"]);
        choices: [IntCounter; ChoiceReason::ALL.len()] =>
            ChoiceReason::ALL.map(|reason| reasons.with_label_values(&[reason.as_str()]));
        refusals: IntCounterVec = "atoll_router_refusals_total",
            "Object requests that were refused, by code, and whether that attempt may have been applied.",
            by(&["code", "outcome"]);
    }

    pub struct ListMetrics {
        pub pages: IntCounterVec = "atoll_list_pages_total",
            "Pages of listings; incomplete ones lack the keys of some partition.",
            by(&["result"]), values(["complete", "incomplete", "refused"]);
        pub seconds: Histogram = "atoll_list_seconds", "Time of one page of a listing.";
        pub conflicts: IntCounter = "atoll_list_conflicts_total",
            "Keys that were read for a listing, as they were deleted at some replicas only.";
    }

    pub struct FeedMetrics {
        pub polls: IntCounterVec = "atoll_feed_polls_total",
            "Polls of change feeds: ok, with an expired cursor, or refused for another reason.",
            by(&["result"]), values(["ok", "expired", "refused"]);
        pub lag_seconds: HistogramVec = "atoll_feed_lag_seconds",
            "How far the cursor is behind after each poll. It expires at feed_s.",
            by(&["bucket"]), buckets(&LAG_BUCKETS);
    }

    pub struct BatchMetrics {
        pub items: Histogram = "atoll_router_batch_items",
            "Items of each batch.", buckets(&COUNT_BUCKETS);
        let seconds: HistogramVec = "atoll_router_batch_item_seconds",
            "Latency of each batch item.", by(&["operation"]);
        let errors: IntCounterVec = "atoll_router_batch_item_errors_total",
            "Items of batches that ended with a 5xx, or with `overloaded`.", by(&["operation"]);
        pub operations: OperationMetrics => OperationMetrics::new(&seconds, &errors);
    }

    pub struct RedisMetrics {
        pub connections: IntGauge = "atoll_redis_connections", "Redis connections that are open.";
        pub commands: IntCounterVec = "atoll_redis_commands_total",
            "Redis commands by result: ok, refused, denied, unavailable (nothing was applied), or \
             unknown.", by(&["command", "result"]);
        pub unsupported: IntCounter = "atoll_redis_unsupported_total",
            "Data commands that Redis would run and Atoll has refused.";
        let seconds: HistogramVec = "atoll_redis_command_seconds",
            "Latency of Redis data commands.",
            by(&["operation"]);
        let errors: IntCounterVec = "atoll_redis_command_errors_total",
            "Redis commands that failed in the cluster.", by(&["operation"]);
        pub operations: OperationMetrics => OperationMetrics::new(&seconds, &errors);
    }
}

impl RouterMetrics {
    /// Counts the reason for the choice of a first coordinator.
    pub fn chosen(&self, reason: ChoiceReason) {
        let all = ChoiceReason::ALL.iter().zip(&self.choices);
        for (_, counter) in all.filter(|(known, _)| **known == reason) {
            counter.inc();
        }
    }

    /// Counts an attempt, unless it is the first of its request.
    pub fn attempted(&self, cause: AttemptCause) {
        match cause {
            AttemptCause::First | AttemptCause::SecondRound => {}
            AttemptCause::Retry => self.retries.inc(),
            AttemptCause::Hedge => self.hedges.inc(),
        }
    }

    /// Counts a refusal.
    pub fn refused(&self, problem: &Problem) {
        let labels = [problem.code().as_str(), problem.known_outcome().as_str()];
        self.refusals.with_label_values(&labels).inc();
    }
}

impl BatchMetrics {
    /// Counts an item with its result.
    pub fn answered(&self, operation: OperationKind, took: Duration, status: StatusCode) {
        self.operations.observe(operation, took, status.is_server_error());
    }
}

/// The kind of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationKind {
    /// Read an object.
    Get,
    /// Store one.
    Put,
    Delete,
}

impl OperationKind {
    pub(crate) const ALL: [Self; 3] = [Self::Get, Self::Put, Self::Delete];

    /// Its name in a batch, in metrics and in statistics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Delete => "delete",
        }
    }
}

/// Durations and errors, by operation, of work that is no HTTP request of its own.
#[derive(Debug, Clone)]
pub struct OperationMetrics([(Histogram, IntCounter); OperationKind::ALL.len()]);

impl OperationMetrics {
    fn new(seconds: &HistogramVec, errors: &IntCounterVec) -> Self {
        Self(OperationKind::ALL.map(|operation| {
            let labels = [operation.as_str()];
            (seconds.with_label_values(&labels), errors.with_label_values(&labels))
        }))
    }

    /// Counts an operation. `has_failed` if that is the cluster's fault.
    pub fn observe(&self, operation: OperationKind, took: Duration, has_failed: bool) {
        let (seconds, errors) = self.of(operation);
        seconds.observe(took.as_secs_f64());
        if has_failed {
            errors.inc();
        }
    }

    /// The durations and the errors of this operation.
    fn of(&self, operation: OperationKind) -> &(Histogram, IntCounter) {
        let [get, put, delete] = &self.0;
        match operation {
            OperationKind::Get => get,
            OperationKind::Put => put,
            OperationKind::Delete => delete,
        }
    }
}

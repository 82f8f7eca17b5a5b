//! The metrics that all services have. Those of the process itself are in `process`.

use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use crate::metrics;

metrics! {
    /// The connections of one listener.
    pub struct ServerMetrics(listener) {
        pub(crate) open: IntGauge = "atoll_http_connections", "Connections that are open.";
        pub(crate) accepted: IntCounter = "atoll_http_connections_accepted_total",
            "Connections accepted.";
        pub(crate) over_cap: IntCounter = "atoll_http_connections_over_cap_total",
            "Connections refused because the listener or the address had too many.";
        pub(crate) accept_errors: IntCounter = "atoll_http_accept_errors_total", "Failed accepts.";
        pub(crate) dropped: IntCounter = "atoll_http_connections_dropped_total",
            "Connections dropped because the client sent headers or read the response too slowly.";
        pub(crate) panics: IntCounter = "atoll_http_panics_total",
            "Requests whose handler panicked.";
        pub(crate) refused: IntCounterVec = "atoll_http_refused_total",
            "Requests refused before any route was looked up.", by(&["code"]);
    }

    pub(crate) struct RouteFamilies(listener) {
        pub(super) requests: IntCounterVec = "atoll_http_requests_total",
            "Requests by route, method and class of status.", by(&["route", "method", "status"]);
        pub(super) overloaded: IntCounterVec = "atoll_http_overloaded_total",
            "Requests that a router refused with 429 `overloaded`. They also count as 4xx.",
            by(&["route", "method"]);
        pub(super) seconds: HistogramVec = "atoll_http_request_seconds",
            "Time from request headers to response headers.", by(&["route", "method"]);
        pub(super) request_bytes: IntCounterVec = "atoll_http_request_bytes_total",
            "Declared bytes of request bodies.", by(&["route", "method"]);
        pub(super) response_bytes: IntCounterVec = "atoll_http_response_bytes_total",
            "Bytes of responses of known length.", by(&["route", "method"]);
        pub(super) in_flight: IntGauge = "atoll_http_requests_in_flight",
            "Requests in progress.";
    }

    pub(crate) struct AdmissionMetrics(pool) {
        pub(crate) shed: IntCounter = "atoll_admission_shed_total",
            "Requests refused because their pool was full, or because they could not finish in time.";
        pub(crate) in_flight: IntGauge = "atoll_admission_in_flight",
            "In-flight requests, by concurrency limiter.";
        pub(crate) limit: IntGauge = "atoll_admission_limit",
            "Concurrency limit of the admission pool.";
    }

    pub(crate) struct AddressRateMetrics {
        pub(crate) refused: IntCounter = "atoll_http_address_over_rate_total",
            "Requests refused because their address had sent too many.";
    }

    pub(crate) struct ApiKeyMetrics {
        pub(crate) refused: IntCounterVec = "atoll_auth_refused_total",
            "Requests refused for their credentials.", by(&["reason"]);
        pub(crate) expires: IntGaugeVec = "atoll_api_key_expires_timestamp_seconds",
            "Expiry of each valid API key that has one.", by(&["key", "version"]);
        pub(crate) lifetime: IntGaugeVec = "atoll_api_key_lifetime_seconds",
            "Validity period of that key.", by(&["key", "version"]);
    }

    pub(crate) struct HandshakeMetrics(listener) {
        pub(crate) ok: IntCounter = "atoll_tls_handshakes_total", "TLS handshakes that succeeded.";
        pub(crate) failed: IntCounterVec = "atoll_tls_handshakes_failed_total",
            "TLS handshakes that failed.", by(&["reason"]);
        pub(crate) in_clear: IntCounter = "atoll_tls_clear_connections_total",
            "Plaintext connections that were accepted because tls.optional is set.";
    }

    pub(crate) struct CertificateMetrics {
        pub(crate) expires: IntGauge = "atoll_tls_certificate_expires_timestamp_seconds",
            "Earliest expiry of the certificate, its intermediates and its CA.";
        pub(crate) lifetime: IntGauge = "atoll_tls_certificate_lifetime_seconds",
            "Validity period of the certificate that expires first.";
    }

    /// All reloaded files of a process.
    pub struct ReloadMetrics {
        pub(crate) reloads: IntCounterVec = "atoll_file_reloads_total",
            "Reloads of changed files.", by(&["file", "result"]);
        pub(crate) stale: IntGaugeVec = "atoll_file_stale",
            "1 if a file has changed and its new content cannot be used.", by(&["file"]);
    }

    /// All calls of a process to its peers.
    pub struct PeerMetrics {
        pub(crate) calls: IntCounterVec = "atoll_peer_calls_total",
            "Calls to peers by result.", by(&["result"]);
        pub(crate) ok: IntCounter = calls["answered"];
        let durations: Histogram = "atoll_peer_call_seconds",
            "Duration of peer calls that received a response.";
        /// `None` for calls whose duration says nothing.
        pub(crate) seconds: Option<Histogram> => Some(durations);
        pub(crate) connects: IntCounter = "atoll_peer_connects_total",
            "Connections opened to peers.";
        pub(crate) retries: IntCounter = "atoll_peer_stale_retries_total",
            "Calls sent again because a pooled connection had closed.";
        pub(crate) pipes: IntCounter = "atoll_peer_pipes_total",
            "Multiplexed peer connections.";
        pub(crate) lookups: IntCounterVec = "atoll_peer_lookups_total",
            "DNS lookups for peers, by result.", by(&["result"]), values(["found", "absent", "unanswered"]);
    }

    pub(crate) struct DownPeerMetrics {
        pub(crate) down: IntGaugeVec = "atoll_peer_down",
            "1 for each storage node that this process cannot reach. `departure` is `drained`, \
             `leaving` or empty.", by(&["departure", "peer_name"]);
    }

    pub(crate) struct PeerGateMetrics {
        pub(crate) refused: IntCounterVec = "atoll_peer_refused_total",
            "Messages of peers that were refused.", by(&["code"]);
    }

    pub(crate) struct PeerAuthMetrics {
        pub(crate) refused: IntCounterVec = "atoll_peer_auth_refused_total",
            "Messages refused because the sender failed peer authentication.",
            by(&["reason"]);
    }

    pub struct RingWatchMetrics {
        pub(crate) polls: IntCounterVec = "atoll_ring_watch_polls_total",
            "Polls of the ring by result.", by(&["result"]);
        pub(crate) version: IntGauge = "atoll_ring_watch_version",
            "Version of the ring that is in use.";
        pub(crate) age_s: IntGauge = "atoll_ring_watch_age_seconds",
            "Time since the membership agent last confirmed the ring, as of the last poll.";
        pub(crate) host_status: IntGaugeVec = "atoll_host_status",
            "1 for the status of this host: starting, unchecked, outdated or current.",
            by(&["status"]);
    }
}

//! Settings of the router.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use dynamo_core::key::Bucket;
use dynamo_core::limits::{TIMEOUT_MS_DEFAULT, TIMEOUT_MS_MAX, VALUE_BYTES_MAX};
use serde::{Deserialize, Serialize};
use service_kit::auth::config::AuthConfig;
use service_kit::config::{Invalid, Validate, checks};
use service_kit::http::accept::Endpoint;
use service_kit::http::origins::Origins;
use service_kit::launch::{RuntimeConfig, ServiceConfig};
use service_kit::limits::{BODY_BUDGET_BYTES, CONNECTIONS_MAX};
use service_kit::peer::auth::PeerAuthConfig;
use service_kit::telemetry::TelemetryConfig;
use service_kit::tls::config::{Callers, TlsConfig};

use crate::limits::{
    ADMIN_REQUESTS_IN_FLIGHT_MAX, LONG_POLLS_MAX, REDIS_DATABASES_MAX, REQUESTS_IN_FLIGHT_MAX,
};

/// Largest settable number of requests at once.
const IN_FLIGHT_MAX: usize = 1_000_000;

/// Largest settable rate of requests: more than a router can serve.
const REQUESTS_PER_S_MAX: u32 = 1_000_000;

/// The settings; each one is also a flag `--set name=value` and a variable `ATOLL_NAME`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RouterConfig {
    /// `address:port` of the client API.
    pub listen: String,
    /// `address:port` of metrics and health.
    pub metrics_listen: String,
    /// `host:port` of this host's membership (gossip) agent.
    pub membership: String,
    /// Directory for the last ring seen; without one a restart needs the membership agent.
    pub data_dir: Option<PathBuf>,
    /// Include each replica's response in errors. For development: it exposes node ids.
    pub expose_replicas: bool,
    /// The audit log: a file to which every administrative change is written, before and after it
    /// is made.
    pub audit_file: Option<PathBuf>,
    /// Origins of web pages that may use the client API from a browser, such as
    /// `https://app.example`, or `*` for all. Pages of other origins are refused.
    pub allowed_origins: Vec<String>,
    /// `namespace/name` of the Kubernetes Lease through which a router that cannot reach a quorum
    /// learns that
    /// another one can serve. The Helm chart sets it.
    pub kubernetes_lease: Option<String>,
    /// Limits.
    pub limits: LimitsConfig,
    /// The listener for Redis clients.
    pub redis: RedisConfig,
    /// Authentication of clients.
    pub auth: AuthConfig,
    /// Authentication of peers.
    pub peer_auth: PeerAuthConfig,
    /// Encryption of connections.
    pub tls: TlsConfig,
    /// Threads, drain, ports file.
    pub runtime: RuntimeConfig,
    /// Logs and traces.
    pub telemetry: TelemetryConfig,
}

/// The `[limits]` table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsConfig {
    /// Maximum size of a value in bytes.
    pub value_bytes: usize,
    /// Upper bound for object requests and batch items in flight. A router admits fewer when the
    /// cluster is busy, so this needs no tuning.
    pub requests: usize,
    /// Administrative requests in flight.
    pub admin_requests: usize,
    /// Watches and long polls of the ring in flight.
    pub long_polls: usize,
    /// Bytes of request bodies in memory. Forwarding copies each body, so bodies use up to twice
    /// this amount. Responses use another 50%, and batch prefetching 25%.
    pub body_bytes: usize,
    /// Connections per client address. Raise it if clients share an address behind a proxy or
    /// NAT.
    pub connections_per_address: usize,
    /// Requests per second of one client address, and the size of a burst; 0 for no limit. Loopback
    /// has no limit. Clients behind a proxy or NAT share one.
    pub requests_per_s_per_address: u32,
}

/// The `[redis]` table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RedisConfig {
    /// `address:port` of the listener, such as `0.0.0.0:7702`; without one it is off. It has the TLS
    /// settings, API keys and limits of the client API.
    pub listen: Option<String>,
    /// `host:port` that Sentinel clients are given for this router; without one, the address at
    /// which their connection arrived. Set it behind NAT or a port mapping.
    pub advertise: Option<String>,
    /// The master name that Sentinel clients ask for.
    pub sentinel_name: String,
    /// The bucket of each database, starting with database 0.
    pub databases: Vec<String>,
    /// Prefixes of the keys on which commands work although they are not atomic: `SET NX` between regions,
    /// `RENAME`, `INCR` and similar. `*` matches all keys.
    pub relaxed_prefixes: Vec<String>,
    /// Begin errors that Redis would not return with `UNSUPPORTED`, `UNKNOWN` or `UNAVAILABLE`
    /// instead of `ERR`. Without it, PHP does not notice a failed save: its client throws no exception for `ERR`.
    pub distinct_errors: bool,
    /// Timeout in milliseconds for each read or write of a command.
    pub timeout_ms: u64,
}

impl Default for RedisConfig {
    fn default() -> Self {
        let sessions = [":1:django.contrib.sessions.cache", "spring:session:", "authelia-session"];
        Self {
            listen: None,
            advertise: None,
            sentinel_name: "atoll".to_owned(),
            // As many as Redis has, so that every URL keeps its number.
            databases: (0..16).map(|number| format!("redis-{number}")).collect(),
            relaxed_prefixes: sessions.map(str::to_owned).into(),
            distinct_errors: true,
            timeout_ms: TIMEOUT_MS_DEFAULT,
        }
    }
}

impl RedisConfig {
    /// The buckets of the databases, at least one.
    pub(crate) fn buckets(&self) -> Result<Vec<Bucket>, Invalid> {
        const KEY: &str = "redis.databases";
        if !(1..=REDIS_DATABASES_MAX).contains(&self.databases.len()) {
            return Err(Invalid::new(KEY, format!("expected 1 to {REDIS_DATABASES_MAX} buckets")));
        }
        let bucket = |name: &String| {
            name.parse::<Bucket>().map_err(|e| Invalid::new(KEY, e.to_string()).with_value(name))
        };
        self.databases.iter().map(bucket).collect()
    }

    /// The parts of `advertise`.
    pub(crate) fn advertised(&self) -> Result<Option<Endpoint>, Invalid> {
        const KEY: &str = "redis.advertise";
        let Some(address) = self.advertise.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        checks::host_port(KEY, address)?;
        let (host, port) = address.rsplit_once(':').unwrap_or_default();
        let host = host.trim_matches(['[', ']']).to_owned();
        match port.parse() {
            Ok(port @ 1..) if !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) => {
                Ok(Some(Endpoint { host, port }))
            }
            _ => Err(Invalid::new(KEY, "expected an address that clients can connect to")),
        }
    }

    /// True if commands on `key` need not be atomic.
    pub(crate) fn is_relaxed(&self, key: &[u8]) -> bool {
        self.relaxed_prefixes.iter().any(|p| p == "*" || key.starts_with(p.as_bytes()))
    }

    fn validate(&self) -> Result<(), Invalid> {
        let is_pattern = |prefix: &&String| prefix.len() > 1 && prefix.ends_with('*');
        if let Some(pattern) = self.relaxed_prefixes.iter().find(is_pattern) {
            let reason = "expected the beginning of a key, without a '*' behind it";
            return Err(Invalid::new("redis.relaxed_prefixes", reason).with_value(pattern));
        }
        checks::within("redis.timeout_ms", self.timeout_ms, 1..=TIMEOUT_MS_MAX)?;
        if !is_name(&self.sentinel_name) {
            let reason = "expected letters, digits, '.', '-' and '_'";
            return Err(Invalid::new("redis.sentinel_name", reason));
        }
        self.advertised()?;
        self.buckets().map(drop)
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b))
}

impl Default for RouterConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7700".to_owned(),
            metrics_listen: "127.0.0.1:7701".to_owned(),
            membership: "127.0.0.1:7720".to_owned(),
            data_dir: None,
            expose_replicas: false,
            audit_file: None,
            allowed_origins: Vec::new(),
            kubernetes_lease: None,
            limits: LimitsConfig::default(),
            redis: RedisConfig::default(),
            auth: AuthConfig::default(),
            peer_auth: PeerAuthConfig::default(),
            tls: TlsConfig::default(),
            runtime: RuntimeConfig::default(),
            telemetry: TelemetryConfig::default(),
        }
    }
}

impl Default for LimitsConfig {
    fn default() -> Self {
        Self {
            value_bytes: VALUE_BYTES_MAX,
            requests: REQUESTS_IN_FLIGHT_MAX,
            admin_requests: ADMIN_REQUESTS_IN_FLIGHT_MAX,
            long_polls: LONG_POLLS_MAX,
            body_bytes: BODY_BUDGET_BYTES,
            connections_per_address: crate::limits::CONNECTIONS_PER_ADDRESS,
            requests_per_s_per_address: 0,
        }
    }
}

impl RouterConfig {
    /// The foreign origins that the client port serves.
    pub(crate) fn origins(&self) -> Result<Origins, Invalid> {
        Origins::parse("allowed_origins", &self.allowed_origins)
    }

    /// The namespace and name of the Kubernetes Lease.
    pub(crate) fn lease(&self) -> Result<Option<(&str, &str)>, Invalid> {
        let Some(lease) = self.kubernetes_lease.as_deref().filter(|text| !text.is_empty()) else {
            return Ok(None);
        };
        let parts = lease.split_once('/').filter(|(space, name)| is_name(space) && is_name(name));
        parts.map(Some).ok_or_else(|| Invalid::new("kubernetes_lease", "expected namespace/name"))
    }

    /// The address of the Redis listener; `None` if it is off.
    pub(crate) fn redis_address(&self) -> Result<Option<SocketAddr>, Invalid> {
        let listen = self.redis.listen.as_deref().filter(|listen| !listen.is_empty());
        listen.map(|listen| self.base().address("redis.listen", listen)).transpose()
    }
}

impl Validate for RouterConfig {
    fn validate(&self) -> Result<(), Invalid> {
        checks::host_port("membership", &self.membership)?;
        self.auth.validate()?;
        self.origins()?;
        self.lease()?;
        self.redis.validate()?;
        self.redis_address()?;
        let limits = &self.limits;
        // Storage nodes accept no larger values.
        checks::within("limits.value_bytes", limits.value_bytes, 1..=VALUE_BYTES_MAX)?;
        checks::within("limits.requests", limits.requests, 1..=IN_FLIGHT_MAX)?;
        checks::within("limits.admin_requests", limits.admin_requests, 1..=IN_FLIGHT_MAX)?;
        checks::within("limits.long_polls", limits.long_polls, 1..=IN_FLIGHT_MAX)?;
        let connections = limits.connections_per_address;
        checks::within("limits.connections_per_address", connections, 1..=CONNECTIONS_MAX)?;
        let rate = limits.requests_per_s_per_address;
        checks::within("limits.requests_per_s_per_address", rate, 0..=REQUESTS_PER_S_MAX)?;
        if limits.body_bytes < limits.value_bytes {
            let reason = "must be at least limits.value_bytes, or no such value could be put";
            return Err(Invalid::new("limits.body_bytes", reason));
        }
        Ok(())
    }
}

service_kit::service_config!(RouterConfig, |config| {
    protection: config.auth.protection(),
    callers: Callers::Clients,
    data_dir: config.data_dir.as_deref(),
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_settings_are_named() {
        type Edit = fn(&mut RouterConfig);
        let cases: [(&str, Edit); 17] = [
            ("kubernetes_lease", |c| c.kubernetes_lease = Some("atoll".to_owned())),
            ("redis.advertise", |c| c.redis.advertise = Some("host".to_owned())),
            ("redis.advertise", |c| c.redis.advertise = Some("0.0.0.0:7702".to_owned())),
            ("redis.sentinel_name", |c| c.redis.sentinel_name = "two words".to_owned()),
            ("redis.listen", |c| c.redis.listen = Some("0.0.0.0:7702".to_owned())),
            ("redis.databases", |c| c.redis.databases.clear()),
            ("redis.databases", |c| c.redis.databases[1] = "Sessions".to_owned()),
            ("redis.relaxed_prefixes", |c| c.redis.relaxed_prefixes[0] = "a:*".to_owned()),
            ("redis.timeout_ms", |c| c.redis.timeout_ms = 0),
            ("allowed_origins", |c| c.allowed_origins = vec!["app.example".to_owned()]),
            ("membership", |c| c.membership = String::new()),
            ("limits.value_bytes", |c| c.limits.value_bytes = VALUE_BYTES_MAX + 1),
            ("limits.requests", |c| c.limits.requests = 0),
            ("limits.long_polls", |c| c.limits.long_polls = 0),
            ("limits.body_bytes", |c| c.limits.body_bytes = 1),
            ("limits.connections_per_address", |c| c.limits.connections_per_address = 5000),
            ("limits.requests_per_s_per_address", |c| {
                c.limits.requests_per_s_per_address = REQUESTS_PER_S_MAX + 1;
            }),
        ];
        assert_eq!(RouterConfig::default().validate(), Ok(()));
        for (key, edit) in cases {
            let mut config = RouterConfig::default();
            edit(&mut config);
            assert_eq!(config.validate().unwrap_err().key, key);
        }
    }
}

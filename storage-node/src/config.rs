//! The settings of a storage node. Everything tunable is here with its default. Limits of the
//! protocol are not tunable.

use std::path::PathBuf;

use dynamo_core::limits::{
    DEDUP_BYTES_DEFAULT, DEDUP_BYTES_MIN, HINT_AGE_MS_MAX, HINT_BYTES_MAX, HINTS_MAX,
    PEER_MESSAGE_BYTES_MAX, SLICES_MAX, SLICES_MIN, VALUE_BYTES_MAX,
};
use dynamo_core::repair::admission::{SliceController, Thresholds};
use serde::{Deserialize, Serialize};
use service_kit::auth::config::{AuthConfig, AuthMode};
use service_kit::config::{Invalid, Secret, Validate, checks};
use service_kit::launch::RuntimeConfig;
use service_kit::launch::ServiceConfig;
use service_kit::limits::{BODY_BUDGET_BYTES, DAMAGE_TIME};
use service_kit::peer::auth::PeerAuthConfig;
use service_kit::telemetry::TelemetryConfig;
use service_kit::tls::config::{Callers, TlsConfig};

use crate::limits::{
    COORDINATED_MAX_DEFAULT, DAMAGE_S, MEMTABLE_BYTES, REPLICA_MESSAGES_MAX_DEFAULT,
    SCRUB_INTERVAL_S_DEFAULT, STORE_CACHE_BYTES_DEFAULT,
};
use crate::store::EngineKind;

/// Largest valid number of requests at once.
const IN_FLIGHT_MAX: usize = 1_000_000;

/// Largest valid latency threshold, in milliseconds.
const LATENCY_MS_MAX: u64 = 60_000;

/// Longest valid time for a full pass of the scrub: a year.
const SCRUB_INTERVAL_S_MAX: u64 = 365 * 24 * 60 * 60;

/// Longest valid time to hand over hints at the stop. Orchestrators kill earlier.
const HANDOVER_S_MAX: u64 = 600;

/// Smallest page cache that redb works with.
const CACHE_BYTES_MIN: usize = 1024 * 1024;

/// The settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StorageConfig {
    /// `address:port` of the peer API.
    pub listen: String,
    /// `address:port` of metrics and health.
    pub metrics_listen: String,
    /// Data directory. No other process may use it.
    pub data_dir: PathBuf,
    /// `host:port` of this host's membership (gossip) agent.
    pub membership: String,
    /// The secret that all nodes of the cluster share. The keys that sign causal contexts are
    /// derived from it.
    pub cluster_secret: Secret,
    /// File with the secret, readable by its owner only.
    pub cluster_secret_file: Option<PathBuf>,
    /// The previous secret, during a rotation. Contexts signed with it are still accepted.
    pub cluster_secret_previous: Secret,
    /// The `[store]` table.
    pub store: StoreSettings,
    /// The `[hints]` table.
    pub hints: HintSettings,
    /// The `[limits]` table.
    pub limits: LimitSettings,
    /// The `[background]` table.
    pub background: BackgroundSettings,
    /// Authentication of clients that connect directly, if peers are authenticated.
    pub auth: AuthConfig,
    /// Authentication between the hosts of the cluster.
    pub peer_auth: PeerAuthConfig,
    /// Encryption of connections.
    pub tls: TlsConfig,
    /// The `[runtime]` table.
    pub runtime: RuntimeConfig,
    /// The `[telemetry]` table.
    pub telemetry: TelemetryConfig,
}

/// Settings of the records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StoreSettings {
    /// `logged`: a redb file behind a commit log. `redb`: the file without the log. `memory`: for
    /// data that may be lost with the process.
    pub engine: EngineKind,
    /// Page cache size in bytes.
    pub cache_bytes: usize,
    /// Bytes of recent writes in memory at which a checkpoint begins, from 256 KiB to 128 MiB; 0 for a
    /// quarter of `cache_bytes`. Active sessions should fit into it.
    pub memtable_bytes: u64,
    /// Maximum bytes of memory for idempotency keys. Ten minutes of keys take about 38 MB
    /// for every 1,000 writes a second. At the limit the oldest keys are evicted early.
    pub idempotency_bytes: usize,
    /// Maintain the Merkle tree. Without it replicas are not compared and nothing is scrubbed. Switch
    /// it off only to measure its cost.
    pub tree: bool,
    /// Seconds for which the records must keep failing on a working volume before they count as
    /// damaged, from 1 to 86,400. Raise it if your storage has longer outages.
    pub damage_s: u64,
}

/// Settings of the hints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct HintSettings {
    /// Maximum number of stored hints.
    pub max: u64,
    /// Maximum total size of stored hints in bytes.
    pub max_bytes: u64,
    /// Seconds after which an undelivered hint is dropped, once a majority of the replicas has its write.
    pub max_age_s: u64,
    /// Maximum seconds that a stopping node spends delivering hints to reachable nodes.
    /// Without it, a rolling restart stops the next host while these hints are undelivered.
    pub handover_s: u64,
}

/// Limits of concurrent work and of sizes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitSettings {
    /// Maximum number of client requests coordinated concurrently.
    pub coordinated: usize,
    /// Maximum number of messages from other coordinators processed concurrently.
    pub replica_messages: usize,
    /// Maximum size of a value in bytes. Routers check the same limit before they read the body.
    pub value_bytes: usize,
    /// Maximum bytes of request bodies in memory.
    pub body_bytes: usize,
}

/// Settings of background work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct BackgroundSettings {
    /// Adjust the number of concurrent background tasks to request latency and failures. Otherwise
    /// there
    /// are always `slices_max`.
    pub controller: bool,
    /// Maximum number of concurrent background tasks.
    pub slices_max: u32,
    /// Foreground p99 in milliseconds above which background work is reduced.
    pub foreground_p99_ms: u64,
    /// Commit p99 in milliseconds above which background work is reduced.
    pub store_p99_ms: u64,
    /// Seconds for one full pass of the scrub, which reads and verifies all records.
    pub scrub_interval_s: u64,
}

impl Default for BackgroundSettings {
    fn default() -> Self {
        let Thresholds { foreground_p99_ms, store_p99_ms, .. } = Thresholds::default();
        Self {
            controller: true,
            slices_max: SLICES_MAX,
            foreground_p99_ms,
            store_p99_ms,
            scrub_interval_s: SCRUB_INTERVAL_S_DEFAULT,
        }
    }
}

impl BackgroundSettings {
    /// Creates the controller.
    pub fn start(&self) -> SliceController {
        let thresholds = Thresholds {
            foreground_p99_ms: self.foreground_p99_ms,
            store_p99_ms: self.store_p99_ms,
            ..Thresholds::default()
        };
        SliceController::new(thresholds, self.slices_max)
    }

    /// Number of permits at the start.
    pub fn slices(&self) -> u32 {
        if self.controller { self.start().slices() } else { self.slices_max }
    }
}

impl Default for StorageConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7710".to_owned(),
            metrics_listen: "127.0.0.1:7711".to_owned(),
            data_dir: PathBuf::from("atoll-data/storage"),
            membership: "127.0.0.1:7720".to_owned(),
            cluster_secret: Secret::default(),
            cluster_secret_file: None,
            cluster_secret_previous: Secret::default(),
            store: StoreSettings::default(),
            hints: HintSettings::default(),
            limits: LimitSettings::default(),
            background: BackgroundSettings::default(),
            auth: AuthConfig::default(),
            peer_auth: PeerAuthConfig::default(),
            tls: TlsConfig::default(),
            runtime: RuntimeConfig::default(),
            telemetry: TelemetryConfig::default(),
        }
    }
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self {
            engine: EngineKind::default(),
            cache_bytes: STORE_CACHE_BYTES_DEFAULT,
            memtable_bytes: 0,
            idempotency_bytes: DEDUP_BYTES_DEFAULT,
            tree: true,
            damage_s: DAMAGE_TIME.as_secs(),
        }
    }
}

impl Default for HintSettings {
    fn default() -> Self {
        Self {
            max: HINTS_MAX,
            max_bytes: HINT_BYTES_MAX,
            max_age_s: HINT_AGE_MS_MAX / 1000,
            handover_s: 0,
        }
    }
}

impl Default for LimitSettings {
    fn default() -> Self {
        Self {
            coordinated: COORDINATED_MAX_DEFAULT,
            replica_messages: REPLICA_MESSAGES_MAX_DEFAULT,
            value_bytes: VALUE_BYTES_MAX,
            body_bytes: BODY_BUDGET_BYTES,
        }
    }
}

impl StorageConfig {
    /// The cluster secrets. The first one signs.
    ///
    /// Fails if no secret is set, or its file is unusable.
    pub fn secrets(&self) -> Result<Vec<Secret>, Invalid> {
        let file = self.cluster_secret_file.as_deref();
        let current = Secret::resolve(&self.cluster_secret, file, "cluster_secret")?;
        if current.is_empty() {
            let reason = "not set; all nodes of a cluster need the same secret of their own \
                          (or name a file with it in cluster_secret_file)";
            return Err(Invalid::new("cluster_secret", reason));
        }
        if self.base().is_open() {
            Secret::check_strength(current.expose())
                .map_err(|reason| Invalid::new("cluster_secret", reason))?;
        }
        let previous = self.cluster_secret_previous.clone();
        Ok(std::iter::once(current).chain((!previous.is_empty()).then_some(previous)).collect())
    }
}

impl Validate for StorageConfig {
    fn validate(&self) -> Result<(), Invalid> {
        checks::directory("data_dir", &self.data_dir)?;
        checks::host_port("membership", &self.membership)?;
        self.auth.validate()?;
        let protection = self.peer_auth.protection(&self.tls);
        if self.auth.mode == Some(AuthMode::Keys) && protection.on != Some(true) {
            let reason = "needs peers that are authenticated (peer_auth.mode): others would be let \
                          in without a key";
            return Err(Invalid::new("auth.mode", reason));
        }
        if self.store.cache_bytes < CACHE_BYTES_MIN {
            let reason = format!("must be at least {CACHE_BYTES_MIN}");
            return Err(Invalid::new("store.cache_bytes", reason));
        }
        if self.store.memtable_bytes != 0 {
            checks::within("store.memtable_bytes", self.store.memtable_bytes, MEMTABLE_BYTES)?;
        }
        checks::within("store.damage_s", self.store.damage_s, DAMAGE_S)?;
        if self.store.idempotency_bytes < DEDUP_BYTES_MIN {
            let reason = format!("must be at least {DEDUP_BYTES_MIN}");
            return Err(Invalid::new("store.idempotency_bytes", reason));
        }
        // A message holds the value and its metadata, and a record several values.
        let value_max = PEER_MESSAGE_BYTES_MAX / 2;
        let limits = &self.limits;
        checks::within("limits.value_bytes", limits.value_bytes, 1..=value_max)?;
        checks::within("limits.coordinated", limits.coordinated, 1..=IN_FLIGHT_MAX)?;
        checks::within("limits.replica_messages", limits.replica_messages, 1..=IN_FLIGHT_MAX)?;
        if limits.body_bytes < PEER_MESSAGE_BYTES_MAX {
            let reason = format!("must be at least {PEER_MESSAGE_BYTES_MAX}, the largest message");
            return Err(Invalid::new("limits.body_bytes", reason));
        }
        checks::within("hints.handover_s", self.hints.handover_s, 0..=HANDOVER_S_MAX)?;
        let background = &self.background;
        checks::within("background.slices_max", background.slices_max, SLICES_MIN..=SLICES_MAX)?;
        let latency = 1..=LATENCY_MS_MAX;
        let (p99, store) = (background.foreground_p99_ms, background.store_p99_ms);
        checks::within("background.foreground_p99_ms", p99, latency.clone())?;
        checks::within("background.store_p99_ms", store, latency)?;
        let interval = background.scrub_interval_s;
        checks::within("background.scrub_interval_s", interval, 1..=SCRUB_INTERVAL_S_MAX)
    }
}

service_kit::service_config!(StorageConfig, |config| {
    protection: config.peer_auth.protection(&config.tls),
    callers: match config.auth.mode {
        Some(AuthMode::Keys) => Callers::PeersAndClients,
        Some(AuthMode::None) | None => Callers::Peers,
    },
    data_dir: Some(&config.data_dir),
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_but_a_secret_is_needed() {
        let config = StorageConfig::default();
        assert_eq!(config.validate(), Ok(()));
        assert_eq!(config.secrets().unwrap_err().key, "cluster_secret");
        let config = StorageConfig {
            cluster_secret: Secret::new(*b"now"),
            cluster_secret_previous: Secret::new(*b"before"),
            ..config
        };
        let secrets = config.secrets().unwrap();
        assert_eq!(
            secrets.iter().map(Secret::expose).collect::<Vec<_>>(),
            [b"now" as &[u8], b"before"]
        );
    }

    #[test]
    fn each_wrong_setting_is_named() {
        type Edit = fn(&mut StorageConfig);
        let cases: [(Edit, &str); 12] = [
            (
                |c| {
                    c.auth.mode = Some(AuthMode::Keys);
                    c.auth.keys_file = Some(PathBuf::from("keys.json"));
                },
                "auth.mode",
            ),
            (|c| c.limits.value_bytes = usize::MAX, "limits.value_bytes"),
            (|c| c.data_dir = PathBuf::new(), "data_dir"),
            (|c| c.membership.clear(), "membership"),
            (|c| c.membership = "no-port".to_owned(), "membership"),
            (|c| c.store.cache_bytes = 5, "store.cache_bytes"),
            (|c| c.store.memtable_bytes = 128, "store.memtable_bytes"),
            (|c| c.store.damage_s = 0, "store.damage_s"),
            (|c| c.store.idempotency_bytes = 5, "store.idempotency_bytes"),
            (|c| c.limits.coordinated = 0, "limits.coordinated"),
            (|c| c.limits.body_bytes = VALUE_BYTES_MAX, "limits.body_bytes"),
            (|c| c.hints.handover_s = 3600, "hints.handover_s"),
        ];
        for (edit, key) in cases {
            let mut config = StorageConfig::default();
            edit(&mut config);
            assert_eq!(config.validate().unwrap_err().key, key);
        }
    }
}

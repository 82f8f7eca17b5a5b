//! The settings of a worker. Everything tunable is here with its default; the bounds of the
//! protocol are not tunable.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use dynamo_core::limits::{
    LINKS_MAX, SETTLE_INTERVAL_S_DEFAULT, TOMBSTONE_GRACE_MS_DEFAULT, TOMBSTONE_GRACE_MS_MIN,
};
use dynamo_core::membership::links::check_name;
use dynamo_core::membership::member::check_address;
use dynamo_core::regions::linking::Access;
use dynamo_core::repair::settling::Pace;
use serde::{Deserialize, Serialize};
use service_kit::config::{Invalid, Secret, Validate};
use service_kit::launch::RuntimeConfig;
use service_kit::peer::auth::PeerAuthConfig;
use service_kit::telemetry::TelemetryConfig;
use service_kit::tls::config::TlsConfig;
use service_kit::tls::read_certificates;

use crate::limits::{
    EXCHANGE_INTERVAL_S_DEFAULT, EXCHANGE_INTERVAL_S_MAX, EXCHANGE_INTERVAL_S_MIN,
    EXCHANGES_MAX_DEFAULT, PARALLEL_MAX, REGION_INTERVAL_S_DEFAULT, REGION_INTERVAL_S_MAX,
    SETTLE_INTERVAL_S_MAX, TOMBSTONE_GRACE_S_MAX,
};

/// The settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct WorkerConfig {
    /// `address:port` of the status and control API.
    pub listen: String,
    /// `address:port` of metrics and health.
    pub metrics_listen: String,
    /// Directory for transfer progress. No other process may use it.
    pub data_dir: PathBuf,
    /// `host:port` of this host's membership (gossip) agent.
    pub membership: String,
    /// `host:port` of the storage node of this host.
    pub storage: String,
    /// Anti-entropy interval: seconds between repairs of a pair of nodes.
    pub exchange_interval_s: u64,
    /// Grace period: minimum seconds to keep a tombstone, or an expired object other than a session. At least 90.
    pub tombstone_grace_s: u64,
    /// Seconds between anti-entropy repairs with another region. Losing a host triggers a repair
    /// immediately, and so does each advance of the settled time.
    pub region_interval_s: u64,
    /// Seconds between two advances of the settled time, the same on all hosts of all regions. Lower it only in
    /// tests: below 62, a slow write may count as settled too early, and the retry of a login as a new one. A value
    /// below the default also limits `exchange_interval_s`.
    pub settle_interval_s: u64,
    /// Remote regions: one `[regions.NAME]` table each, with `routers`, `ca_file`, `key_file` and
    /// `merge_data` (true confirms a new link between two clusters that both hold data).
    pub regions: BTreeMap<String, RegionSettings>,
    /// The `[limits]` table.
    pub limits: LimitSettings,
    /// Peer authentication.
    pub peer_auth: PeerAuthConfig,
    /// TLS settings.
    pub tls: TlsConfig,
    /// The `[runtime]` table.
    pub runtime: RuntimeConfig,
    /// The `[telemetry]` table.
    pub telemetry: TelemetryConfig,
}

/// Connection settings for a remote region.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RegionSettings {
    /// URLs of the region's routers, or of a load balancer in front of them.
    pub routers: Vec<String>,
    /// PEM file with the CA certificate of the routers; required for `https`.
    pub ca_file: Option<PathBuf>,
    /// File with an API key of the remote cluster that has the `replicate` scope.
    pub key_file: Option<PathBuf>,
    /// Confirms a new link although both clusters hold data. Counters that exist in both add up.
    #[serde(default)]
    pub merge_data: bool,
}

/// Checks the URLs of the routers of a region.
pub(crate) fn check_urls(urls: &[String]) -> Result<(), String> {
    let is_base = |text: &String| {
        reqwest::Url::parse(text).is_ok_and(|url| {
            matches!(url.scheme(), "http" | "https")
                && url.path() == "/"
                && url.query().is_none()
                && url.password().is_none()
        })
    };
    if urls.is_empty() || !urls.iter().all(is_base) {
        return Err("expected URLs such as https://atoll.us.example:7700".to_owned());
    }
    Ok(())
}

impl RegionSettings {
    /// Reads the files. An error names the file.
    pub(crate) fn access(&self) -> Result<Access, String> {
        let key = Secret::resolve(&Secret::default(), self.key_file.as_deref(), "key")
            .map_err(|invalid| invalid.to_string())?;
        let key = String::from_utf8_lossy(key.expose()).trim().to_owned();
        let ca = self.ca_file.as_deref().map(read_certificates).transpose()?;
        Ok(Access {
            routers: self.routers.clone(),
            ca,
            key: Some(key).filter(|key| !key.is_empty()),
        })
    }

    fn validate(&self, name: &str) -> Result<(), Invalid> {
        let invalid =
            |field: &str, why: String| Invalid::new(format!("regions.{name}{field}"), why);
        check_name(name).map_err(|error| invalid("", error.to_string()))?;
        check_urls(&self.routers).map_err(|why| invalid(".routers", why))?;
        if self.ca_file.is_none() && self.routers.iter().any(|url| url.starts_with("https")) {
            return Err(invalid(
                ".ca_file",
                "https requires the routers' CA certificate".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Concurrency limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LimitSettings {
    /// Maximum number of concurrent anti-entropy repairs.
    pub exchanges: usize,
}

impl Default for WorkerConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7730".to_owned(),
            metrics_listen: "127.0.0.1:7731".to_owned(),
            data_dir: PathBuf::from("atoll-data/worker"),
            membership: "127.0.0.1:7720".to_owned(),
            storage: "127.0.0.1:7710".to_owned(),
            exchange_interval_s: EXCHANGE_INTERVAL_S_DEFAULT,
            tombstone_grace_s: TOMBSTONE_GRACE_MS_DEFAULT / 1000,
            region_interval_s: REGION_INTERVAL_S_DEFAULT,
            settle_interval_s: SETTLE_INTERVAL_S_DEFAULT,
            regions: BTreeMap::new(),
            limits: LimitSettings::default(),
            peer_auth: PeerAuthConfig::default(),
            tls: TlsConfig::default(),
            runtime: RuntimeConfig::default(),
            telemetry: TelemetryConfig::default(),
        }
    }
}

impl Default for LimitSettings {
    fn default() -> Self {
        Self { exchanges: EXCHANGES_MAX_DEFAULT }
    }
}

impl WorkerConfig {
    /// Minimum time for which a tombstone or an expired object is kept.
    pub fn tombstone_grace(&self) -> Duration {
        Duration::from_secs(self.tombstone_grace_s)
    }

    /// Time between two comparisons of a pair of nodes.
    pub fn exchange_interval(&self) -> Duration {
        // Sweeps wait for these comparisons. Only a test's shorter interval overrides the operator's.
        let is_hurried = self.settle_interval_s < SETTLE_INTERVAL_S_DEFAULT;
        let most = if is_hurried { self.settle_interval_s } else { u64::MAX };
        Duration::from_secs(self.exchange_interval_s.min(most))
    }

    /// The timing of the sweeps of the settled time.
    pub fn pace(&self) -> Pace {
        Pace::new(Duration::from_secs(self.settle_interval_s))
    }
}

impl Validate for WorkerConfig {
    fn validate(&self) -> Result<(), Invalid> {
        if self.data_dir.as_os_str().is_empty() {
            return Err(Invalid::new("data_dir", "must name a directory"));
        }
        for (key, address) in [("membership", &self.membership), ("storage", &self.storage)] {
            check_address(address).map_err(|error| Invalid::new(key, error.to_string()))?;
        }
        let between = |key: &str, value: u64, least: u64, most: u64| {
            if (least..=most).contains(&value) {
                return Ok(());
            }
            Err(Invalid::new(key, format!("must be {least} to {most}")))
        };
        between(
            "exchange_interval_s",
            self.exchange_interval_s,
            EXCHANGE_INTERVAL_S_MIN,
            EXCHANGE_INTERVAL_S_MAX,
        )?;
        between(
            "tombstone_grace_s",
            self.tombstone_grace_s,
            TOMBSTONE_GRACE_MS_MIN.div_ceil(1000),
            TOMBSTONE_GRACE_S_MAX,
        )?;
        between("region_interval_s", self.region_interval_s, 1, REGION_INTERVAL_S_MAX)?;
        between("settle_interval_s", self.settle_interval_s, 1, SETTLE_INTERVAL_S_MAX)?;
        if self.regions.len() > LINKS_MAX {
            return Err(Invalid::new("regions", format!("at most {LINKS_MAX} other regions")));
        }
        self.regions.iter().try_for_each(|(name, region)| region.validate(name))?;
        between("limits.exchanges", self.limits.exchanges as u64, 1, PARALLEL_MAX as u64)
    }
}

service_kit::service_config!(WorkerConfig);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wrong_setting_is_named() {
        type Edit = fn(&mut WorkerConfig);
        assert_eq!(WorkerConfig::default().validate(), Ok(()));
        fn region(config: &mut WorkerConfig, name: &str, router: &str) {
            let settings =
                RegionSettings { routers: vec![router.to_owned()], ..Default::default() };
            config.regions.insert(name.to_owned(), settings);
        }
        let cases: [(Edit, &str); 9] = [
            (|c| region(c, "US", "http://a:7700"), "regions.US"),
            (|c| region(c, "us", "a:7700"), "regions.us.routers"),
            (|c| region(c, "us", "https://a:7700"), "regions.us.ca_file"),
            (|c| c.data_dir = PathBuf::new(), "data_dir"),
            (|c| c.membership.clear(), "membership"),
            (|c| c.storage = "no-port".to_owned(), "storage"),
            (|c| c.exchange_interval_s = 0, "exchange_interval_s"),
            (|c| c.tombstone_grace_s = 1, "tombstone_grace_s"),
            (|c| c.limits.exchanges = 0, "limits.exchanges"),
        ];
        for (edit, key) in cases {
            let mut config = WorkerConfig::default();
            edit(&mut config);
            assert_eq!(config.validate().unwrap_err().key, key);
        }
    }
}

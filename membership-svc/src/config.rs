//! Settings of the agent. Everything has a default that works on one machine; a cluster sets
//! `seeds`, `name`, `zone` and `advertise`.

use std::path::PathBuf;

use dynamo_core::limits::{
    CHANGES_MAX, GOSSIP_INTERVAL_MS, PARTITIONS_DEFAULT, REPLICAS_DEFAULT, REPLICAS_MAX,
    WEIGHT_DEFAULT,
};
use dynamo_core::membership::member::{Addresses, check_name, check_weight, check_zone};
use dynamo_core::membership::plan::FoundingParams;
use dynamo_core::params::BucketProps;
use dynamo_core::ring::Partitions;
use serde::{Deserialize, Serialize};
use service_kit::config::{Invalid, Validate, checks};
use service_kit::launch::RuntimeConfig;
use service_kit::peer::auth::PeerAuthConfig;
use service_kit::telemetry::TelemetryConfig;
use service_kit::tls::config::TlsConfig;

/// Maximum number of configured seeds. One reachable seed is enough.
const SEEDS_MAX: usize = 64;

/// Shortest gossip interval. Below it the rate alarm of a seed would fire constantly.
const GOSSIP_INTERVAL_MS_MIN: u64 = 10;

/// Longest gossip interval. Above it changes take minutes to arrive.
const GOSSIP_INTERVAL_MS_MAX: u64 = 60_000;

/// Addresses at which other hosts reach the processes of this host, `host:port` each. An empty one
/// means that the process does not run here. An empty `membership` means the address that this
/// process listens on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AdvertiseConfig {
    /// Client API. Leave it empty on a host without a router: a silent one degrades the cluster.
    pub router: String,
    /// Storage node.
    pub storage: String,
    /// This process.
    pub membership: String,
    /// Anti-entropy worker.
    pub worker: String,
}

/// Parameters for founding (bootstrapping) a cluster. They only matter when the founding is
/// committed. All founders need the same values, so that a plan made at one can be committed at
/// another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FoundingConfig {
    /// Number of partitions (token ranges), fixed at bootstrap: a power of two.
    pub partitions: u32,
    /// Default replication factor. This many replicas are placed on distinct nodes and zones.
    pub spacing: u8,
}

impl Default for FoundingConfig {
    fn default() -> Self {
        Self { partitions: PARTITIONS_DEFAULT, spacing: REPLICAS_DEFAULT }
    }
}

impl FoundingConfig {
    /// The parameters for the plan. By default buckets keep as many replicas as `spacing`.
    ///
    /// # Errors
    /// No ring can have these parameters.
    pub fn params(&self) -> Result<FoundingParams, Invalid> {
        let partitions = Partitions::new(self.partitions)
            .map_err(|error| Invalid::new("founding.partitions", error.to_string()))?;
        checks::within("founding.spacing", self.spacing, 1..=REPLICAS_MAX)?;
        let defaults = BucketProps { n: self.spacing, ..BucketProps::default() };
        Ok(FoundingParams { partitions, spacing: self.spacing, defaults })
    }
}

/// Automatic joining, for setups in which a new node is started only to join.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JoinConfig {
    /// Join the ring automatically, unless this node is or was a member.
    pub auto: bool,
    /// Names of the nodes that bootstrap a cluster if there is none. The list must be the same on
    /// all of them. The first node creates the cluster once it has discovered all the others, unless
    /// a seed has a cluster or an address of `seed_dns` does not respond.
    /// Empty: only join an existing cluster.
    pub founders: Vec<String>,
    /// If a member with this node's name and storage address no longer responds, take its place and
    /// force-remove it, once all other hosts have confirmed their copies. Only with `join.auto`.
    pub replace: bool,
    /// Join only once a member reaches this host at its advertised storage and membership addresses.
    /// Bootstrap only once all founders respond at their storage addresses; turn it off if the first
    /// founder cannot reach its own, as behind some NATs.
    pub check_address: bool,
}

/// All settings.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// `address:port` of the API for peers and administrators.
    pub listen: String,
    /// `address:port` of metrics and health.
    pub metrics_listen: String,
    /// Data directory of this agent. No other process may use it.
    pub data_dir: PathBuf,
    /// Name of this node, unique in the cluster. Empty: derived from its id.
    pub name: String,
    /// Failure domain of this node. Empty: unknown.
    pub zone: String,
    /// File with the failure domain, instead of `zone`. An empty file means unknown.
    pub zone_file: Option<PathBuf>,
    /// Capacity of this node relative to the others.
    pub weight: u32,
    /// Addresses of seeds, `host:port` of their membership agents.
    pub seeds: Vec<String>,
    /// DNS name and port whose addresses are seeds too (a headless service). Empty: none.
    pub seed_dns: String,
    /// Milliseconds between two gossip rounds.
    pub gossip_interval_ms: u64,
    /// Addresses at which other hosts reach the processes of this host.
    pub advertise: AdvertiseConfig,
    /// Cluster bootstrap parameters.
    pub founding: FoundingConfig,
    /// Automatic joining.
    pub join: JoinConfig,
    /// Authentication between the hosts of the cluster.
    pub peer_auth: PeerAuthConfig,
    /// TLS settings.
    pub tls: TlsConfig,
    /// The `[runtime]` table.
    pub runtime: RuntimeConfig,
    /// The `[telemetry]` table.
    pub telemetry: TelemetryConfig,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:7720".into(),
            metrics_listen: "127.0.0.1:7721".into(),
            data_dir: PathBuf::from("./data/membership"),
            name: String::new(),
            zone: String::new(),
            zone_file: None,
            weight: WEIGHT_DEFAULT,
            seeds: Vec::new(),
            seed_dns: String::new(),
            gossip_interval_ms: GOSSIP_INTERVAL_MS,
            advertise: AdvertiseConfig::default(),
            founding: FoundingConfig::default(),
            join: JoinConfig::default(),
            peer_auth: PeerAuthConfig::default(),
            tls: TlsConfig::default(),
            runtime: RuntimeConfig::default(),
            telemetry: TelemetryConfig::default(),
        }
    }
}

impl Config {
    /// The addresses that this node advertises. `membership` is the fallback for its own address.
    pub fn addresses(&self, membership: &str) -> Addresses {
        let given = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        Addresses {
            router: given(&self.advertise.router),
            storage: given(&self.advertise.storage),
            membership: given(&self.advertise.membership).or_else(|| given(membership)),
            worker: given(&self.advertise.worker),
        }
    }

    /// The zone, from the setting or its file. `None` if it is empty.
    ///
    /// # Errors
    /// The file cannot be read, or has no valid name of a zone.
    pub fn zone(&self) -> Result<Option<String>, Invalid> {
        let (key, zone) = match &self.zone_file {
            None => ("zone", self.zone.clone()),
            Some(file) => {
                let text = std::fs::read_to_string(file).map_err(|error| {
                    Invalid::new("zone_file", format!("{}: {error}", file.display()))
                })?;
                ("zone_file", text.trim_start_matches('\u{feff}').trim().to_owned())
            }
        };
        let zone = Some(zone).filter(|zone| !zone.is_empty());
        check_zone(zone.as_deref()).map_err(|error| Invalid::new(key, error.to_string()))?;
        Ok(zone)
    }
}

impl Validate for AdvertiseConfig {
    fn validate(&self) -> Result<(), Invalid> {
        let addresses = [
            ("advertise.router", &self.router),
            ("advertise.storage", &self.storage),
            ("advertise.membership", &self.membership),
            ("advertise.worker", &self.worker),
        ];
        for (key, address) in addresses.into_iter().filter(|(_, address)| !address.is_empty()) {
            checks::host_port(key, address)?;
            if address.parse().is_ok_and(|at: std::net::SocketAddr| at.ip().is_unspecified()) {
                return Err(Invalid::new(key, "must be an address that other hosts can reach"));
            }
        }
        Ok(())
    }
}

impl Validate for Config {
    fn validate(&self) -> Result<(), Invalid> {
        let invalid =
            |key: &str, error: &dyn std::fmt::Display| Invalid::new(key, error.to_string());
        checks::directory("data_dir", &self.data_dir)?;
        if !self.name.is_empty() {
            check_name(&self.name).map_err(|e| invalid("name", &e))?;
        }
        if self.zone_file.is_some() && !self.zone.is_empty() {
            return Err(Invalid::new("zone_file", "set either this or zone, not both"));
        }
        let zone = Some(self.zone.as_str()).filter(|zone| !zone.is_empty());
        check_zone(zone).map_err(|e| invalid("zone", &e))?;
        check_weight(self.weight).map_err(|e| invalid("weight", &e))?;
        if self.seeds.len() > SEEDS_MAX {
            return Err(Invalid::new("seeds", format!("at most {SEEDS_MAX} addresses")));
        }
        for seed in &self.seeds {
            checks::host_port("seeds", seed)?;
        }
        if !self.seed_dns.is_empty() {
            checks::host_port("seed_dns", &self.seed_dns)?;
        }
        if self.join.founders.len() > CHANGES_MAX - 1 {
            let reason = format!("at most {}", CHANGES_MAX - 1);
            return Err(Invalid::new("join.founders", reason));
        }
        for founder in &self.join.founders {
            check_name(founder).map_err(|e| invalid("join.founders", &e))?;
        }
        self.advertise.validate()?;
        let interval = GOSSIP_INTERVAL_MS_MIN..=GOSSIP_INTERVAL_MS_MAX;
        checks::within("gossip_interval_ms", self.gossip_interval_ms, interval)?;
        self.founding.params().map(drop)
    }
}

service_kit::service_config!(Config);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_settings_name_their_key() {
        let check = |key: &str, change: &dyn Fn(&mut Config)| {
            let mut config = Config::default();
            assert!(config.validate().is_ok());
            change(&mut config);
            let refused = config.validate().unwrap_err().to_string();
            assert!(refused.contains(key), "{key}: {refused}");
        };
        check("name", &|c| c.name = "a b".into());
        check("zone", &|c| c.zone = "ä".into());
        check("zone_file", &|c| {
            c.zone = "a".into();
            c.zone_file = Some("zone".into());
        });
        check("weight", &|c| c.weight = 1_000_000);
        check("seeds", &|c| c.seeds = vec!["nowhere".into()]);
        check("seed_dns", &|c| c.seed_dns = "name-without-port".into());
        check("advertise", &|c| c.advertise.storage = "x".into());
        check("advertise.router", &|c| c.advertise.router = "0.0.0.0:7700".into());
        check("gossip_interval_ms", &|c| c.gossip_interval_ms = 0);
        check("founding.partitions", &|c| c.founding.partitions = 960);
        check("founding.spacing", &|c| c.founding.spacing = 0);
        check("join.founders", &|c| c.join.founders = vec!["a b".into()]);
        check("data_dir", &|c| c.data_dir = PathBuf::new());
    }

    #[test]
    fn a_file_may_have_the_zone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zone");
        let config = Config { zone_file: Some(file.clone()), ..Config::default() };
        assert!(config.zone().is_err(), "there is no file");
        for (text, zone) in [("\u{feff}eu-1a\n", Some("eu-1a")), ("", None)] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(config.zone().unwrap().as_deref(), zone);
        }
        std::fs::write(&file, "a b").unwrap();
        assert!(config.zone().is_err(), "no name of a zone");
    }
}

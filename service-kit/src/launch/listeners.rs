//! The listeners of a service, their addresses, and serving them until the process stops. Every
//! service has one for its API, and one for metrics and health.

use std::net::SocketAddr;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use prometheus::Registry;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::{ServiceConfig, ServiceContext};
use crate::config::checks::within;
use crate::config::{Invalid, Protection, Validate};
use crate::disk::datadir::write_atomic;
use crate::http::accept::{Acceptor, DrainReport, Protocol};
use crate::http::admin;
use crate::http::hosts::ServedHosts;
use crate::http::origins::Origins;
use crate::http::routes::Routes;
use crate::http::server::{BoundListener, HttpServer, ServerLimits, ServerMetrics};
use crate::limits::{DRAIN_TIMEOUT_MS, KEEP_ALIVE_IDLE};
use crate::metrics::HandshakeMetrics;
use crate::peer::auth::PeerAuthConfig;
use crate::process::file_limit;
use crate::run_error::RunError;
use crate::shutdown::Shutdown;
use crate::telemetry::TelemetryConfig;
use crate::tls::config::{Callers, TlsConfig};
use crate::tls::{Handshakes, Listener};

/// The readiness condition that this module owns.
pub(super) const LISTENING: &str = "listening";

/// Largest number of worker threads; more is a mistake.
const WORKER_THREADS_MAX: usize = 256;

/// Longest drain; orchestrators kill earlier.
const DRAIN_TIMEOUT_MS_MAX: u64 = 600_000;

/// Longest time an idle connection is kept. A client that vanished silently would hold it as long.
const KEEP_ALIVE_S_MAX: u64 = 24 * 60 * 60;

/// The `[runtime]` table of every service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RuntimeConfig {
    /// Threads that run tasks. 0 means one per core: at least 2, and at most 16, or 4 in the membership agent and the worker.
    pub worker_threads: usize,
    /// Graceful shutdown timeout in milliseconds.
    pub drain_timeout_ms: u64,
    /// Seconds that an idle connection is kept. Must exceed the idle timeout of the load balancer.
    pub keep_alive_s: u64,
    /// Whether a process without authentication refuses requests for foreign host names. If unset,
    /// only its loopback listeners do.
    pub check_host: Option<bool>,
    /// File that receives the bound addresses as JSON.
    pub ports_file: Option<PathBuf>,
}

impl Default for RuntimeConfig {
    fn default() -> Self {
        Self {
            worker_threads: 0,
            drain_timeout_ms: DRAIN_TIMEOUT_MS,
            keep_alive_s: KEEP_ALIVE_IDLE.as_secs(),
            check_host: None,
            ports_file: None,
        }
    }
}

impl RuntimeConfig {
    /// The number of worker threads of a process that uses at most `default_max` unless told otherwise.
    pub fn workers(&self, default_max: usize) -> usize {
        self.workers_on(std::thread::available_parallelism().map_or(2, NonZero::get), default_max)
    }

    fn workers_on(&self, cores: usize, default_max: usize) -> usize {
        match self.worker_threads {
            0 => cores.clamp(2, default_max),
            given => given,
        }
    }

    fn drain(&self) -> Duration {
        Duration::from_millis(self.drain_timeout_ms)
    }
}

impl Validate for RuntimeConfig {
    fn validate(&self) -> Result<(), Invalid> {
        within("runtime.worker_threads", self.worker_threads, 0..=WORKER_THREADS_MAX)?;
        within("runtime.drain_timeout_ms", self.drain_timeout_ms, 0..=DRAIN_TIMEOUT_MS_MAX)?;
        within("runtime.keep_alive_s", self.keep_alive_s, 1..=KEEP_ALIVE_S_MAX)
    }
}

/// The settings that every service has.
#[derive(Debug, Clone, Copy)]
pub struct BaseSettings<'a> {
    /// `listen`: `address:port` of the API.
    pub listen: &'a str,
    /// `metrics_listen`: `address:port` of metrics and health.
    pub metrics_listen: &'a str,
    /// Authentication of the API if other hosts may connect.
    pub protection: Protection,
    /// The kind of callers that connect to the API.
    pub callers: Callers,
    /// The directory of its files; `None` if it keeps none.
    pub data_dir: Option<&'a Path>,
    /// The `[peer_auth]` table.
    pub peer_auth: &'a PeerAuthConfig,
    /// The `[tls]` table.
    pub tls: &'a TlsConfig,
    /// The `[runtime]` table.
    pub runtime: &'a RuntimeConfig,
    /// The `[telemetry]` table.
    pub telemetry: &'a TelemetryConfig,
}

impl BaseSettings<'_> {
    pub(super) fn addresses(&self) -> Result<(SocketAddr, SocketAddr), Invalid> {
        Ok((
            self.address("listen", self.listen)?,
            self.address("metrics_listen", self.metrics_listen)?,
        ))
    }

    /// The address of a listener in the setting `key`.
    ///
    /// Fails if it is no address, or one that untrusted clients can reach without authentication.
    pub fn address(&self, key: &str, text: &str) -> Result<SocketAddr, Invalid> {
        let address: SocketAddr = text.parse().map_err(|_| {
            Invalid::new(key, "expected an IP address and a port, 127.0.0.1:7700").with_value(text)
        })?;
        if !is_local(address) && self.protection.on.is_none() {
            let reason = format!(
                "other hosts can reach {address} without authentication: set {}; use \"none\" \
                 only if the network is trusted",
                self.protection.setting
            );
            return Err(Invalid::new(key, reason));
        }
        Ok(address)
    }

    /// The values of `Host` that the listener on `address` serves. A web page has no credentials, so
    /// a process that asks for them needs no check.
    pub(super) fn hosts(&self, address: SocketAddr, origins: &Origins) -> ServedHosts {
        let is_checked = self.runtime.check_host.unwrap_or_else(|| is_local(address));
        if is_checked && self.protection.on != Some(true) {
            return ServedHosts::local_and(origins);
        }
        ServedHosts::All
    }

    /// True if other hosts may connect to the API.
    pub fn is_open(&self) -> bool {
        self.listen.parse().is_ok_and(|address| !is_local(address))
    }
}

fn is_local(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

impl Validate for BaseSettings<'_> {
    fn validate(&self) -> Result<(), Invalid> {
        self.telemetry.validate()?;
        self.runtime.validate()?;
        self.peer_auth.validate()?;
        self.tls.validate_for(self.callers)?;
        self.addresses().map(drop)
    }
}

/// The bound sockets of a service.
#[derive(Debug)]
pub struct Listeners {
    api: BoundListener,
    admin: BoundListener,
    other: Option<OtherListener>,
    checks: Router,
}

/// A listener for clients that speak another protocol than HTTP.
#[derive(Debug)]
struct OtherListener {
    name: &'static str,
    listener: BoundListener,
    protocol: Arc<dyn Protocol>,
}

impl Listeners {
    /// Adds a listener for `protocol`, whose name in metrics is `name`. It has the certificates of
    /// the API, and shares its limit of connections.
    ///
    /// Fails if the operating system refuses the address.
    pub fn add(
        &mut self,
        name: &'static str,
        address: SocketAddr,
        protocol: Arc<dyn Protocol>,
    ) -> Result<(), RunError> {
        let listener = bind(address)?;
        listener.probe_silent_clients().map_err(|e| RunError::io(format!("bind {address}"), e))?;
        self.other = Some(OtherListener { name, listener, protocol });
        Ok(())
    }

    /// Serves these routes beside `/readyz`.
    pub fn set_checks(&mut self, checks: Router) {
        self.checks = checks;
    }

    /// The address on which the API actually listens.
    pub fn api_addr(&self) -> SocketAddr {
        self.api.local_addr()
    }

    /// The address on which metrics and health actually listen.
    pub fn admin_addr(&self) -> SocketAddr {
        self.admin.local_addr()
    }
}

/// The content of a ports file.
#[derive(Debug, Serialize)]
struct Ports<'a> {
    service: &'a str,
    pid: u32,
    listen: SocketAddr,
    metrics_listen: SocketAddr,
}

impl<C: ServiceConfig> ServiceContext<C> {
    /// Binds both listeners. Connections wait in the backlog until they are served.
    ///
    /// # Errors
    /// An address that the settings or the operating system refuse.
    pub fn bind(&self) -> Result<Listeners, RunError> {
        let base = self.config.base();
        let (api, admin) = base.addresses()?;
        if base.protection.on == Some(false) {
            let setting = base.protection.setting;
            tracing::warn!(%api, "{setting} is \"none\": everyone who can connect is trusted");
        }
        Ok(Listeners { api: bind(api)?, admin: bind(admin)?, other: None, checks: Router::new() })
    }

    /// Serves `api` and the metrics and health routes until the process stops. The API is drained
    /// first, so that health and metrics answer to the end.
    ///
    /// Fails if metrics cannot be registered or the ports file cannot be written.
    pub async fn serve_pair(
        &self,
        listeners: Listeners,
        api: impl Into<Routes>,
        limits: ServerLimits,
    ) -> Result<(), RunError> {
        let drain = self.config.base().runtime.drain();
        let keys = tokio::spawn(self.peer_auth.clone().follow(self.shutdown.clone()));
        let certificates = tokio::spawn(self.tls.clone().follow(self.shutdown.clone()));
        let (api_addr, admin_addr) = (listeners.api_addr(), listeners.admin_addr());
        let keep_alive_idle = Duration::from_secs(self.config.base().runtime.keep_alive_s);
        let connections_max = limits.connections_max.min(connections_within(file_limit()));
        let hosts = |address| self.config.base().hosts(address, &limits.origins);
        let admin_limits = ServerLimits { hosts: hosts(admin_addr), ..ServerLimits::admin() };
        let limits =
            ServerLimits { keep_alive_idle, connections_max, hosts: hosts(api_addr), ..limits };
        let api_server = self.server(Listener::Api, limits, &self.registry)?;
        let admin_server = self.server(Listener::Admin, admin_limits, &self.registry)?;
        let admin_routes =
            admin::router(self.registry.clone(), self.readiness.clone()).merge(listeners.checks);
        let admin_stop = Shutdown::new();
        let admin_task = tokio::spawn(admin_server.serve(
            listeners.admin,
            admin_routes,
            admin_stop.clone(),
            Duration::from_secs(1),
        ));
        let other_task =
            listeners.other.map(|other| self.serve_other(other, &api_server)).transpose()?;
        let api_task =
            tokio::spawn(api_server.serve(listeners.api, api, self.shutdown.clone(), drain));
        let announced = self.announce(api_addr, admin_addr);
        if announced.is_ok() {
            self.readiness.set(LISTENING);
        } else {
            self.shutdown.request();
        }
        self.shutdown.requested().await;
        self.readiness.clear(LISTENING, "stopping");
        let api_ended = api_task.await;
        let other_ended = match other_task {
            Some(task) => task.await.map(drop),
            None => Ok(()),
        };
        admin_stop.request();
        let admin_ended = admin_task.await;
        let (keys_ended, certificates_ended) = (keys.await, certificates.await);
        announced?;
        let ended = [
            api_ended.map(drop),
            other_ended,
            admin_ended.map(drop),
            keys_ended,
            certificates_ended,
        ];
        for ended in ended {
            ended.map_err(|error| RunError::Failed(format!("a task ended: {error}")))?;
        }
        tracing::info!("stopped");
        Ok(())
    }

    fn serve_other(
        &self,
        OtherListener { name, listener, protocol }: OtherListener,
        api: &HttpServer,
    ) -> Result<JoinHandle<DrainReport>, RunError> {
        let acceptor = Acceptor {
            slots: api.slots(),
            metrics: ServerMetrics::register(&self.registry, name)?,
            handshakes: self.handshakes(Listener::Other(name), &self.registry)?,
        };
        tracing::info!(address = %listener.local_addr(), "listening for {name}");
        let drain = self.config.base().runtime.drain();
        Ok(tokio::spawn(acceptor.serve(listener, protocol, self.shutdown.clone(), drain)))
    }

    /// The server of a listener, with TLS if the settings enable it.
    pub(super) fn server(
        &self,
        listener: Listener,
        limits: ServerLimits,
        registry: &Registry,
    ) -> Result<HttpServer, RunError> {
        let metrics = ServerMetrics::register(registry, listener.as_str())?;
        let server = HttpServer::new(limits, metrics, self.clock.clone());
        Ok(server.secured_by(self.handshakes(listener, registry)?))
    }

    /// The handshakes of a listener; `None` if it has no TLS.
    fn handshakes(
        &self,
        listener: Listener,
        registry: &Registry,
    ) -> Result<Option<Handshakes>, RunError> {
        let secured = match listener {
            Listener::Api | Listener::Other(_) => self.tls.is_on(),
            Listener::Admin => self.config.base().tls.metrics,
        };
        if !secured {
            return Ok(None);
        }
        let metrics = HandshakeMetrics::of(listener, registry)?;
        Ok(Some(Handshakes::new(self.tls.clone(), listener, metrics, self.clock.clone())))
    }

    fn announce(&self, listen: SocketAddr, metrics_listen: SocketAddr) -> Result<(), RunError> {
        tracing::info!(%listen, %metrics_listen, "listening");
        let Some(path) = &self.config.base().runtime.ports_file else { return Ok(()) };
        let ports = Ports { service: self.name, pid: std::process::id(), listen, metrics_listen };
        write_ports(path, &ports).map_err(|e| RunError::io(format!("{}", path.display()), e))
    }
}

pub(super) fn bind(address: SocketAddr) -> Result<BoundListener, RunError> {
    BoundListener::bind(address).map_err(|e| RunError::io(format!("bind {address}"), e))
}

/// Limit of API connections for a process with this limit of open files. The rest is for data
/// files, peers, and probes: a process that cannot accept probes is considered dead, and restarted.
fn connections_within(file_limit: usize) -> usize {
    file_limit / 4 * 3
}

fn write_ports(path: &Path, ports: &Ports<'_>) -> std::io::Result<()> {
    write_atomic(path, &serde_json::to_vec(ports)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_local_unless_protected() {
        let cases = [
            ("127.0.0.1:0", "[::1]:7701", None, None),
            ("0.0.0.0:7700", "192.0.2.1:7701", Some(false), None),
            ("0.0.0.0:7700", "192.0.2.1:7701", Some(true), None),
            ("[::ffff:127.0.0.1]:7700", "127.0.0.1:0", None, None),
            ("nowhere", "127.0.0.1:0", None, Some("listen")),
            ("localhost:7700", "127.0.0.1:0", None, Some("listen")),
            ("127.0.0.1", "127.0.0.1:0", None, Some("listen")),
            ("0.0.0.0:7700", "127.0.0.1:0", None, Some("listen")),
            ("127.0.0.1:0", "[::]:7701", None, Some("metrics_listen")),
            ("127.0.0.1:0", "", Some(false), Some("metrics_listen")),
        ];
        for (listen, metrics_listen, on, refused) in cases {
            let base = BaseSettings {
                listen,
                metrics_listen,
                protection: Protection { setting: "auth.mode", on },
                callers: Callers::Clients,
                data_dir: None,
                peer_auth: &PeerAuthConfig::default(),
                tls: &TlsConfig::default(),
                runtime: &RuntimeConfig::default(),
                telemetry: &TelemetryConfig::default(),
            };
            let key = base.validate().map_err(|invalid| invalid.key);
            assert_eq!(key.err().as_deref(), refused, "{base:?}");
        }
    }

    #[test]
    fn host_names_are_checked_on_local_ports_without_authentication() {
        let cases = [
            ("127.0.0.1:7700", None, None, true),
            ("[::1]:7700", Some(false), None, true),
            ("127.0.0.1:7700", Some(true), None, false),
            ("127.0.0.1:7700", None, Some(false), false),
            ("0.0.0.0:7700", Some(false), None, false),
            ("0.0.0.0:7700", Some(false), Some(true), true),
            ("0.0.0.0:7700", Some(true), Some(true), false),
        ];
        for (listen, on, check_host, expected) in cases {
            let base = BaseSettings {
                listen,
                metrics_listen: listen,
                protection: Protection { setting: "auth.mode", on },
                callers: Callers::Clients,
                data_dir: None,
                peer_auth: &PeerAuthConfig::default(),
                tls: &TlsConfig::default(),
                runtime: &RuntimeConfig { check_host, ..RuntimeConfig::default() },
                telemetry: &TelemetryConfig::default(),
            };
            let hosts = base.hosts(listen.parse().unwrap(), &Origins::default());
            assert_eq!(matches!(hosts, ServedHosts::LocalAnd(_)), expected, "{base:?}");
        }
    }

    #[test]
    fn runtime_settings_have_bounds() {
        let defaults = RuntimeConfig::default();
        assert_eq!(defaults.validate(), Ok(()));
        assert_eq!([1, 8, 192].map(|cores| defaults.workers_on(cores, 16)), [2, 8, 16]);
        let stated = RuntimeConfig { worker_threads: 96, ..defaults.clone() };
        assert_eq!(stated.validate(), Ok(()));
        assert_eq!(stated.workers_on(192, 16), 96);
        let wrong = RuntimeConfig { worker_threads: WORKER_THREADS_MAX + 1, ..defaults.clone() };
        assert_eq!(wrong.validate().unwrap_err().key, "runtime.worker_threads");
        let wrong =
            RuntimeConfig { drain_timeout_ms: DRAIN_TIMEOUT_MS_MAX + 1, ..defaults.clone() };
        assert_eq!(wrong.validate().unwrap_err().key, "runtime.drain_timeout_ms");
        let wrong = RuntimeConfig { keep_alive_s: 0, ..defaults };
        assert_eq!(wrong.validate().unwrap_err().key, "runtime.keep_alive_s");
    }
}

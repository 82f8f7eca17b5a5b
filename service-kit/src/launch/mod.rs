//! The `main` that all services share: flags, settings, logs, runtime, the service itself, and an
//! orderly end. A service defines its settings and its work; the order of start and stop is here.
//!
//! Exit codes: 0 after an orderly stop, 78 for refused settings, 1 for everything else.

mod flags;
mod listeners;
mod opening;
mod watchdog;

pub use flags::CommonFlags;
pub use listeners::{BaseSettings, Listeners, RuntimeConfig};

pub use crate::run_error::RunError;

use std::pin::Pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use prometheus::Registry;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::config::{self, ConfigError, EXIT_CONFIG, Override, Validate};
use crate::disk::reloaded::ReloadMetrics;
use crate::limits::BACKGROUND_THREADS_MAX;
use crate::metrics::{self, MetricsError};
use crate::peer::auth::PeerAuth;
use crate::peer::gate::PeerGate;
use crate::peer::{PeerClient, PeerConfig, PeerIdentity, PeerMetrics, TcpConnector};
use crate::process::raise_file_limit;
use crate::readiness::Readiness;
use crate::rng::OsEntropy;
use crate::shutdown::Shutdown;
use crate::telemetry;
use crate::time::Clock;
use crate::tls::Tls;

/// Time that blocking tasks and leftover tasks get after the service has returned.
const RUNTIME_STOP: Duration = Duration::from_secs(2);

/// Settings of a service. The struct has top-level `listen` and `metrics_listen`, and the tables
/// `[peer_auth]`, `[tls]`, `[runtime]` and `[telemetry]`. These are checked here for every service;
/// its own [`Validate`] checks the rest.
pub trait ServiceConfig:
    Serialize + DeserializeOwned + Default + Validate + Send + Sync + 'static
{
    /// The settings that every service has.
    fn base(&self) -> BaseSettings<'_>;
}

/// Implements [`ServiceConfig`] for settings with the fields that it names. Without more arguments
/// only peers call the service, and it has a `data_dir`.
#[macro_export]
macro_rules! service_config {
    ($type:ty) => {
        $crate::service_config!($type, |config| {
            protection: config.peer_auth.protection(&config.tls),
            callers: $crate::tls::config::Callers::Peers,
            data_dir: Some(&config.data_dir),
        });
    };
    ($type:ty, |$config:ident| { $($field:ident: $value:expr,)* }) => {
        impl $crate::launch::ServiceConfig for $type {
            fn base(&self) -> $crate::launch::BaseSettings<'_> {
                let $config = self;
                $crate::launch::BaseSettings {
                    listen: &self.listen,
                    metrics_listen: &self.metrics_listen,
                    peer_auth: &self.peer_auth,
                    tls: &self.tls,
                    runtime: &self.runtime,
                    telemetry: &self.telemetry,
                    $($field: $value,)*
                }
            }
        }
    };
}

/// A service: its settings, its name, and its work.
pub trait Service {
    /// Its settings.
    type Config: ServiceConfig;
    /// Its name in logs, metrics and traces.
    const NAME: &'static str;
    /// The most worker threads that it starts unless the settings name a number.
    const THREADS_MAX: usize = BACKGROUND_THREADS_MAX;
    /// Runs until `context.shutdown` is requested, and cleans up.
    fn run(
        context: ServiceContext<Self::Config>,
    ) -> impl Future<Output = Result<(), RunError>> + Send;
}

/// The environment that a service gets.
#[derive(Debug, Clone)]
pub struct ServiceContext<C> {
    pub name: &'static str,
    /// Its settings.
    pub config: Arc<C>,
    pub clock: Clock,
    /// The random generator.
    pub entropy: OsEntropy,
    /// The registry behind `/metrics`; process and build metrics are in it already.
    pub registry: Registry,
    /// The conditions behind `/readyz`, with `listening` among them.
    pub readiness: Readiness,
    /// The request to stop.
    pub shutdown: Shutdown,
    /// Signs and checks messages between peers, for [`crate::peer::PeerIdentity`].
    pub peer_auth: PeerAuth,
    /// The certificates of the listener and of calls to peers.
    pub tls: Tls,
    /// Metrics for [`crate::disk::reloaded::Reloaded`].
    pub reload_metrics: ReloadMetrics,
    /// Metrics of [`Self::peer_client`].
    pub peer_metrics: PeerMetrics,
    /// Connects [`Self::peer_client`], over TLS if peers use it.
    pub connector: TcpConnector,
}

impl<C: ServiceConfig> ServiceContext<C> {
    /// A context with a registry and readiness conditions of its own.
    ///
    /// Fails if the keys of peers or the certificates are unusable, or a metric cannot be
    /// registered.
    pub fn new(name: &'static str, config: C, shutdown: Shutdown) -> Result<Self, RunError> {
        let registry = Registry::new();
        metrics::register_process(&registry)?;
        registry.register(Box::new(telemetry::undelivered()))?;
        metrics::register_build_info(&registry, name)?;
        let base = config.base();
        let insecure = i64::from(base.protection.on == Some(false));
        metrics::register_constant(
            &registry,
            "atoll_insecure",
            "1 if the settings explicitly disable authentication.",
            insecure,
        )?;
        let (clock, reload_metrics) = (Clock::system(), ReloadMetrics::register(&registry)?);
        let reloads = reload_metrics.clone();
        let tls = Tls::load(base.tls, base.callers, &clock, &registry, reloads.clone())?;
        let peer_metrics = PeerMetrics::register(&registry)?;
        let (peers, calls) = (tls.clone(), peer_metrics.clone());
        let connector = match base.data_dir {
            Some(data_dir) => TcpConnector::remembering(peers, calls, data_dir),
            None => TcpConnector::new(peers, calls),
        };
        Ok(Self {
            name,
            peer_auth: PeerAuth::load(base.peer_auth, clock.clone(), &registry, reloads)?,
            tls,
            reload_metrics,
            config: Arc::new(config),
            clock,
            entropy: OsEntropy,
            peer_metrics,
            connector,
            registry,
            readiness: Readiness::new(&[listeners::LISTENING]),
            shutdown,
        })
    }
}

impl<C> ServiceContext<C> {
    /// A client for calls to peers as `identity`.
    pub fn peer_client(&self, identity: PeerIdentity) -> PeerClient {
        let (clock, metrics) = (self.clock.clone(), self.peer_metrics.clone());
        let connector = self.connector.clone();
        let config = PeerConfig { pipes: true, ..PeerConfig::default() };
        PeerClient::over_tcp(config, identity, clock, metrics, connector)
    }

    /// The check of incoming messages for `identity`. It requires certificates if peers have them.
    ///
    /// Fails if there is one already.
    pub fn peer_gate(&self, identity: PeerIdentity) -> Result<PeerGate, MetricsError> {
        PeerGate::register(identity, &self.tls, self.clock.clone(), &self.registry)
    }
}

/// Runs a service as a process. `extra` are the settings from the service's own flags.
pub fn run<S: Service>(flags: &CommonFlags, extra: Vec<Override>) -> ExitCode {
    let config = match settings::<S::Config>(flags, extra) {
        Ok(config) => config,
        Err(error) => return refuse(S::NAME, &error, EXIT_CONFIG),
    };
    if flags.print_config {
        return print_config(S::NAME, &config);
    }
    let guard = match telemetry::init(config.base().telemetry, S::NAME) {
        Ok(guard) => guard,
        Err(error) => return refuse(S::NAME, &error, EXIT_CONFIG),
    };
    if let Err(error) = raise_file_limit() {
        tracing::warn!(
            %error,
            "the limit of open files could not be raised, which also limits connections"
        );
    }
    let runtime = match runtime(S::NAME, config.base().runtime.workers(S::THREADS_MAX)) {
        Ok(runtime) => runtime,
        Err(error) => return refuse(S::NAME, &error, 1),
    };
    // Tokio would compile the future once for each way in which it can run it.
    let service: Pin<Box<dyn Future<Output = _>>> = Box::pin(async {
        let shutdown = Shutdown::new();
        shutdown.listen_to_signals().map_err(|e| RunError::io("signal handlers", e))?;
        tokio::spawn(watchdog::run());
        S::run(ServiceContext::new(S::NAME, config, shutdown)?).await
    });
    let ended = runtime.block_on(service);
    runtime.shutdown_timeout(RUNTIME_STOP);
    // Must happen outside the runtime, because the exporter's client blocks.
    drop(guard);
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => refuse(S::NAME, &error, error.exit_code()),
    }
}

/// Builds the runtime. A single thread does not need the scheduler that shares tasks among several.
fn runtime(name: &'static str, workers: usize) -> std::io::Result<tokio::runtime::Runtime> {
    let mut runtime = match workers {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    runtime.worker_threads(workers).thread_name(name).enable_all().build()
}

/// The settings from flags, environment and file.
pub fn settings<C: ServiceConfig>(
    flags: &CommonFlags,
    extra: Vec<Override>,
) -> Result<C, ConfigError> {
    let config: C = config::load(&flags.sources(std::env::vars_os(), extra)?)?;
    config.base().validate()?;
    Ok(config)
}

#[expect(clippy::print_stdout, reason = "this output is what the flag asks for")]
fn print_config(name: &str, config: &impl Serialize) -> ExitCode {
    match config::print_effective(config) {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => refuse(name, &error, 1),
    }
}

#[expect(clippy::print_stderr, reason = "a refused start has one line, also without a log")]
fn refuse(name: &str, error: &dyn std::fmt::Display, code: u8) -> ExitCode {
    let line = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    eprintln!("{name}: {line}");
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use tokio::runtime::RuntimeFlavor;

    use super::runtime;

    #[test]
    fn a_single_worker_thread_uses_the_simple_scheduler() {
        for (workers, flavor) in
            [(1, RuntimeFlavor::CurrentThread), (2, RuntimeFlavor::MultiThread)]
        {
            let runtime = runtime("test", workers).unwrap();
            assert_eq!(runtime.handle().runtime_flavor(), flavor);
        }
    }
}

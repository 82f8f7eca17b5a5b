//! Tests a whole service in this process: settings, ports file, health, stop, and refusals.

use std::path::Path;
use std::process::ExitCode;

use axum::Router;
use axum::routing::get;
use serde::{Deserialize, Serialize};
use service_kit::config::{EXIT_CONFIG, Invalid, Override, Validate};
use service_kit::http::server::ServerLimits;
use service_kit::launch::{CommonFlags, RunError, RuntimeConfig, Service, ServiceContext, run};
use service_kit::peer::auth::{PeerAuthConfig, PeerAuthMode};
use service_kit::shutdown::Shutdown;
use service_kit::telemetry::TelemetryConfig;
use service_kit::tls::config::{Callers, TlsConfig};
use test_support::wait::{self, LIMIT};

use crate::harness::exchange;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    listen: String,
    metrics_listen: String,
    greeting: String,
    peer_auth: PeerAuthConfig,
    tls: TlsConfig,
    /// The kind of callers; each service states its own.
    #[serde(skip, default = "peers")]
    callers: Callers,
    runtime: RuntimeConfig,
    telemetry: TelemetryConfig,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:0".into(),
            metrics_listen: "127.0.0.1:0".into(),
            greeting: "hello".into(),
            peer_auth: PeerAuthConfig::default(),
            tls: TlsConfig::default(),
            callers: Callers::Peers,
            runtime: RuntimeConfig::default(),
            telemetry: TelemetryConfig::default(),
        }
    }
}

fn peers() -> Callers {
    Callers::Peers
}

impl Settings {
    /// Settings with certificates, for a port of `callers`.
    pub(crate) fn secured(tls: TlsConfig, callers: Callers) -> Self {
        Self { tls, callers, ..Self::default() }
    }
}

impl Validate for Settings {
    fn validate(&self) -> Result<(), Invalid> {
        Ok(())
    }
}

service_kit::service_config!(Settings, |config| {
    protection: config.peer_auth.protection(&config.tls),
    callers: config.callers,
    data_dir: None,
});

/// A service that stops itself right after binding.
pub(crate) struct Brief;

impl Service for Brief {
    type Config = Settings;
    const NAME: &'static str = "brief";

    async fn run(context: ServiceContext<Settings>) -> Result<(), RunError> {
        if context.config.greeting == "fail" {
            return Err(RunError::Failed("asked to".into()));
        }
        let listeners = context.bind()?;
        context.shutdown.request();
        context.serve_pair(listeners, Router::new(), ServerLimits::client()).await
    }
}

#[test]
fn exit_codes() {
    let set = |text: &str| CommonFlags { set: vec![text.into()], ..CommonFlags::default() };
    let cases = [
        (CommonFlags::default(), vec![], 0),
        (CommonFlags { print_config: true, ..CommonFlags::default() }, vec![], 0),
        (set("peer_auth.mode=none"), vec![Override::new("listen", "0.0.0.0:0")], 0),
        (CommonFlags::default(), vec![Override::new("listen", "0.0.0.0:0")], EXIT_CONFIG),
        (set("metrics_listen=[::]:0"), vec![], EXIT_CONFIG),
        (set("listen=nowhere"), vec![], EXIT_CONFIG),
        (set("greting=x"), vec![], EXIT_CONFIG),
        (set("novalue"), vec![], EXIT_CONFIG),
        (set("runtime.worker_threads=100000"), vec![], EXIT_CONFIG),
        (set("telemetry.sample_ratio=2"), vec![], EXIT_CONFIG),
        (
            CommonFlags { config: Some("/nonexistent.toml".into()), ..CommonFlags::default() },
            vec![],
            EXIT_CONFIG,
        ),
        (set("greeting=fail"), vec![], 1),
        (set("listen=192.0.2.1:0"), vec![Override::new("peer_auth.mode", "none")], 1),
    ];
    for (flags, extra, code) in cases {
        let shown = format!("{flags:?} {extra:?}");
        assert_eq!(run::<Brief>(&flags, extra), ExitCode::from(code), "{shown}");
    }
}

#[derive(Deserialize)]
struct Ports {
    listen: std::net::SocketAddr,
    metrics_listen: std::net::SocketAddr,
    pid: u32,
}

async fn ports(path: &Path) -> Ports {
    wait::eventually("the ports are written", async || path.exists()).await;
    serde_json::from_slice(&std::fs::read(path).unwrap()).expect("written whole or not at all")
}

#[tokio::test]
async fn a_service_reports_ports_and_health_and_stops() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ports.json");
    let mut settings = Settings::default();
    settings.peer_auth.mode = Some(PeerAuthMode::None);
    settings.runtime.ports_file = Some(path.clone());
    let shutdown = Shutdown::new();
    let context = ServiceContext::new("test", settings, shutdown.clone()).unwrap();
    context.readiness.require("ring");
    let readiness = context.readiness.clone();
    let task = tokio::spawn(async move {
        let listeners = context.bind()?;
        let greeting = context.config.greeting.clone();
        let router = Router::new().route("/", get(move || async move { greeting }));
        context.serve_pair(listeners, router, ServerLimits::client()).await
    });
    let ports = ports(&path).await;
    assert_eq!(ports.pid, std::process::id());
    let ask = async |address, path: &str| {
        let sent = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        exchange(address, sent.as_bytes(), false).await
    };
    assert!(ask(ports.listen, "/").await.ends_with("hello"));
    assert!(ask(ports.listen, "/metrics").await.starts_with("HTTP/1.1 404"));
    assert!(ask(ports.metrics_listen, "/livez").await.starts_with("HTTP/1.1 200"));
    assert!(ask(ports.metrics_listen, "/readyz").await.contains("ring: pending"));
    readiness.set("ring");
    assert!(ask(ports.metrics_listen, "/readyz").await.starts_with("HTTP/1.1 200"));
    let metrics = ask(ports.metrics_listen, "/metrics").await;
    assert!(metrics.contains("atoll_insecure 1"), "{metrics}");
    for (address, path) in [(ports.listen, "/"), (ports.metrics_listen, "/metrics")] {
        let headers = "Host: other.example\r\nX-Forwarded-Host: localhost\r\nConnection: close";
        let sent = format!("GET {path} HTTP/1.1\r\n{headers}\r\n\r\n");
        let refusal = exchange(address, sent.as_bytes(), false).await;
        assert!(
            refusal.starts_with("HTTP/1.1 403") && refusal.contains("foreign_origin"),
            "{path}"
        );
    }
    shutdown.request();
    tokio::time::timeout(LIMIT, task).await.unwrap().unwrap().unwrap();
}

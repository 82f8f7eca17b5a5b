//! Logs to standard error as text or JSON, and traces over OTLP if an endpoint is configured.
//!
//! | module | contents |
//! |---|---|
//! | `delivery` | counter of undelivered traces |
//! | [`hosts`] | the names of hosts |
//! | [`level`] | the log level, which may be changed while the process runs |
//! | [`slow`] | the rate limit of the slow-operation log |
//! | [`trace`] | the spans of a request |
//! | `variables` | OpenTelemetry's environment variables |
//!
//! The level applies only to logs: a process that logs little is traced like any other. Without an
//! endpoint there is no trace layer, because it costs 1.6 µs per request even if nothing is
//! sampled. The exporter uses a blocking client on a thread of its own, as the batch processor
//! requires. Therefore it is built and shut down outside the runtime.

mod delivery;
pub mod hosts;
pub mod level;
pub mod slow;
pub mod trace;
mod variables;

use std::sync::atomic::Ordering;

use opentelemetry::KeyValue;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};
use serde::{Deserialize, Serialize};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::config::{Invalid, Validate};
use crate::limits::{SLOW_OPERATION_MS, TELEMETRY_FLUSH_TIMEOUT, TELEMETRY_SEND_TIMEOUT};
use crate::tls::plain_client;
use delivery::CountingProcessor;
pub(crate) use delivery::undelivered;
use level::LogLevel;
use trace::EXPORTING;
use variables::Export;

/// The variable that overrides the configured log level.
pub const LOG_VARIABLE: &str = "ATOLL_LOG";

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The `[telemetry]` table of every service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TelemetryConfig {
    /// Level (`error`, `warn`, `info`, `debug`, `trace`) or a filter such as
    /// `info,service_kit=debug`.
    pub level: String,
    /// Format of log lines: `text` or `json`.
    pub format: LogFormat,
    /// Address of the trace collector, `http://host:4318`; empty for no traces. If it is empty,
    /// `OTEL_EXPORTER_OTLP_ENDPOINT` is used.
    pub otlp_endpoint: String,
    /// Sampling ratio for root spans. A caller's sampling decision takes precedence.
    pub sample_ratio: f64,
    /// Routers and storage nodes log operations that take at least this many milliseconds; 0 for
    /// none.
    pub slow_operation_ms: u64,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        Self {
            level: "info".into(),
            format: LogFormat::Text,
            otlp_endpoint: String::new(),
            sample_ratio: 0.01,
            slow_operation_ms: SLOW_OPERATION_MS,
        }
    }
}

impl Validate for TelemetryConfig {
    fn validate(&self) -> Result<(), Invalid> {
        if let Err(error) = self.level.parse::<LogLevel>() {
            return Err(Invalid::new("telemetry.level", error.to_string()));
        }
        if !(0.0..=1.0).contains(&self.sample_ratio) {
            return Err(Invalid::new("telemetry.sample_ratio", "must be between 0 and 1"));
        }
        if !self.otlp_endpoint.is_empty()
            && let Err(reason) = variables::traces_url(&self.otlp_endpoint)
        {
            return Err(Invalid::new("telemetry.otlp_endpoint", reason));
        }
        Ok(())
    }
}

/// Logs could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// The filter of the level or of `ATOLL_LOG` is invalid.
    #[error("log filter: {0}")]
    Filter(String),
}

/// Sends the remaining spans when the process ends. Drop it outside the runtime.
#[derive(Debug, Default)]
pub struct TelemetryGuard {
    provider: Option<SdkTracerProvider>,
}

impl Drop for TelemetryGuard {
    fn drop(&mut self) {
        let Some(provider) = self.provider.take() else { return };
        if let Err(error) = provider.shutdown_with_timeout(TELEMETRY_FLUSH_TIMEOUT) {
            tracing::warn!(%error, "the last traces were not delivered");
        }
    }
}

/// Sets up the logs and traces of the process. Only the first call has an effect, later ones
/// (tests, several services in one process) change nothing. Must be called outside the runtime.
///
/// Fails if the filter is invalid. If traces cannot be exported, it warns, and sets up only logs.
pub fn init(
    config: &TelemetryConfig,
    service: &'static str,
) -> Result<TelemetryGuard, TelemetryError> {
    let level = match std::env::var(LOG_VARIABLE) {
        Ok(level) if !level.is_empty() => level,
        _ => config.level.clone(),
    };
    let filter =
        EnvFilter::try_new(&level).map_err(|e| TelemetryError::Filter(format!("{level}: {e}")))?;
    let filter = level::changeable(filter, &level);
    // The formatters of tracing-subscriber escape control characters in values (since 0.3.20).
    let format = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    let lines = match config.format {
        LogFormat::Text => format.with_ansi(false).boxed(),
        LogFormat::Json => format.json().flatten_event(true).boxed(),
    };
    let export = variables::export(&config.otlp_endpoint, |name| std::env::var(name).ok());
    let built = export.and_then(|export| {
        export.map(|export| tracer_provider(&export, config.sample_ratio, service)).transpose()
    });
    let provider = built.clone().unwrap_or_default();
    if provider.is_some() {
        EXPORTING.store(true, Ordering::Relaxed);
    }
    let spans = provider.as_ref().map(|provider| {
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("atoll"));
        layer.with_filter(filter_fn(|metadata| metadata.is_span()))
    });
    let lines = lines.with_filter(filter);
    let ready = tracing_subscriber::registry().with(lines).with(spans).try_init();
    if ready.is_err() {
        tracing::debug!("logs are set up already");
    }
    if let Err(reason) = built {
        tracing::warn!(%reason, "no traces are exported");
    }
    Ok(TelemetryGuard { provider })
}

/// Builds the HTTP client of the exporter. It gets its own TLS configuration, so that the library
/// does not search for a cryptography provider and the CAs of the machine: the collector is reached
/// without TLS. It is built on a thread of its own, because it blocks.
fn exporter_client() -> Result<reqwest::blocking::Client, String> {
    let build = || {
        let tls = plain_client(None)?;
        let builder = reqwest::blocking::Client::builder().tls_backend_preconfigured(tls);
        let built = builder.timeout(TELEMETRY_SEND_TIMEOUT).build();
        built.map_err(|error| error.to_string())
    };
    let built = std::thread::spawn(build).join();
    built.unwrap_or_else(|_| Err("the client was not built".to_owned()))
}

/// The attributes of all spans of this process. OpenTelemetry's variables override them.
fn resource(service: &'static str) -> Resource {
    let host = dns_lookup::get_hostname().ok();
    let name = std::env::var("OTEL_SERVICE_NAME").ok().filter(|name| !name.is_empty());
    Resource::builder_empty()
        .with_service_name(service)
        .with_attribute(KeyValue::new("atoll.process", service))
        .with_attributes(host.map(|host| KeyValue::new("host.name", host)))
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .build()
}

fn tracer_provider(
    export: &Export,
    ratio: f64,
    service: &'static str,
) -> Result<SdkTracerProvider, String> {
    let exporter = SpanExporter::builder()
        .with_http()
        .with_http_client(exporter_client()?)
        .with_protocol(Protocol::HttpBinary)
        .with_endpoint(&export.url)
        .build()
        .map_err(|error| error.to_string())?;
    let sampler = Sampler::ParentBased(Box::new(Sampler::TraceIdRatioBased(ratio)));
    Ok(SdkTracerProvider::builder()
        .with_span_processor(CountingProcessor::new(exporter, export.queue_size, undelivered()))
        .with_sampler(sampler)
        .with_resource(resource(service))
        .build())
}

#[cfg(test)]
mod tests {
    use opentelemetry::trace::{Span, Tracer};

    use super::*;

    #[test]
    fn settings_are_checked() {
        let check = |edit: &dyn Fn(&mut TelemetryConfig)| {
            let mut config = TelemetryConfig::default();
            edit(&mut config);
            config.validate().map_err(|e| e.key)
        };
        assert_eq!(check(&|_| ()), Ok(()));
        assert_eq!(check(&|c| c.level = "info,x=debug".into()), Ok(()));
        for bad in ["=,=", "", "debgu"] {
            assert_eq!(check(&|c| c.level = bad.into()), Err("telemetry.level".into()), "{bad}");
        }
        assert_eq!(check(&|c| c.sample_ratio = 1.5), Err("telemetry.sample_ratio".into()));
        assert_eq!(
            check(&|c| c.otlp_endpoint = "ftp://x".into()),
            Err("telemetry.otlp_endpoint".into())
        );
    }

    #[test]
    fn spans_without_a_collector_are_counted() {
        let export = Export { url: "http://127.0.0.1:1/v1/traces".to_owned(), queue_size: 8 };
        let provider = tracer_provider(&export, 1.0, "test").unwrap();
        let before = undelivered().get();
        provider.tracer("test").start("a request").end();
        drop(TelemetryGuard { provider: Some(provider) });
        assert_eq!(undelivered().get(), before + 1);
    }
}

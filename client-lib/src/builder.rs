//! The settings of a client, and their checks.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::client::{Client, Mode, check_timeout};
use crate::direct::Direct;
use crate::error::Error;
use crate::limits::{ENDPOINTS_MAX, TIMEOUT_DEFAULT};
use crate::regions::Regions;
use crate::trace::Tracer;
use crate::transport::call::Caller;
use crate::transport::endpoints::{Endpoints, Role};
use crate::transport::http::Http;

/// Scheme of endpoints that use TLS.
const HTTPS: &str = "https://";

/// Builder of a [`Client`].
#[derive(Clone)]
#[must_use = "a builder builds nothing until build() is called"]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    fallback: Vec<String>,
    starts_at_first: bool,
    mode: Mode,
    timeout: Duration,
    api_key: Option<String>,
    ca: Option<Vec<u8>>,
    tracer: Tracer,
}

/// Leaves out the API key.
impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("endpoints", &self.endpoints)
            .field("fallback", &self.fallback)
            .field("mode", &self.mode)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            fallback: Vec::new(),
            starts_at_first: false,
            mode: Mode::default(),
            timeout: TIMEOUT_DEFAULT,
            api_key: None,
            ca: None,
            tracer: Tracer::default(),
        }
    }
}

impl ClientBuilder {
    /// The routers: `http://host:port`, `https://host:port` or `host:port` (without TLS), in any
    /// order. At least one is needed. Name several, so that calls survive the loss of a host. In
    /// the modes that know the ring, the client also asks the routers of its members, and sends
    /// them the API key.
    pub fn endpoints<S: Into<String>>(mut self, urls: impl IntoIterator<Item = S>) -> Self {
        self.endpoints = urls.into_iter().map(Into::into).collect();
        self
    }

    /// The routers of a second region, written like the [`endpoints`](Self::endpoints). Calls on
    /// objects go there when no endpoint has been able to serve for half a second. They return when
    /// the first region has caught up. Both regions must know the API key and share the cluster
    /// secret, and [`ca_pem`](Self::ca_pem) must have the CAs of both.
    pub fn fallback_endpoints<S: Into<String>>(
        mut self,
        urls: impl IntoIterator<Item = S>,
    ) -> Self {
        self.fallback = urls.into_iter().map(Into::into).collect();
        self
    }

    /// Makes the first call at the first endpoint. By default a client starts at a random one, so that
    /// many clients spread their load.
    pub fn start_at_first_endpoint(mut self) -> Self {
        self.starts_at_first = true;
        self
    }

    /// Route of the calls. The default is [`Mode::Routed`].
    pub fn mode(mut self, mode: Mode) -> Self {
        self.mode = mode;
        self
    }

    /// Time for one call, retries included: 1 ms to one minute. The default is five seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The API key to present (`Authorization: Bearer`). Space around it is ignored, because files
    /// and secrets end with a newline.
    pub fn api_key(mut self, key: impl Into<String>) -> Self {
        self.api_key = Some(key.into().trim().to_owned());
        self
    }

    /// The CAs, in PEM, that issue the certificates of `https://` routers. No other CA is trusted.
    /// In the modes that ask storage nodes, these use TLS too. Their certificates are checked
    /// against the hosts of their addresses in the ring.
    pub fn ca_pem(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.ca = Some(pem.into());
        self
    }

    /// Makes each call a `tracing` span, which `tracing-opentelemetry` exports as the span of a
    /// database client. It has the level `INFO` and the target `atoll_client`, and names the operation
    /// and the bucket, but never a key or value.
    ///
    /// `inject` writes the W3C headers of a span, with the application's own version of
    /// OpenTelemetry. The client sends `traceparent` and `tracestate` with every attempt.
    ///
    /// ```
    /// use opentelemetry::propagation::TextMapPropagator;
    /// use opentelemetry_sdk::propagation::TraceContextPropagator;
    /// use tracing_opentelemetry::OpenTelemetrySpanExt;
    ///
    /// let builder = atoll_client::Client::builder().tracing(|span, headers| {
    ///     TraceContextPropagator::new().inject_context(&span.context(), headers)
    /// });
    /// ```
    pub fn tracing(
        mut self,
        inject: impl Fn(&tracing::Span, &mut HashMap<String, String>) + Send + Sync + 'static,
    ) -> Self {
        self.tracer = Tracer::new(Arc::new(inject));
        self
    }

    /// Builds the client. It sends nothing yet, so an unreachable cluster shows only with the first
    /// call.
    ///
    /// Fails with [`Error::Config`] for no endpoint, one that is not an HTTP URL, `https://`
    /// without a CA or a TLS provider, a timeout out of range, or if there is no tokio runtime to run in.
    pub fn build(self) -> Result<Client, Error> {
        tokio::runtime::Handle::try_current()
            .map_err(|_| Error::Config("must be built within a tokio runtime".to_owned()))?;
        check_timeout(self.timeout)?;
        if self.endpoints.is_empty() || self.endpoints.len() + self.fallback.len() > ENDPOINTS_MAX {
            return Err(Error::Config(format!("1 to {ENDPOINTS_MAX} endpoints are needed")));
        }
        let (bases, fallback) = (base_urls(&self.endpoints)?, base_urls(&self.fallback)?);
        if let Some(both) = fallback.iter().find(|base| bases.contains(base)) {
            return Err(Error::Config(format!("{both} is an endpoint of both regions")));
        }
        let secured = bases.iter().chain(&fallback).any(|base| base.starts_with(HTTPS));
        if self.ca.is_none() && secured {
            let reason = "https:// requires the routers' CA certificate: set ca_pem";
            return Err(Error::Config(reason.to_owned()));
        }
        let http = Http::new(self.api_key.as_deref(), self.ca.as_deref(), secured)?;
        let routers = |bases, role| {
            let endpoints = Endpoints::new(bases).of_routers(role);
            let caller = Arc::new(Caller::new(http.clone(), Arc::new(endpoints)));
            if !self.starts_at_first {
                caller.endpoints.skip_turns(caller.dice.below(u16::MAX.into()) as usize);
            }
            caller
        };
        let first = routers(bases, (!fallback.is_empty()).then_some(Role::First));
        let fallback = (!fallback.is_empty()).then(|| routers(fallback, Some(Role::Fallback)));
        let direct = match self.mode {
            Mode::Routed => None,
            Mode::PartitionAware | Mode::ClientDriven => {
                Some(Direct::new(Arc::clone(&first), self.mode))
            }
        };
        Ok(Client::new(Regions::new(first, fallback), direct, self.timeout, self.tracer))
    }
}

fn base_urls(texts: &[String]) -> Result<Vec<Arc<str>>, Error> {
    texts.iter().map(|text| base_url(text).map(Arc::from)).collect()
}

/// The base URL `http://host:port` or `https://host:port` of an endpoint that a user wrote.
fn base_url(text: &str) -> Result<String, Error> {
    // Credentials stay out of the message.
    let shown = text.rsplit('@').next().unwrap_or(text);
    let bad = |reason: &str| Error::Config(format!("endpoint \"{shown}\" {reason}"));
    let full = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = url::Url::parse(&full).map_err(|_| bad("is not a URL"))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(bad("must start with http:// or https://"));
    }
    if url.host_str().is_none_or(str::is_empty) {
        return Err(bad("has no host"));
    }
    if url.path() != "/" || url.query().is_some() || url.fragment().is_some() {
        return Err(bad("must not have a path"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(bad("must not carry credentials; use an API key"));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_written_in_several_ways() {
        let good = [
            ("127.0.0.1:7700", "http://127.0.0.1:7700"),
            ("http://127.0.0.1:7700/", "http://127.0.0.1:7700"),
            ("http://atoll", "http://atoll"),
            ("localhost:7700", "http://localhost:7700"),
            ("[::1]:7700", "http://[::1]:7700"),
            ("https://atoll:7700", "https://atoll:7700"),
        ];
        for (text, base) in good {
            assert_eq!(base_url(text).unwrap(), base);
        }
        for text in ["", "ws://a:1", "http://", "http://a/b", "http://u:p@a", "ftp://a", "a b"] {
            assert!(matches!(base_url(text), Err(Error::Config(_))), "{text}");
        }
    }

    #[tokio::test]
    async fn a_builder_refuses_what_cannot_work() {
        let none: [&str; 0] = [];
        assert!(Client::builder().endpoints(none).build().is_err());
        let long = Client::builder().endpoints(["a:1"]).timeout(Duration::from_secs(61));
        assert!(long.build().is_err());
        assert!(Client::builder().endpoints(["https://a:1"]).build().is_err(), "without a CA");
        let with = |fallback| Client::builder().endpoints(["a:1"]).fallback_endpoints([fallback]);
        assert!(with("http://a:1/").build().is_err() && with("https://b:1").build().is_err());
        assert!(with("b:1").build().is_ok());
    }

    #[tokio::test]
    async fn secrets_are_not_printed() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = closed.local_addr().unwrap().to_string();
        let builder = Client::builder().endpoints([endpoint]).api_key("secret");
        let client = builder.clone().build().unwrap();
        let failed = client.bucket("sessions").get("secret").await.unwrap_err();
        let refused = base_url("http://user:secret@a").unwrap_err();
        let invalid = builder.clone().api_key("secret\nsecret").build().unwrap_err();
        let direct = builder.clone().mode(Mode::ClientDriven).build().unwrap();
        let batch = direct.batch().add(direct.bucket("b").get("k"));
        let printed = format!(
            "{builder:?} {client:?} {failed} {failed:?} {refused} {invalid} {invalid:?} {batch:#?}"
        );
        assert!(!printed.contains("secret"), "{printed}");
    }

    #[test]
    fn a_builder_outside_a_runtime_says_so() {
        let built = Client::builder().endpoints(["a:1"]).build();
        assert!(matches!(built, Err(Error::Config(text)) if text.contains("runtime")));
    }
}

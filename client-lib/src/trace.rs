//! The span of a call, after OpenTelemetry's conventions for database clients.
//!
//! The client does not depend on the OpenTelemetry crates. Their versions do not share a current
//! span or a provider, so an application on another version would silently get no trace. Instead
//! the span is one of `tracing`, and a function of the application turns it into headers.
//!
//! A span never has a key, a value, a URL or an error message. It is never entered, so that it gets
//! no log events either.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use dynamo_core::key::Bucket;
use http::uri::Scheme;
use http::{HeaderMap, HeaderValue, StatusCode, Uri};
use parking_lot::Mutex;
use tracing::Span;
use tracing::field::Empty;

use crate::error::Error;
use crate::transport::connect::host;

const TRACEPARENT: &str = "traceparent";

/// The headers that are sent. Baggage is not, as it may have personal data.
const HEADERS: [&str; 2] = [TRACEPARENT, "tracestate"];

type Inject = dyn Fn(&Span, &mut HashMap<String, String>) + Send + Sync;

/// Starts the spans of a client. The default starts none.
#[derive(Clone, Default)]
pub(crate) struct Tracer(Option<Arc<Inject>>);

impl fmt::Debug for Tracer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracer").field("enabled", &self.0.is_some()).finish()
    }
}

impl Tracer {
    pub(crate) fn new(inject: Arc<Inject>) -> Self {
        Self(Some(inject))
    }

    /// Starts a child of the current span.
    pub(crate) fn start(&self, operation: &'static str, bucket: Option<&Bucket>) -> CallSpan {
        let Some(inject) = &self.0 else {
            return CallSpan { span: Span::none(), trace: Trace::default() };
        };
        let bucket = bucket.map(Bucket::as_str);
        let name = bucket.map_or(operation.to_owned(), |bucket| format!("{operation} {bucket}"));
        let span = tracing::info_span!(
            target: "atoll_client",
            "atoll",
            otel.name = name,
            otel.kind = "client",
            otel.status_code = Empty,
            db.system.name = "atoll",
            db.operation.name = operation,
            db.collection.name = bucket,
            db.operation.batch.size = Empty,
            db.response.status_code = Empty,
            server.address = Empty,
            server.port = Empty,
            "error.type" = Empty,
        );
        let mut injected = HashMap::new();
        inject(&span, &mut injected);
        if !injected.contains_key(TRACEPARENT) {
            // A filter of the application has dropped the span. The trace still reaches the cluster.
            inject(&Span::current(), &mut injected);
        }
        let header = |name| {
            let value = injected.get(name).filter(|value| !value.is_empty())?;
            Some((name, HeaderValue::from_str(value).ok()?))
        };
        let headers = HEADERS.into_iter().filter_map(header).collect();
        let attempts =
            Attempts { headers, last_url: Mutex::default(), last_status: Mutex::default() };
        CallSpan { span, trace: Trace(Some(Arc::new(attempts))) }
    }
}

/// The span of one call. It ends when it is dropped, so also if the call is cancelled.
pub(crate) struct CallSpan {
    span: Span,
    trace: Trace,
}

impl CallSpan {
    /// The link to this span, for the call's requests.
    pub(crate) fn trace(&self) -> Trace {
        self.trace.clone()
    }

    pub(crate) fn set_batch_size(&self, calls: usize) {
        // OpenTelemetry has no unsigned integers, and would make a string of one.
        self.span.record("db.operation.batch.size", i64::try_from(calls).ok());
    }

    /// Marks the call as failed. An absent key is no failure.
    pub(crate) fn set_error(&self, error: &Error) {
        if error.name() != "not_found" {
            self.span.record("otel.status_code", "error");
            self.span.record("error.type", error.name());
        }
    }

    /// Ends the span with the result of the call.
    pub(crate) fn end<T>(self, result: Result<T, Error>) -> Result<T, Error> {
        result.inspect_err(|error| self.set_error(error))
    }
}

impl Drop for CallSpan {
    fn drop(&mut self) {
        let Some(attempts) = &self.trace.0 else { return };
        if let Some(url) = attempts.last_url.lock().take() {
            let default_port = if url.scheme() == Some(&Scheme::HTTPS) { 443 } else { 80 };
            self.span.record("server.address", host(&url));
            self.span.record("server.port", i64::from(url.port_u16().unwrap_or(default_port)));
        }
        if let Some(status) = attempts.last_status.lock().take() {
            self.span.record("db.response.status_code", status.as_str());
        }
    }
}

/// Links the attempts of a call to its span, without keeping the span open. The default has no span.
#[derive(Debug, Clone, Default)]
pub(crate) struct Trace(Option<Arc<Attempts>>);

#[derive(Debug)]
struct Attempts {
    headers: Vec<(&'static str, HeaderValue)>,
    /// A base URL, so without a key.
    last_url: Mutex<Option<Uri>>,
    last_status: Mutex<Option<StatusCode>>,
}

impl Trace {
    pub(crate) fn add_headers(&self, to: &mut HeaderMap) {
        let Some(attempts) = &self.0 else { return };
        for (name, value) in &attempts.headers {
            to.insert(*name, value.clone());
        }
    }

    pub(crate) fn note_attempt(&self, base: &Uri) {
        if let Some(attempts) = &self.0 {
            *attempts.last_url.lock() = Some(base.clone());
        }
    }

    pub(crate) fn note_response(&self, status: StatusCode) {
        if let Some(attempts) = &self.0 {
            *attempts.last_status.lock() = Some(status);
        }
    }
}

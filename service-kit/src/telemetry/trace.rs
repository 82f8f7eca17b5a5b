//! Tracing of requests (W3C Trace Context): one span for each request of a process, and one for
//! each message that it causes.
//!
//! Spans are named by the pattern of the route, never by the path, because a path contains the key
//! of an object. Work that continues after the response is not traced. Only a client's request
//! for objects starts a trace.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::id::NodeId;
use dynamo_core::versions::messages::coordinate::{COORDINATE_GET_PATH, COORDINATE_PUT_PATH};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
pub use opentelemetry::TraceId;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::TraceContextExt;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing::field::Empty;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::hosts::host_name;

/// The header that carries the trace of a request (W3C Trace Context).
pub const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Prefixes of the paths whose requests may start a trace. The last two serve direct clients.
const ROOT_PATHS: [&str; 5] =
    ["/v1/kv/", "/v1/feeds/", "/v1/batch", COORDINATE_GET_PATH, COORDINATE_PUT_PATH];

/// True while spans are exported. Otherwise requests have no cost for tracing.
pub(super) static EXPORTING: AtomicBool = AtomicBool::new(false);

/// A span for the request with these headers; `None` if nothing is exported or the sampler
/// declines. The span continues the caller's trace. The request's `traceparent` becomes that of the
/// span, so that [`traceparent`] returns the new position.
pub(crate) fn request_span(method: &Method, path: &str, headers: &mut HeaderMap) -> Option<Span> {
    let is_root = || ROOT_PATHS.iter().any(|root| path.starts_with(root));
    if !EXPORTING.load(Ordering::Relaxed) || !(is_sampled(headers) || is_root()) {
        return None;
    }
    let span = tracing::info_span!(
        "request",
        otel.kind = "server",
        otel.status_code = Empty,
        http.request.method = %method,
        http.route = Empty,
        http.response.status_code = Empty,
        request_id = Empty,
        atoll.bucket = Empty,
        atoll.bytes = Empty,
    );
    continue_trace(&span, traceparent(headers).and_then(|value| value.to_str().ok()));
    position(&span, headers);
    span.context().span().span_context().is_sampled().then_some(span)
}

/// A span for one of the operations of a message, like that of a request.
pub fn operation_span(name: &'static str, caller: Option<&str>) -> Option<Span> {
    if !EXPORTING.load(Ordering::Relaxed) || caller.is_none() {
        return None;
    }
    let span = tracing::info_span!(
        parent: None,
        "operation",
        otel.kind = "server",
        otel.name = name,
        otel.status_code = Empty,
        http.response.status_code = Empty,
        request_id = Empty,
        atoll.bucket = Empty,
        atoll.bytes = Empty,
    );
    continue_trace(&span, caller);
    span.context().span().span_context().is_sampled().then_some(span)
}

/// The root span of a Redis command, and its `traceparent`; `None` unless it is sampled.
pub fn command_span(name: &'static str) -> Option<(Span, HeaderValue)> {
    if !EXPORTING.load(Ordering::Relaxed) {
        return None;
    }
    let span = tracing::info_span!(
        parent: None,
        "command",
        otel.kind = "server",
        otel.name = name.to_ascii_uppercase(),
        otel.status_code = Empty,
        db.system.name = "redis",
        atoll.bucket = Empty,
        atoll.bytes = Empty,
    );
    if !span.context().span().span_context().is_sampled() {
        return None;
    }
    let mut headers = HeaderMap::new();
    position(&span, &mut headers);
    Some((span, headers.remove(TRACEPARENT)?))
}

/// Records the bucket and the size of the work of `span`.
pub fn describe(span: &Span, bucket: &str, bytes: usize) {
    span.record("atoll.bucket", bucket);
    span.record("atoll.bytes", i64::try_from(bytes).unwrap_or(i64::MAX));
}

/// [`describe`] for the current span.
pub fn describe_current(bucket: &str, bytes: usize) {
    if EXPORTING.load(Ordering::Relaxed) {
        describe(&Span::current(), bucket, bytes);
    }
}

/// The trace that a `traceparent` names.
pub fn trace_id(traceparent: &[u8]) -> Option<TraceId> {
    TraceId::from_hex(str::from_utf8(traceparent.get(3..35)?).ok()?).ok()
}

/// Makes `span` a child of the place that a `traceparent` names.
fn continue_trace(span: &Span, caller: Option<&str>) {
    let carrier: HashMap<String, String> = caller
        .map(|value| (TRACEPARENT.as_str().to_owned(), value.to_owned()))
        .into_iter()
        .collect();
    if let Err(error) = span.set_parent(TraceContextPropagator::new().extract(&carrier)) {
        tracing::debug!(%error, "the caller's trace is not continued");
    }
}

/// Names the span of the request that is being handled, once its route is known.
pub(crate) fn name_request(method: &str, route: &str) {
    if EXPORTING.load(Ordering::Relaxed) {
        let span = Span::current();
        span.record("http.route", route);
        // The field otel.name has an effect only before a span has begun.
        span.context().span().update_name(format!("{method} {route}"));
    }
}

/// Records the result of a request or an operation.
pub fn end_request(span: &Span, status: StatusCode, request_id: &str) {
    // An unsigned number would be exported as a string.
    span.record("http.response.status_code", i64::from(status.as_u16()));
    span.record("request_id", request_id);
    if status.is_server_error() {
        span.record("otel.status_code", "ERROR");
    }
}

/// A span for a message to another process on behalf of the current request; `None` if the request
/// is not recorded. It lasts until it is dropped, even if that is after the response.
pub fn message_span(name: &'static str, to: NodeId) -> Option<Span> {
    if !EXPORTING.load(Ordering::Relaxed) {
        return None;
    }
    let request = Span::current();
    if request.is_none() {
        return None;
    }
    // It is a child of the request only in the exported trace. Otherwise the request's span would
    // last as long as this one.
    let span = tracing::info_span!(
        parent: None,
        "message",
        otel.kind = "client",
        otel.name = name,
        otel.status_code = Empty,
        peer = %to,
        peer.name = host_name(to),
    );
    if let Err(error) = span.set_parent(request.context()) {
        tracing::debug!(%error, "a message is not part of its request's trace");
    }
    Some(span)
}

/// Marks a message or a command as failed.
pub fn fail(span: &Span) {
    span.record("otel.status_code", "ERROR");
}

/// Writes the position of a span into a message, so that its receiver can continue the trace.
pub fn position(span: &Span, headers: &mut HeaderMap) {
    let mut stated = HashMap::new();
    TraceContextPropagator::new().inject_context(&span.context(), &mut stated);
    if let Some(Ok(value)) = stated.get(TRACEPARENT.as_str()).map(|v| HeaderValue::from_str(v)) {
        headers.insert(TRACEPARENT, value);
    }
}

/// The trace of a request, if it is well-formed, to be passed on unchanged.
pub fn traceparent(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(TRACEPARENT).filter(|value| is_traceparent(value.as_bytes()))
}

/// True if the caller records this trace.
pub fn is_sampled(headers: &HeaderMap) -> bool {
    let flags = traceparent(headers).and_then(|value| value.as_bytes().get(53..55));
    flags
        .and_then(|hex| u8::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok())
        .is_some_and(|flags| flags & 1 == 1)
}

/// `00-<32 hex>-<16 hex>-<2 hex>` with neither id all zeros.
fn is_traceparent(value: &[u8]) -> bool {
    let parts: Vec<&[u8]> = value.split(|b| *b == b'-').collect();
    let [version, trace, span, flags] = parts.as_slice() else { return false };
    let hex = |part: &[u8], len: usize| {
        part.len() == len && part.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    };
    let set = |part: &[u8]| part.iter().any(|b| *b != b'0');
    *version == b"00" && hex(trace, 32) && set(trace) && hex(span, 16) && set(span) && hex(flags, 2)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use opentelemetry::trace::TracerProvider as _;
    use opentelemetry_sdk::error::OTelSdkResult;
    use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanExporter};
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    /// Keeps the finished spans.
    #[derive(Debug, Clone, Default)]
    struct Kept(Arc<Mutex<Vec<SpanData>>>);

    impl SpanExporter for Kept {
        async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
            self.0.lock().unwrap().extend(batch);
            Ok(())
        }
    }

    #[test]
    fn only_well_formed_traces_are_passed_on() {
        let trace = "0af7651916cd43dd8448eb211c80319c";
        let cases = [
            (format!("00-{trace}-b7ad6b7169203331-01"), true, true),
            (format!("00-{trace}-b7ad6b7169203331-00"), true, false),
            (format!("ff-{trace}-b7ad6b7169203331-01"), false, false),
            (format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)), false, false),
            (format!("00-{trace}-b7ad6b7169203331"), false, false),
            ("junk".to_owned(), false, false),
        ];
        for (value, good, sampled) in cases {
            let mut from = HeaderMap::new();
            from.insert(TRACEPARENT, HeaderValue::from_str(&value).unwrap());
            assert_eq!(traceparent(&from).is_some(), good, "{value}");
            assert_eq!(is_sampled(&from), sampled, "{value}");
        }
    }

    #[test]
    fn a_span_continues_the_trace_of_its_caller() {
        let exporter = Kept::default();
        let provider = SdkTracerProvider::builder()
            .with_simple_exporter(exporter.clone())
            .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff)))
            .build();
        let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("test"));
        let mut headers = HeaderMap::new();
        let method = http::Method::GET;
        assert!(request_span(&method, "/v1/batch", &mut headers).is_none(), "nothing is exported");
        EXPORTING.store(true, Ordering::Relaxed);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            assert!(
                request_span(&method, "/v1/batch", &mut headers).is_none(),
                "the sampler says no"
            );
            let trace = "0af7651916cd43dd8448eb211c80319c";
            let caller = format!("00-{trace}-b7ad6b7169203331-01");
            headers.insert(TRACEPARENT, HeaderValue::from_str(&caller).unwrap());
            let span =
                request_span(&method, "/v1/batch", &mut headers).expect("the caller records");
            let sent = headers[TRACEPARENT].to_str().unwrap();
            assert!(sent.starts_with(&format!("00-{trace}-")) && sent != caller, "{sent}");
            drop(span);
        });
        EXPORTING.store(false, Ordering::Relaxed);
        let spans = exporter.0.lock().unwrap();
        assert_eq!(spans.len(), 1);
        assert_eq!(spans[0].parent_span_id.to_string(), "b7ad6b7169203331");
    }
}

//! The traces and logs of one request and of one fault. A trace covers all processes that took
//! part. Each process that handled the failure has one line in its log. Operators can choose the
//! level of the logs.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use prost::Message;
use tests::harness::{Http, Service, eventually};

use super::scene::{scene, scene_in, secure_scene};

/// Objects written while a host is gone, and the number written at a time.
const PUTS: usize = 200;
const WRITERS: usize = 8;

/// The data that the collector received.
#[derive(Default)]
struct Collected {
    /// Spans, each with its service.
    spans: Vec<(String, Span)>,
    /// All bytes as they came.
    raw: Vec<u8>,
    /// Messages that break the protocol.
    wrong: Vec<String>,
}

type SharedSpans = Arc<Mutex<Collected>>;

async fn collect(State(shared): State<SharedSpans>, headers: HeaderMap, body: Bytes) -> StatusCode {
    let mut all = shared.lock().unwrap();
    all.raw.extend_from_slice(&body);
    let kind = headers.get("content-type").and_then(|value| value.to_str().ok());
    match ExportTraceServiceRequest::decode(body) {
        Ok(message) if kind == Some("application/x-protobuf") => {
            for resource in message.resource_spans {
                let of = resource.resource.unwrap_or_default();
                let service = text(&of.attributes, "service.name");
                let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
                for mut span in spans {
                    span.attributes.extend(of.attributes.clone());
                    all.spans.push((service.clone(), span));
                }
            }
        }
        decoded => all.wrong.push(format!("{kind:?}: {decoded:?}")),
    }
    StatusCode::OK
}

fn text(attributes: &[KeyValue], name: &str) -> String {
    let found = attributes.iter().find(|attribute| attribute.key == name);
    match found.and_then(|attribute| attribute.value.clone()) {
        Some(AnyValue { value: Some(Value::StringValue(text)) }) => text,
        Some(AnyValue { value: Some(Value::IntValue(number)) }) => number.to_string(),
        _ => String::new(),
    }
}

/// The spans of one trace that have this parent.
fn children(spans: &[(String, Span)], trace: &[u8], parent: &[u8]) -> Vec<(String, Span)> {
    let mine = |span: &Span| span.trace_id == trace && span.parent_span_id == parent;
    spans.iter().filter(|(_, span)| mine(span)).cloned().collect()
}

/// True if a trace of at least `least` spans is complete: every span has its parent, and every
/// message has the spans that it caused. The number of spans alone is not enough. If a coordinator
/// is slow, the router asks a second one.
fn is_whole(spans: &[(String, Span)], trace: &[u8], root: &[u8], least: usize) -> bool {
    let mine = || spans.iter().map(|(_, span)| span).filter(|span| span.trace_id == trace);
    let is_there = |id: &[u8]| id == root || mine().any(|span| span.span_id == id);
    let led_on = |span: &Span| {
        span.kind() != SpanKind::Client || mine().any(|next| next.parent_span_id == span.span_id)
    };
    mine().count() >= least && mine().all(|span| is_there(&span.parent_span_id) && led_on(span))
}

/// Service, name and kind of a span.
fn shape(span: &(String, Span)) -> (&str, &str, SpanKind) {
    (&span.0, &span.1.name, span.1.kind())
}

/// A collector, its spans, and the variables of a cluster that exports to it.
fn collector() -> (tokio::runtime::Runtime, SharedSpans, Vec<(&'static str, String)>) {
    let shared = SharedSpans::default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let app = Router::new().route("/v1/traces", post(collect)).with_state(Arc::clone(&shared));
    runtime.spawn(async move { axum::serve(listener, app).await.unwrap() });

    let env = vec![
        ("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint),
        ("OTEL_BSP_SCHEDULE_DELAY", "200".to_owned()),
    ];
    (runtime, shared, env)
}

#[test]
fn redis_commands_start_traces_and_internal_traffic_does_not() {
    let (_runtime, shared, mut env) = collector();
    env.push(("OTEL_SERVICE_NAME", "sessions".to_owned()));
    let cluster = &scene_in(3, env);
    let mut redis = TcpStream::connect(cluster.url(1, 2).split_once("//").unwrap().1).unwrap();
    let roots = || -> Vec<_> {
        let all = shared.lock().unwrap();
        let is_root =
            |span: &Span| span.parent_span_id.is_empty() && !span.name.contains("/v1/kv/");
        all.spans.iter().filter(|(_, span)| is_root(span)).cloned().collect()
    };
    eventually("some commands are sampled", || {
        redis.write_all(&b"GET k\r\n".repeat(50)).unwrap();
        roots().len() >= 5
    });
    for root in roots() {
        assert_eq!(shape(&root), ("sessions", "GET", SpanKind::Server));
        assert_eq!(text(&root.1.attributes, "atoll.bucket"), "redis-0");
        assert_eq!(text(&root.1.attributes, "host.name"), "host-1");
    }
}

#[test]
fn unusable_variables_stop_no_process() {
    let endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT";
    let (_runtime, _shared, mut huge_queue) = collector();
    huge_queue.push(("OTEL_BSP_MAX_QUEUE_SIZE", u64::MAX.to_string()));
    for env in [vec![(endpoint, "localhost:4317".to_owned())], huge_queue] {
        let cluster = &scene_in(1, env);
        let answer = cluster.http.call("PUT", &cluster.object(1, "b/k"), &[], b"v");
        assert_eq!(answer.status, 204, "{}", answer.text());
    }
}

#[test]
fn a_slow_write_is_logged_with_the_slow_host_and_without_its_key() {
    let cluster = &scene(3);
    // The write waits for its whole timeout, of which a stall of the machine must leave some.
    let url = cluster.object(1, "wishlists/secret-token?w=all&timeout_ms=6000");
    let traceparent = format!("00-{}-{}-01", "0c".repeat(16), "0b".repeat(8));
    let facts = [r#"bucket="wishlists""#, "bytes=5", &traceparent[3..35]];
    let has_line = |host, service, fact: &str| {
        let log = cluster.log_of(host, service);
        assert!(!log.contains("secret-token"), "{log}");
        log.lines().any(|line| line.contains(fact) && facts.iter().all(|it| line.contains(it)))
    };
    cluster.dev("pause", 2, &["--service", "storage-node"]);
    cluster.http.call("PUT", &url, &[("traceparent", &traceparent)], b"value");
    eventually("both processes log it", || {
        let names_host = |host| has_line(host, Service::Storage, r#"slowest_host="host-2""#);
        has_line(1, Service::Router, "queue_ms=") && (names_host(1) || names_host(3))
    });
    cluster.dev("resume", 2, &["--service", "storage-node"]);
}

#[test]
fn one_request_is_one_trace_over_all_processes_without_its_key() {
    const TRACE: [u8; 16] = [0x0a; 16];
    const PARENT: [u8; 8] = [0x0b; 8];
    let (_runtime, shared, env) = collector();
    let cluster = &scene_in(3, env);
    let traceparent = format!("00-{}-{}-01", "0a".repeat(16), "0b".repeat(8));
    let url = cluster.object(1, "secrets/the-name-of-the-object?w=all");
    let headers = [("traceparent", traceparent.as_str()), ("x-request-id", "the-request")];
    let answer = cluster.http.call("PUT", &url, &headers, b"the value of the object");
    assert_eq!(answer.status, 204, "{}", answer.text());

    let mut spans = Vec::new();
    eventually("all spans have come", || {
        spans.clone_from(&shared.lock().unwrap().spans);
        is_whole(&spans, &TRACE, &PARENT, 6)
    });
    let of = |parent: &[u8]| children(&spans, &TRACE, parent);
    let [router] = &of(&PARENT)[..] else { panic!("{:?}", of(&PARENT)) };
    let route = "PUT /v1/kv/{bucket}/{*key}";
    assert_eq!(shape(router), ("request-router", route, SpanKind::Server));
    let status = router.1.attributes.iter().find(|it| it.key == "http.response.status_code");
    assert_eq!(status.and_then(|it| it.value.clone()?.value), Some(Value::IntValue(204)));
    assert_eq!(text(&router.1.attributes, "request_id"), "the-request");
    assert_eq!(text(&router.1.attributes, "atoll.bucket"), "secrets");
    assert_eq!(text(&router.1.attributes, "atoll.bytes"), "23");
    let route = "coordinate put";
    // A second coordinator first asks the replicas for their records. One of them does nothing but
    // merge.
    let mut merged_at_both = false;
    for coordinator in &of(&router.1.span_id) {
        assert_eq!(shape(coordinator), ("storage-node", route, SpanKind::Server));
        let messages = of(&coordinator.1.span_id);
        for message in &messages {
            let (service, name, kind) = shape(message);
            assert_eq!((service, kind), ("storage-node", SpanKind::Client));
            assert!(["replica merge", "replica read"].contains(&name), "{name}");
            let [replica] = &of(&message.1.span_id)[..] else { panic!("{spans:?}") };
            assert_eq!(
                shape(replica),
                ("storage-node", "POST /v1/replica/batch", SpanKind::Server)
            );
        }
        let peers: BTreeSet<_> =
            messages.iter().map(|(_, message)| text(&message.attributes, "peer")).collect();
        let merges_only = messages.iter().all(|(_, message)| message.name == "replica merge");
        merged_at_both |= merges_only && peers.len() == 2;
    }
    assert!(merged_at_both, "no coordinator has sent the object to both of the others: {spans:?}");
    // Traces that begin here were not asked for. One in a hundred of them is sampled.
    let all = shared.lock().unwrap();
    assert_eq!(all.wrong, Vec::<String>::new());
    for hidden in ["the-name-of-the-object", "the value of the object"] {
        let found = all.raw.windows(hidden.len()).any(|window| window == hidden.as_bytes());
        assert!(!found, "'{hidden}' is in a trace");
    }
}

/// Warnings and errors in the logs of a host, without their times, and the number of times each was
/// written.
fn troubles(log: &str) -> BTreeMap<String, usize> {
    let mut troubles = BTreeMap::new();
    for line in log.lines() {
        let said = line.split_once(' ').map_or("", |(_, said)| said.trim_start());
        if said.starts_with("WARN") || said.starts_with("ERROR") {
            *troubles.entry(said.to_owned()).or_insert(0) += 1;
        }
    }
    troubles
}

#[test]
fn a_missing_host_is_logged_once_by_each_process_that_needs_it() {
    let cluster = &scene(3);
    for n in 0..20 {
        let put = cluster.http.put(&cluster.object(1, &format!("b/{n}")), "", b"v");
        assert_eq!(put.status, 204);
    }
    let logs = [(1, Service::Router), (1, Service::Storage), (3, Service::Storage)];
    let before = logs.map(|(host, service)| cluster.log_of(host, service).len());
    cluster.kill(2, Service::Storage);
    // Many puts at a time keep one node from coordinating them all. A single writer would always
    // use the fastest node.
    std::thread::scope(|writers| {
        for writer in 0..WRITERS {
            writers.spawn(move || {
                let http = Http::new();
                for n in 0..PUTS / WRITERS {
                    let put = http.put(&cluster.object(1, &format!("b/{writer}-{n}")), "", b"v");
                    assert_eq!(put.status, 204, "{}", put.text());
                }
            });
        }
    });
    for ((host, service), before) in logs.into_iter().zip(before) {
        let told = || troubles(&cluster.log_of(host, service)[before..]);
        let shown = format!("host {host} {}", service.name());
        eventually(&format!("{shown} tells it"), || !told().is_empty());
        let told = told();
        assert!(told.values().all(|times| *times == 1), "{shown}: {told:?}");
        assert!(told.keys().any(|line| line.contains("host-2")), "{shown}: {told:?}");
    }
}

/// Process name, level and configured level of each process that answers.
fn levels(text: &str) -> Vec<(String, String, String)> {
    let json: serde_json::Value = serde_json::from_str(text).unwrap();
    let field = |value: &serde_json::Value| value.as_str().unwrap_or("nothing").to_owned();
    let entry = |one: &serde_json::Value| {
        let report = &one["report"];
        (field(&one["process"]), field(&report["level"]), field(&report["configured"]))
    };
    json["processes"].as_array().unwrap().iter().map(entry).collect()
}

#[test]
fn the_log_level_changes_at_run_time_until_a_restart() {
    let cluster = &secure_scene(1);
    let key = cluster.admin_key();
    let ask = |args: &[&str]| {
        let mut all = vec!["log-level", "--json", "--api-key", &key];
        all.extend_from_slice(args);
        cluster.atoll(&all)
    };
    let told = |args: &[&str]| {
        let output = ask(args);
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        levels(&String::from_utf8_lossy(&output.stdout))
    };
    let all = ["request-router", "storage-node", "membership-svc", "anti-entropy-worker"];
    let expect = |level: &dyn Fn(&str) -> &'static str| -> Vec<_> {
        all.map(|name| (name.to_owned(), level(name).to_owned(), "info".to_owned())).into()
    };
    assert_eq!(told(&[]), expect(&|_| "info"));
    assert_eq!(told(&["warn,service_kit=debug"]), expect(&|_| "warn,service_kit=debug"));
    let lines = || cluster.log_of(1, Service::Storage);
    // A message without a signature is logged at debug level, by the module that was asked for.
    let debug = |text: String| text.lines().filter(|line| line.contains("DEBUG")).count();
    let before = debug(lines());
    eventually("the storage node tells more", || {
        drop(cluster.http.get(&format!("{}/v1/store", cluster.storage(1))));
        debug(lines()) > before
    });
    let one = ["--process", "storage-node", "trace"];
    assert_eq!(told(&one).len(), 1);
    let changed =
        |name: &str| if name == "storage-node" { "trace" } else { "warn,service_kit=debug" };
    assert_eq!(told(&[]), expect(&changed));
    assert_eq!(told(&["--reset"]), expect(&|_| "info"));
    let before = debug(lines());
    drop(cluster.http.get(&format!("{}/v1/store", cluster.storage(1))));
    assert_eq!(debug(lines()), before);

    for bad in ["debgu", "storage_node", "[x{y=1}]=debug", ""] {
        let output = ask(&[bad]);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && said.contains("neither a level"), "{bad}: {said}");
    }
    assert!(!ask(&["--node", "nobody", "debug"]).status.success());
    assert_eq!(told(&[]), expect(&|_| "info"), "what was refused changed nothing");

    told(&["error"]);
    cluster.dev("stop", 1, &["--service", "anti-entropy-worker"]);
    cluster.revive(1, Service::Worker);
    let restarted = |name: &str| if name == "anti-entropy-worker" { "info" } else { "error" };
    eventually("the worker has forgotten it", || {
        let output = ask(&[]);
        output.status.success()
            && levels(&String::from_utf8_lossy(&output.stdout)) == expect(&restarted)
    });
    let audit = std::fs::read_to_string(cluster.data().join("host-1/audit.log")).unwrap();
    let entered = audit.matches("PUT /v1/admin/log-level").count();
    assert_eq!(entered, 2 * 9, "each change before and after, those that were refused too");
}

//! Batches against storage nodes in memory.

mod random;
mod refused;
mod stalled;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dynamo_core::key::ObjectKey;
use serde_json::{Value, json};
use service_kit::http::error::{ErrorCode, Outcome};
use test_support::wait;

use crate::bad_input::http::message;
use crate::support::{Cluster, Mode, Reply, request, undisturbed};

/// Sends lines, and returns the whole answer.
fn send(cluster: &Cluster, target: &str, headers: &[(&str, &str)], lines: &[Value]) -> Reply {
    let body: String = lines.iter().map(|line| format!("{line}\n")).collect();
    request(cluster.router, "POST", target, headers, body.as_bytes())
}

/// The lines of an answer.
fn lines(reply: &Reply) -> Vec<Value> {
    assert_eq!(reply.status, 200, "{reply:?}");
    assert_eq!(reply.header("content-type"), Some("application/x-ndjson"));
    reply.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn batch(cluster: &Cluster, items: &[Value]) -> Vec<Value> {
    lines(&send(cluster, "/v1/batch", &[], items))
}

fn statuses(lines: &[Value]) -> Vec<u64> {
    lines.iter().map(|line| line["status"].as_u64().unwrap()).collect()
}

fn get(key: &str) -> Value {
    json!({"op": "get", "bucket": "b", "key": key})
}

fn put(key: &str, value: &str) -> Value {
    json!({"op": "put", "bucket": "b", "key": key, "value": value})
}

#[test]
fn every_line_is_answered_in_order() {
    let cluster = Cluster::start(3);
    let old = cluster.put("/v1/kv/b/old", &[], b"was here");
    for value in [&b"one"[..], b"\xfftwo"] {
        assert_eq!(cluster.put("/v1/kv/b/twice", &[], value).status, 204);
    }
    let answers = batch(
        &cluster,
        &[
            put("a b%2Fc", "{\"pen\":1}"),
            get("absent"),
            json!({"op": "delete", "bucket": "b", "key": "old",
                "context": old.header("x-atoll-context")}),
            get("twice"),
            json!({"op": "put", "bucket": "b", "key": "bytes", "value_base64": "/wA=",
                "content_type": "image/png", "ttl_s": 600, "meta": {"Device": "phone"}}),
        ],
    );
    assert_eq!(statuses(&answers), [204, 404, 204, 300, 204]);
    assert!(answers[0]["context"].is_string() && answers[2]["context"].is_string());
    assert_eq!(
        answers[1],
        json!({"status": 404, "code": "not_found", "detail": "the key does not exist",
            "outcome": "not_applied", "retryable": false})
    );
    let siblings = answers[3]["siblings"].as_array().unwrap();
    assert_eq!(siblings.len(), 2);
    assert!(siblings.iter().any(|sibling| sibling["value"] == "one"));
    assert!(siblings.iter().any(|sibling| sibling["value_base64"] == "/3R3bw=="));

    assert_eq!(cluster.get("/v1/kv/b/a%20b/c").text(), "{\"pen\":1}");
    let bytes = cluster.get("/v1/kv/b/bytes");
    assert_eq!(
        (&bytes.body[..], bytes.header("content-type")),
        (&b"\xff\0"[..], Some("image/png"))
    );
    assert_eq!(bytes.header("x-atoll-meta-device"), Some("phone"));

    let answers = batch(&cluster, &[get("bytes"), get("old"), get("a%20b/c")]);
    let value = &answers[0];
    assert_eq!((&value["status"], &value["value_base64"]), (&200.into(), &"/wA=".into()));
    assert_eq!(
        (&value["content_type"], &value["meta"]["device"]),
        (&"image/png".into(), &"phone".into())
    );
    assert_eq!(value["expires_at"].as_str(), bytes.header("x-atoll-expires-at"));
    assert!(value["context"].is_string());
    let tag = format!("\"{}\"", value["etag"].as_str().unwrap());
    assert_eq!(Some(tag.as_str()), bytes.header("etag"));
    assert_eq!(
        (&answers[1]["deleted"], &answers[2]["value"]),
        (&true.into(), &"{\"pen\":1}".into())
    );
    assert!(answers[1]["context"].is_string(), "a put needs it to replace the deleted versions");
}

/// A value that was read can be changed and sent back in a batch.
#[test]
fn a_context_replaces_what_was_read() {
    let cluster = Cluster::start(3);
    batch(
        &cluster,
        &[json!({"op": "put", "bucket": "b", "key": "k", "value": "1", "ttl_s": "10m"})],
    );
    let read = batch(&cluster, &[get("k")]).remove(0);
    let mut change = put("k", "2");
    change["context"] = read["context"].clone();
    change["expires_at"] = read["expires_at"].clone();
    change["meta"] = json!(null);
    assert_eq!(statuses(&batch(&cluster, &[change])), [204]);
    let read_again = batch(&cluster, &[get("k")]).remove(0);
    assert_eq!((&read_again["status"], &read_again["value"]), (&200.into(), &"2".into()));
    assert_eq!(read_again["expires_at"], read["expires_at"]);
}

/// The parameters of the path reach every item, and an item is checked against its own bucket.
#[test]
fn parameters_are_for_all_items() {
    let cluster = Cluster::start(3);
    let all = "/v1/batch?r=3&w=3&durability=buffered&timeout_ms=30000";
    assert_eq!(statuses(&lines(&send(&cluster, all, &[], &[put("k", "v"), get("l")]))), [204, 404]);
    // Two replicas are all that this bucket has.
    let pairs = json!({"op": "get", "bucket": "pairs", "key": "k"});
    let refused = send(&cluster, all, &[], &[get("k"), pairs]);
    let problem = refused.json();
    assert_eq!((refused.status, &problem["code"]), (400, &"bad_parameter".into()));
    assert!(problem["detail"].as_str().unwrap().starts_with("line 2: parameter 'r'"), "{problem}");
}

#[test]
fn a_repeated_batch_is_applied_once() {
    let cluster = Cluster::start(3);
    let key = [("idempotency-key", "import-1")];
    let items = [put("a", "1"), put("b", "1"), get("c")];
    let applied = || cluster.shared.applied.load(Ordering::Relaxed);
    for _ in 0..3 {
        assert_eq!(statuses(&lines(&send(&cluster, "/v1/batch", &key, &items))), [204, 204, 404]);
        assert_eq!(applied(), 2);
    }
    assert_eq!(statuses(&batch(&cluster, &[get("a"), get("b")])), [200, 200]);
    let other = [put("a", "1"), put("b", "2"), get("c")];
    let answers = lines(&send(&cluster, "/v1/batch", &key, &other));
    assert_eq!(statuses(&answers), [204, 422, 404]);
    assert_eq!(answers[1]["code"], "idempotency_mismatch");
    // Without a name, each one is a new write.
    batch(&cluster, &items[..1]);
    assert_eq!(statuses(&batch(&cluster, &[get("a")])), [200], "equal siblings are one value");
    assert_eq!(applied(), 3);
}

/// Items that have not begun when the time is over have certainly no effect.
#[test]
fn the_time_is_for_the_whole_batch() {
    let items: Vec<Value> = (0..100).map(|index| put(&format!("k{index}"), "v")).collect();
    let (reply, cluster) = undisturbed(|| {
        let cluster = Cluster::start(3);
        cluster.set_all(&Mode::Waits);
        (send(&cluster, "/v1/batch?timeout_ms=500", &[], &items), cluster)
    });
    let answers = lines(&reply);
    assert_eq!(answers.len(), 100);
    assert!(
        answers.iter().all(|line| line["status"] == 504 && line["code"] == "deadline_exceeded")
    );
    let unknown = answers.iter().filter(|line| line["outcome"] == "unknown").count();
    assert_eq!(unknown, 32, "as many as run at once");
    assert!(answers[32..].iter().all(|line| line["outcome"] == "not_applied"));
    assert!(
        cluster
            .metric("atoll_router_refusals_total{code=\"deadline_exceeded\",outcome=\"unknown\"}")
            > 31.0
    );
}

/// A node that refuses is as bad for an item as for a single request: another one is asked.
#[test]
fn items_are_retried_and_refused_like_single_requests() {
    let cluster = Cluster::start(3);
    cluster.nodes[0].set(Mode::Refuse(ErrorCode::Overloaded, Outcome::NotApplied));
    let items: Vec<Value> = (0..20).map(|index| put(&format!("k{index}"), "v")).collect();
    assert!(statuses(&batch(&cluster, &items)).iter().all(|status| *status == 204));
    cluster.set_all(&Mode::Refuse(ErrorCode::QuorumUnavailable, Outcome::Unknown));
    let answer = batch(&cluster, &[put("k", "v")]).remove(0);
    let single = cluster.put("/v1/kv/b/l", &[], b"v").json();
    for field in ["status", "code", "outcome", "retryable", "required", "got"] {
        assert_eq!(answer[field], single[field], "{field}");
    }
    assert_eq!((answer["got"].as_u64(), answer.get("replicas")), (Some(1), None));
}

#[test]
fn items_count_as_requests_for_objects() {
    let cluster = Cluster::start(3);
    wait::until(|| cluster.get("/v1/stats").json()["window_s"] != 0);
    batch(&cluster, &[put("a", "1"), get("b"), get("c")]);
    assert_eq!(cluster.metric("atoll_router_forwards_total") as u64, 3);
    assert_eq!(cluster.metric("atoll_router_batch_items_sum") as u64, 3);
    assert_eq!(cluster.metric("atoll_router_body_bytes_in_flight") as u64, 0);
    let missing = "atoll_router_refusals_total{code=\"not_found\",outcome=\"not_applied\"}";
    assert_eq!(cluster.metric(missing) as u64, 2);
    let requests = || -> Vec<u64> {
        let stats = cluster.get("/v1/stats").json();
        let all = stats["operations"].as_array().unwrap().iter();
        all.map(|one| one["requests"].as_u64().unwrap()).collect()
    };
    wait::until(|| requests() == [2, 1, 0]);
}

/// A long answer is sent in pieces. While the client does not read it, no further item begins.
#[test]
#[ignore = "slow: `just test-full`"]
fn a_long_answer_waits_for_its_client() {
    const ITEMS: usize = 150;
    let cluster = Cluster::start(3);
    assert_eq!(cluster.put("/v1/kv/b/0", &[], &vec![b'v'; 512 * 1024]).status, 204);
    {
        // All keys share the memory of one value.
        let mut records = cluster.shared.records.lock().unwrap();
        let record = records.values().next().unwrap().clone();
        for index in 0..ITEMS {
            let key = index.to_string().into();
            records.insert(ObjectKey::new("b".parse().unwrap(), key).unwrap(), record.clone());
        }
    }
    let begun = || cluster.metric("atoll_router_forwards_total") as usize - 1;
    let body: String = (0..ITEMS).map(|index| format!("{}\n", get(&index.to_string()))).collect();
    let mut stream = TcpStream::connect(cluster.router).unwrap();
    let head = [("connection", "close")];
    stream
        .write_all(&message("POST", "/v1/batch?timeout_ms=60000", &head, body.as_bytes()))
        .unwrap();
    let mut seen = 0;
    let deadline = wait::Deadline::start();
    loop {
        deadline.check();
        std::thread::sleep(Duration::from_millis(300));
        let now = begun();
        if now == seen && now > 0 {
            break;
        }
        seen = now;
    }
    assert!(seen < ITEMS, "{seen} items were done for a client that does not read");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let text = String::from_utf8(answer).unwrap();
    assert!(text.to_ascii_lowercase().contains("transfer-encoding: chunked"));
    assert_eq!(text.matches("{\"status\":200,").count(), ITEMS);
    assert_eq!(begun(), ITEMS);
}

/// A client that goes away takes its batch with it.
#[test]
fn a_batch_ends_with_its_connection() {
    let cluster = Cluster::start(3);
    cluster.set_all(&Mode::Waits);
    let body: String = (0..100).map(|index| format!("{}\n", get(&index.to_string()))).collect();
    let mut stream = TcpStream::connect(cluster.router).unwrap();
    stream.write_all(&message("POST", "/v1/batch?timeout_ms=60000", &[], body.as_bytes())).unwrap();
    let running = "atoll_admission_in_flight{pool=\"objects\"}";
    wait::until(|| cluster.coordinated() >= 32 && cluster.metric(running) >= 32.0);
    assert_eq!(cluster.metric(running) as u64, 32, "each running item counts");
    drop(stream);
    wait::until(|| cluster.metric(running) <= 0.0);
    cluster.set_all(&Mode::Work);
    std::thread::sleep(Duration::from_millis(100));
    let hedged = cluster.metric("atoll_router_hedges_total") as usize;
    assert!(cluster.coordinated() <= 32 + hedged, "further items have begun");
}

//! Batches that are refused as a whole. The detail names the line, and nothing happens.

use serde_json::{Value, json};

use super::{get, put, send};
use crate::support::{Cluster, Reply, request};

const BATCH: &str = "/v1/batch";

/// A good first line, after which a bad one would be noticed too late if lines were done at once.
const GOOD: &str = r#"{"op":"put","bucket":"b","key":"good","value":"v"}"#;

fn post(cluster: &Cluster, headers: &[(&str, &str)], body: &[u8]) -> Reply {
    request(cluster.router, "POST", BATCH, headers, body)
}

#[track_caller]
fn check(reply: &Reply, status: u16, code: &str, part: &str) {
    let problem = reply.json();
    let detail = problem["detail"].as_str().unwrap();
    assert_eq!((reply.status, problem["code"].as_str()), (status, Some(code)), "{detail}");
    assert_eq!(problem["outcome"], "not_applied");
    assert!(detail.contains(part), "'{detail}' lacks '{part}'");
}

/// The second line of a batch, the expected code, and a part of the detail.
const LINES: [(&str, &str, &str); 35] = [
    ("", "bad_request", "it is blank"),
    (" \r", "bad_request", "it is blank"),
    ("{", "bad_json", "does not end in this line"),
    ("nonsense", "bad_json", "expected ident"),
    (r#"{"op":"get","bucket":"b","key":"k"}{}"#, "bad_json", "--data-binary"),
    (r#"["get","b","k"]"#, "bad_request", "not an array"),
    ("7", "bad_request", "expected struct"),
    ("null", "bad_request", "expected struct"),
    ("{}", "bad_request", "missing field `op`"),
    (r#"{"op":"get","bucket":"b"}"#, "bad_request", "missing field `key`"),
    (r#"{"op":"head","bucket":"b","key":"k"}"#, "bad_request", "unknown variant `head`"),
    (r#"{"op":"get","bucket":"b","key":"k","r":1}"#, "bad_request", "unknown field `r`"),
    (r#"{"op":"get","op":"get","bucket":"b","key":"k"}"#, "bad_json", "repeated key 'op'"),
    (r#"{"op":"get","bucket":"b","key":7}"#, "bad_request", "expected a string"),
    (
        r#"{"op":"get","bucket":"b","key":"k","value":"v"}"#,
        "bad_request",
        "'value' is only allowed",
    ),
    (r#"{"op":"delete","bucket":"b","key":"k","ttl_s":1}"#, "bad_request", "'ttl_s' is only"),
    (
        r#"{"op":"get","bucket":"b","key":"k","content_type":"a/b"}"#,
        "bad_request",
        "'content_type'",
    ),
    (r#"{"op":"get","bucket":"UP","key":"k"}"#, "bad_bucket", "a bucket is"),
    (r#"{"op":"get","bucket":"b","key":""}"#, "empty_key", "at least one byte"),
    (r#"{"op":"get","bucket":"b","key":"100%"}"#, "bad_percent_encoding", "%25"),
    (r#"{"op":"get","bucket":"b","key":"k","context":"?"}"#, "bad_context", "base64url"),
    (r#"{"op":"get","bucket":"b","key":"k","context":"\n"}"#, "bad_header", "'context'"),
    (r#"{"op":"put","bucket":"b","key":"k"}"#, "bad_request", "needs 'value'"),
    (
        r#"{"op":"put","bucket":"b","key":"k","value":"","value_base64":""}"#,
        "bad_request",
        "not both",
    ),
    (r#"{"op":"put","bucket":"b","key":"k","value_base64":"?"}"#, "bad_request", "'value_base64'"),
    (r#"{"op":"put","bucket":"b","key":"k","value":{"a":1}}"#, "bad_request", "as a string"),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","ttl_s":0}"#, "bad_request", "'ttl_s'"),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","ttl_s":-1}"#, "bad_request", "'ttl_s'"),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","content_type":"x"}"#, "bad_header", "Type'"),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","expires_at":"x"}"#, "bad_header", "Expires"),
    (
        r#"{"op":"put","bucket":"b","key":"k","value":"","meta":{"a b":""}}"#,
        "bad_header",
        "no name",
    ),
    (
        r#"{"op":"put","bucket":"b","key":"k","value":"","meta":{"a":"","A":""}}"#,
        "bad_header",
        "'A'",
    ),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","meta":{"a":1}}"#, "bad_request", "a string"),
    (r#"{"op":"put","bucket":"b","key":"k","value":"","meta":["a"]}"#, "bad_request", "an object"),
    (r#"{"op":"get","bucket":"b","key":"%67ood"}"#, "bad_request", "first used on line 1"),
];

#[test]
fn a_wrong_line_refuses_the_batch_before_anything_is_done() {
    let cluster = Cluster::start(1);
    for (line, code, part) in LINES {
        let reply = post(&cluster, &[], format!("{GOOD}\n{line}\n{GOOD}\n").as_bytes());
        check(&reply, 400, code, part);
        check(&reply, 400, code, "line 2: ");
    }
    let reserved = r#"{"op":"get","bucket":"_system","key":"k"}"#;
    check(&post(&cluster, &[], reserved.as_bytes()), 403, "reserved_bucket", "line 1: ");
    let long = put("k", &"v".repeat(1024 * 1024 + 1)).to_string();
    check(&post(&cluster, &[], long.as_bytes()), 413, "payload_too_large", "line 1: ");
    assert_eq!(cluster.coordinated(), 0);
}

#[test]
fn an_empty_batch_succeeds_without_results() {
    let cluster = Cluster::start(1);
    for body in ["", "\n", "\r\n"] {
        let reply = post(&cluster, &[], body.as_bytes());
        assert_eq!((reply.status, reply.text()), (200, ""), "{body:?}");
    }
}

#[test]
fn bodies_that_are_no_lines_are_refused() {
    let cluster = Cluster::start(1);
    for (body, code, part) in [
        (&b"\n{}"[..], "bad_request", "line 1: it is blank"),
        (b"\xff", "bad_json", "line 1: "),
        (b"{\n  \"op\": \"get\"\n}\n", "bad_json", "line 1: the JSON object does not end"),
    ] {
        check(&post(&cluster, &[], body), 400, code, part);
    }
    let many: Vec<Value> = (0..1001).map(|index| get(&index.to_string())).collect();
    check(&send(&cluster, BATCH, &[], &many), 400, "bad_request", "at most 1000 lines");
    let announced = post(&cluster, &[("content-length", "16777217")], b"");
    check(&announced, 413, "payload_too_large", "more than 16777216 bytes");
    assert_eq!(cluster.coordinated(), 0);
    assert_eq!(cluster.metric("atoll_router_body_bytes_in_flight") as u64, 0);
}

#[test]
fn line_ends_of_all_kinds_are_taken() {
    let cluster = Cluster::start(1);
    let (a, b) = (get("a"), get("b"));
    for body in [
        format!("{a}\n{b}\n"),
        format!("{a}\n{b}"),
        format!("{a}\r\n{b}\r\n"),
        format!(" {a} \n{b}"),
        format!("\u{feff}{a}\r\n\u{feff}{b}\r\n \r\n\n"),
    ] {
        let reply = post(&cluster, &[], body.as_bytes());
        assert_eq!(reply.text().lines().count(), 2, "{body:?}: {reply:?}");
    }
    let largest: Vec<Value> = (0..1000).map(|index| get(&index.to_string())).collect();
    assert_eq!(send(&cluster, BATCH, &[], &largest).text().lines().count(), 1000);
}

#[test]
fn batch_validates_headers() {
    let cluster = Cluster::start(1);
    let body = format!("{}\n", get("k"));
    for kind in [
        "application/x-ndjson",
        "application/x-www-form-urlencoded",
        "Application/JSON; charset=utf-8",
        "text/plain;charset=UTF-8",
    ] {
        assert_eq!(
            post(&cluster, &[("content-type", kind)], body.as_bytes()).status,
            200,
            "{kind}"
        );
    }
    for accept in ["*/*", "application/x-ndjson", "application/json, text/plain, */*"] {
        assert_eq!(post(&cluster, &[("accept", accept)], body.as_bytes()).status, 200, "{accept}");
    }
    let done = cluster.coordinated();
    let digest = "sha-256=:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=:";
    for (header, status, code, part) in [
        (
            ("content-type", "multipart/form-data; boundary=x"),
            415,
            "unsupported_media_type",
            "x-ndjson",
        ),
        (("content-type", "image/png"), 415, "unsupported_media_type", "'image/png'"),
        (("accept", "text/html"), 406, "not_acceptable", "application/x-ndjson"),
        (("content-digest", digest), 400, "digest_mismatch", "content-digest"),
        (("if-match", "\"a\""), 400, "bad_header", "'if-match': is for a single object"),
        (("x-atoll-context", "AA"), 400, "bad_header", "'x-atoll-context'"),
        (("x-atoll-meta-a", "b"), 400, "bad_header", "'x-atoll-meta-a'"),
        (("x-atoll-timeout-ms", "0"), 400, "bad_header", "Timeout"),
        (("idempotency-key", ""), 400, "bad_header", "Idempotency-Key"),
    ] {
        check(&post(&cluster, &[header], body.as_bytes()), status, code, part);
    }
    for (query, code, part) in [
        ("pw=1", "unknown_parameter", "'pw'"),
        ("ttl_s=1", "unknown_parameter", "'ttl_s'"),
        ("r=1&r=1", "duplicate_parameter", "'r'"),
        ("timeout_ms=0", "bad_parameter", "'timeout_ms'"),
        ("r=4", "bad_parameter", "line 1: parameter 'r'"),
    ] {
        let reply = send(&cluster, &format!("{BATCH}?{query}"), &[], &[get("k")]);
        check(&reply, 400, code, part);
    }
    let reply = send(
        &cluster,
        &format!("{BATCH}?w=half"),
        &[],
        &[json!({"op":"delete","bucket":"b","key":"k"})],
    );
    check(&reply, 400, "bad_parameter", "line 1: parameter 'w'");
    assert_eq!(cluster.coordinated(), done);
    for method in ["GET", "PUT"] {
        assert_eq!(request(cluster.router, method, BATCH, &[], b"").status, 405);
    }
}

#[test]
fn any_amount_of_metadata_is_refused_alike() {
    let cluster = Cluster::start(3);
    for count in [33, 40_000] {
        let mut line = put("k", "v");
        line["meta"] = (0..count).map(|index| (format!("m{index}"), "v")).collect();
        let refused = send(&cluster, "/v1/batch?timeout_ms=30000", &[], &[line]);
        check(&refused, 431, "header_too_large", "line 1: user metadata is at most 32");
    }
}

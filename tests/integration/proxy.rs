//! Outcomes behind a proxy that retries. `tests/deploy/test_proxies.py` runs real proxies.

use tests::harness::{Service, eventually};

use crate::scene::scene;

#[test]
fn only_failed_writes_are_in_doubt_behind_a_retrying_proxy() {
    let cluster = scene(1);
    cluster.kill(1, Service::Storage);
    for (method, path, body, expected) in [
        ("PUT", "kv/b/k", "v", "unknown"),
        ("DELETE", "kv/b/k", "", "unknown"),
        ("POST", "batch", r#"{"op":"put","bucket":"b","key":"k","value":"v"}"#, "unknown"),
        ("POST", "batch", r#"{"op":"get","bucket":"b","key":"k"}"#, "not_applied"),
        ("GET", "kv/b/k", "", "not_applied"),
        ("PUT", "kv/b/k?w=none", "v", "not_applied"),
    ] {
        let url = format!("{}/v1/{path}", cluster.router(1));
        let reports = |retries, outcome| {
            let headers = [("x-atoll-proxy-retries", retries)];
            let response = cluster.http.call(method, &url, &headers, body.as_bytes());
            response.text().contains(&format!(r#""outcome":"{outcome}""#))
        };
        eventually("a single attempt is rejected", || reports("false", "not_applied"));
        assert!(reports("true", expected), "{method} {path} {body}");
    }
}

#[test]
fn refusal_that_depends_on_the_object_is_in_doubt_behind_a_retrying_proxy() {
    let cluster = scene(1);
    for (method, query, condition, status) in
        [("PUT", "", "if-match", 412), ("PATCH", "?ttl_s=60", "if-none-match", 404)]
    {
        for (retries, outcome) in [("false", "not_applied"), ("true", "unknown")] {
            let headers = [("x-atoll-proxy-retries", retries), (condition, "*")];
            let url = cluster.object(1, &format!("b/absent{query}"));
            let response = cluster.http.call(method, &url, &headers, b"");
            assert_eq!((response.status, &response.json()["outcome"]), (status, &outcome.into()));
        }
    }
}

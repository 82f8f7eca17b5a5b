//! Listings of keys: pages, streams, nodes in trouble, and nodes that disagree.

use dynamo_core::key::ObjectKey;
use dynamo_core::params::Quorum;
use dynamo_core::versions::record::{Content, Record, Sibling};
use service_kit::http::error::{ErrorCode, Outcome};

use crate::support::{Cluster, Mode, Reply, SLOW_KEY, request, undisturbed};

fn put(cluster: &Cluster, keys: &[&str]) {
    for key in keys {
        assert_eq!(cluster.put(&format!("/v1/kv/{key}"), &[], b"v").status, 204, "{key}");
    }
}

/// Deletes a key with the context of a read. Nothing else is left of it then.
fn delete(cluster: &Cluster, path: &str) {
    let context = cluster.get(path).header("x-atoll-context").unwrap().to_owned();
    let deleted = cluster.ask("DELETE", path, &[("x-atoll-context", &context)]);
    assert_eq!(deleted.status, 204, "{path}");
}

fn keys(reply: &Reply) -> Vec<String> {
    assert_eq!(reply.status, 200, "{}", reply.text());
    let page = reply.json();
    page["keys"].as_array().unwrap().iter().map(|key| key.as_str().unwrap().to_owned()).collect()
}

/// All pages of a listing: their keys, and their number.
fn walk(cluster: &Cluster, path: &str) -> (Vec<String>, usize) {
    let (mut all, mut cursor) = (Vec::new(), String::new());
    for pages in 1..1_000 {
        let reply = cluster.get(&format!("{path}cursor={cursor}"));
        all.extend(keys(&reply));
        match reply.json()["cursor"].as_str() {
            Some(next) => cursor = next.to_owned(),
            None => return (all, pages),
        }
    }
    panic!("the listing never ends");
}

#[test]
fn pages_are_as_documented() {
    let cluster = Cluster::start(3);
    put(&cluster, &["photos/2026/11/cat.jpg", "photos/2026/11/dog.jpg", "other/2026/fox"]);
    let reply = cluster.get("/v1/kv/photos?prefix=2026/&limit=1");
    let page = r#"{"bucket":"photos","keys":["2026/11/cat.jpg"],"cursor":"ATIwMjYvMTEvY2F0LmpwZw","complete":false}"#;
    assert_eq!((reply.status, reply.text().trim_end()), (200, page));
    assert_eq!(reply.header("content-type"), Some("application/json"));
    assert_eq!(reply.header("cache-control"), Some("no-store"));
    let last = cluster.get("/v1/kv/photos?cursor=ATIwMjYvMTEvY2F0LmpwZw");
    let page = r#"{"bucket":"photos","keys":["2026/11/dog.jpg"],"complete":true}"#;
    assert_eq!(last.text().trim_end(), page);
    let head = request(cluster.router, "HEAD", "/v1/kv/photos", &[], b"");
    assert_eq!((head.status, head.body.len()), (200, 0));
    assert_eq!(keys(&cluster.get("/v1/kv/empty")), [""; 0]);
}

#[test]
fn ranges_are_those_of_bytes() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a", "b/a/b", "b/a%00", "b/b", "b/b%ff", "b/c", "b/%e2%82%ac", "b/%ff"]);
    let rows: [(&str, &[&str]); 8] = [
        ("", &["a", "a%00", "a/b", "b", "b%FF", "c", "%E2%82%AC", "%FF"]),
        ("prefix=a", &["a", "a%00", "a/b"]),
        ("prefix=a/", &["a/b"]),
        ("prefix=%ff", &["%FF"]),
        ("start=b", &["b", "b%FF", "c", "%E2%82%AC", "%FF"]),
        ("end=b", &["a", "a%00", "a/b"]),
        ("start=a%00&end=b%00", &["a%00", "a/b", "b"]),
        ("prefix=b&start=c", &[]),
    ];
    for (query, expected) in rows {
        for limit in [1, 2, 1_000] {
            let (found, _) =
                walk(&cluster, &format!("/v1/kv/b?{query}&limit={limit}&").replace("?&", "?"));
            assert_eq!(found, expected, "{query} limit {limit}");
        }
    }
    for key in keys(&cluster.get("/v1/kv/b")) {
        assert_eq!(cluster.get(&format!("/v1/kv/b/{key}")).status, 200, "{key} is as in a path");
    }
}

#[test]
fn deleted_keys_are_left_out_however_many_they_are() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/000", "b/249"]);
    delete(&cluster, "/v1/kv/b/000");
    let object = |number: u32| ObjectKey::parse("b", &format!("{number:03}")).unwrap();
    let deleted = cluster.shared.records.lock().unwrap()[&object(0)].clone();
    let copies = (1..249).map(|number| (object(number), deleted.clone()));
    cluster.shared.records.lock().unwrap().extend(copies);
    let (found, pages) = walk(&cluster, "/v1/kv/b?");
    assert_eq!(found, ["249"]);
    assert!(pages > 1, "a node looks at some names only, and the first page is empty");
}

#[test]
fn lines_have_every_page() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a", "b/b%22", "b/c/d"]);
    let lines = [("accept", "application/x-ndjson")];
    for query in ["", "?limit=1"] {
        let reply = request(cluster.router, "GET", &format!("/v1/kv/b{query}"), &lines, b"");
        assert_eq!(reply.header("content-type"), Some("application/x-ndjson"));
        let expected = "{\"key\":\"a\"}\n{\"key\":\"b%22\"}\n{\"key\":\"c/d\"}\n{\"done\":true}\n";
        assert_eq!((reply.status, reply.text()), (200, expected));
    }
    let refused = request(cluster.router, "GET", "/v1/kv/b?limit=0", &lines, b"");
    assert_eq!(refused.json()["code"], "bad_parameter");
    let both = [("accept", "application/json, */*;q=0.5")];
    assert_eq!(keys(&request(cluster.router, "GET", "/v1/kv/b", &both, b"")).len(), 3);
}

#[test]
fn one_host_in_trouble_delays_nothing() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a"]);
    let refusal = |code| Mode::Refuse(code, Outcome::NotApplied);
    let troubles = [
        Mode::Frozen,
        Mode::Garbage,
        refusal(ErrorCode::UnknownRoute),
        refusal(ErrorCode::NotReady),
    ];
    for trouble in troubles {
        cluster.nodes[1].set(trouble.clone());
        let began = std::time::Instant::now();
        assert_eq!(keys(&cluster.get("/v1/kv/b?timeout_ms=60000")), ["a"], "{trouble:?}");
        assert!(began.elapsed().as_secs() < 30, "it has waited for {trouble:?} until the deadline");
    }
}

#[test]
fn too_few_replicas_are_never_a_shorter_list() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a"]);
    let rows = [
        (ErrorCode::Internal, 503, "absence_unconfirmed"),
        (ErrorCode::Overloaded, 429, "overloaded"),
        (ErrorCode::NotReady, 503, "not_ready"),
    ];
    for (refusal, status, code) in rows {
        for node in &cluster.nodes[1..] {
            node.set(Mode::Refuse(refusal, Outcome::NotApplied));
        }
        let refused = cluster.get("/v1/kv/b");
        assert_eq!((refused.status, refused.json()["code"].as_str()), (status, Some(code)));
        assert_eq!(refused.json()["required"], 2);
        assert!(refused.json()["got"].as_u64() < Some(2));
        assert_eq!(refused.json()["outcome"], "not_applied");
        assert_eq!(keys(&cluster.get("/v1/kv/b?r=1")), ["a"], "{code}");
        let partial = cluster.get("/v1/kv/b?notfound_ok");
        assert_eq!(
            (keys(&partial), &partial.json()["complete"]),
            (vec!["a".into()], &false.into())
        );
    }
    let lines = [("accept", "application/x-ndjson")];
    let partial = request(cluster.router, "GET", "/v1/kv/b?notfound_ok", &lines, b"");
    assert!(partial.text().ends_with("{\"done\":true,\"complete\":false}\n"), "{}", partial.text());
    cluster.nodes[1].set(Mode::Frozen);
    let late = undisturbed(|| cluster.get("/v1/kv/b?timeout_ms=400"));
    assert_eq!((late.status, late.json()["required"].as_u64()), (503, Some(2)));
    assert_eq!(late.json()["code"], "not_ready");
}

/// A key that one replica has and another has deleted is read. The read decides.
#[test]
fn doubtful_keys_are_read() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/deleted", "b/living", "b/sure"]);
    let object = |key| ObjectKey::parse("b", key).unwrap();
    let stored = |key| cluster.shared.records.lock().unwrap()[&object(key)].clone();
    let dead = |record: &Record| {
        let siblings = record.siblings().cloned();
        let dead = siblings.map(|sibling| Sibling { content: Content::Tombstone, ..sibling });
        Record::new(record.clock().clone(), dead)
    };
    // One replica has not heard that the first key is deleted, and one that the second lives again.
    let (old, new) = (stored("deleted"), stored("living"));
    delete(&cluster, "/v1/kv/b/deleted");
    for node in &cluster.nodes[..2] {
        node.keep(&object("deleted"), &old);
    }
    cluster.nodes[2].keep(&object("living"), &dead(&new));
    for node in &cluster.nodes {
        // Any two nodes decide, and one of the others is away.
        node.set(Mode::Frozen);
        assert_eq!(keys(&cluster.get("/v1/kv/b?r=2")).last().unwrap(), "sure");
        node.set(Mode::Work);
    }
    assert_eq!(keys(&cluster.survey("/v1/kv/b?r=3")), ["living", "sure"]);
    assert!(cluster.metric("atoll_list_conflicts_total") >= 2.0);
    // If a read fails, the page ends before its key.
    assert_eq!(keys(&cluster.survey("/v1/kv/b?r=3&prefix=sure")), ["sure"]);
}

#[test]
fn no_fallback_decides_about_a_doubtful_key() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/deleted"]);
    let object = ObjectKey::parse("b", "deleted").unwrap();
    let old = cluster.shared.records.lock().unwrap()[&object].clone();
    delete(&cluster, "/v1/kv/b/deleted");
    cluster.nodes[0].keep(&object, &old);
    for (query, pr) in [("r=3", Some(Quorum::from(3))), ("r=3&notfound_ok", None)] {
        assert_eq!(keys(&cluster.survey(&format!("/v1/kv/b?{query}"))), [""; 0]);
        assert_eq!(cluster.shared.gets.lock().unwrap().last().unwrap().pr, pr, "{query}");
    }
}

#[test]
fn a_plus_is_a_space_in_a_query_and_a_plus_in_a_path() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a%20b/1", "b/a+b/2"]);
    assert_eq!(keys(&cluster.get("/v1/kv/b?prefix=a+b")), ["a%20b/1"]);
    assert_eq!(keys(&cluster.get("/v1/kv/b?prefix=a%2Bb")), ["a%2Bb/2"]);
}

#[test]
fn details_are_missing_only_from_a_page_that_is_not_complete() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a", "b/b"]);
    // These nodes list keys, but cannot read them.
    cluster.set_all(&Mode::ListsOnly(ErrorCode::NotReady));
    assert_eq!(keys(&cluster.get("/v1/kv/b")), ["a", "b"]);
    assert!(cluster.get("/v1/kv/b?details").status >= 500);
    let partial = cluster.get("/v1/kv/b?details&notfound_ok");
    assert_eq!((keys(&partial).len(), &partial.json()["complete"]), (2, &false.into()));
}

#[test]
fn a_page_is_retryable_if_coordinators_refuse_its_quorum() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a"]);
    cluster.set_all(&Mode::ListsOnly(ErrorCode::BadParameter));
    for path in ["/v1/kv/b?details", "/v1/kv/b?values"] {
        let reply = cluster.get(path);
        assert_eq!((reply.status, reply.json()["code"].as_str()), (503, Some("not_ready")));
    }
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_page_with_details_ends_before_a_key_that_cannot_be_read() {
    let cluster = Cluster::start(3);
    put(&cluster, &["b/a", &format!("b/{SLOW_KEY}"), "b/z"]);
    let first = cluster.get("/v1/kv/b?details&timeout_ms=8000");
    assert_eq!(keys(&first), ["a"]);
    let page = first.json();
    assert_eq!(page["details"][0]["bytes"], 1);
    let rest = cluster.get(&format!("/v1/kv/b?cursor={}", page["cursor"].as_str().unwrap()));
    assert_eq!(keys(&rest), [SLOW_KEY, "z"]);
}

//! Permissions: every principal tries every route of the router's own table, and every effect that
//! depends on more than the route. A route that is missing in the table here fails the test.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use dynamo_core::id::{ClusterId, NodeId};
use dynamo_core::membership::links::{Link, RegionsVersion};
use dynamo_core::regions::messages::{
    CALLER_HEADER, CALLER_NODE_HEADER, Caller, LINK_HELLO_PATH, LINK_RECORDS_PATH,
};
use dynamo_core::time::WallMs;
use request_router::routes;
use request_router::routes::Need;
use service_kit::auth::api_key::{KeyDigest, mint};
use service_kit::auth::config::{AuthConfig, AuthMode};
use service_kit::auth::key_file::{KeyEntry, KeyFile, KeyVersion, Timestamp};
use service_kit::auth::scope::Scope;
use service_kit::disk::datadir::write_atomic;
use service_kit::rng::OsEntropy;
use test_support::wait;

use crate::support::{Cluster, Reply, request};

/// Scopes that suffice together for an effect; empty if any valid key does.
type Needed = &'static [Scope];

const READ: Needed = &[Scope::Read];
const WRITE: Needed = &[Scope::Write];
const ADMIN: Needed = &[Scope::Admin];
const REPLICATE: Needed = &[Scope::Replicate];

/// The scopes that each route needs. They are written by hand, so that a change of the router's
/// table is noticed.
const ROUTES: [(&str, &str, Needed); 79] = [
    ("GET", "/v1/kv/{bucket}/{*key}", READ),
    ("HEAD", "/v1/kv/{bucket}/{*key}", READ),
    ("PUT", "/v1/kv/{bucket}/{*key}", WRITE),
    ("POST", "/v1/kv/{bucket}/{*key}", &[Scope::Write]),
    ("PATCH", "/v1/kv/{bucket}/{*key}", &[Scope::Write]),
    ("DELETE", "/v1/kv/{bucket}/{*key}", &[Scope::Delete]),
    ("GET", "/v1/kv/{bucket}", &[Scope::List]),
    ("POST", "/v1/kv/{bucket}", WRITE),
    ("GET", "/v1/feeds/{bucket}", &[Scope::List, Scope::Read]),
    ("POST", "/v1/batch", &[]),
    ("GET", "/v1/buckets", &[]),
    ("GET", "/v1/buckets/{bucket}", &[]),
    ("PUT", "/v1/buckets/{bucket}", ADMIN),
    ("PATCH", "/v1/buckets/{bucket}", ADMIN),
    ("DELETE", "/v1/buckets/{bucket}", ADMIN),
    ("GET", "/v1/cluster", &[]),
    ("GET", "/v1/cluster/health", &[]),
    ("GET", "/v1/cluster/hosts", &[]),
    ("GET", "/v1/cluster/load", &[]),
    ("GET", "/v1/cluster/peers", &[]),
    ("GET", "/v1/cluster/safe-to-stop", &[]),
    ("POST", "/v1/cluster/stage", ADMIN),
    ("DELETE", "/v1/cluster/stage", ADMIN),
    ("GET", "/v1/cluster/plan", ADMIN),
    ("POST", "/v1/cluster/commit", ADMIN),
    ("GET", "/v1/cluster/upgrade", &[]),
    ("POST", "/v1/cluster/upgrade/finalize", ADMIN),
    ("GET", "/v1/ring", &[]),
    ("GET", "/v1/ring/preference", &[]),
    ("GET", "/v1/permissions", &[]),
    ("GET", "/v1/admin/top", ADMIN),
    ("GET", "/v1/api-keys", ADMIN),
    ("POST", "/v1/api-keys/{id}", ADMIN),
    ("DELETE", "/v1/api-keys/{id}", ADMIN),
    ("POST", "/v1/anti-entropy/pause", ADMIN),
    ("POST", "/v1/anti-entropy/resume", ADMIN),
    ("GET", "/v1/hints", ADMIN),
    ("POST", "/v1/hints/sync-point", ADMIN),
    ("GET", "/v1/hints/sync-point/{id}", ADMIN),
    ("GET", "/v1/transfers", ADMIN),
    ("POST", "/v1/transfers/accept-loss", ADMIN),
    ("GET", "/v1/anti-entropy", ADMIN),
    ("POST", "/v1/anti-entropy/repair", ADMIN),
    ("GET", "/v1/anti-entropy/repair/{id}", ADMIN),
    ("POST", "/v1/admin/partitions/{partition}/records", ADMIN),
    ("POST", "/v1/admin/partitions/{partition}/keys", ADMIN),
    ("POST", "/v1/admin/partitions/{partition}/digest", ADMIN),
    ("POST", "/v1/admin/merge", ADMIN),
    ("POST", "/v1/admin/backup/sums", ADMIN),
    ("POST", "/v1/admin/backup/keys", ADMIN),
    ("POST", "/v1/admin/backup/records", ADMIN),
    ("GET", "/v1/admin/backup/horizon", ADMIN),
    ("POST", "/v1/admin/backup/report", ADMIN),
    ("POST", "/v1/admin/backup/rollback/{bucket}", ADMIN),
    ("GET", "/v1/admin/compaction", ADMIN),
    ("POST", "/v1/admin/compaction", ADMIN),
    ("GET", "/v1/admin/log-level", ADMIN),
    ("PUT", "/v1/admin/log-level", ADMIN),
    ("GET", "/v1/regions", &[]),
    ("DELETE", "/v1/regions/{name}", ADMIN),
    ("PUT", "/v1/buckets/{bucket}/regions", ADMIN),
    ("POST", "/v1/regions/{name}", ADMIN),
    ("GET", "/v1/region", ADMIN),
    ("PUT", "/v1/region/bucket-defaults", ADMIN),
    ("POST", "/v1/link/profile", REPLICATE),
    ("POST", "/v1/link/config", REPLICATE),
    ("POST", "/v1/link/buckets", REPLICATE),
    ("POST", "/v1/link/hello", REPLICATE),
    ("POST", "/v1/link/digests", REPLICATE),
    ("POST", "/v1/link/keys", REPLICATE),
    ("POST", "/v1/link/records", REPLICATE),
    ("POST", "/v1/link/check", REPLICATE),
    ("POST", "/v1/link/reap", REPLICATE),
    ("POST", "/v1/link/restored", REPLICATE),
    ("POST", "/v1/link/sync", REPLICATE),
    ("GET", "/v1/regions/{name}/sync", &[]),
    ("POST", "/v1/regions/{name}/sync", ADMIN),
    ("GET", "/v1/stats", &[]),
    ("GET", "/openapi.json", &[]),
];

/// An effect that depends on more than its route: method, target, headers, and the needed scopes.
type Effect = (&'static str, &'static str, &'static [(&'static str, &'static str)], Needed);

const EFFECTS: [Effect; 13] = [
    ("PUT", "/v1/kv/b/k?return_body", &[], &[Scope::Write, Scope::Read]),
    ("PUT", "/v1/kv/b/k?return_body=false", &[], WRITE),
    ("PUT", "/v1/kv/b/k", &[("if-none-match", "*")], &[Scope::Write, Scope::Read]),
    ("PUT", "/v1/kv/b/k", &[("if-match", "\"x\"")], &[Scope::Write, Scope::Read]),
    ("DELETE", "/v1/kv/b/k", &[("if-match", "\"x\"")], &[Scope::Delete, Scope::Read]),
    ("POST", "/v1/kv/b", &[("if-none-match", "*")], &[Scope::Write, Scope::Read]),
    ("GET", "/v1/kv/b/k?explain", &[], &[Scope::Read, Scope::Admin]),
    ("GET", "/v1/kv/b?details", &[], &[Scope::List, Scope::Read]),
    ("GET", "/v1/kv/b?values", &[], &[Scope::List, Scope::Read]),
    ("GET", "/v1/kv/b/k?watch", &[], READ),
    ("GET", "/v1/ring/preference?bucket=b&key=k", &[], READ),
    ("HEAD", "/v1/cluster/plan", &[], ADMIN),
    ("GET", "/v1/kv/%62/k", &[], READ),
];

/// A key with these scopes in these buckets.
pub(crate) struct Who {
    name: &'static str,
    scopes: Vec<Scope>,
    buckets: &'static str,
    pub(crate) text: String,
}

impl Who {
    pub(crate) fn new(name: &'static str, scopes: &[Scope], buckets: &'static str) -> Self {
        let text = mint(&name.parse().unwrap(), &mut OsEntropy);
        Self { name, scopes: scopes.to_vec(), buckets, text }
    }

    pub(crate) fn entry(&self) -> KeyEntry {
        KeyEntry {
            id: self.name.parse().unwrap(),
            scopes: self.scopes.clone(),
            buckets: vec![self.buckets.parse().unwrap()],
            requests_per_s: None,
            requests_at_once: None,
            versions: vec![version(1, &self.text, None, None)],
        }
    }

    /// True if the key has the needed scopes. Its buckets do not limit an administrator.
    fn has(&self, needed: Needed) -> bool {
        let here = |scope: &Scope| *scope == Scope::Admin || self.buckets != "elsewhere";
        needed.iter().all(|scope| self.scopes.contains(scope) && here(scope))
    }
}

fn version(number: u32, text: &str, expires: Option<u64>, revoked: Option<u64>) -> KeyVersion {
    let at = |ms| Timestamp(WallMs(ms));
    KeyVersion {
        version: number,
        sha256: KeyDigest::of(text),
        created_at: at(0),
        expires_at: expires.map(at),
        revoked_at: revoked.map(at),
    }
}

fn everybody() -> Vec<Who> {
    vec![
        Who::new("reader", &[Scope::Read], "*"),
        Who::new("writer", &[Scope::Write], "b*"),
        Who::new("deleter", &[Scope::Delete], "*"),
        Who::new("lister", &[Scope::List], "*"),
        Who::new("editor", &[Scope::Read, Scope::Write, Scope::Delete], "?"),
        Who::new(
            "elsewhere",
            &[Scope::Read, Scope::Write, Scope::Delete, Scope::List],
            "elsewhere",
        ),
        Who::new("admin", &[Scope::Admin], "*"),
        Who::new("root", &Scope::ALL, "*"),
        Who::new("region", &[Scope::Replicate], "*"),
    ]
}

pub(crate) fn save(path: &Path, keys: Vec<KeyEntry>) {
    write_atomic(path, &KeyFile { format: 1, keys }.to_json().unwrap()).unwrap();
}

fn guarded(keys: Vec<KeyEntry>) -> (Cluster, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("keys.json");
    save(&path, keys);
    let auth = AuthConfig { mode: Some(AuthMode::Keys), keys_file: Some(path) };
    (Cluster::start_with(3, |config| config.auth = auth), dir)
}

pub(crate) fn ask(
    cluster: &Cluster,
    key: &str,
    method: &str,
    target: &str,
    more: &[(&str, &str)],
) -> Reply {
    let authorization = format!("Bearer {key}");
    let mut headers = vec![("authorization", authorization.as_str())];
    headers.extend_from_slice(more);
    request(cluster.router, method, target, &headers, b"")
}

/// A pattern with values for its placeholders.
fn target(pattern: &str) -> String {
    let places =
        [("{bucket}", "b"), ("{*key}", "k"), ("{partition}", "0"), ("{id}", "1"), ("{name}", "us")];
    places.iter().fold(pattern.to_owned(), |target, (place, value)| target.replace(place, value))
}

fn needs() -> BTreeMap<(String, String), Needed> {
    let all = ROUTES.iter();
    all.map(|(method, pattern, needed)| (((*pattern).into(), (*method).into()), *needed)).collect()
}

#[test]
fn every_route_has_its_entry_here() {
    let served: Vec<(String, String)> = routes::table()
        .into_iter()
        .flat_map(|route| {
            let pattern = route.pattern;
            // Pages need no key, and have a test of their own.
            let guarded = route.methods.into_iter().filter(|(_, need)| *need != Need::Nothing);
            guarded.map(move |(method, _)| (pattern.into(), method.into()))
        })
        .collect();
    let needs = needs();
    for route in &served {
        assert!(needs.contains_key(route), "{route:?} has no entry");
    }
    assert_eq!(served.len(), needs.len(), "an entry has no route");
}

#[test]
fn forgotten_regions_and_removed_nodes_learn_why_they_are_refused() {
    let root = Who::new("root", &Scope::ALL, "*");
    let (cluster, _dir) = guarded(vec![root.entry()]);
    let (mut ring, gone, live) = (cluster.agent.snapshot(), ClusterId(20), ClusterId(21));
    let link = |name: &str, cluster| Link {
        name: name.to_owned(),
        cluster,
        forgotten: cluster == gone,
        made_finalized: false,
        force_removed: [NodeId(7)].into(),
    };
    ring.links = vec![link("ap", gone), link("us", live)];
    ring.regions = RegionsVersion::of(ring.cluster_version);
    ring.version.number += 1;
    cluster.agent.publish(&ring);
    let status = |path, from, to| {
        let caller = Caller { from, to, mesh: 0 }.to_string();
        ask(&cluster, "erased", "POST", path, &[(CALLER_HEADER, &caller)]).status
    };
    // The ring must arrive first: failed attempts are rate-limited.
    wait::until(|| ask(&cluster, &root.text, "GET", "/v1/ring", &[]).text().contains("forgotten"));
    let caller = Caller { from: live, to: ring.cluster, mesh: 0 }.to_string();
    let nodes = [
        (NodeId(7).to_string(), "gone"),
        (NodeId(8).to_string(), "bad_frame"),
        ("host-7".to_owned(), "bad_header"),
    ];
    for (node, code) in nodes {
        let headers = [(CALLER_HEADER, caller.as_str()), (CALLER_NODE_HEADER, &node)];
        assert_eq!(
            ask(&cluster, &root.text, "POST", LINK_RECORDS_PATH, &headers).json()["code"],
            code
        );
    }
    assert_eq!(status(LINK_HELLO_PATH, gone, ring.cluster), 409);
    assert_eq!(status(LINK_HELLO_PATH, gone, live), 401);
    assert_eq!(status(LINK_HELLO_PATH, live, ring.cluster), 401);
    assert_eq!(status(LINK_HELLO_PATH, ClusterId(22), ring.cluster), 401);
    assert_eq!(status("/v1/batch", gone, ring.cluster), 401);
}

#[test]
fn only_pages_of_the_console_need_no_key() {
    let (cluster, _dir) = guarded(vec![Who::new("root", &Scope::ALL, "*").entry()]);
    let needs_nothing: Vec<(&str, &str)> = routes::table()
        .into_iter()
        .flat_map(|route| route.methods.into_iter().map(move |method| (route.pattern, method)))
        .filter_map(|(pattern, (method, need))| {
            (need == Need::Nothing).then_some((method, pattern))
        })
        .collect();
    assert_eq!(
        needs_nothing,
        [
            ("POST", "/v1/sentinel/handover"),
            ("GET", "/"),
            ("GET", "/console"),
            ("GET", "/console/"),
            ("GET", "/console/{file}")
        ]
    );
    let browser = request(cluster.router, "GET", "/", &[("accept", "text/html,*/*;q=0.8")], b"");
    assert_eq!((browser.status, browser.header("location")), (307, Some("console/")));
    assert_eq!(request(cluster.router, "GET", "/", &[], b"").json()["code"], "unknown_route");
    for (path, status) in
        [("/console", 308), ("/console/", 200), ("/console/main.js", 200), ("/console/x", 404)]
    {
        assert_eq!(request(cluster.router, "GET", path, &[], b"").status, status, "{path}");
    }
    for (method, path) in [("POST", "/console/"), ("GET", "/console/a/b"), ("GET", "/nowhere")] {
        assert_eq!(request(cluster.router, method, path, &[], b"").status, 401, "{method} {path}");
    }
}

#[test]
fn a_key_may_do_only_what_its_scopes_allow() {
    let everybody = everybody();
    let (cluster, _dir) = guarded(everybody.iter().map(Who::entry).collect());
    let routes = needs().into_iter().map(|((pattern, method), needed)| {
        (method, target(&pattern), &[] as &[(&str, &str)], needed)
    });
    let effects = EFFECTS.iter().map(|(method, target, headers, needed)| {
        ((*method).to_owned(), (*target).to_owned(), *headers, *needed)
    });
    for (method, target, headers, needed) in routes.chain(effects) {
        for who in &everybody {
            let reply = ask(&cluster, &who.text, &method, &target, headers);
            let shown = format!("{} {method} {target} {headers:?}: {reply:?}", who.name);
            assert_ne!(reply.status, 401, "{shown}");
            let is_hidden = target == "/v1/buckets/b" && who.buckets == "elsewhere";
            assert_eq!(reply.status != 403, who.has(needed) && !is_hidden, "{shown}");
        }
    }
    for path in ["/livez", "/readyz", "/metrics"] {
        assert_eq!(ask(&cluster, &everybody[7].text, "GET", path, &[]).status, 404, "{path}");
        assert_eq!(request(cluster.health, "GET", path, &[], b"").status, 200, "{path}");
    }
}

/// Statuses of the lines that answer a batch of this key.
fn batch(cluster: &Cluster, who: &Who, lines: &[String]) -> Vec<u64> {
    let authorization = format!("Bearer {}", who.text);
    let headers = [("authorization", authorization.as_str())];
    let body = lines.join("\n");
    let reply = request(cluster.router, "POST", "/v1/batch", &headers, body.as_bytes());
    assert_eq!(reply.status, 200, "{reply:?}");
    let parsed = reply.text().lines().map(|line| serde_json::from_str(line).unwrap());
    parsed.map(|line: serde_json::Value| line["status"].as_u64().unwrap()).collect()
}

#[test]
fn each_item_of_a_batch_needs_its_own_scope() {
    let everybody = everybody();
    let (cluster, _dir) = guarded(everybody.iter().map(Who::entry).collect());
    let items: [(&str, Needed); 3] = [
        (r#"{"op":"put","bucket":"b","key":"put","value":"v"}"#, WRITE),
        (r#"{"op":"get","bucket":"b","key":"get"}"#, READ),
        (r#"{"op":"delete","bucket":"b","key":"delete"}"#, &[Scope::Delete]),
    ];
    let lines = items.map(|(line, _)| line.to_owned());
    for who in &everybody {
        let statuses = batch(&cluster, who, &lines);
        for ((line, needed), status) in items.iter().zip(&statuses) {
            assert_eq!(*status != 403, who.has(needed), "{} {line}: {status}", who.name);
        }
    }
    assert!(cluster.metric("atoll_auth_refused_total{reason=\"forbidden\"}") >= 10.0);
}

#[test]
fn a_batch_is_no_way_around_the_limits_of_a_key() {
    let (slow, narrow) = (Who::new("slow", &Scope::ALL, "*"), Who::new("narrow", &Scope::ALL, "*"));
    let mut entries = vec![slow.entry(), narrow.entry()];
    entries[0].requests_per_s = Some(10);
    entries[1].requests_at_once = Some(1);
    let (cluster, _dir) = guarded(entries);
    let get = |index| format!(r#"{{"op":"get","bucket":"b","key":"{index}"}}"#);
    let lines: Vec<String> = (0..50).map(get).collect();
    let began = Instant::now();
    let statuses = batch(&cluster, &slow, &lines);
    let refilled = began.elapsed().as_millis().div_ceil(100) as usize;
    assert_eq!(statuses[..10], [404; 10]);
    let refused = statuses.iter().filter(|status| **status == 429).count();
    assert!((40usize.saturating_sub(refilled)..=40).contains(&refused), "{statuses:?}");
    // One at once is enough for a batch: its items wait for each other.
    assert_eq!(batch(&cluster, &narrow, &lines), [404; 50]);
}

#[test]
fn requests_without_a_valid_key_are_refused() {
    let known = Who::new("known", &Scope::ALL, "*");
    let late = Who::new("late", &Scope::ALL, "*");
    let gone = Who::new("gone", &Scope::ALL, "*");
    let mut entries: Vec<KeyEntry> = [&known, &late, &gone].map(Who::entry).into();
    entries[1].versions = vec![version(1, &late.text, Some(1), None)];
    entries[2].versions = vec![version(1, &gone.text, None, Some(1))];
    let stranger = Who::new("stranger", &[], "*");
    let wrong = Who::new("known", &[], "*");
    let texts = ["", "x", &stranger.text, &wrong.text, &late.text, &gone.text];
    for text in texts {
        let (cluster, _dir) = guarded(entries.clone());
        let mut statuses = BTreeMap::new();
        for (pattern, method) in needs().into_keys() {
            let reply = ask(&cluster, text, &method, &target(&pattern), &[]);
            *statuses.entry(reply.status).or_insert(0) += 1;
            if reply.status == 401 && method != "HEAD" {
                assert_eq!(reply.header("www-authenticate"), Some("Bearer realm=\"atoll\""));
                let problem = reply.json();
                assert_eq!(problem["code"], "unauthorized");
                let detail = problem["detail"].as_str().unwrap();
                assert!(detail.starts_with("a valid API key is required"), "one text for all");
            }
        }
        assert_eq!(statuses.keys().copied().collect::<Vec<_>>(), [401, 429], "{text}");
        assert!(statuses[&401] >= 20, "{statuses:?}");
        assert_eq!(cluster.coordinated(), 0);
        assert_eq!(ask(&cluster, &known.text, "PUT", "/v1/kv/b/k", &[]).status, 204);
    }
}

#[test]
fn a_refusal_does_not_show_if_a_key_exists() {
    let (writer, elsewhere) =
        (Who::new("writer", &[Scope::Write], "*"), Who::new("elsewhere", &Scope::ALL, "elsewhere"));
    let (cluster, _dir) = guarded(vec![writer.entry(), elsewhere.entry()]);
    assert_eq!(ask(&cluster, &writer.text, "PUT", "/v1/kv/b/there", &[]).status, 204);
    let body = |who: &Who, method: &str, target: &str| {
        let reply = ask(&cluster, &who.text, method, target, &[("x-request-id", "same")]);
        assert_eq!(reply.status, 403, "{reply:?}");
        reply.text().to_owned()
    };
    for who in [&writer, &elsewhere] {
        for method in ["GET", "DELETE"] {
            let there = body(who, method, "/v1/kv/b/there");
            assert_eq!(there, body(who, method, "/v1/kv/b/not-there"));
        }
    }
    assert!(cluster.metric("atoll_auth_refused_total{reason=\"forbidden\"}") >= 8.0);
}

#[test]
fn credentials_in_a_url_are_refused() {
    let root = Who::new("root", &Scope::ALL, "*");
    let (cluster, _dir) = guarded(vec![root.entry()]);
    let targets = [
        format!("/v1/kv/b/k?token={}", root.text),
        format!("/v1/kv/b/k?r={}", root.text),
        "/v1/kv/b/k?api_key=1".to_owned(),
        format!("/nowhere?x={}", root.text),
    ];
    for target in &targets {
        for key in ["", root.text.as_str()] {
            let reply = ask(&cluster, key, "GET", target, &[]);
            assert_eq!(reply.status, 400, "{target}");
            assert!(!reply.text().contains(&root.text), "{reply:?}");
        }
    }
    assert_eq!(cluster.coordinated(), 0);
}

#[test]
fn an_administrator_sees_what_each_replica_answered() {
    use crate::support::Mode;
    use service_kit::http::error::{ErrorCode, Outcome};

    let (root, writer) =
        (Who::new("root", &Scope::ALL, "*"), Who::new("writer", &[Scope::Write], "*"));
    let (cluster, _dir) = guarded(vec![root.entry(), writer.entry()]);
    cluster.set_all(&Mode::Refuse(ErrorCode::QuorumUnavailable, Outcome::Unknown));
    for (who, shown) in [(&root, true), (&writer, false)] {
        let problem = ask(&cluster, &who.text, "PUT", "/v1/kv/b/k", &[]).json();
        assert_eq!(problem.get("replicas").is_some(), shown, "{problem}");
    }
}

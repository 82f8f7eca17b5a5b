//! The audit log of a router.

use std::io::Write;
use std::net::TcpStream;
use std::path::Path;

use service_kit::auth::config::{AuthConfig, AuthMode};
use service_kit::auth::scope::Scope;
use test_support::wait;

use crate::permissions::{Who, ask, save};
use crate::support::Cluster;

/// Principal, action and outcome of each entry of an audit log.
fn entries(audit: &Path) -> Vec<(String, String, String)> {
    let text = std::fs::read_to_string(audit).unwrap();
    let field = |line: &serde_json::Value, name: &str| line[name].as_str().unwrap().to_owned();
    let parsed = text.lines().map(|line| serde_json::from_str(line).unwrap());
    let of = |line: serde_json::Value| {
        (field(&line, "principal"), field(&line, "action"), field(&line, "outcome"))
    };
    parsed.map(of).collect()
}

/// Regression: a change that was refused because of a full pool was not logged.
#[test]
fn a_change_that_is_refused_for_overload_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let audit = dir.path().join("audit.log");
    let cluster = Cluster::start_with(1, |config| {
        config.limits.admin_requests = 1;
        config.audit_file = Some(audit.clone());
    });
    // The handler of this request waits for the body, and so fills the pool.
    let mut held = TcpStream::connect(cluster.router).unwrap();
    held.write_all(b"PUT /v1/buckets/b HTTP/1.1\r\nhost: a\r\ncontent-type: application/json\r\ncontent-length: 9\r\n\r\n")
        .unwrap();
    wait::until(|| cluster.metric("atoll_admission_in_flight{pool=\"admin\"}") >= 1.0);
    assert_eq!(cluster.ask("DELETE", "/v1/cluster/stage", &[]).status, 429);
    let shed: Vec<String> = entries(&audit)
        .into_iter()
        .filter(|(_, action, _)| action == "DELETE /v1/cluster/stage")
        .map(|(_, _, outcome)| outcome)
        .collect();
    assert_eq!(shed, ["asked", "429"]);
}

#[test]
fn changes_are_written_to_the_audit_log() {
    let root = Who::new("root", &Scope::ALL, "*");
    let dir = tempfile::tempdir().unwrap();
    let (keys, audit) = (dir.path().join("keys.json"), dir.path().join("audit.log"));
    save(&keys, vec![root.entry()]);
    let auth = AuthConfig { mode: Some(AuthMode::Keys), keys_file: Some(keys) };
    let cluster = Cluster::start_with(1, |config| {
        config.auth = auth;
        config.audit_file = Some(audit.clone());
    });
    for (method, target) in [
        ("GET", "/v1/cluster/plan"),
        ("DELETE", "/v1/cluster/stage"),
        ("PUT", "/v1/kv/b/k"),
        ("PUT", "/v1/buckets/b?x"),
    ] {
        ask(&cluster, &root.text, method, target, &[("x-request-id", "mine-7")]);
    }
    ask(&cluster, "wrong", "GET", "/v1/cluster", &[]);
    // The entry about refused credentials is written with a delay.
    wait::until(|| std::fs::read_to_string(&audit).unwrap().matches('\n').count() >= 5);
    let lines = entries(&audit);
    let entered: Vec<(&str, &str)> =
        lines.iter().map(|(who, action, _)| (who.as_str(), action.as_str())).collect();
    let twice = [("root", "DELETE /v1/cluster/stage"), ("root", "PUT /v1/buckets/b")];
    let mut expected: Vec<_> = twice.iter().flat_map(|entry| [*entry, *entry]).collect();
    expected.push(("", "present credentials"));
    assert_eq!(entered, expected);
    assert_eq!((lines[0].2.as_str(), lines[4].2.as_str()), ("asked", "malformed"));
    assert_eq!(service_kit::audit::verify(&audit).unwrap().entries, 5);
}

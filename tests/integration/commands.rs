//! The commands on many objects, against a real cluster: list, export, import, delete, watch.

mod delete;
mod export;
mod text;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Output, Stdio};

use tests::checks;
use tests::harness::{Cluster, command, eventually};

use crate::scene::{ATOLL, scene};

/// Starts a command that knows the routers of all hosts.
pub(crate) fn start(cluster: &Cluster, args: &[&str]) -> Child {
    let routers: Vec<String> = (1..=cluster.hosts()).map(|host| cluster.router(host)).collect();
    command(ATOLL)
        .args(args)
        .env("ATOLL_ENDPOINT", routers.join(","))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the atoll binary starts")
}

/// Runs a command with `input`, which it may leave unread.
pub(crate) fn attempt(cluster: &Cluster, args: &[&str], input: &[u8]) -> Output {
    let mut child = start(cluster, args);
    drop(child.stdin.take().expect("a pipe").write_all(input));
    child.wait_with_output().expect("the command ends")
}

/// Runs a command with `input`, which must succeed.
pub(crate) fn run(cluster: &Cluster, args: &[&str], input: &str) -> String {
    let Output { status, stdout, stderr } = attempt(cluster, args, input.as_bytes());
    assert!(status.success(), "atoll {args:?}: {status}\n{}", String::from_utf8_lossy(&stderr));
    String::from_utf8(stdout).expect("text")
}

/// The exit code and the standard error of a command.
pub(crate) fn complaint(cluster: &Cluster, args: &[&str], input: &str) -> (i32, String) {
    let Output { status, stderr, .. } = attempt(cluster, args, input.as_bytes());
    (status.code().expect("no signal"), String::from_utf8(stderr).expect("text"))
}

/// Sets properties of a bucket, and waits until all hosts have them and its replicas have moved.
/// Unlike `--wait`, it does not wait a minute for former replicas to drop their copies.
pub(crate) fn set_bucket(cluster: &Cluster, bucket: &str, options: &[&str]) {
    cluster.atoll_ok(&[&["bucket", "set", bucket], options].concat());
    for host in 1..=cluster.hosts() {
        let ring = format!("{}/v1/ring", cluster.router(host));
        eventually("the properties are known", || {
            cluster.http.get(&ring).json()["buckets"][bucket].is_object()
        });
    }
    let health = format!("{}/v1/cluster/health", cluster.router(1));
    eventually("the replicas have moved", || {
        cluster.http.get(&health).json()["pending_moves"] == 0
    });
}

/// Lines of an import: text, bytes, metadata, an expiry, an odd key, and an object with two
/// versions.
const LINES: &str = r#"{"key":"a/1","content_type":"text/plain","meta":{"color":"red"},"value":"one\n"}
{"key":"a/2","expires_at":"2199-01-01T00:00:00Z","sliding":false,"value_base64":"/wA="}
{"key":"a/new\nline","content_type":"application/json","value":"{}"}
{"key":"b","value":""}
{"key":"c","value":"left"}
{"key":"c","value":"right"}
{"key_base64":"/w==","value":"no text"}
"#;

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn objects_are_listed_exported_imported_and_deleted() {
    let cluster = &scene(3);
    let imported = run(cluster, &["import", "from"], LINES);
    assert!(imported.starts_with("stored 7 objects"), "{imported}");
    let listed = run(cluster, &["ls", "from"], "");
    assert_eq!(listed, "a/1\na/2\n$'a/new\\nline'\nb\nc\n$'\\xff'\n");
    assert_eq!(run(cluster, &["list", "from", "a/", "--limit", "1"], ""), "a/1\n");
    let json = run(cluster, &["--json", "list", "from", "--start", "b"], "");
    let json: serde_json::Value = serde_json::from_str(&json).expect("one document");
    let expected = serde_json::json!({
        "bucket": "from", "keys": ["b", "c"], "keys_base64": ["/w=="],
    });
    assert_eq!(json, expected);
    assert_eq!(run(cluster, &["ls", "empty"], ""), "");

    let exported = run(cluster, &["export", "from"], "");
    assert_eq!(sorted(&exported), sorted(LINES));
    let file = cluster.data().join("from.ndjson").display().to_string();
    run(cluster, &["export", "from", "--prefix", "a/", "-o", &file], "");
    // A second import of the same file changes nothing.
    for _ in 0..2 {
        run(cluster, &["import", "to", &file], "");
    }
    let part: Vec<&str> = LINES.lines().take(3).collect();
    assert_eq!(sorted(&run(cluster, &["export", "to"], "")), part);

    let deleted = run(cluster, &["delete", "from", "--prefix", "a/"], "");
    assert_eq!(deleted, "deleted 3 objects of from\n");
    assert_eq!(
        run(cluster, &["delete", "from", "--prefix", "a/"], ""),
        "deleted 0 objects of from\n"
    );
    assert_eq!(run(cluster, &["ls", "from"], ""), "b\nc\n$'\\xff'\n");
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn many_keys_are_listed_once_while_a_host_is_away() {
    let cluster = &scene(3);
    let lines: String = (0..2500).map(|i| format!("{{\"id\":\"k{i:04}\"}}\n")).collect();
    run(cluster, &["load", "many", "-", "--key", "id"], &lines);
    cluster.dev("stop", 2, &[]);
    let expected: String = (0..2500).map(|i| format!("k{i:04}\n")).collect();
    assert_eq!(run(cluster, &["ls", "many"], ""), expected);
    assert_eq!(run(cluster, &["export", "many"], "").lines().count(), 2500);

    // Nobody reads on after the first line.
    let mut listing = start(cluster, &["ls", "many"]);
    let mut first = String::new();
    let mut stdout = BufReader::with_capacity(16, listing.stdout.take().expect("a pipe"));
    stdout.read_line(&mut first).expect("a line");
    drop(stdout);
    assert_eq!(first, "k0000\n");
    assert!(listing.wait().expect("it ends").success());

    let deleted = run(cluster, &["delete", "many", "--prefix", "k"], "");
    assert_eq!(deleted, "deleted 2500 objects of many\n");
    assert_eq!(run(cluster, &["ls", "many"], ""), "");
}

#[test]
fn writes_that_may_have_happened_are_not_called_undone() {
    let cluster = &scene(3);
    let lines = "{\"key\":\"k1\",\"value\":\"\"}\n{\"key\":\"k2\",\"value\":\"\"}\n";
    run(cluster, &["import", "old"], lines);
    cluster.dev("stop", 3, &[]);
    let commands =
        [(&["delete", "old", "--prefix", "k"][..], 2), (&["import", "new", "--keep-going"], 0)];
    for (command, before) in commands {
        let done =
            attempt(cluster, &[command, &["--json", "--w", "all"]].concat(), lines.as_bytes());
        let said: serde_json::Value = serde_json::from_slice(&done.stdout).expect("one document");
        assert!(!done.status.success() && said["failed"] == 2, "{said}");
        // A coordinator that knows of the missing host refuses before it writes.
        let unknown = said["unknown"].as_u64().expect("a count");
        let changed = run(cluster, &["list", command[1]], "").lines().count().abs_diff(before);
        assert!(changed as u64 <= unknown, "{changed} have changed: {said}");
        let complaint = String::from_utf8_lossy(&done.stderr);
        assert_eq!(complaint.contains("of which may"), unknown > 0, "{complaint}");
    }
}

fn a_put_replaces_all_versions_if_told_to(cluster: &Cluster) {
    for value in ["a", "b"] {
        run(cluster, &["put", "versions", "k", value], "");
    }
    for key in ["k", "new"] {
        run(cluster, &["put", "versions", key, "c", "--replace"], "");
        assert_eq!(run(cluster, &["get", "versions", key], ""), "c");
    }
}

#[test]
fn commands_work_on_one_host() {
    let cluster = &scene(1);
    // It waits for 15 s, in which the other checks run.
    let join = start(cluster, &["join", "hots-2"]);
    checks!(
        cluster,
        a_put_replaces_all_versions_if_told_to,
        delete::a_dry_run_and_a_missing_confirmation_delete_nothing,
        export::an_export_replaces_the_content_of_its_file_and_nothing_else,
        export::new_files_are_private,
        export::an_export_goes_where_its_name_says,
        export::an_export_of_a_mistyped_bucket_keeps_the_former_file,
        text::a_listing_names_each_key_exactly,
        text::no_message_has_control_characters,
        text::a_value_is_exact_in_a_pipe_and_escaped_on_a_terminal,
        text::byte_order_marks_are_harmless
    );
    a_join_of_a_name_that_nobody_has_ends(join);
}

fn a_join_of_a_name_that_nobody_has_ends(mut join: Child) {
    eventually("it ends", || join.try_wait().expect("ours").is_some());
    let done = join.wait_with_output().expect("it has ended");
    assert_eq!(done.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&done.stderr).contains("nodes that can join: none"));
}

#[test]
fn a_watch_shows_each_value_although_hosts_stop() {
    let cluster = &scene(3);
    let mut watch = start(cluster, &["watch", "config", "app", "--count", "4"]);
    let mut lines = BufReader::new(watch.stdout.take().expect("a pipe")).lines();
    let mut errors = BufReader::new(watch.stderr.take().expect("a pipe")).lines();
    let said = errors.next().expect("a line").expect("text");
    assert_eq!(said, "config/app: not found");
    for (host, value) in [(1, "v1"), (2, "v2"), (3, "v3")] {
        let url = cluster.object(host, "config/app");
        let context = cluster.http.get(&url).context();
        let headers = [("x-atoll-context", context.as_str())];
        let headers = if context.is_empty() { &[][..] } else { &headers[..] };
        let put = cluster.http.send("PUT", &url, headers, value.as_bytes()).expect("an answer");
        assert_eq!(put.status, 204);
        assert_eq!(lines.next().expect("a line").expect("text"), value);
        if host < 3 {
            cluster.dev("stop", host, &["--service", "router"]);
        }
    }
    let mut ended = None;
    eventually("the watch ends", || {
        ended = watch.try_wait().expect("our own child");
        ended.is_some()
    });
    assert!(ended.is_some_and(|status| status.success()));
}

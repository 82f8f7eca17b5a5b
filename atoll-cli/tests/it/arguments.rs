//! Valid and invalid command lines. The commands themselves are tested against a real cluster, in
//! the workspace's `tests` package.

use std::path::Path;
use std::process::{Command as Process, Output};

use atoll_cli::args::{Cli, Command};
use atoll_cli::exit;
use clap::{CommandFactory, Parser};

fn parse(line: &str) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(std::iter::once("atoll").chain(line.split_whitespace()))
}

#[test]
fn the_command_line_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn valid_lines_parse() {
    for line in [
        "dev",
        "dev --hosts 5 --base-port 9000 --data d --fresh",
        "dev --hosts 1 --base-port 0",
        "dev stop 2 --data d --kill --service storage-node",
        "dev start 2",
        "dev pause 1 --service router",
        "dev resume 1",
        "dev add-host --data d",
        "dev list",
        "get carts alice --r quorum --pr 1 --sibling e1",
        "get carts alice --resolve lww --json",
        "put carts alice - --w any --durability buffered --ttl-s 60 --meta a=b --meta c=d",
        "put carts alice -5",
        "put carts alice x --ttl-s 5m",
        "rm carts alice",
        "nodes",
        "dev stop host-2",
        "put carts alice @file --context-file ctx",
        "delete carts alice --context t --pw all",
        "rm carts --prefix a/ --yes --w all",
        "rm carts --all --dry-run",
        "delete carts alice --dry-run",
        "put carts alice x --replace",
        "list carts -0",
        "list carts",
        "ls carts 2026/ --limit 5 --start 2026/a --end 2026/b --r one",
        "watch carts alice --count 2 --json",
        "export carts --prefix a -o carts.ndjson",
        "import carts carts.ndjson --replace --keep-going",
        "import carts",
        "load b f.ndjson --key Package --concurrency 64 --w 2 --keep-going",
        "load b - --key k --replace --start-line 7",
        "load b f.csv --key id --separator tab --encoding latin1",
        "status",
        "ring --partitions",
        "explain carts alice",
        "stage join host-4 host-5 --zone a --weight 50",
        "stage leave host-1",
        "stage replace host-1 --with host-4",
        "stage force-remove host-1 --accept-data-loss",
        "stage set host-1 --weight 10",
        "stage clear",
        "plan",
        "commit abc",
        "commit",
        "health --strict",
        "hints --wait --wait-s 5",
        "bucket list",
        "bucket get carts",
        "bucket set carts --n 5 --r one --w all --reconciliation lww --notfound-ok true",
        "bucket reset carts",
        "bucket delete carts --yes",
        "completions bash",
        "man target/man",
        "version",
        "--endpoint http://a:1 --endpoint b:2 --timeout-ms 100 --mode client-driven status",
        "router --config f --listen 127.0.0.1:0",
        "storage-node --config f --exit-on-stdin-eof",
        "membership --config f --set name=x",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn valid_lines_for_operators_parse() {
    for line in [
        "health --process 127.0.0.1:7701 --process h:1",
        "health --local",
        "transfers",
        "transfers --watch",
        "transfers --all --json",
        "transfers accept-loss 3 4 --data-is-lost",
        "anti-entropy",
        "peers",
        "repair",
        "repair --bucket carts --wait --timeout-s 5",
        "repair --partition 7",
        "safe-to-stop host-1",
        "verify",
        "verify --bucket carts --concurrency 8",
        "verify --quick",
        "backup --out d --partial --concurrency 2",
        "restore d",
        "backup list d",
        "backup verify d --before 2030-01-31T12:00:00Z",
        "backup prune d --keep-last 1 --keep-days 2 --dry-run",
        "restore d --bucket b --prefix p --rollback --keep-new --into c",
        "restore d --check",
        "restore d --no-buckets --again",
        "join host-4 --wait",
        "leave host-1 --yes --wait --timeout-s 9",
        "leave host-1 -y --force",
        "replace host-1 --with host-4 --wait",
        "decommission --wait atoll-3 atoll-4",
        "decommission --wait --timeout-s 60 --prefix atoll- --ordinals-from 3",
        "smoke --wait-s 1",
        "idle",
        "set-aside /var/lib/atoll",
        "damaged set-aside /var/lib/atoll/storage",
        "damaged delete /var/lib/atoll/storage",
        "kube-zone node-1 --label topology.kubernetes.io/zone --out /tmp/zone",
    ] {
        if let Err(error) = parse(line) {
            panic!("{line}: {error}");
        }
    }
}

#[test]
fn invalid_lines_are_refused() {
    for line in [
        "",
        "frobnicate",
        "dev --hosts 0",
        "dev --hosts 21",
        "dev --base-port 80",
        "dev stop",
        "dev stop 2 --service worker",
        "dev start 2 --kill",
        "dev --hosts 3 stop 2",
        "get carts",
        "get carts alice --r 2.5",
        "get carts alice --sibling e --resolve lww",
        "put carts alice",
        "delete carts",
        "delete carts alice --prefix a",
        "delete carts --prefix a --context t",
        "delete carts --prefix a --if-match e",
        "list",
        "list carts a b",
        "list carts --limit 0",
        "watch carts",
        "export",
        "import",
        "put carts alice v --w none",
        "put carts alice v --durability maybe",
        "put carts alice v --meta nonsense",
        "put carts alice v --context t --context-file f",
        "put carts alice v --if-match e --if-absent",
        "put carts alice v --idempotency-key é",
        "load f --bucket b --key k",
        "load b f --key k --separator ab",
        "load b f --key k --encoding ansi",
        "put carts alice v --replace --if-absent",
        "delete carts alice --all",
        "delete carts alice --dry-run --if-match e",
        "load b f --key k --concurrency 0",
        "load b f --key k --start-line 0",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn invalid_lines_for_operators_are_refused() {
    for line in [
        "stage join",
        "stage set host-1",
        "stage set host-1 --weight 1 --zone a",
        "stage replace host-1",
        "bucket set carts --reconciliation crdt",
        "health --local --process h:1",
        "health --local --strict",
        "transfers accept-loss 3",
        "transfers accept-loss --data-is-lost",
        "transfers --watch accept-loss 3 --data-is-lost",
        "repair --bucket b --partition 1",
        "repair --partition x",
        "safe-to-stop",
        "verify --quick --bucket b",
        "verify --concurrency 0",
        "backup",
        "backup --out gs://b",
        "backup prune d",
        "backup prune d --keep-last 0",
        "backup prune d --keep-last 1 --backup x",
        "restore d --rollback",
        "restore d --bucket b --keep-new",
        "backup --out d --concurrency 65",
        "restore",
        "join",
        "leave",
        "replace host-1",
        "decommission",
        "decommission --prefix atoll-",
        "decommission --ordinals-from 3",
        "decommission a --prefix atoll- --ordinals-from 3",
        "idle now",
        "set-aside",
        "damaged delete",
        "kube-zone node-1",
        "completions elvish2",
        "--timeout-ms 0 status",
        "--timeout-ms 60001 status",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn endpoints_may_be_listed_or_repeated() {
    let cli = parse("status --endpoint a:1,b:2 --endpoint c:3").unwrap();
    assert_eq!(cli.global.endpoints, ["a:1", "b:2", "c:3"]);
    assert!(matches!(cli.command, Command::Status));
}

fn atoll(arguments: &[&str]) -> Output {
    Process::new(env!("CARGO_BIN_EXE_atoll"))
        .args(arguments)
        .env_remove("ATOLL_ENDPOINT")
        .env_remove("ATOLL_TIMEOUT_MS")
        .output()
        .unwrap()
}

/// An address without a listener. Its port stays bound, so that no other test's server gets it.
fn dead_address() -> String {
    let socket = Box::leak(Box::new(tokio::net::TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    socket.local_addr().unwrap().to_string()
}

#[test]
fn exit_codes_say_what_went_wrong() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("none");
    let foreign = dir.path().join("foreign");
    std::fs::create_dir(&foreign).unwrap();
    std::fs::write(foreign.join("thesis.tex"), "x").unwrap();
    let text = |path: &std::path::Path| path.to_str().unwrap().to_owned();
    let dead = dead_address();
    let dead_https = format!("https://{dead}");
    let nobody = ["--endpoint", &dead];
    let cases: Vec<(Vec<String>, exit::Exit)> = [
        (vec!["version"], exit::OK),
        (vec!["--help"], exit::OK),
        (vec!["completions", "zsh"], exit::OK),
        (vec!["frobnicate"], exit::USAGE),
        (vec!["health", "--process", &dead], exit::UNAVAILABLE),
        ([&nobody[..], &["safe-to-stop", "host-1"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["smoke", "--wait-s", "0"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["decommission", "--wait", "host-1"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["join", "host-1", "--timeout-s", "0"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["restore", "/nonexistent"]].concat(), exit::FAILURE),
        ([&nobody[..], &["get", "carts", "k"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["get", "No", "k"]].concat(), exit::USAGE),
        ([&nobody[..], &["ls", "carts"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["ls", "No"]].concat(), exit::USAGE),
        ([&nobody[..], &["watch", "carts", "k"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["export", "carts"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["export", "carts", "-o", "/nonexistent/f"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["import", "carts", "/nonexistent"]].concat(), exit::FAILURE),
        ([&nobody[..], &["rm", "carts", "--prefix", "a"]].concat(), exit::UNAVAILABLE),
        ([&nobody[..], &["rm", "carts", "--prefix", ""]].concat(), exit::USAGE),
        ([&nobody[..], &["get", "carts", ""]].concat(), exit::USAGE),
        ([&nobody[..], &["load", "forgotten.csv", "--key", "k"]].concat(), exit::USAGE),
        (vec!["--endpoint", &dead_https, "status"], exit::CONFIG),
        ([&nobody[..], &["load", "b", "/nonexistent", "--key", "k"]].concat(), exit::FAILURE),
    ]
    .into_iter()
    .map(|(line, exit)| (line.into_iter().map(str::to_owned).collect(), exit))
    .chain([
        (vec!["dev".into(), "list".into(), "--data".into(), text(&data)], exit::UNAVAILABLE),
        (vec!["dev".into(), "--fresh".into(), "--data".into(), text(&foreign)], exit::CONFIG),
    ])
    .collect();
    for (line, expected) in cases {
        let arguments: Vec<&str> = line.iter().map(String::as_str).collect();
        let output = atoll(&arguments);
        assert_eq!(output.status.code(), Some(i32::from(expected.0)), "{arguments:?}: {output:?}");
        let told = if expected == exit::OK { &output.stdout } else { &output.stderr };
        assert!(!told.is_empty(), "{arguments:?} says nothing");
    }
    assert!(foreign.join("thesis.tex").exists());
}

#[test]
fn failures_are_json_with_the_json_option() {
    let output = atoll(&["--json", "--endpoint", &dead_address(), "put", "carts", "k", "v"]);
    let document: serde_json::Value = serde_json::from_slice(&output.stderr).unwrap();
    assert_eq!(document["exit_code"], 75);
    assert_eq!(document["details"]["outcome"], "not_applied");
    assert!(output.stdout.is_empty());
}

#[test]
fn idle_ends_when_it_is_told_to() {
    use std::os::unix::process::ExitStatusExt;
    // A signal that comes before the handlers are installed kills the process. The next one gets
    // twice the time.
    for pause_ms in (0..12).map(|doublings| 20 << doublings) {
        let mut idle = Process::new(env!("CARGO_BIN_EXE_atoll")).arg("idle").spawn().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(pause_ms));
        let pid = rustix::process::Pid::from_child(&idle);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        let status = idle.wait().unwrap();
        if status.signal().is_none() {
            assert_eq!(status.code(), Some(0));
            return;
        }
    }
    panic!("the signal always kills it");
}

#[test]
fn completions_know_every_command() {
    let script = String::from_utf8(atoll(&["completions", "bash"]).stdout).unwrap();
    for command in Cli::command().get_subcommands() {
        assert!(script.contains(command.get_name()), "{}", command.get_name());
    }
}

#[test]
fn every_command_has_a_manual_page() {
    fn check(dir: &Path, name: &str, command: &clap::Command) {
        let page = std::fs::read_to_string(dir.join(format!("{name}.1"))).expect(name);
        assert!(page.contains(".SH SYNOPSIS"), "{name}: {page}");
        for inner in command.get_subcommands() {
            check(dir, &format!("{name}-{}", inner.get_name()), inner);
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("man");
    assert_eq!(atoll(&["man", pages.to_str().unwrap()]).status.code(), Some(0));
    check(&pages, "atoll", &Cli::command());
}

#[test]
fn a_bad_line_is_named_and_nothing_is_skipped_silently() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("f.ndjson");
    std::fs::write(&file, "\n{\"k\":1}\nnot json\n[1]\n{\"x\":1}\n").unwrap();
    let output = atoll(&[
        "--json",
        "--endpoint",
        &dead_address(),
        "load",
        "b",
        file.to_str().unwrap(),
        "--key",
        "k",
        "--keep-going",
    ]);
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        (&document["stored"], &document["blank"], &document["failed"]),
        (&0.into(), &1.into(), &4.into())
    );
    let mut lines: Vec<u64> = document["failures"]
        .as_array()
        .unwrap()
        .iter()
        .map(|f| f["line"].as_u64().unwrap())
        .collect();
    lines.sort_unstable();
    assert_eq!(lines, [2, 3, 4, 5]);
}

#[test]
fn a_start_that_finds_a_port_taken_leaves_no_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let base = (taken.local_addr().unwrap().port() - 2_000).to_string();
    let data = folder.path().to_str().unwrap();
    let started = atoll(&["dev", "--regions", "2", "--base-port", &base, "--data", data]);
    let said = String::from_utf8(started.stderr).unwrap();
    assert!(said.contains("choose another --base-port"), "{said}");
    for file in ["cluster.json", "region-2/cluster.json"] {
        assert!(!folder.path().join(file).exists(), "{file}");
    }
}

#[test]
fn https_without_a_ca_names_the_option() {
    let mut status = Process::new(env!("CARGO_BIN_EXE_atoll"));
    status
        .args(["status", "--endpoint", &format!("https://{}", dead_address())])
        .env_remove("ATOLL_CA_FILE");
    let said = String::from_utf8(status.output().unwrap().stderr).unwrap();
    assert!(said.contains("--ca"), "{said}");
}

#[test]
fn set_aside_without_a_node_fails_only_if_forced() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().to_str().unwrap();
    assert!(atoll(&["set-aside", data]).status.success());
    let forced = atoll(&["set-aside", "--force", data]);
    assert!(!forced.status.success());
    assert!(String::from_utf8_lossy(&forced.stderr).contains("is missing or empty"));
}

//! An export is whole, or it fails.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, symlink};

use tests::harness::Cluster;

use super::{attempt, complaint, run, set_bucket, start};
use crate::scene::scene;

#[test]
fn an_export_waits_for_objects_that_a_lenient_bucket_calls_absent() {
    const COUNT: usize = 900;
    let cluster = &scene(3);
    set_bucket(cluster, "cache", &["--n", "1", "--notfound-ok", "true"]);
    let value = "x".repeat(4000);
    let line = |key| format!("{{\"key\":\"{key:03}\",\"value\":\"{value}\"}}\n");
    run(cluster, &["import", "cache"], &(0..COUNT).map(line).collect::<String>());
    // All keys are listed before the first line. Then the pipe is full.
    let mut export = start(cluster, &["export", "cache"]);
    let mut lines = BufReader::new(export.stdout.take().expect("a pipe")).lines();
    lines.next().expect("a line").expect("text");
    cluster.dev("stop", 3, &[]);
    let rest = std::thread::spawn(move || lines.count());
    // Time to leave objects out.
    std::thread::sleep(std::time::Duration::from_secs(3));
    cluster.dev("start", 3, &[]);
    let count = 1 + rest.join().expect("the reader ends");
    let done = export.wait_with_output().expect("it ends");
    let complaint = String::from_utf8_lossy(&done.stderr);
    if done.status.success() {
        assert_eq!(count, COUNT);
    } else {
        assert!(complaint.contains("the export is incomplete"), "{complaint}");
    }
}

pub(super) fn an_export_replaces_the_content_of_its_file_and_nothing_else(cluster: &Cluster) {
    let line = "{\"key\":\"k\",\"value\":\"v\"}\n";
    run(cluster, &["import", "replaced"], line);
    let folder = tempfile::tempdir().expect("a folder");
    let [file, neighbour, link] = ["out", "out.tmp", "link"].map(|name| folder.path().join(name));
    fs::write(&file, "old").expect("a file");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).expect("our file");
    fs::write(&neighbour, "mine").expect("a file");
    symlink(&file, &link).expect("a link");
    for path in [&link, &file] {
        run(cluster, &["export", "replaced", "-o", &path.display().to_string()], "");
        assert_eq!(fs::read_to_string(&file).expect("the export"), line);
    }
    assert_eq!(fs::metadata(&file).expect("the export").permissions().mode() & 0o777, 0o640);
    assert_eq!(fs::read_to_string(&neighbour).expect("it is there"), "mine");
    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), 3);
}

pub(super) fn new_files_are_private(cluster: &Cluster) {
    run(cluster, &["put", "private", "k", "v"], "");
    let folder = tempfile::tempdir().expect("a folder");
    let commands = [&["export", "private", "-o"][..], &["get", "private", "k", "--context-file"]];
    for command in commands {
        let file = folder.path().join(command[0]).display().to_string();
        run(cluster, &[command, &[&file]].concat(), "");
        let mode = fs::metadata(&file).expect("the file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{command:?}");
    }
}

pub(super) fn an_export_goes_where_its_name_says(cluster: &Cluster) {
    let line = "{\"key\":\"k\",\"value\":\"v\"}\n";
    run(cluster, &["import", "named"], line);
    for name in ["-", "/dev/stdout"] {
        assert_eq!(run(cluster, &["export", "named", "-o", name], ""), line);
    }
    let folder = tempfile::tempdir().expect("a folder");
    let link = folder.path().join("link.gz");
    symlink("not-yet", &link).expect("a link");
    run(cluster, &["export", "named", "-o", &link.display().to_string()], "");
    let packed = fs::read(folder.path().join("not-yet")).expect("the export");
    assert!(packed.starts_with(b"\x1f\x8b"));
    assert!(attempt(cluster, &["import", "copy"], &packed).status.success());
    assert_eq!(run(cluster, &["export", "copy"], ""), line);
}

pub(super) fn an_export_of_a_mistyped_bucket_keeps_the_former_file(cluster: &Cluster) {
    let file = cluster.data().join("export").display().to_string();
    fs::write(&file, "yesterday").expect("a file");
    let (code, said) = complaint(cluster, &["export", "typo", "-o", &file], "");
    assert!(code == 3 && said.contains("no bucket typo"), "{said}");
    assert_eq!(fs::read_to_string(&file).expect("it is there"), "yesterday");

    set_bucket(cluster, "empty", &["--ttl-s", "1d"]);
    run(cluster, &["put", "other", "k", "v"], "");
    assert_eq!(run(cluster, &["export", "empty"], ""), "");
    assert_eq!(run(cluster, &["export", "other", "--prefix", "x"], ""), "");
}

/// The most memory that a running process has had.
fn peak_mib(process: &std::process::Child) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", process.id())).expect("it runs");
    let kib = status.split("VmHWM:").nth(1).and_then(|rest| rest.split_whitespace().next());
    kib.expect("a line").parse::<usize>().expect("a number") / 1024
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn large_values_after_small_ones_keep_to_the_budget() {
    const SMALL: usize = 300;
    const LARGE: usize = 140;
    const BUDGET_MIB: usize = 128;
    let cluster = &scene(1);
    set_bucket(cluster, "files", &["--durability", "buffered"]);
    let mut import = start(cluster, &["import", "files"]);
    let mut input = import.stdin.take().expect("a pipe");
    for key in 0..SMALL + LARGE {
        let value = "x".repeat(if key < SMALL { 1 } else { 1 << 20 });
        writeln!(input, r#"{{"key":"{key:03}","value":"{value}"}}"#).expect("the command reads");
    }
    let import_mib = peak_mib(&import);
    drop(input);
    assert!(import.wait().expect("it ends").success());

    let mut export = start(cluster, &["export", "files"]);
    let mut lines = BufReader::new(export.stdout.take().expect("a pipe")).lines();
    // The last line does not fit into the pipe, so the command still runs.
    assert_eq!(lines.by_ref().take(SMALL + LARGE - 1).count(), SMALL + LARGE - 1);
    let export_mib = peak_mib(&export);
    assert_eq!(lines.count(), 1);
    assert!(export.wait().expect("it ends").success());
    assert!(import_mib.max(export_mib) < BUDGET_MIB, "{import_mib} and {export_mib} MiB");
}

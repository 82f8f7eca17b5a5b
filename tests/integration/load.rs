//! `atoll load` and `atoll import`: while a host goes away and comes back, and with the files of
//! [`files`].

mod files;
mod repeats;

use std::fmt::Write;
use std::process::Stdio;

use test_support::wait::until;

use tests::harness::{command, findings, hints_drain};

use super::scene::{ATOLL, scene};

/// Lines like package stanzas: one JSON object each, with very different lengths.
fn stanzas(count: usize) -> Vec<String> {
    (0..count)
        .map(|i| {
            let mut text = String::new();
            for line in 0..i % 23 {
                write!(text, "Depends: libthing{line} (>= {}.{i})\\n", line * 7)
                    .expect("writing to a string");
            }
            format!(r#"{{"Package":"package-{i}","Stanza":"{text}é — {i}"}}"#)
        })
        .collect()
}

#[test]
#[ignore = "slow: `just nightly cluster`"]
fn a_load_survives_a_host_that_stops_half_way() {
    let cluster = &scene(3);
    let http = &cluster.http;
    let lines = stanzas(1000);
    let file = cluster.data().join("packages.ndjson");
    std::fs::write(&file, lines.join("\n") + "\n").expect("writing to a string");

    let load = command(ATOLL)
        .args(["load", "packages", file.to_str().unwrap(), "--key", "Package"])
        .env("ATOLL_ENDPOINT", cluster.router(1))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("writing to a string");
    until(|| http.get(&cluster.object(1, "packages/package-0")).status == 200);
    cluster.dev("stop", 2, &[]);
    let output = load.wait_with_output().expect("writing to a string");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    cluster.dev("start", 2, &[]);
    hints_drain(cluster);

    let lines: Vec<_> = lines.iter().enumerate().collect();
    let wrong = findings(&lines, |(index, line)| {
        let name = format!("packages/package-{index}");
        let digest = cluster.replica_digest(1, &name);
        if digest.is_empty() {
            return Some(format!("{name} has no replica at host 1"));
        }
        (1..=3).find_map(|host| {
            let get = http.get(&cluster.object(host, &name));
            let other = cluster.replica_digest(host, &name);
            let same = (get.status, &get.text(), &other) == (200, *line, &digest);
            (!same).then(|| format!("{name} at host {host}: {} {}", get.status, get.text()))
        })
    });
    assert_eq!(wrong, Vec::<String>::new());
}

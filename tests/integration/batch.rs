//! Batches while a host dies.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use serde_json::{Value, json};
use test_support::wait::until;
use tests::harness::{Cluster, LIMIT, hints_drain};

use super::scene::scene;

/// Items of one batch: many more than are done at once.
const ITEMS: usize = 200;

/// Sends the same operation for all keys of batch `number` through the router of host `k`. Returns
/// the lines of the answer.
fn send(cluster: &Cluster, k: u16, op: &str, number: usize) -> Vec<Value> {
    let line = |index: usize| {
        let value = (op == "put").then(|| format!("value {index}"));
        let key = format!("{number}/{index}");
        format!("{}\n", json!({"op": op, "bucket": "imports", "key": key, "value": value}))
    };
    let body: String = (0..ITEMS).map(line).collect();
    let url = format!("{}/v1/batch", cluster.router(k));
    let name = format!("import-{number}");
    let headers = [("idempotency-key", name.as_str())];
    let answer = cluster.http.call("POST", &url, &headers, body.as_bytes());
    assert_eq!(answer.status, 200, "{}", answer.text());
    let lines =
        answer.text().lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(Vec::len(&lines), ITEMS);
    lines
}

#[test]
fn batches_that_are_repeated_after_a_crash_leave_no_sibling() {
    let cluster = &scene(3);
    let is_dead = &AtomicBool::new(false);
    let deadline = Instant::now() + LIMIT;
    let batches = std::thread::scope(|scope| {
        let client = scope.spawn(|| {
            let mut batches = 0;
            while !is_dead.load(Ordering::Relaxed) {
                // This also ends the wait below, and the scope if the other thread has panicked.
                assert!(Instant::now() < deadline, "the host is not killed in time");
                for line in send(cluster, 1, "put", batches) {
                    assert!(line["status"] == 204 || line["retryable"] == true, "{line}");
                }
                batches += 1;
            }
            batches
        });
        until(|| {
            assert!(!client.is_finished(), "the first batch is not stored");
            cluster.http.get(&cluster.object(1, "imports/0/50")).status == 200
        });
        cluster.dev("stop", 2, &["--kill"]);
        is_dead.store(true, Ordering::Relaxed);
        client.join().expect("every line has a status")
    });
    for number in 0..batches {
        for host in [3, 1] {
            let again = send(cluster, host, "put", number);
            let refused = again.iter().find(|line| line["status"] != 204);
            assert_eq!(refused, None, "batch {number} at host {host}");
        }
    }
    cluster.dev("start", 2, &[]);
    hints_drain(cluster);
    for host in 1..=3 {
        for number in 0..batches {
            for (index, line) in send(cluster, host, "get", number).iter().enumerate() {
                let is_single = line["status"] == 200 && line["value"] == format!("value {index}");
                assert!(is_single, "{number}/{index} at host {host}: {line}");
            }
        }
    }
}

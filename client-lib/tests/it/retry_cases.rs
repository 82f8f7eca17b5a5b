//! The failure cases that all clients of Atoll run. `clients/retry-cases.json` describes its format.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use atoll_client::limits::TIMEOUT_MAX;
use atoll_client::{Change, Client, Context, Error, GetResult};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use crate::retry_servers::{FORGOTTEN_CONNECTIONS, Fault, Seen, Servers, Step};
use crate::server::LIMIT;

#[derive(Deserialize)]
struct File {
    steps: BTreeMap<String, Step>,
    cases: Vec<Case>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    operation: String,
    value_bytes: Option<usize>,
    calls: Option<usize>,
    timeout_ms: Option<u64>,
    stall_timeout_ms: Option<u64>,
    forgotten: Option<Fault>,
    endpoints: Vec<Value>,
    #[serde(default)]
    fallback: Vec<Value>,
    expect: Map<String, Value>,
}

#[tokio::test]
#[ignore = "slow: `just test-full`"]
async fn the_client_follows_the_retry_contract() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/retry-cases.json");
    let File { steps, cases } = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    assert!(!cases.is_empty());
    let steps = Arc::new(steps);
    let mut running = JoinSet::new();
    for case in cases {
        let steps = Arc::clone(&steps);
        running.spawn(async move {
            let result = run_undisturbed(&case, &steps).await;
            result.err().map(|difference| format!("{}: {difference}", case.name))
        });
    }
    let failures: Vec<_> = running.join_all().await.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Some timers of the client are fixed, so a stall of the machine changes the outcome of some cases.
/// A stall abandons such a case before it has a result, and begins it anew.
async fn run_undisturbed(case: &Case, steps: &BTreeMap<String, Step>) -> Result<(), String> {
    let Some(timeout_ms) = case.stall_timeout_ms else {
        return run(case, steps, case.timeout_ms.unwrap_or(60_000)).await;
    };
    let began = Instant::now();
    loop {
        tokio::select! {
            biased;
            () = stall(), if began.elapsed() < LIMIT => {}
            result = run(case, steps, timeout_ms) => return result,
        }
    }
}

/// Returns once this task has not run for longer than the shortest timer that a case depends on.
async fn stall() {
    const TICK: Duration = Duration::from_millis(20);
    const STALL: Duration = Duration::from_millis(250);
    loop {
        let before = Instant::now();
        tokio::time::sleep(TICK).await;
        if before.elapsed() > STALL {
            return;
        }
    }
}

/// The servers of a case, and their client.
async fn start(case: &Case, steps: &BTreeMap<String, Step>, timeout_ms: u64) -> (Servers, Client) {
    let mut servers = Servers::default();
    for script in case.endpoints.iter().chain(&case.fallback) {
        servers.add(script, steps, case.forgotten);
    }
    let (first, fallback) = servers.urls.split_at(case.endpoints.len());
    let ca = rcgen::generate_simple_self_signed(["ca".to_owned()]).unwrap().cert.pem();
    let builder = Client::builder().endpoints(first).fallback_endpoints(fallback).ca_pem(ca);
    let client = builder
        .start_at_first_endpoint()
        .timeout(Duration::from_millis(timeout_ms))
        .build()
        .unwrap();
    if case.forgotten.is_some() {
        let get = |_| client.bucket("b").get("k").timeout(TIMEOUT_MAX).into_future();
        let gets: JoinSet<_> = (0..FORGOTTEN_CONNECTIONS).map(get).collect();
        assert!(gets.join_all().await.iter().all(Result::is_ok));
    }
    (servers, client)
}

/// Returns the first difference from what the case expects.
async fn run(case: &Case, steps: &BTreeMap<String, Step>, timeout_ms: u64) -> Result<(), String> {
    let (servers, client) = start(case, steps, timeout_ms).await;
    for _ in 0..case.calls.unwrap_or(1) {
        let (field, found) = match operate(&client, case).await {
            Ok(lines) if case.operation == "batch" => ("lines", lines),
            Ok(result) => ("result", result),
            Err(error) => ("error", describe(&error)),
        };
        if case.expect.get(field) != Some(&found) {
            return Err(format!("unexpected {field} {found}"));
        }
    }
    let seen = servers.seen();
    let count = |server| seen.iter().filter(|one| one.server == server).count();
    let repeated = seen.iter().filter(|one| header(one, "x-atoll-repeated") == "true").count();
    for (field, expected) in &case.expect {
        let found =
            match field.as_str() {
                "result" | "error" | "lines" | "later_on_fallback" => continue,
                "requests" => (0..servers.urls.len())
                    .map(|server| {
                        if expected[server].is_null() { Value::Null } else { json!(count(server)) }
                    })
                    .collect(),
                "repeated" if expected == "all_but_one" && repeated + 1 == seen.len() => continue,
                "repeated" => json!(repeated),
                "hedges" => {
                    json!(seen.iter().filter(|one| header(one, "x-atoll-hedge") == "true").count())
                }
                "requests_max" => json!(expected.as_u64().max(Some(seen.len() as u64))),
                "batch_sizes" => seen.iter().map(|one| lines(one).len()).collect(),
                "min_gap_ms" => {
                    let gap = seen.get(1).map(|second| (second.at - seen[0].at).as_millis());
                    json!(gap.min(expected.as_u64().map(u128::from)))
                }
                "on_fallback" => json!(client.is_on_fallback()),
                _ => return Err(format!("unknown field {field}")),
            };
        if found != *expected {
            return Err(format!("{field} is {found}, not {expected}"));
        }
    }
    if let Some(expected) = case.expect.get("later_on_fallback") {
        servers.is_later.send_replace(true);
        tokio::time::sleep(Duration::from_secs(3)).await;
        let settled = async {
            while *expected != client.is_on_fallback() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let settled = tokio::time::timeout(LIMIT, settled).await;
        settled.map_err(|_| format!("later_on_fallback is not {expected}"))?;
    }
    check_headers(case, &seen)
}

async fn operate(client: &Client, case: &Case) -> Result<Value, Error> {
    let bucket = client.bucket("b");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let value = |read: GetResult| json!(read.versions.only().map(|version| text(&version.value)));
    let ok = |_| json!("ok");
    match case.operation.as_str() {
        "get" => bucket.get("k").await.map(value),
        "put" => bucket.put("k", vec![b'v'; case.value_bytes.unwrap_or(1)]).await.map(ok),
        "change" => bucket.change("k", Change::increment(1)).await.map(ok),
        "watch" => bucket.watch("k").after(Context::from_token("c0")).next().await.map(value),
        "batch" => {
            let batch = client.batch().add(bucket.put("k0", "v")).add(bucket.put("k1", "v"));
            let answers = batch.await;
            Ok(answers
                .iter()
                .map(|line| line.as_ref().map_or_else(describe, |_| json!("ok")))
                .collect())
        }
        "list" => {
            let (mut keys, mut found) = (bucket.keys(), Vec::new());
            while let Some(key) = keys.next().await? {
                found.push(text(&key));
            }
            Ok(json!(found))
        }
        other => panic!("unknown operation {other}"),
    }
}

fn describe(error: &Error) -> Value {
    json!({"code": error.name(), "outcome": error.outcome(), "retryable": error.retryable()})
}

fn header<'a>(seen: &'a Seen, name: &str) -> &'a str {
    seen.headers.get(name).map_or("", String::as_str)
}

fn lines(seen: &Seen) -> Vec<Value> {
    serde_json::Deserializer::from_slice(&seen.body).into_iter().map(Result::unwrap).collect()
}

/// Checks what holds in every case: each request has a timeout, and each write one idempotency key.
fn check_headers(case: &Case, seen: &[Seen]) -> Result<(), String> {
    if seen.iter().any(|one| header(one, "x-atoll-timeout-ms").is_empty()) {
        return Err("a request has no timeout".to_owned());
    }
    let (keys, writes): (BTreeSet<String>, _) = match case.operation.as_str() {
        "put" | "change" => {
            let keys = seen.iter().filter_map(|one| one.headers.get("idempotency-key").cloned());
            let keys: Vec<_> = keys.collect();
            if keys.len() < seen.len() {
                return Err("a write has no idempotency key".to_owned());
            }
            (keys.into_iter().collect(), case.calls.unwrap_or(1))
        }
        "batch" => {
            let key = |line: Value| line["idempotency_key"].as_str().unwrap().to_owned();
            (seen.iter().flat_map(lines).map(key).collect(), 2)
        }
        _ => return Ok(()),
    };
    if seen.is_empty() || keys.len() == writes {
        return Ok(());
    }
    Err(format!("{writes} writes have the idempotency keys {keys:?}"))
}

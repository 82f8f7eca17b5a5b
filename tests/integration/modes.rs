//! The client library against a real cluster, in each of its modes, with a host that goes away.

use std::time::Duration;

use atoll_client::{Client, Mode, Update};
use tests::harness::{Cluster, REQUEST_TIMEOUT, hints_drain, scaled};

use super::scene::{scene, secure_scene};

#[test]
fn every_client_mode_survives_a_host_that_stops() {
    survive(&scene(3));
}

/// The same if routers and storage nodes both ask for API keys.
#[test]
fn every_client_mode_with_keys_survives_a_host_that_stops() {
    survive(&secure_scene(3));
}

#[test]
fn the_benchmark_bypasses_the_router_in_direct_modes() {
    let cluster = scene(1);
    let routed = || -> u64 {
        let metrics = cluster.http.get(&format!("{}/metrics", cluster.url(1, 1))).text();
        let counts = metrics.lines().filter(|line| {
            line.starts_with("atoll_http_requests_total{") && line.contains("/v1/kv/")
        });
        counts.map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap()).sum()
    };
    for mode in ["routed", "partition-aware", "client-driven"] {
        let before = routed();
        let command = format!(
            "bench --mode={mode} --keys=200 --clients=1 --warmup=0 --duration=0.2 --target={}",
            cluster.router(1)
        );
        cluster.atoll_ok(&command.split(' ').collect::<Vec<_>>());
        // Each key is read and written. Clients use the router until they have the ring.
        assert_eq!(routed() - before >= 400, mode == "routed", "{mode}");
    }
    let refused = cluster.atoll(&["bench", "--mode=client-driven", "--read-query=r=1"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("require --mode routed"));
    let refused = cluster.atoll(&["bench", &format!("--target={}/v1", cluster.router(1))]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("must not have a path"));
}

fn survive(cluster: &Cluster) {
    let key = cluster.admin_key();
    let ca = || std::fs::read(cluster.ca_file()).unwrap();
    let (runtime, _) = cluster.http.parts();
    let endpoints: Vec<String> = (1..=3).map(|host| cluster.router(host)).collect();
    for (mode, name) in [
        (Mode::Routed, "routed"),
        (Mode::PartitionAware, "partition-aware"),
        (Mode::ClientDriven, "client-driven"),
    ] {
        runtime.block_on(async {
            let builder =
                Client::builder().endpoints(endpoints.clone()).mode(mode).timeout(REQUEST_TIMEOUT);
            let builder = if key.is_empty() { builder } else { builder.api_key(&key).ca_pem(ca()) };
            let client = builder.build().unwrap_or_else(|error| panic!("{name}: {error}"));
            let bucket = client.bucket("modes");
            let key = |index: usize| format!("{name}-{index}");
            let count = scaled(16, 40);
            for index in 0..count {
                if index == count / 2 {
                    cluster.dev("stop", 2, &[]);
                }
                let put = bucket.put(key(index), format!("value {index}")).await;
                put.unwrap_or_else(|error| panic!("{name}: put {index}: {error}"));
            }
            for index in 0..count {
                let get = bucket.get_one(key(index)).await;
                let version = get.unwrap_or_else(|error| panic!("{name}: get {index}: {error}"));
                let version = version.unwrap_or_else(|| panic!("{name}: {index} is absent"));
                assert_eq!(version.value, format!("value {index}"), "{name}");
            }
            // The second put supersedes the value that was read: a context from a read works in
            // every mode.
            let read = bucket.get(key(0)).await.unwrap_or_else(|e| panic!("{name}: {e}"));
            let put = bucket.put(key(0), "second").context(read.context.clone()).await;
            put.unwrap_or_else(|error| panic!("{name}: put with context: {error}"));
            let read = bucket.get(key(0)).await.unwrap_or_else(|e| panic!("{name}: {e}"));
            assert_eq!(read.versions.len(), 1, "{name}");
            let put = bucket.put(format!("{name}-session"), "1").ttl(Duration::from_secs(3600));
            put.await.unwrap_or_else(|e| panic!("{name}: {e}"));
            let update = bucket.update(format!("{name}-session"), |_| Ok(Update::put("2")));
            update.await.unwrap_or_else(|e| panic!("{name}: {e}"));
            cluster.dev("start", 2, &[]);
        });
        let session = cluster.object(1, &format!("modes/{name}-session"));
        let authorization = format!("Bearer {key}");
        let with_key = [("authorization", authorization.as_str())];
        let headers: &[_] = if key.is_empty() { &[] } else { &with_key };
        let session = cluster.http.call("GET", &session, headers, b"");
        assert_eq!(session.text(), "2", "{name}");
        assert!(session.headers.contains_key("x-atoll-expires-at"), "{name}: {session:?}");
        hints_drain(cluster);
    }
}

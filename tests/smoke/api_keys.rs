//! TLS, and API keys that belong to the cluster, over HTTP and on an open Redis connection.

use std::time::Duration;

use tests::harness::redis::{Client, encoded};
use tests::harness::{Cluster, LIMIT, Service, eventually, eventually_within, scaled};

use crate::ATOLL;

/// Only the nightly run measures the documented time for a revocation.
fn revocation_limit() -> Duration {
    scaled(LIMIT, Duration::from_secs(5))
}

const SERVICES: [Service; 3] = [Service::Router, Service::Storage, Service::Membership];

fn status(cluster: &Cluster, host: u16, key: &str) -> u16 {
    let headers = [("authorization", &*format!("Bearer {key}"))];
    let response = cluster.http.send("GET", &cluster.object(host, "notes/a"), &headers, b"");
    response.map_or(0, |response| response.status)
}

fn keys(cluster: &Cluster, words: &str) -> (Option<i32>, String) {
    let line = format!("--api-key {} keys {words}", cluster.admin_key());
    let done = cluster.atoll(&Vec::from_iter(line.split(' ')));
    let text = if done.status.success() { done.stdout } else { done.stderr };
    (done.status.code(), String::from_utf8(text).unwrap().trim().to_owned())
}

#[test]
fn a_revocation_reaches_every_host_and_connection() {
    let cluster = &Cluster::start_secure(ATOLL, 3);
    let file = cluster.data().join("keys.json");
    let of_file = keys(cluster, &format!("new app --scope read --file {}", file.display())).1;
    eventually("the file is loaded", || status(cluster, 1, &of_file) == 404);
    let of_cluster = keys(cluster, "new app").1;
    let kept = keys(cluster, "new other --scope read --expires 1h").1;
    for host in 1..=3 {
        eventually_within("the new key works", revocation_limit(), || {
            status(cluster, host, &of_cluster) == 404
        });
    }
    let admin = [("authorization", &*format!("Bearer {}", cluster.admin_key()))];
    let ring = cluster.http.call("GET", &(cluster.url(1, 0) + "/v1/ring"), &admin, b"").text();
    assert!(ring.contains("host-1") && !ring.contains("api_keys"), "{ring}");
    let mut redis = Client::with_tls(cluster);
    redis.check(&[(&format!("AUTH {of_cluster}"), "+OK"), ("GET k", "nil")]);

    SERVICES.into_iter().for_each(|service| cluster.kill(3, service));
    // A slow host does not confirm either, and the message says to run the command again.
    eventually("only host 3 does not confirm", || {
        let (code, message) = keys(cluster, "revoke app");
        assert!(code == Some(75) && message.contains("host-3"), "{message}");
        message.contains("but host-3 did not confirm")
    });
    // Polling can exhaust the limit on failed authentications. These keys have no limits of their
    // own, so 429 also means that they are invalid.
    let is_refused = |host| {
        [&of_file, &of_cluster].iter().all(|key| matches!(status(cluster, host, key), 401 | 429))
    };
    eventually_within("the others refuse it", revocation_limit(), || {
        is_refused(1) && is_refused(2)
    });
    // The router's periodic check may have closed the connection already.
    redis.stream().write_all(&encoded(&[b"GET", b"k"])).unwrap();
    assert!(redis.reply().is_none_or(|reply| reply.starts_with("-NOAUTH")));

    SERVICES.into_iter().rev().for_each(|service| cluster.revive(3, service));
    eventually("the third refuses it", || is_refused(3));
    let confirmed = (Some(0), "key 'app': revoked versions: 1, 2".to_owned());
    eventually("all confirm it", || keys(cluster, "revoke app") == confirmed);

    // A router that starts without its agent has the keys of its cached ring.
    cluster.kill(2, Service::Router);
    assert_eq!(keys(cluster, "revoke app").0, Some(75), "its file may have another version");
    cluster.kill(2, Service::Membership);
    cluster.revive(2, Service::Router);
    eventually("it serves", || status(cluster, 2, &kept) == 404);
    assert!(is_refused(2));

    let (code, message) = keys(cluster, "revoke dev");
    assert!(code == Some(4) && message.contains("last valid admin key"), "{message}");
    let audit = std::fs::read_to_string(cluster.data().join("host-1/audit.log")).unwrap();
    assert!(audit.contains("revoke the versions [1, 2] of the API key 'app'"), "{audit}");
}

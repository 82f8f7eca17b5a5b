//! Expected failures. Each fails with the name of its section in `docs/known-issues.md`.

use std::time::Duration;

use atoll_client::{Client, Mode};
use tests::harness::Service;

use crate::scene::scene;

#[test]
#[should_panic(expected = "direct-deletes-not-audited")]
fn bulk_deletes_are_audited_in_every_client_mode() {
    let mut cluster = scene(1);
    cluster.http.parts().0.block_on(async {
        for (bucket, mode) in [("routed", Mode::Routed), ("direct", Mode::PartitionAware)] {
            let client = Client::builder().endpoints([cluster.router(1)]).mode(mode);
            let client = client.timeout(Duration::from_secs(30)).build().unwrap();
            // Twice the threshold, as the count starts again every minute.
            for key in 0..200 {
                client.bucket(bucket).delete(key.to_string()).await.unwrap();
            }
        }
    });
    cluster.shut_down();
    let logs = std::fs::read_to_string(cluster.data().join("host-1/audit.log")).unwrap_or_default()
        + &cluster.log_of(1, Service::Router)
        + &cluster.log_of(1, Service::Storage);
    assert!(logs.contains("bulk delete in routed"), "{logs}");
    assert!(logs.contains("bulk delete in direct"), "direct-deletes-not-audited");
}

#[test]
#[should_panic(expected = "proxy-hides-earlier-attempt")]
fn a_rejected_retry_of_a_proxy_is_in_doubt() {
    let cluster = scene(1);
    let session = cluster.object(1, "b/session");
    let headers = [("idempotency-key", "renewal"), ("x-atoll-proxy-retries", "true")];
    let attempt = || cluster.http.call("PATCH", &format!("{session}?ttl_s=3600"), &headers, b"");
    assert_eq!(cluster.http.call("POST", &session, &[], br#"{"increment":1}"#).status, 204);
    assert_eq!(attempt().status, 204, "the response that the proxy loses");
    assert_eq!(cluster.http.call("DELETE", &session, &[], b"").status, 204);
    assert!(!attempt().text().contains("not_applied"), "proxy-hides-earlier-attempt");
}

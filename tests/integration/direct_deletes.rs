//! Deletes of clients that bypass the routers.

use atoll_client::{Client, Mode};
use tests::harness::{REQUEST_TIMEOUT, Service};

use crate::scene::scene;

#[test]
fn bulk_deletes_are_audited_in_every_client_mode() {
    let mut cluster = scene(1);
    cluster.http.parts().0.block_on(async {
        for (bucket, mode) in [("routed", Mode::Routed), ("direct", Mode::PartitionAware)] {
            let client = Client::builder().endpoints([cluster.router(1)]).mode(mode);
            let client = client.timeout(REQUEST_TIMEOUT).build().unwrap();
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
    assert!(logs.contains("bulk delete in direct"), "{logs}");
}

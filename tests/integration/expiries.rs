//! An expiry that was asked for outlasts the bucket's TTL, and other values keep sliding.

use std::time::{Duration, SystemTime};

use atoll_client::{Bucket, Client, Mode, Update};
use tests::harness::{Cluster, REQUEST_TIMEOUT};

use crate::commands::set_bucket;
use crate::scene::scene;

const DAY: Duration = Duration::from_secs(86_400);
const LATE: &str = "2199-01-01T00:00:00Z";

#[test]
fn the_ttl_of_a_bucket_is_only_a_default() {
    let cluster = &scene(1);
    set_bucket(cluster, "codes", &["--ttl-s", "30d"]);
    set_bucket(cluster, "sessions", &["--ttl-s", "30d", "--delete-wins"]);
    check_http(cluster);
    check_changes(cluster);
    let (runtime, _) = cluster.http.parts();
    for mode in [Mode::Routed, Mode::PartitionAware, Mode::ClientDriven] {
        runtime.block_on(async {
            let builder = Client::builder().endpoints([cluster.router(1)]).mode(mode);
            let client = builder.timeout(REQUEST_TIMEOUT).build().unwrap();
            for bucket in ["codes", "sessions"] {
                check_updates(&client.bucket(bucket), &format!("{mode:?}")).await;
            }
        });
    }
}

fn check_http(cluster: &Cluster) {
    let expiries = |key: &str| {
        let read = cluster.http.get(&cluster.object(1, key));
        ["x-atoll-expires-at", "x-atoll-custom-expiry"].map(|name| read.header(name).to_owned())
    };
    let write = |method: &str, target: &str| {
        let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
        let headers: &[_] = if method == "PUT" { &[("x-atoll-expires-at", LATE)] } else { &[] };
        cluster.http.call(method, &cluster.object(1, target), headers, body).status
    };
    assert_eq!(write("PUT", &format!("sessions/k?expiry={LATE}")), 204);
    assert_eq!(expiries("sessions/k"), [LATE, LATE]);
    assert_eq!(write("PUT", "sessions/k?expiry=never"), 204);
    assert_eq!(expiries("sessions/k"), ["", "never"]);
    assert_eq!(write("PUT", &format!("sessions/k?expiry={LATE}&sliding")), 204);
    assert_eq!(expiries("sessions/k"), [LATE, ""]);
    assert_eq!(write("PUT", "sessions/k?sliding"), 400);
    for (method, query, is_custom) in
        [("PUT", "", false), ("PATCH", "?ttl_s=1d", true), ("PATCH", "", false)]
    {
        assert_eq!(write(method, &format!("sessions/k{query}")), 204);
        let [at, custom] = expiries("sessions/k");
        assert!(!at.is_empty() && at != LATE, "{method} {query}: {at}");
        assert_eq!(custom, if is_custom { at } else { String::new() }, "{method} {query}");
    }
    for (method, query) in [
        ("PUT", "expiry=soon"),
        ("PUT", "expiry=never&ttl_s=5"),
        ("PATCH", "ttl_s=0"),
        ("PATCH", "expiry=2199-01-01T00:00:00Z"),
    ] {
        assert_eq!(write(method, &format!("sessions/k?{query}")), 400, "{method} {query}");
    }
    let line =
        format!(r#"{{"op":"put","bucket":"codes","key":"b","value":"v","expiry":"{LATE}"}}"#);
    cluster.http.call("POST", &format!("{}/v1/batch", cluster.router(1)), &[], line.as_bytes());
    assert_eq!(expiries("codes/b"), [LATE, LATE]);
    let get = br#"{"op":"get","bucket":"codes","key":"b"}"#;
    let read = cluster.http.call("POST", &format!("{}/v1/batch", cluster.router(1)), &[], get);
    assert_eq!(read.json()["custom_expiry"], LATE);
}

fn check_changes(cluster: &Cluster) {
    let write = |method: &str, query: &str| {
        let body: &[u8] = if method == "POST" { br#"{"increment":1}"# } else { b"" };
        cluster.http.call(method, &cluster.object(1, &format!("codes/n?{query}")), &[], body).status
    };
    let expiry = || {
        let read = cluster.http.get(&cluster.object(1, "codes/n"));
        read.header("x-atoll-expires-at").to_owned()
    };
    for ttl in ["ttl_s=1d&sliding", "ttl_s=90d&sliding", "expiry=never&sliding"] {
        assert_eq!(write("POST", ""), 204);
        assert_eq!(write("PATCH", ttl), 204);
        let before = expiry();
        assert_eq!(write("POST", "keep_expiry"), 204);
        assert_eq!(expiry(), before, "{ttl}");
        assert_eq!(write("POST", "keep_expiry=false"), 204);
        assert_ne!(expiry(), before, "{ttl}");
    }
    assert_eq!(write("POST", "keep_expiry&ttl_s=5"), 400);
    // A new object has no expiry to keep.
    assert_eq!((write("DELETE", ""), write("POST", "keep_expiry")), (204, 204));
    assert_ne!(expiry(), "");
}

async fn check_updates(bucket: &Bucket, prefix: &str) {
    let key = |name: &str| format!("{prefix}-{name}");
    let rows = [
        ("default", bucket.put(key("default"), "1"), true),
        ("short", bucket.put(key("short"), "1").ttl(DAY), false),
        ("long", bucket.put(key("long"), "1").expires_at(SystemTime::now() + 90 * DAY), false),
        ("equal", bucket.put(key("equal"), "1").expires_at(SystemTime::now() + 30 * DAY), false),
        ("never", bucket.put(key("never"), "1").never_expires(), false),
    ];
    for (name, put, slides) in rows {
        put.await.unwrap();
        let expiry = async || bucket.get(key(name)).await.unwrap().versions.expiry(0);
        let first = expiry().await;
        assert_eq!(first.is_none(), name == "never");
        for value in ["2", "3"] {
            tokio::time::sleep(Duration::from_millis(5)).await;
            bucket.update(key(name), |_| Ok(Update::put(value))).await.unwrap();
        }
        let last = expiry().await;
        assert!(if slides { last > first } else { last == first }, "{}: {last:?}", key(name));
    }
}

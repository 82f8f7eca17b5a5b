//! Keys with large siblings: their bound, and records that exceed it all the same.

use std::time::Duration;

use dynamo_core::id::{ActorId, NodeId, PutId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{PEER_MESSAGE_BYTES_MAX, RECORD_BYTES_MAX, VALUE_BYTES_MAX};
use dynamo_core::repair::messages::partition::{Page, encode_page};
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::{Content, Record, Sibling, Value};
use dynamo_core::wire::frame::FRAME_CONTENT_TYPE;
use tests::harness::{Cluster, eventually_within};

use super::scene::scene;

const NAME: &str = "files/report";

#[test]
fn large_siblings_are_refused_with_the_context_that_resolves_them() {
    let cluster = &scene(3);
    let url = format!("{}?w=all", cluster.object(1, NAME));
    let put = |byte: usize| cluster.http.put(&url, "", &vec![byte as u8; VALUE_BYTES_MAX]);
    let most = RECORD_BYTES_MAX / VALUE_BYTES_MAX;
    // Not by puts: one that the router hedges may be stored twice, and both copies count.
    store_siblings(cluster, NAME, most - 1, VALUE_BYTES_MAX);
    assert_eq!(put(most).status, 204);
    let refused = put(most + 1);
    assert_eq!(refused.status, 409);
    assert_eq!(refused.json()["code"], "too_many_siblings");
    assert_eq!(cluster.http.put(&url, &refused.context(), b"one").status, 204);
    assert_eq!(cluster.http.get(&cluster.object(2, NAME)).text(), "one");
}

/// Stores siblings of `bytes` each on all replicas, also beyond the limit, as earlier releases did.
pub(crate) fn store_siblings(cluster: &Cluster, name: &str, siblings: usize, bytes: usize) {
    let sibling = |number: usize| Sibling {
        dot: Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter: number as u64 },
        put_id: PutId(number as u128),
        stamp: Hlc::default(),
        content: Content::Value(Value {
            bytes: vec![b'A' + number as u8; bytes].into(),
            ..Value::default()
        }),
        generation: Default::default(),
        provenance: None,
    };
    let record = Record::new(Dvv::new(), (1..=siblings).map(sibling));
    let (bucket, key) = name.split_once('/').expect("a bucket and a key");
    let records = vec![(ObjectKey::parse(bucket, key).expect("a legal name"), record)];
    let page = Page {
        ring: RingVersion::default(),
        store: StoreId(1),
        records,
        puts: [].into(),
        unreadable: 0,
        next: None,
    };
    let page = encode_page(&page).expect("the page fits into a message");
    let merge = format!("{}/v1/admin/merge", cluster.router(1));
    let key = format!("Bearer {}", cluster.admin_key());
    let headers = [("content-type", FRAME_CONTENT_TYPE), ("authorization", key.trim())];
    let merged = cluster.http.call("POST", &merge, &headers, &page);
    assert_eq!(merged.json()["everywhere"], 1, "{}", merged.text());
}

#[test]
fn an_oversized_record_is_refilled_saved_restored_and_resolved() {
    let cluster = &scene(3);
    let http = &cluster.http;
    let siblings = PEER_MESSAGE_BYTES_MAX / VALUE_BYTES_MAX + 2;
    store_siblings(cluster, NAME, siblings, VALUE_BYTES_MAX);

    cluster.dev("stop", 3, &["--kill"]);
    std::fs::remove_dir_all(cluster.data().join("host-3/storage")).unwrap();
    cluster.dev("start", 3, &[]);
    let digest = cluster.replica_digest(1, NAME);
    assert!(!digest.is_empty());
    eventually_within("host 3 has the record again", Duration::from_secs(180), || {
        let url = format!("{}/readyz", cluster.url(3, 11));
        let is_ready = http.send("GET", &url, &[], b"").is_ok_and(|answer| answer.status == 200);
        is_ready && cluster.replica_digest(3, NAME) == digest
    });

    let backup = cluster.data().join("backup").display().to_string();
    cluster.atoll_ok(&["backup", "--out", &backup]);
    cluster.atoll_ok(&["restore", &backup]);
    let export = cluster.data().join("export");
    let file = export.display().to_string();
    cluster.atoll_ok(&["export", "files", "--out", &file]);
    assert!(std::fs::metadata(export).unwrap().len() > (siblings * VALUE_BYTES_MAX) as u64);

    let url = cluster.object(2, NAME);
    let read = http.get(&format!("{url}?resolve=lww"));
    assert_eq!((read.status, read.body.len()), (200, VALUE_BYTES_MAX));
    assert_eq!(http.put(&url, "", b"one more").status, 409);
    assert_eq!(http.put(&url, &read.context(), b"one").status, 204);
    assert_eq!(http.get(&url).text(), "one");
}

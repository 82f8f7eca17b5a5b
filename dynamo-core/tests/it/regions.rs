//! The messages of regions, and what a cluster refuses to another region.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::fmt::Debug;

use dynamo_core::by_bucket::ByBucket;
use dynamo_core::class::Class;
use dynamo_core::id::{ClusterId, NodeId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::links::Link;
use dynamo_core::params::{BucketProps, Reconciliation, Regions};
use dynamo_core::regions::far::{self, LinkRefusal, Unservable};
use dynamo_core::regions::messages::{
    BucketRegions, CALLER_HEADER, Caller, HandshakeRequest, HandshakeResponse, LINK_HELLO_PATH,
    LinkRequest, OutboxPage, OutboxRequest, RegionStatus, Rules, Waiting, link_path,
};
use dynamo_core::regions::mismatch;
use dynamo_core::regions::outbox::{Lane, Row};
use dynamo_core::regions::sending::Sorted;
use dynamo_core::repair::merkle::Prefix;
use dynamo_core::repair::messages::reap::{
    REAP_CHECK_PATH, REAP_PATH, ReapAction, ReapCheckResponse, ReapItem, ReapPresence,
};
use dynamo_core::repair::messages::tree::{ObjectDto, TREE_DIGESTS_PATH, TREE_KEYS_PATH};
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::replica::REPLICA_BATCH_PATH;
use dynamo_core::versions::record::digest::RecordDigest;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::merkle::golden::check;

pub(crate) const LINKED: ClusterId = ClusterId(2);
const FORGOTTEN: ClusterId = ClusterId(3);
const DIGEST: RecordDigest = RecordDigest(0xd1);

fn links() -> Vec<Link> {
    let link = |name: &str, cluster, forgotten| Link {
        name: name.to_owned(),
        cluster,
        forgotten,
        made_finalized: false,
        force_removed: [].into(),
    };
    vec![link("us", LINKED, false), link("asia", FORGOTTEN, true)]
}

/// A cluster whose bucket `drafts` stays at home.
pub(crate) fn view() -> ClusterView {
    let mut ring = crate::reap::view(&[0, 1, 2, 3]).to_snapshot();
    ring.links = links();
    ring.buckets.insert("pairs".to_owned(), BucketProps { n: 2, ..BucketProps::default() });
    ring.buckets.insert("drafts".to_owned(), BucketProps::default());
    ring.local_buckets.insert("drafts".to_owned());
    ClusterView::from_snapshot(ring).unwrap()
}

fn object(bucket: &str) -> ObjectKey {
    ObjectKey::parse(bucket, "k").unwrap()
}

/// The answer of the cluster, if all its nodes have the same record of the object.
fn presence(view: &ClusterView, object: ObjectKey) -> ReapCheckResponse {
    let answer = ReapCheckResponse {
        ring: view.version(),
        store: StoreId(1),
        epoch: 1,
        presence: vec![ReapPresence { digest: Some(DIGEST), ..ReapPresence::default() }],
        actors: Vec::new(),
    };
    let answers: BTreeMap<NodeId, _> = view.nodes().map(|n| (n.id, answer.clone())).collect();
    far::presence(view, &[object], &answers).unwrap()
}

pub(crate) fn line<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    name: &str,
    message: &T,
) -> String {
    let json = serde_json::to_string(message).unwrap();
    assert_eq!(&serde_json::from_str::<T>(&json).unwrap(), message);
    format!("{name} {json}\n")
}

/// The other messages of a link are those of storage nodes, and have golden files there.
#[test]
fn region_messages_v1() {
    let (view, at) = (view(), WallMs(1_700_000_000_000));
    let caller = Caller { from: view.cluster(), to: LINKED, mesh: far::mesh(&view) };
    let of_nodes =
        [TREE_DIGESTS_PATH, TREE_KEYS_PATH, REPLICA_BATCH_PATH, REAP_CHECK_PATH, REAP_PATH];
    let name = ObjectDto::from(&object("carts"));
    let rows = vec![Waiting(name.clone(), Row { since: at, digest: DIGEST, bytes: 5 })];
    let report = OutboxRequest {
        after: Some(name.clone()),
        read_at: at,
        sent: rows.clone(),
        ..OutboxRequest::first(LINKED, Lane::Refused)
    };
    let status = RegionStatus {
        region: "us".to_owned(),
        cluster: Some(LINKED),
        problem: Some("why".to_owned()),
        last_equal_ms: Some(at),
        unlike: vec!["sessions".to_owned()],
        silent: vec!["n1".to_owned()],
        ..RegionStatus::default()
    };
    let text = [
        format!("routes {LINK_HELLO_PATH} {}\n", of_nodes.map(|p| link_path(p).unwrap()).join(" ")),
        format!("{CALLER_HEADER}: {caller}\n"),
        line("greeting", &HandshakeRequest { from: LINKED, force_removed: None }),
        line(
            "hello",
            &HandshakeResponse { links: Vec::new(), hosts: None, ..far::hello(&view, LINKED) },
        ),
        line("check answer", &presence(&view, object("carts"))),
        line("link request", &LinkRequest { cluster: LINKED, cluster_version: Default::default() }),
        line("links of a ring", &links()),
        line("regions of a bucket", &BucketRegions { regions: Regions::None }),
        line("outbox request", &report),
        line(
            "outbox page",
            &OutboxPage {
                rows,
                puts: Vec::new(),
                next: Some(name),
                read_at: at,
                waiting: 1,
                has_gap: false,
            },
        ),
        line("status", &status),
    ];
    check("region_messages_v1.txt", &text.concat());
}

#[test]
fn another_region_can_neither_read_nor_remove_what_stays_at_home() {
    let view = view();
    let root = Prefix::of_partition(view.partitions(), PartitionId(0));
    for (bucket, refusal) in [("carts", None), ("drafts", Some(Unservable::LocalBucket))] {
        let object = object(bucket);
        let class = view.class(object.bucket());
        assert_eq!(far::subtree_holder(&view, class, root, |_| true).err(), refusal);
        assert_eq!(far::record_holder(&view, &object, |_| true).err(), refusal);
        let digest = presence(&view, object.clone()).presence[0].digest;
        assert_eq!(digest == Some(DIGEST), refusal.is_none());
        let removal = ReapItem { object, digest: DIGEST, action: ReapAction::Remove };
        assert_eq!(far::check_removals(&view, &[removal]).err(), refusal);
    }
}

#[test]
fn no_record_travels_whose_bucket_stays_at_home_in_either_region() {
    let row = |bucket| Waiting(ObjectDto::from(&object(bucket)), Row::decode(&[]));
    let there = ByBucket::from_fn(&["notes", "drafts"].map(|name| name.parse().unwrap()), |of| {
        of.is_some()
    });
    let sorted = Sorted::of(["carts", "drafts", "notes"].map(row).into(), &view(), &there);
    assert_eq!(sorted.wanted, [row("carts")]);
    assert_eq!(sorted.dropped, [row("drafts")]);
    assert_eq!(sorted.hopeless, [row("notes")]);
}

#[test]
fn a_subtree_needs_one_holder_that_is_up() {
    let (view, all) = (view(), Prefix::new(0, 0).unwrap());
    let root = Prefix::of_partition(view.partitions(), PartitionId(0));
    let holder = |prefix, is_up| far::subtree_holder(&view, Class::of(3), prefix, |_| is_up);
    assert_eq!(holder(all, true), Err(Unservable::WideSubtree));
    assert_eq!(holder(root, false), Err(Unservable::NoHolder));
}

#[test]
fn a_mismatch_holds_back_only_its_bucket() {
    let usual = far::hello(&view(), LINKED).defaults;
    let lww = Rules { reconciliation: Reconciliation::Lww, ..usual };
    let changed =
        [("pairs", usual), ("drafts", lww), ("lww", lww), ("ttl", Rules { ttl_s: 60, ..usual })];
    let mut there = far::hello(&view(), LINKED);
    there.cluster = LINKED;
    there.buckets.extend(changed.map(|(name, rules)| (name.to_owned(), rules)));
    let names = |selected| Vec::from_iter(mismatch::names(&selected)).join(" ");
    assert_eq!(names(mismatch::unlike(&view(), &there)), "lww pairs ttl");
    for (is_new, held) in [(false, "lww pairs"), (true, "lww pairs ttl")] {
        let mut ring = view().to_snapshot();
        ring.links[0].made_finalized = is_new;
        assert_eq!(
            names(mismatch::held_back(&ClusterView::from_snapshot(ring).unwrap(), &there)),
            held
        );
    }
}

#[test]
fn a_shared_bucket_awaits_its_replicas_until_the_region_has_its_n_and_is_at_rest() {
    let awaiting =
        |there: &HandshakeResponse| Vec::from_iter(mismatch::awaiting_replicas(&view(), there));
    let at_rest = far::hello(&view(), LINKED);
    assert!(awaiting(&at_rest).is_empty());
    assert_eq!(
        awaiting(&HandshakeResponse { buckets: BTreeMap::new(), ..at_rest.clone() }),
        ["pairs"]
    );
    let moving = HandshakeResponse { is_moving: true, ..at_rest };
    assert_eq!(awaiting(&moving), ["pairs"]);
    assert!(serde_json::to_string(&moving).unwrap().contains(r#""hosts":4,"is_moving":true"#));
}

#[test]
fn a_paused_bucket_is_named_as_the_obstacle_to_settling() {
    let mut status = RegionStatus { region: "us".to_owned(), ..RegionStatus::default() };
    assert_eq!(status.settling_obstacle(), None);
    status.held_back.insert("notes".to_owned());
    assert!(status.settling_obstacle().unwrap().contains("us replicates the bucket notes again"));
}

#[test]
fn only_a_linked_cluster_is_admitted() {
    let view = view();
    let good = Caller { from: LINKED, to: view.cluster(), mesh: far::mesh(&view) };
    let stranger = ClusterId(9);
    let cases = [
        (good, None),
        (Caller { to: stranger, ..good }, Some(LinkRefusal::OtherCluster(stranger))),
        (Caller { from: stranger, ..good }, Some(LinkRefusal::Unlinked(stranger))),
        (Caller { from: FORGOTTEN, ..good }, Some(LinkRefusal::Forgotten(FORGOTTEN))),
        (Caller { mesh: 0, ..good }, Some(LinkRefusal::OtherLinks)),
    ];
    for (caller, refusal) in cases {
        assert_eq!(far::admit(&view, caller, true).err(), refusal);
    }
    assert_eq!(far::admit(&view, Caller { mesh: 0, ..good }, false), Ok(()));
}

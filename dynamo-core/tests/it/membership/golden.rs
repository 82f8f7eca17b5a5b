//! Golden files of the messages between agents and of the published ring. This build must write
//! exactly the files in `testdata/membership`, and must read them. The file of a protocol stays as
//! long as builds read that protocol.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --test it membership::golden` rewrites
//! them; review the difference.

use std::path::PathBuf;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ClusterId, Incarnation, NodeId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::member::Addresses;
use dynamo_core::membership::messages::gossip::{
    Digest, GOSSIP_PROTOCOL, GossipBody, GossipMessage, Summary, Want,
};
use dynamo_core::membership::messages::membership::{ReservationDocument, ReservationRequest};
use dynamo_core::membership::messages::ring::RingSnapshot;
use dynamo_core::membership::registers::{BucketEntry, StagedChange, StagedEntry, WriteStamp};
use dynamo_core::membership::state::{NodeState, STATE_RANGES, Stamp, StoreState};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::{BucketProps, Durability, Quorum, Reconciliation, Regions, WriteQuorum};
use dynamo_core::ring::{PartitionSet, RingVersion};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::hlc::Hlc;

use crate::membership::support::{founded, node, partitions, state, state_with_buckets, store};

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../testdata", "membership", name].iter().collect()
}

#[expect(clippy::disallowed_methods, reason = "a switch of the test, not an input of the core")]
fn update() -> bool {
    std::env::var("UPDATE_GOLDEN").is_ok_and(|value| value == "1")
}

/// Compares `text` with the file, or writes the file.
fn check(name: &str, text: &str) {
    if update() {
        std::fs::write(path(name), text).unwrap();
    }
    assert_eq!(stored(name), text, "{name} changed: agents of the release before must read it");
}

fn stored(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

const STAMP: WriteStamp = WriteStamp { at: Hlc(0x1234_5678_9abc), by: NodeId(7) };

fn props() -> BucketProps {
    BucketProps {
        n: 5,
        r: Quorum::Count(2),
        w: WriteQuorum::Any,
        pr: 1,
        pw: 2,
        reconciliation: Reconciliation::Lww,
        durability: Durability::Buffered,
        ttl_s: 60,
        notfound_ok: true,
    }
}

/// A node state with every field.
fn full_state() -> NodeState {
    let address = |port: u16| Some(format!("n1:{port}"));
    NodeState {
        addresses: Addresses {
            router: address(7700),
            storage: address(7710),
            membership: address(7720),
            worker: address(7730),
        },
        store: Some(StoreState {
            leftover: true,
            bytes: Some(1024),
            ..store(1, Some(PartitionSet::full(partitions())))
        }),
        ..state(1)
    }
}

/// One of each item that is stored and passed on, with every field.
fn delta() -> Delta {
    let changes = vec![
        StagedChange::Join { node: node(1), zone: Some("z".into()), weight: Some(50) },
        StagedChange::Leave { node: node(2) },
        StagedChange::Replace { node: node(3), with: node(4) },
        StagedChange::ForceRemove { node: node(5), accept_data_loss: true },
        StagedChange::SetWeight { node: node(6), weight: 200 },
        StagedChange::SetZone { node: node(7), zone: None },
        StagedChange::SetAddress { node: node(8), addresses: full_state().addresses },
    ];
    let bare = NodeState { zone: None, store: None, ..state(2) };
    Delta {
        api_keys: Default::default(),
        events: founded(2).events().map(|event| (**event).clone()).collect(),
        staged: Some(StagedEntry { stamp: STAMP, cluster: Some(ClusterId(7)), changes }),
        buckets: [
            (
                "carts".to_owned(),
                BucketEntry {
                    stamp: STAMP,
                    props: Some(props()),
                    regions: Regions::All,
                    delete_wins: false,
                    touch_interval: Default::default(),
                    feed: None,
                    version: [].into(),
                    credential: None,
                    force_removed: [].into(),
                },
            ),
            (
                "gone".to_owned(),
                BucketEntry {
                    stamp: STAMP,
                    props: None,
                    regions: Regions::All,
                    delete_wins: false,
                    touch_interval: Default::default(),
                    feed: None,
                    version: [].into(),
                    credential: None,
                    force_removed: [].into(),
                },
            ),
        ]
        .into(),
        states: vec![full_state(), bare],
        cluster_version: None,
    }
}

/// Messages of all kinds, with every field.
fn messages() -> Vec<GossipMessage> {
    let version = RingVersion { number: 3, hash: 0xabc };
    let stamp = Stamp { incarnation: Incarnation(2), life: 9, version: 4 };
    let bodies = [
        GossipBody::Probe(Summary {
            api_keys: 0,
            history: version,
            states: [5; STATE_RANGES],
            buckets: 6,
            staged: Some(STAMP),
        }),
        GossipBody::Digest(Digest {
            api_keys: false,
            history: Some([(node(1), 3)].into()),
            states: [(4, [(node(1), stamp)].into())].into(),
            buckets: Some([("carts".to_owned(), STAMP)].into()),
            staged: Some(vec![STAMP]),
        }),
        GossipBody::Push {
            delta: delta(),
            want: Want {
                api_keys: false,
                history: Some([(node(1), 2)].into()),
                states: vec![node(1)],
                buckets: vec!["carts".into()],
                staged: true,
            },
        },
        GossipBody::Give(Delta::default()),
    ];
    let local = BucketEntry {
        stamp: STAMP,
        props: Some(props()),
        regions: Regions::None,
        delete_wins: false,
        touch_interval: Default::default(),
        feed: None,
        version: [].into(),
        credential: None,
        force_removed: [].into(),
    };
    let delta = Delta { buckets: [("drafts".to_owned(), local)].into(), ..Delta::default() };
    let of_buckets =
        [GossipBody::Give(delta), GossipBody::Give(Delta::of_state(state_with_buckets(1)))];
    let seal = |body| {
        GossipMessage::seal(Some(ClusterId(7)), node(0), stamp, body).at_version(ClusterVersion(3))
    };
    bodies_with_keys().into_iter().chain(bodies).chain(of_buckets).map(seal).collect()
}

#[test]
fn gossip_has_its_golden_form() {
    let name = format!("gossip_v{GOSSIP_PROTOCOL}.ndjson");
    let line = |message: &GossipMessage| String::from_utf8(message.encode()).unwrap() + "\n";
    check(&name, &messages().iter().map(line).collect::<String>());
    let read = |line: &str| GossipMessage::decode(line.as_bytes()).unwrap();
    assert_eq!(Vec::from_iter(stored(&name).lines().map(read)), messages());
}

#[test]
fn the_ring_has_its_golden_form_and_readers_skip_what_a_later_release_adds() {
    let now = Mono(1);
    let mut view = Membership::new(state(0), now);
    view.apply(Delta { staged: None, ..delta() }, now).unwrap();
    let snapshot = view.snapshot().unwrap();
    let text = serde_json::to_string_pretty(&snapshot).unwrap() + "\n";
    check("ring_v1.json", &text);
    let golden = stored("ring_v1.json");
    assert_eq!(serde_json::from_str::<RingSnapshot>(&golden).unwrap(), snapshot);
    assert_eq!(ClusterView::from_snapshot(snapshot.clone()).unwrap().to_snapshot(), snapshot);

    let mut later: serde_json::Value = serde_json::from_str(&golden).unwrap();
    let places = ["", "/nodes/0", "/nodes/1/addresses", "/defaults", "/buckets/carts"];
    for place in places {
        let object = later.pointer_mut(place).unwrap().as_object_mut().unwrap();
        object.insert("something_new".into(), serde_json::json!({ "a": 1 }));
    }
    assert_eq!(serde_json::from_value::<RingSnapshot>(later).unwrap(), snapshot);

    // The golden ring is one from before cluster versions.
    let finalized = RingSnapshot { cluster_version: ClusterVersion(2), ..snapshot };
    let mut golden: serde_json::Value = serde_json::from_str(&golden).unwrap();
    golden["cluster_version"] = 2.into();
    assert_eq!(serde_json::to_value(&finalized).unwrap(), golden);
    assert_eq!(serde_json::from_value::<RingSnapshot>(golden.clone()).unwrap(), finalized);

    // So does a forced removal.
    let removed = RingSnapshot { force_removed: [finalized.nodes[1].id].into(), ..finalized };
    golden["force_removed"] = serde_json::json!([golden["nodes"][1]["id"]]);
    assert_eq!(serde_json::to_value(&removed).unwrap(), golden);
    assert_eq!(serde_json::from_value::<RingSnapshot>(golden).unwrap(), removed);
}

#[test]
fn the_reservation_of_a_removal_keeps_its_form() {
    let parent = RingVersion { number: 7, hash: 0x1234 };
    let request = ReservationRequest { holder: NodeId(7), parent, release: false };
    let exchange = (request, ReservationDocument { granted: true });
    check("reservation_v1.json", &format!("{}\n", serde_json::to_string(&exchange).unwrap()));
    let read: (ReservationRequest, ReservationDocument) =
        serde_json::from_str(&stored("reservation_v1.json")).unwrap();
    assert_eq!(read, exchange);
}

fn bodies_with_keys() -> Vec<GossipBody> {
    let (history, states) = Default::default();
    let delta = Delta { api_keys: super::api_keys::revocations(0..1), ..Delta::default() };
    vec![
        GossipBody::Probe(Summary { history, states, buckets: 0, staged: None, api_keys: 7 }),
        GossipBody::Digest(Digest { api_keys: true, ..Digest::default() }),
        GossipBody::Push { delta, want: Want { api_keys: true, ..Want::default() } },
    ]
}

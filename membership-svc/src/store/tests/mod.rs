use std::path::Path;

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{ClusterId, StoreId};
use dynamo_core::membership::api_keys::{KeyFact, KeyFacts, KeyState};
use dynamo_core::membership::history::{Change, EventId, Joiner};
use dynamo_core::membership::member::Addresses;
use dynamo_core::membership::registers::WriteStamp;
use dynamo_core::membership::state::Stamp;
use dynamo_core::params::{BucketProps, Regions};
use dynamo_core::ring::{Partitions, RingVersion};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::hlc::Hlc;
use service_kit::disk::checked_json;

use super::node_file::NODE_FILE;
use super::*;

mod golden;

fn mint() -> NodeId {
    NodeId(7)
}

fn never() -> NodeId {
    panic!("an existing node keeps its id")
}

/// Opens the store at time 0, so that incarnations count from one.
fn open(
    directory: &Path,
    mint: impl FnOnce() -> NodeId,
) -> Result<(Store, Identity, Delta), StateFileError> {
    Store::open(directory, WallMs(0), mint)
}

fn delta() -> Delta {
    let joiner = Joiner {
        node: NodeId(7),
        name: "n".into(),
        zone: None,
        weight: 100,
        addresses: Addresses::default(),
        store: Some(StoreId(1)),
    };
    let init = Change::Init {
        cluster: ClusterId(3),
        partitions: Partitions::new(8).unwrap(),
        spacing: 3,
        defaults: BucketProps::default(),
    };
    let event = Event {
        id: EventId { lamport: 1, issuer: NodeId(7) },
        seq: 1,
        issued_at: WallMs(1),
        parent: RingVersion::default(),
        changes: vec![init, Change::Join { joiner }],
    };
    let stamp = WriteStamp { at: Hlc(5), by: NodeId(7) };
    let state = |node: u128| NodeState {
        node: NodeId(node),
        stamp: Stamp::default(),
        name: "x".into(),
        zone: None,
        weight: 1,
        addresses: Addresses::default(),
        store: None,
    };
    let revoked = KeyFact { state: KeyState::Revoked(WallMs(7)), id: "app".into(), version: 1 };
    Delta {
        api_keys: KeyFacts([("ab".to_owned(), revoked)].into()),
        events: vec![event],
        staged: Some(StagedEntry { stamp, cluster: None, changes: Vec::new() }),
        buckets: [(
            "b".to_owned(),
            BucketEntry {
                stamp,
                props: None,
                regions: Regions::All,
                delete_wins: false,
                touch_interval: Default::default(),
                feed: None,
                version: [].into(),
                credential: None,
                force_removed: [].into(),
            },
        )]
        .into(),
        states: vec![state(8), state(9)],
        cluster_version: None,
    }
}

/// Regression: a start on a full disk did not save its incarnation. The next start reused it, was
/// taken for the older process and was fenced.
#[test]
fn incarnation_is_newer_than_one_that_was_not_saved() {
    let dir = tempfile::tempdir().unwrap();
    for (seconds, expected) in [(0, 1), (1_000, 1_000), (1_000, 1_001), (900, 1_002)] {
        let (_, identity, _) = Store::open(dir.path(), WallMs(seconds * 1_000), mint).unwrap();
        assert_eq!(identity.incarnation, Incarnation(expected), "{seconds}");
    }
}

#[test]
fn what_was_persisted_is_read_back_and_each_start_is_a_new_life() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    {
        let (store, identity, everything) = open(&path, mint).unwrap();
        assert_eq!((identity.node_id, identity.incarnation), (NodeId(7), Incarnation(1)));
        assert!(everything.is_empty());
        store.persist(&delta()).unwrap();
    }
    {
        let (store, identity, everything) = open(&path, never).unwrap();
        assert_eq!(identity.incarnation, Incarnation(2));
        assert_eq!(everything, delta());
        store.forget(&|node| node == NodeId(9)).unwrap();
        store.outlive(Incarnation(40)).unwrap();
        store.outlive(Incarnation(4)).unwrap();
    }
    let (_, identity, everything) = open(&path, never).unwrap();
    assert_eq!(identity.incarnation, Incarnation(41), "newer than every life that was seen");
    let nodes: Vec<NodeId> = everything.states.iter().map(|state| state.node).collect();
    assert_eq!(nodes, [NodeId(9)]);
}

#[test]
fn one_process_at_a_time() {
    let dir = tempfile::tempdir().unwrap();
    let (_held, ..) = open(dir.path(), mint).unwrap();
    let refused = open(dir.path(), never).unwrap_err();
    assert!(matches!(refused, StateFileError::Locked(_)), "{refused}");
}

/// Directories of other nodes, of newer versions and of other programs.
#[test]
fn foreign_directories_are_refused_and_left_alone() {
    let check = |text: Vec<u8>, expected: &str| {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path(), mint).unwrap());
        std::fs::write(dir.path().join(NODE_FILE), &text).unwrap();
        let database = std::fs::read(dir.path().join(DATABASE_FILE)).unwrap();
        let refused = open(dir.path(), never).unwrap_err();
        assert!(refused.to_string().contains(expected), "{refused}");
        assert!(matches!(refused, StateFileError::Foreign { .. }), "{refused}");
        assert_eq!(std::fs::read(dir.path().join(NODE_FILE)).unwrap(), text);
        if !expected.contains("belongs to node") {
            assert_eq!(std::fs::read(dir.path().join(DATABASE_FILE)).unwrap(), database);
        }
    };
    let checked = |json| checked_json::encode(&json).unwrap();
    check(checked(serde_json::json!({ "format": 4, "other": true })), "format 4");
    let finalized = serde_json::json!({ "format": 4, "cluster_version": 99 });
    check(checked(finalized), "finalized at cluster version 99");
    let foreign = serde_json::json!({ "format": 2, "store_id": 1 });
    check(checked(foreign), "does not belong to a membership agent");
    let other = r#"{"format":1,"node_id":"00000000000000000000000000000009","incarnation":1}"#;
    check(other.into(), "belongs to node");
}

#[test]
fn the_node_file_is_the_golden_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, ..) = open(dir.path(), mint).unwrap();
    store.persist(&delta()).unwrap();
    let golden = r#"{
  "format": 2,
  "node_id": "00000000000000000000000000000007",
  "incarnation": 1,
  "history": {
    "cluster": "00000000000000000000000000000003",
    "events": {
      "00000000000000000000000000000007": 1
    }
  },
  "crc32c": "a3fa2403"
}
"#;
    let current = golden.replace("\"format\": 2", "\"format\": 3").replace("a3fa2403", "2b706aa5");
    assert_eq!(std::fs::read_to_string(dir.path().join(NODE_FILE)).unwrap(), current);
    assert_eq!(NodeFile::read(dir.path()).unwrap().as_ref(), Some(&*store.named()));
    std::fs::write(dir.path().join(NODE_FILE), golden).unwrap();
    assert_eq!(NodeFile::read(dir.path()).unwrap().unwrap().history, delta_outline());
    let old = r#"{"format":1,"node_id":"00000000000000000000000000000007","incarnation":4}"#;
    std::fs::write(dir.path().join(NODE_FILE), old).unwrap();
    drop(store);
    let (store, identity, _) = open(dir.path(), never).unwrap();
    assert_eq!(identity.incarnation, Incarnation(5));
    assert_eq!(store.outline(), delta_outline());
}

#[test]
fn the_cluster_version_survives_the_loss_of_either_file() {
    let finalized = Delta { cluster_version: Some(ClusterVersion(2)), ..Delta::default() };
    let golden = r#"{
  "format": 3,
  "node_id": "00000000000000000000000000000007",
  "incarnation": 1,
  "history": null,
  "cluster_version": 2,
  "crc32c": "0e46588c"
}
"#;
    for lost in [NODE_FILE, DATABASE_FILE] {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), mint).unwrap().0.persist(&finalized).unwrap();
        assert_eq!(std::fs::read_to_string(dir.path().join(NODE_FILE)).unwrap(), golden);
        std::fs::remove_file(dir.path().join(lost)).unwrap();
        let (store, _, everything) = open(dir.path(), never).unwrap();
        assert_eq!(everything, finalized, "{lost}");
        assert_eq!(NodeFile::read(dir.path()).unwrap().unwrap().cluster_version.0, 2, "{lost}");
        // The check that releases before 0.4.0 make.
        let refused = state_file::identity::<Identity>(&store.file, 1, dir.path());
        assert!(matches!(refused, Err(StateFileError::Foreign { .. })), "{lost}");
    }
}

fn delta_outline() -> Option<Outline> {
    Some(Outline { cluster: ClusterId(3), events: [(NodeId(7), 1)].into() })
}

/// The database and the node file of a closed directory with a history.
fn written() -> (Vec<u8>, Vec<u8>) {
    let dir = tempfile::tempdir().unwrap();
    let (store, ..) = open(dir.path(), mint).unwrap();
    store.persist(&delta()).unwrap();
    drop(store);
    let read = |name| std::fs::read(dir.path().join(name)).unwrap();
    (read(DATABASE_FILE), read(NODE_FILE))
}

/// Starts twice on these files. The node keeps its id and the summary of its history. Returns true
/// if the events are still there.
fn starts(database: Option<&[u8]>, node_file: Option<&[u8]>, what: &str) -> bool {
    let dir = tempfile::tempdir().unwrap();
    for (name, content) in [(DATABASE_FILE, database), (NODE_FILE, node_file)] {
        if let Some(content) = content {
            std::fs::write(dir.path().join(name), content).unwrap();
        }
    }
    let opened = open(dir.path(), never);
    let (store, identity, everything) = opened.unwrap_or_else(|error| panic!("{what}: {error}"));
    assert!(identity.node_id == NodeId(7) && identity.incarnation > Incarnation(1), "{what}");
    assert_eq!(store.outline(), delta_outline(), "{what}");
    assert!(everything.events.is_empty() || everything.events == delta().events, "{what}");
    store.persist(&delta()).unwrap();
    drop(store);
    let (_, again, known) = open(dir.path(), never).unwrap();
    assert!(again.incarnation > identity.incarnation && known.events == delta().events, "{what}");
    !everything.events.is_empty()
}

/// Regression: the agent could not start after one flipped bit in the file, or after its loss.
#[test]
fn a_damaged_or_missing_database_ends_no_start() {
    let (database, node_file) = written();
    let start = |database: &[u8], what: &str| starts(Some(database), Some(&node_file), what);
    assert!(start(&database, "as it was"));
    assert!(!starts(None, Some(&node_file), "missing"));
    let pages = database.chunks(4096).enumerate();
    let pages: Vec<usize> =
        pages.filter(|(_, page)| page.iter().any(|byte| *byte != 0)).map(|(at, _)| at).collect();
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..200 {
        let mut random = SplitMix::new(seed);
        let mut pick = |below: usize| usize::try_from(random.below(below as u64)).unwrap();
        let mut damaged = database.clone();
        if seed % 10 == 0 {
            damaged.truncate(pick(database.len()));
        } else {
            // The header is small but important, so it is damaged more often.
            let page = if seed % 4 == 0 { 0 } else { pages[pick(pages.len())] };
            let at = page * 4096 + pick(if page == 0 { 512 } else { 4096 });
            damaged[at] ^= 1 << pick(8);
        }
        *(if start(&damaged, &format!("seed {seed}")) { &mut kept } else { &mut lost }) += 1;
    }
    assert!(kept > 0 && lost > 0, "{kept} {lost}");
}

#[test]
fn a_damaged_node_file_is_written_anew() {
    let (database, node_file) = written();
    let dir = tempfile::tempdir().unwrap();
    let unread = |text: &[u8]| {
        std::fs::write(dir.path().join(NODE_FILE), text).unwrap();
        assert_eq!(NodeFile::read(dir.path()).unwrap(), None);
    };
    for bit in 0..node_file.len() * 8 {
        let mut flipped = node_file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        unread(&flipped);
    }
    (0..node_file.len()).for_each(|length| unread(&node_file[..length]));
    for damaged in [None, Some(&b""[..]), Some(b"not json"), Some(&node_file[..50])] {
        assert!(starts(Some(&database), damaged, "the database knows"));
    }
}

#[test]
fn two_damaged_files_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    for name in [DATABASE_FILE, NODE_FILE] {
        std::fs::write(dir.path().join(name), b"rot").unwrap();
    }
    let error = open(dir.path(), never).unwrap_err();
    assert!(error.to_string().contains("replace it as a lost host"), "{error}");
    for name in [DATABASE_FILE, NODE_FILE] {
        assert_eq!(std::fs::read(dir.path().join(name)).unwrap(), b"rot");
    }
}

#[test]
fn a_file_that_was_set_aside_stays_until_it_is_released() {
    let (database, node_file) = written();
    let dir = tempfile::tempdir().unwrap();
    let needed = dir.path().join("membership.redb.damaged-needed");
    std::fs::write(dir.path().join(NODE_FILE), node_file).unwrap();
    let start_with = |content: &[u8]| {
        std::fs::write(dir.path().join(DATABASE_FILE), content).unwrap();
        open(dir.path(), never).unwrap().0
    };
    assert_eq!(start_with(b"first").read_aside(), None);
    let store = start_with(b"second");
    assert_eq!(std::fs::read(&needed).unwrap(), b"first");
    std::fs::write(&needed, &database).unwrap();
    assert_eq!(store.read_aside().unwrap().events, delta().events);
    store.release_aside().unwrap();
    assert_eq!(store.read_aside(), None);
    assert_eq!(std::fs::read(dir.path().join("membership.redb.damaged")).unwrap(), database);
}

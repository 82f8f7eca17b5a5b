//! The rows of `membership.redb`, as earlier builds wrote them: name, checksum, JSON.
//!
//! `UPDATE_GOLDEN=1 cargo test --workspace --lib golden` rewrites the file. Review the
//! difference.

use std::fmt::Debug;
use std::path::Path;

use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::state::{Stamp, StoreState};
use dynamo_core::params::BucketProps;
use dynamo_core::ring::{PartitionSet, Partitions};
use serde::de::DeserializeOwned;

use super::*;

const GOLDEN: &str = "src/store/tests/golden/rows_v1.txt";

/// Encodes `value` as a line of the golden file. Checks that the stored line of the same name
/// decodes to `value`.
fn row<T>(golden: &str, name: &'static str, value: &T) -> String
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let sealed = seal_json(value);
    let (sum, json) = sealed.split_first_chunk::<4>().unwrap();
    let written = format!("{name} {:08x} ", u32::from_be_bytes(*sum));
    let stored = golden.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
    if let Some((sum, json)) = stored.and_then(|stored| stored.split_once(' ')) {
        let mut sealed = u32::from_str_radix(sum, 16).unwrap().to_be_bytes().to_vec();
        sealed.extend_from_slice(json.as_bytes());
        assert_eq!(&unseal_json::<T>(&sealed, name).unwrap(), value);
    }
    written + std::str::from_utf8(json).unwrap() + "\n"
}

#[test]
fn rows_have_their_golden_form() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(GOLDEN);
    let update = std::env::var("UPDATE_GOLDEN").is_ok_and(|value| value == "1");
    let golden = if update { String::new() } else { std::fs::read_to_string(&path).unwrap() };
    let mut delta = delta();
    let staged = delta.staged.as_mut().unwrap();
    staged.cluster = Some(ClusterId(3));
    staged.changes.push(StagedChange::Leave { node: NodeId(9) });
    let bare = delta.buckets["b"].clone();
    let full = BucketEntry { props: Some(BucketProps::default()), ..bare.clone() };
    let silent = delta.states[0].clone();
    let store = StoreState {
        store_id: StoreId(1),
        epoch: 2,
        incarnation: Incarnation(3),
        holds: Some(PartitionSet::full(Partitions::new(8).unwrap())),
        leftover: true,
        bytes: Some(4),
        buckets: None,
    };
    let stamp = Stamp { incarnation: Incarnation(5), life: 6, version: 7 };
    let addresses = Addresses { storage: Some("n:7710".into()), ..Addresses::default() };
    let zone = Some("z".to_owned());
    let reported = NodeState { stamp, addresses, zone, store: Some(store), ..silent.clone() };
    let identity = Identity { format: FORMAT, node_id: NodeId(7), incarnation: Incarnation(2) };
    let written = [
        row(&golden, "identity", &Identity { format: 1, ..identity }),
        row(&golden, "event", &delta.events[0]),
        row(&golden, "staged", delta.staged.as_ref().unwrap()),
        row(&golden, "bucket", &full),
        row(&golden, "bucket-deleted", &bare),
        row(&golden, "state", &reported),
        row(&golden, "state-without-store", &silent),
        row(&golden, "identity-versioned", &identity),
        row(&golden, "cluster-version", &ClusterVersion(2)),
    ]
    .concat();
    if update {
        std::fs::write(&path, &written).unwrap();
    } else {
        assert_eq!(golden, written, "what earlier builds wrote must stay readable");
    }
}

//! Comparison of the same keys in the listings of several nodes.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::key::ObjectKey;
use crate::repair::merkle::KeyEntry;
use crate::versions::record::digest::RecordDigest;

/// A key that is not equal and readable on all its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub object: ObjectKey,
    /// The record of each node, in the order of the nodes; `None` for no record.
    pub replicas: Vec<(NodeId, Option<RecordDigest>)>,
}

impl Difference {
    /// True if the key has a record, and none of the nodes can read it. No repair helps then.
    pub fn is_unreadable(&self) -> bool {
        self.replicas
            .iter()
            .filter_map(|(_, digest)| *digest)
            .all(|it| it == RecordDigest::UNREADABLE)
    }
}

/// Compares complete listings of the same keys by all nodes that should have them. Returns the
/// number of distinct keys, and the keys that are not equal everywhere, in scan order.
pub fn compare(listings: &BTreeMap<NodeId, Vec<KeyEntry>>) -> (u64, Vec<Difference>) {
    let mut keys: BTreeMap<Vec<u8>, (&ObjectKey, BTreeMap<NodeId, RecordDigest>)> = BTreeMap::new();
    for (node, entries) in listings {
        for entry in entries {
            let of_key = keys
                .entry(entry.object.storage_key())
                .or_insert_with(|| (&entry.object, BTreeMap::new()));
            of_key.1.insert(*node, entry.digest);
        }
    }
    let mut differences = Vec::new();
    for (object, digests) in keys.values() {
        let mut replicas = listings.keys().map(|node| (*node, digests.get(node).copied()));
        let first = digests.values().next();
        if first == Some(&RecordDigest::UNREADABLE)
            || replicas.any(|(_, digest)| digest.as_ref() != first)
        {
            let replicas = listings.keys().map(|node| (*node, digests.get(node).copied()));
            differences
                .push(Difference { object: (*object).clone(), replicas: replicas.collect() });
        }
    }
    (keys.len() as u64, differences)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::merkle::scan_order;

    #[test]
    fn an_unreadable_record_equals_nothing() {
        let entry = |digest| KeyEntry {
            object: ObjectKey::parse("b", "k").unwrap(),
            digest,
            dead_since: None,
        };
        let bad = Some(RecordDigest::UNREADABLE);
        let good = Some(RecordDigest(1));
        for (replicas, expected) in [
            (vec![bad], true),
            (vec![bad, bad], true),
            (vec![None, bad], true),
            (vec![bad, good], false),
            (vec![good, bad], false),
        ] {
            let listings = replicas.iter().map(|digest| Vec::from_iter(digest.map(entry)));
            let (_, differences) = compare(&(1..).map(NodeId).zip(listings).collect());
            assert_eq!(differences[0].is_unreadable(), expected, "{replicas:?}");
        }
    }

    #[test]
    fn keys_must_be_the_same_at_every_node() {
        let entry = |key: &str, digest: u128| KeyEntry {
            object: ObjectKey::parse("b", key).unwrap(),
            digest: RecordDigest(digest),
            dead_since: None,
        };
        let listings = BTreeMap::from([
            (NodeId(1), vec![entry("same", 1), entry("other", 2), entry("missing", 3)]),
            (NodeId(2), vec![entry("same", 1), entry("other", 9), entry("missing", 3)]),
            (NodeId(3), vec![entry("same", 1), entry("other", 2), entry("extra", 4)]),
        ]);
        let (keys, differences) = compare(&listings);
        assert_eq!(keys, 4);
        assert!(differences.is_sorted_by(|a, b| scan_order(&a.object, &b.object).is_lt()));
        let of = |key: &str| {
            let found = differences.iter().find(|d| d.object.key_text() == key)?;
            Some(found.replicas.iter().map(|(_, digest)| digest.map(|d| d.0)).collect::<Vec<_>>())
        };
        assert_eq!(of("same"), None);
        assert_eq!(of("other"), Some(vec![Some(2), Some(9), Some(2)]));
        assert_eq!(of("missing"), Some(vec![Some(3), Some(3), None]));
        assert_eq!(of("extra"), Some(vec![None, None, Some(4)]));
        assert_eq!(compare(&BTreeMap::new()), (0, Vec::new()));
    }
}

//! Merges the replicas' responses for an incremental backup. Anything uncertain counts as changed.

use std::collections::BTreeMap;

use crate::key::ObjectKey;
use crate::repair::merkle::{KeyEntry, TreeDigest, scan_order};
use crate::versions::record::digest::RecordDigest;

/// The sum of one leaf over all classes, from the sums at the replicas of each class. `None` if
/// replicas differ, or a class has none.
pub fn agreed_sum(
    classes: impl IntoIterator<Item: IntoIterator<Item = TreeDigest>>,
) -> Option<TreeDigest> {
    classes.into_iter().try_fold(TreeDigest::EMPTY, |sum, replicas| {
        let mut replicas = replicas.into_iter();
        let first = replicas.next()?;
        replicas.all(|other| other == first).then(|| TreeDigest(sum.0.wrapping_add(first.0)))
    })
}

/// A key and the digest of its record; `None` if replicas have different records.
pub type JoinedKey = (ObjectKey, Option<RecordDigest>);

/// Joins key pages with the same start, each with its end. The result ends with the shortest.
pub fn join_keys(
    pages: Vec<(Vec<KeyEntry>, Option<ObjectKey>)>,
) -> (Vec<JoinedKey>, Option<ObjectKey>) {
    let end = pages.iter().filter_map(|(_, next)| next.clone()).min_by(scan_order);
    let mut keys: BTreeMap<Vec<u8>, JoinedKey> = BTreeMap::new();
    for KeyEntry { object, digest, .. } in pages.into_iter().flat_map(|(keys, _)| keys) {
        if end.as_ref().is_none_or(|end| scan_order(&object, end).is_le()) {
            let (_, known) = keys.entry(object.storage_key()).or_insert((object, Some(digest)));
            *known = known.filter(|known| *known == digest);
        }
    }
    (keys.into_values().collect(), end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_needs_equal_replicas_in_every_class() {
        let sum = |classes: &[&[u128]]| {
            agreed_sum(classes.iter().map(|sums| sums.iter().copied().map(TreeDigest)))
        };
        assert_eq!(sum(&[&[2, 2, 2], &[u128::MAX]]), Some(TreeDigest(1)));
        assert_eq!(sum(&[&[2, 2, 3], &[1]]), None);
        assert_eq!(sum(&[&[2, 2, 2], &[]]), None);
    }

    #[test]
    fn joined_keys_end_with_the_shortest_page() {
        let mut names = ["a", "b", "c", "d"].map(|key| ObjectKey::parse("b", key).unwrap());
        names.sort_by(scan_order);
        let entry = |at: usize, digest| KeyEntry {
            object: names[at].clone(),
            digest: RecordDigest(digest),
            dead_since: None,
        };
        let short = (vec![entry(0, 1), entry(2, 3)], Some(names[2].clone()));
        let long = (vec![entry(0, 1), entry(1, 2), entry(2, 9), entry(3, 4)], None);
        let (keys, next) = join_keys(vec![short.clone(), long, short]);
        let digests: Vec<_> = keys.iter().map(|(_, digest)| digest.map(|it| it.0)).collect();
        assert_eq!((digests, next.as_ref()), (vec![Some(1), Some(2), None], Some(&names[2])));
    }
}

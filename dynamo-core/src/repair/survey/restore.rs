//! What a record of a backup means for the cluster that it is restored into.

use std::convert::Infallible;

use bytes::Bytes;

use crate::cluster_version::{ClusterVersion, Format};
use crate::params::{BucketProps, Quorum, Reconciliation, WriteQuorum};
use crate::time::WallMs;
use crate::versions::apply::delete_wins::would_undo;
use crate::versions::apply::merge::{joined, reconciled};
use crate::versions::client_view::{read_view, show_as_change};
use crate::versions::crdt::stored::{has_second_format, is_delete};
use crate::versions::messages::coordinate::SiblingView;
use crate::versions::record::Record;

/// What a merge changes for the readers of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeEffect {
    Changed,
    /// Nothing: the key has the state of the backup.
    Identical,
    /// Nothing: a later write or delete wins.
    Superseded,
    /// Nothing: the value has expired.
    Expired,
}

/// The effect of merging `saved` into the `present` record.
pub fn merge_effect(
    present: &Record,
    saved: &Record,
    reconciliation: Reconciliation,
    now: WallMs,
) -> MergeEffect {
    let shown = |record: &Record| -> Vec<_> {
        let record = reconciled(record.clone(), reconciliation);
        record.visible(now).iter().map(|sibling| (sibling.dot, sibling.stamp)).collect()
    };
    let before = shown(present);
    let is_skipped = before.iter().any(|(_, stamp)| would_undo(saved, stamp.wall()));
    if !is_skipped && shown(&joined(present, saved, reconciliation)) != before {
        MergeEffect::Changed
    } else if shown(saved) != before {
        MergeEffect::Superseded
    } else if has_expired(saved, now) {
        MergeEffect::Expired
    } else {
        MergeEffect::Identical
    }
}

/// True if the record has no value because of an expiry, not because of a delete.
pub fn has_expired(record: &Record, now: WallMs) -> bool {
    record.is_deleted(now) && !record.siblings().all(is_delete)
}

/// The versions that a rollback writes for `saved`. A CRDT is given as the change that makes it.
/// `buckets` are the reconciliations of its bucket in the backup, and of the target.
pub fn saved_versions(
    saved: Record,
    buckets: [Reconciliation; 2],
    now: WallMs,
) -> Vec<(SiblingView, Bytes)> {
    let [source, target] = buckets;
    let mut record = reconciled(saved, source);
    if source != target {
        // A concurrent delete did not hide the value, and must not do so in the target.
        let live: Vec<_> = record.visible(now).into_iter().cloned().collect();
        record = reconciled(Record::new(record.clock().clone(), live), target);
    }
    let Ok((mut view, mut values)) =
        read_view(&record, now, true, None, |_| Ok::<_, Infallible>(String::new()));
    show_as_change(&record, &mut view, &mut values);
    view.siblings.into_iter().zip(values).collect()
}

/// True if all hosts of a cluster at `version` can read `record`.
pub fn is_readable(record: &Record, version: ClusterVersion) -> bool {
    (version.allows(Format::SecondCrdt) || !has_second_format(record))
        && (version.allows(Format::Generations) || record.generation().is_first())
}

/// The replicas that a rollback reads. A version that the read misses would survive, and a request
/// can lower its `w`. So it reads all, if the cluster's `settled_hosts` respond and hold their data.
/// Otherwise it reads at least a majority, and enough to overlap the bucket's write quorum.
pub fn rollback_quorum(props: BucketProps, settled_hosts: Option<usize>) -> u8 {
    if let Some(hosts) = settled_hosts {
        return fitted(props, hosts).n;
    }
    let count = |quorum: Quorum| quorum.resolve(props.n).unwrap_or(1);
    let w = match props.w {
        WriteQuorum::Of(quorum) => count(quorum),
        WriteQuorum::Any => 1,
    };
    count(props.r).max(count(Quorum::Quorum)).max(props.n - w + 1)
}

/// Lowers N and the quorums to what a cluster of `hosts` can provide.
pub fn fitted(props: BucketProps, hosts: usize) -> BucketProps {
    let n = props.n.min(u8::try_from(hosts.max(1)).unwrap_or(u8::MAX));
    let fit = |quorum| match quorum {
        Quorum::Count(count) => Quorum::Count(count.min(n)),
        named => named,
    };
    let w = match props.w {
        WriteQuorum::Of(quorum) => WriteQuorum::Of(fit(quorum)),
        WriteQuorum::Any => WriteQuorum::Any,
    };
    BucketProps { n, r: fit(props.r), w, pr: props.pr.min(n), pw: props.pw.min(n), ..props }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ActorId, NodeId, PutId};
    use crate::versions::clock::dot::Dot;
    use crate::versions::clock::dvv::Dvv;
    use crate::versions::clock::generation::Generation;
    use crate::versions::clock::hlc::Hlc;
    use crate::versions::crdt::CRDT_CONTENT_TYPE;
    use crate::versions::record::{Content, Sibling, Value};

    #[test]
    fn a_rollback_reads_all_replicas_if_it_can() {
        for (hosts, expected) in [(Some(5), 3), (Some(1), 1), (None, 2)] {
            assert_eq!(rollback_quorum(BucketProps::default(), hosts), expected, "{hosts:?}");
        }
    }

    #[test]
    fn new_formats_need_a_finalized_cluster() {
        let crdt = |format: u8| {
            let (bytes, content_type) = (vec![format; 32].into(), Some(CRDT_CONTENT_TYPE.into()));
            Content::Value(Value { bytes, content_type, ..Value::default() })
        };
        let dot = Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter: 1 };
        let (stamp, first) = (Hlc::at(WallMs(1)), Generation::default());
        for (content, generation, is_old) in [
            (crdt(1), first, true),
            (crdt(2), first, false),
            (Content::Tombstone, Generation(stamp), false),
        ] {
            let version = Sibling { dot, put_id: PutId(1), stamp, generation, content };
            let record = Record::new(Dvv::new(), [version]);
            assert_eq!(is_readable(&record, ClusterVersion::FIRST), is_old);
            assert!(is_readable(&record, ClusterVersion::V0_4));
        }
    }
}

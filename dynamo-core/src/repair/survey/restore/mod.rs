//! What a record of a backup means for the cluster that it is restored into.
//!
//! Invariants:
//! - Restoring an object is the merge of one record, so it happens whole or not at all. Writes that
//!   the restore has not read stay, like any concurrent write.
//! - A rollback supersedes the saved record as well as the present one. A merge of that backup, or of
//!   an earlier one, then changes nothing.
//! - No sequence of restores counts a saved increment twice. A merge that would is refused.
//! - A merge reports saved content that it cannot show.
//! - A value is valid beyond its saved expiry only if the application has extended it, or on request.
//! - A revival writes no object that is live, or whose record shows a later delete or change.

pub mod forgotten;
pub mod merge;
pub mod revival;
pub mod rollback;
pub mod undo;

use crate::id::{ActorId, PutId};
use crate::membership::buckets::quorums::follow;
use crate::params::{BucketProps, Quorum, WriteQuorum};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::RESTORER;
use crate::versions::crdt::stored::joined;
use crate::versions::record::Record;

/// The author of one record.
#[derive(Debug, Clone, Copy)]
struct Author {
    epoch: u64,
    random: u64,
}

impl Author {
    /// Each has an epoch of its own, after all that `records` know: a CRDT retires epochs in order.
    /// The random part sets apart two restores that have read the same.
    fn after(records: [&Record; 2], now: WallMs, random: u64) -> Self {
        let actors = records.iter().flat_map(|record| record.clock().vector());
        let in_clocks = actors.filter(|(it, _)| it.node == RESTORER).map(|(it, _)| it.epoch);
        let in_states = records.iter().filter_map(|record| joined(record)?.last_restore());
        let last = Hlc(in_clocks.chain(in_states).max().unwrap_or_default());
        Self { epoch: Hlc::after(last, now).0.saturating_add(random >> 40), random }
    }

    fn version(self, counter: u64) -> (Dot, PutId) {
        let dot = Dot { actor: ActorId { node: RESTORER, epoch: self.epoch }, counter };
        (dot, PutId(u128::from(self.random) << 64 | u128::from(self.epoch ^ counter)))
    }
}

/// True if a rollback has written a counter of `record`, and a join has made it wrong in `later`.
fn is_miscounted(record: &Record, later: &Record) -> bool {
    let restored = joined(record).filter(|state| state.last_restore().is_some());
    let Some((own, later)) = restored.and_then(|own| Some((own, joined(later)?))) else {
        return false;
    };
    own.is_recounted_in(&later) || own.is_split_in(&later)
}

/// The replicas from which a rollback lists keys. A key that it misses would stay, and a request can
/// lower its `w`. So it asks all, if the cluster's `settled_hosts` respond and hold their data.
pub fn rollback_quorum(props: BucketProps, settled_hosts: Option<usize>) -> u8 {
    settled_hosts.map_or(props.n / 2 + 1, |hosts| fitted(props, hosts).n)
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
    let [pr, pw] = [props.pr, props.pw].map(|count| follow(count, props.n, n));
    BucketProps { n, r: fit(props.r), w, pr, pw, ..props }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rollback_reads_all_replicas_if_it_can() {
        for (hosts, expected) in [(Some(5), 3), (Some(1), 1), (None, 2)] {
            assert_eq!(rollback_quorum(BucketProps::default(), hosts), expected, "{hosts:?}");
        }
    }
}

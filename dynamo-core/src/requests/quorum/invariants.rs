//! The invariants of [`crate::requests::quorum`] as predicates, for `debug_assert!` and for tests.

use crate::id::NodeId;
use crate::versions::clock::dvv::Dvv;
use crate::versions::record::Record;

/// Read repair only adds causality. Each version of the repair is in some replica's record, and the
/// clock of the repair covers only events that some replica's clock covers.
pub(super) fn adds_no_dots<'a, I>(repair: &Record, replies: impl Fn() -> I) -> bool
where
    I: Iterator<Item = &'a Record>,
{
    let known = repair
        .versions()
        .all(|version| replies().flat_map(Record::versions).any(|held| held.dot == version.dot));
    let mut joined = Dvv::new();
    for reply in replies() {
        joined.merge(reply.clock());
    }
    known && joined.descends(repair.clock())
}

/// True if no node takes part twice.
pub(super) fn are_distinct(nodes: &[NodeId]) -> bool {
    nodes.iter().enumerate().all(|(index, node)| !nodes.iter().skip(index + 1).any(|n| n == node))
}

/// True if the end of an operation is in order: `Done` comes only after its conclusion.
pub(super) fn ends_in_order(concluded: bool, done: bool) -> bool {
    concluded || !done
}

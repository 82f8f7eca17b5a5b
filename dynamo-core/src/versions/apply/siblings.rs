//! A plain put or delete in a bucket with siblings.

use crate::versions::apply::accepted::Accepted;
use crate::versions::apply::growth::absorb_equal;
use crate::versions::apply::put::{Minted, PutRefusal};
use crate::versions::record::{Content, Sibling};

/// Makes a version that supersedes what its client has seen, and equal values. All others stay beside it.
pub(super) fn write(mut write: Accepted<'_>, mut content: Content) -> Result<Minted, PutRefusal> {
    let Accepted { local, command, now, .. } = write;
    write.supersede_duplicates();
    let provenance = write.plain_provenance();
    write.supersede_skipped_counters();
    absorb_equal(local, &mut content, &mut write.past, now);
    let is_seen = |it: &&Sibling| command.context.as_ref().is_some_and(|c| c.clock.covers(&it.dot));
    let rank = write.rank_above(local.siblings().filter(is_seen));
    let version = write.version(rank, provenance, content);
    write.store_plain(version)
}

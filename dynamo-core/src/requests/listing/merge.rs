//! Joins the pages of several nodes into one.

use bytes::Bytes;

use super::cover::Cover;
use super::message::{Name, NamesPage};
use super::range::listing_order;
use crate::id::NodeId;
use crate::key::{Bucket, ObjectKey};

/// A key that may belong into a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub object: ObjectKey,
    /// True if it lives at one node and is deleted at another, or lives only at nodes whose
    /// responses do not count or that doubt their clocks. Only a read tells if it belongs.
    pub doubtful: bool,
}

/// Joins pages that were all asked for from the same name on, into a page of at most `limit` keys.
/// Returns the keys in their order, and the last name that was looked at; `None` at the end of the range.
///
/// The page ends where the shortest of the pages ends, so that it skips nothing. Only the nodes of
/// a key's partition have a say about it: the others may not have learned that it was deleted. A
/// key that is deleted wherever it is known is left out.
pub(super) fn join<'a>(
    bucket: &Bucket,
    cover: &Cover,
    pages: impl Iterator<Item = (NodeId, &'a NamesPage)>,
    limit: usize,
    reverse: bool,
) -> (Vec<Candidate>, Option<Bytes>) {
    let pages: Vec<(NodeId, &NamesPage)> = pages.collect();
    let order = |one: &Bytes, other: &Bytes| listing_order(reverse, one, other);
    let mut end = pages.iter().filter_map(|(_, page)| page.end.clone()).min_by(order);
    let mut names: Vec<(&Name, usize)> = Vec::new();
    for (index, (_, page)) in pages.iter().enumerate() {
        let is_inside = |name: &&Name| end.as_ref().is_none_or(|end| order(&name.key, end).is_le());
        names.extend(page.names.iter().take_while(is_inside).map(|name| (name, index)));
    }
    // Stable, because that sort merges the sorted runs instead of restarting.
    names.sort_by(|(a, _), (b, _)| order(&a.key, &b.key));
    let mut candidates: Vec<Candidate> = Vec::new();
    for same in names.chunk_by(|(a, _), (b, _)| a.key == b.key) {
        let Some(candidate) = judge(bucket, cover, &pages, same) else { continue };
        if candidates.len() >= limit {
            end = candidates.last().map(|last| last.object.key().clone());
            break;
        }
        candidates.push(candidate);
    }
    (candidates, end)
}

/// The key that these entries are about; `None` if it does not belong into the listing.
fn judge(
    bucket: &Bucket,
    cover: &Cover,
    pages: &[(NodeId, &NamesPage)],
    same: &[(&Name, usize)],
) -> Option<Candidate> {
    let (name, _) = same.first()?;
    if !same.iter().any(|(name, _)| name.living) {
        return None;
    }
    let object = ObjectKey::new(bucket.clone(), name.key.clone()).ok()?;
    let (mut lives, mut may_live, mut is_deleted) = (false, false, false);
    for (name, index) in same {
        let (node, page) = pages.get(*index)?;
        let partition = page.held.partitions().of(object.position());
        let counts = cover.counts(*node, &page.held, partition);
        if counts || cover.takes_part(*node, partition) {
            lives |= name.living && counts && !page.doubts_clock;
            may_live |= name.living;
            is_deleted |= !name.living;
        }
    }
    may_live.then_some(Candidate { object, doubtful: is_deleted || !lives })
}

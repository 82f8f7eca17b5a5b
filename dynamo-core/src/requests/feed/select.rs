//! Chooses the keys of a poll from the pages of several stores. Any choice is safe. This one avoids
//! duplicates: replicas note a change at about the same time, so all pages are cut at one time.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::message::FeedPage;
use crate::time::WallMs;

/// At most `limit` keys, each once, the oldest first. The first one begins a page, so a poll that reads
/// only that one still makes progress.
pub(super) fn select<'p>(pages: &[&'p FeedPage], limit: usize) -> Vec<&'p Bytes> {
    let (mut rows, mut cut) = (Vec::new(), WallMs(u64::MAX));
    for page in pages {
        // Each store has a share, so that new changes do not wait behind one that repeats all keys.
        let share = (limit / (2 * pages.len())).min(page.rows.len().div_ceil(2));
        // A clock may have gone back.
        let mut at = WallMs(0);
        for (index, row) in page.rows.iter().enumerate() {
            at = at.max(row.at);
            rows.push((at, index < share, &row.key));
        }
        cut = page.cut_at.map_or(cut, |end| cut.min(end.max(at)));
    }
    rows.sort_by_key(|(at, ..)| *at);
    let shares = rows.iter().filter(|(_, is_in_share, _)| *is_in_share);
    let mut chosen: BTreeSet<&Bytes> = shares.map(|(.., key)| *key).collect();
    for (.., key) in rows.iter().take_while(|(at, ..)| *at <= cut) {
        if chosen.len() < limit {
            chosen.insert(key);
        }
    }
    rows.into_iter().map(|(.., key)| key).filter(|key| chosen.remove(key)).collect()
}

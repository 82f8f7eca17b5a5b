//! The check of a whole file against its checksums, at the disk's streaming rate.
//!
//! redb's own check follows the trees, so each page is a random read. This one takes all trees level
//! by level, and reads the nodes of a level in the order of the file. It keeps one bit for each node
//! and one sum of their checksums, so the check of 1 TiB needs about 100 MB of memory.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::error::EngineError;
use super::file::Blocks;
use super::format::{DurableCommit, NodeRef, Widths, damaged};
use super::page_set::PageSet;
use crate::limits::{CHECK_GAP_PAGES, CHECK_READ_PAGES, STORE_PAGE_BYTES};

/// The nodes of one level of all trees.
#[derive(Default)]
struct Level {
    /// By order: the first pages, divided by 2^order.
    nodes: BTreeMap<u8, PageSet>,
    /// The sum of [`term`] over the references to them.
    sum: u128,
}

/// The page is a factor, so that two nodes that have changed places change the sum.
fn term(page: u64, checksum: u128) -> u128 {
    checksum.wrapping_mul(2 * u128::from(page) + 1)
}

impl Level {
    fn add(&mut self, node: NodeRef, pages: u64) {
        let nodes = self.nodes.entry(node.order);
        let index = node.page >> node.order;
        nodes.or_insert_with(|| PageSet::new(pages >> node.order)).insert(&(index..index + 1));
        self.sum = self.sum.wrapping_add(term(node.page, node.checksum));
    }

    /// The pages of the nodes that begin in `window`, in order.
    fn within(&self, window: &Range<u64>) -> Vec<Range<u64>> {
        let mut found = Vec::new();
        for (order, nodes) in &self.nodes {
            let size = 1 << order;
            let indices = nodes.within(&(window.start.div_ceil(size)..window.end.div_ceil(size)));
            found.extend(indices.map(|index| index * size..(index + 1) * size));
        }
        found.sort_unstable_by_key(|pages| pages.start);
        found
    }
}

/// Checks the last durable commit, with no concurrent writes. Reports the completed fraction to
/// `progress`.
///
/// Returns [`EngineError::Damaged`] if a node differs from its checksum, or the allocator takes it
/// for free. An error of `progress` ends the check.
pub(super) fn check(
    blocks: &dyn Blocks,
    progress: &mut dyn FnMut(f64) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    let commit = DurableCommit::read(blocks)?;
    let mut free = PageSet::new(commit.pages);
    let used = commit.free_pages(&mut |pages| free.insert(&pages))?;
    let free = used.map(|_| &free);
    let total = used.or(blocks.allocated().ok().map(|bytes| bytes / STORE_PAGE_BYTES));
    let mut done = 0;
    let mut checked = |pages: u64| {
        done += pages;
        progress((done as f64 / total.unwrap_or(commit.pages).max(1) as f64).min(1.0))
    };
    let mut level = Level::default();
    for table in commit.system_tables()?.into_iter().chain(commit.user_tables()?) {
        if table.widths == Widths::default() {
            level.add(table.root, commit.pages);
        } else {
            // Only redb's own tables have fixed widths, and they are small.
            commit.walk(table.root, table.widths, &mut |_, _| Some(()))?;
        }
    }
    while !level.nodes.is_empty() {
        level = sweep(&commit, &level, free, &mut checked)?;
    }
    Ok(())
}

/// Checks one level, and returns the one below it.
fn sweep(
    commit: &DurableCommit<'_>,
    level: &Level,
    free: Option<&PageSet>,
    checked: &mut dyn FnMut(u64) -> Result<(), EngineError>,
) -> Result<Level, EngineError> {
    let (mut below, mut sum, mut buffer) = (Level::default(), 0u128, Vec::new());
    for start in (0..commit.pages).step_by(CHECK_READ_PAGES as usize) {
        let nodes = level.within(&(start..start + CHECK_READ_PAGES));
        for near in nodes.chunk_by(|one, next| next.start <= one.end + CHECK_GAP_PAGES) {
            let first = near[0].start;
            let end = near.iter().map(|pages| pages.end).max().unwrap_or(first);
            commit.load(&(first..end), &mut buffer)?;
            for pages in near {
                let at = |page: u64| ((page - first) * STORE_PAGE_BYTES) as usize;
                let node = commit.node(&buffer[at(pages.start)..at(pages.end)], Widths::default());
                let is_free = free.is_some_and(|free| free.within(pages).next().is_some());
                let node = node.filter(|_| !is_free);
                let node = node.ok_or_else(|| damaged(&format!("page {}", pages.start)))?;
                sum = sum.wrapping_add(term(pages.start, node.checksum));
                node.children.into_iter().for_each(|child| below.add(child, commit.pages));
            }
            checked(near.iter().map(|pages| pages.end - pages.start).sum())?;
        }
    }
    if sum == level.sum { Ok(below) } else { Err(damaged("a table")) }
}

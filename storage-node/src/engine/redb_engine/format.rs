//! Reads redb's file format, version 3, for two things that its interface lacks: the list of free
//! pages, and a check that reads the file in order. Nothing here writes.
//!
//! The file is a header page and numbered data pages. A *node* of a B-tree takes 2^order pages. The
//! header has the roots of two trees of tables: the user's, and redb's own. Every reference to a
//! node has the node's checksum, so damaged bytes are never trusted. Numbers are little-endian.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_128;

use super::super::error::EngineError;
use super::errors::read_error;
use super::file::Blocks;
use crate::limits::STORE_PAGE_BYTES;

const VERSION: u8 = 3;

/// Bytes of the header before its two commit slots, and of each slot.
const HEADER: usize = 64;
const SLOT: usize = 128;

/// Flags of the header.
const SECOND_SLOT: u8 = 1;
const TWO_PHASES: u8 = 4;

/// The first byte of a node.
const LEAF: u8 = 1;
const BRANCH: u8 = 2;

/// redb's table with the allocator's state, and the first bytes of its keys.
const ALLOCATOR_TABLE: &[u8] = b"allocator_state";
const REGION_KEY: u8 = 3;
const TRANSACTION_KEY: u8 = 5;

pub(super) fn damaged(what: &str) -> EngineError {
    EngineError::Damaged(format!("the integrity check found damage in {what}"))
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn size_at(bytes: &[u8], at: usize) -> Option<usize> {
    array(bytes, at).map(|number| u32::from_le_bytes(number) as usize)
}

/// The bytes that data pages take in the file.
pub(super) fn bytes_of(pages: &Range<u64>) -> Range<u64> {
    (1 + pages.start) * STORE_PAGE_BYTES..(1 + pages.end) * STORE_PAGE_BYTES
}

/// The data pages that have a part of `bytes`.
pub(super) fn pages_of(bytes: &Range<u64>) -> Range<u64> {
    let (start, end) = (bytes.start / STORE_PAGE_BYTES, bytes.end.div_ceil(STORE_PAGE_BYTES));
    start.saturating_sub(1)..end.saturating_sub(1)
}

/// A reference to a node.
#[derive(Debug, Clone, Copy)]
pub(super) struct NodeRef {
    /// Its first page, a multiple of 2^order.
    pub(super) page: u64,
    pub(super) order: u8,
    pub(super) checksum: u128,
}

impl NodeRef {
    pub(super) fn pages(&self) -> Range<u64> {
        self.page..self.page + (1 << self.order)
    }
}

/// Bytes of every key and of every value of a table; `None` if they vary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Widths {
    key: Option<usize>,
    value: Option<usize>,
}

/// A table that has rows.
#[derive(Debug, Clone)]
pub(super) struct TableRef {
    name: Vec<u8>,
    pub(super) root: NodeRef,
    pub(super) widths: Widths,
}

/// A node, not yet compared with its checksum.
pub(super) struct Node<'a> {
    pub(super) checksum: u128,
    /// Empty in a leaf.
    pub(super) children: Vec<NodeRef>,
    /// Keys and values; empty in a branch.
    rows: Vec<(&'a [u8], &'a [u8])>,
}

type VisitRow<'a> = dyn FnMut(&[u8], &[u8]) -> Option<()> + 'a;

/// The last durable commit of a file. Valid until the next one begins.
pub(super) struct DurableCommit<'a> {
    pub(super) blocks: &'a dyn Blocks,
    /// Data pages of the file.
    pub(super) pages: u64,
    region_pages: u64,
    has_two_phases: bool,
    slot: [u8; SLOT],
}

impl<'a> DurableCommit<'a> {
    pub(super) fn read(blocks: &'a dyn Blocks) -> Result<Self, EngineError> {
        let mut header = [0; HEADER + 2 * SLOT];
        blocks.read(0, &mut header).map_err(read_error)?;
        let pages = (blocks.length().map_err(read_error)? / STORE_PAGE_BYTES).saturating_sub(1);
        let commit = Self::parse(&header, blocks, pages).ok_or_else(|| damaged("the header"))?;
        match commit.slot[0] {
            VERSION => Ok(commit),
            version => Err(EngineError::Format(version)),
        }
    }

    fn parse(header: &[u8], blocks: &'a dyn Blocks, pages: u64) -> Option<Self> {
        let flags = *header.get(9)?;
        let slot: [u8; SLOT] = array(header, HEADER + SLOT * usize::from(flags & SECOND_SLOT))?;
        let (page_bytes, region_header) = (size_at(header, 12)?, size_at(header, 16)?);
        let region_pages = size_at(header, 20)? as u64;
        let is_good = xxh3_128(&slot[..SLOT - 16]).to_le_bytes() == array(&slot, SLOT - 16)?
            && (page_bytes as u64, region_header) == (STORE_PAGE_BYTES, 0)
            && region_pages.is_power_of_two();
        let has_two_phases = flags & TWO_PHASES != 0;
        is_good.then_some(Self { blocks, pages, region_pages, has_two_phases, slot })
    }

    /// The reference with its page number at `number` and its checksum at `checksum`.
    fn reference(&self, bytes: &[u8], number: usize, checksum: usize) -> Option<NodeRef> {
        const MASK: u64 = (1 << 20) - 1;
        let number = u64::from_le_bytes(array(bytes, number)?);
        let (order, region) = ((number >> 59) as u8, (number >> 20) & MASK);
        let page = region * self.region_pages + ((number & (MASK >> order)) << order);
        let node = NodeRef { page, order, checksum: u128::from_le_bytes(array(bytes, checksum)?) };
        (node.pages().end <= self.pages).then_some(node)
    }

    /// `None` if the bytes are no node.
    pub(super) fn node<'b>(&self, bytes: &'b [u8], widths: Widths) -> Option<Node<'b>> {
        let count = usize::from(u16::from_le_bytes(array(bytes, 2)?));
        let last = count.checked_sub(1)?;
        let (mut children, mut rows) = (Vec::new(), Vec::new());
        let end = match *bytes.first()? {
            // Checksums of the children, their page numbers, the ends of the keys, the keys.
            BRANCH => {
                let (numbers, ends) = (8 + 16 * (count + 1), 8 + 24 * (count + 1));
                for child in 0..=count {
                    children.push(self.reference(bytes, numbers + 8 * child, 8 + 16 * child)?);
                }
                let fixed = widths.key.map(|width| ends + width * count);
                fixed.or_else(|| size_at(bytes, ends + 4 * last))?
            }
            // The ends of the keys and of the values, the keys, the values.
            LEAF => {
                let ends = |width: Option<usize>| if width.is_some() { 0 } else { 4 * count };
                let value_ends = 4 + ends(widths.key);
                let mut at = value_ends + ends(widths.value);
                let mut next = |width: Option<usize>, end_at: usize| {
                    let end = width.map(|width| at + width).or_else(|| size_at(bytes, end_at))?;
                    bytes.get(std::mem::replace(&mut at, end)..end)
                };
                for row in 0..count {
                    rows.push((next(widths.key, 4 + 4 * row)?, &[][..]));
                }
                for (row, (_, value)) in rows.iter_mut().enumerate() {
                    *value = next(widths.value, value_ends + 4 * row)?;
                }
                at
            }
            _ => return None,
        };
        Some(Node { checksum: xxh3_128(bytes.get(..end)?), children, rows })
    }

    /// Reads `pages` into `buffer`.
    pub(super) fn load(&self, pages: &Range<u64>, buffer: &mut Vec<u8>) -> Result<(), EngineError> {
        let bytes = bytes_of(pages);
        buffer.resize((bytes.end - bytes.start) as usize, 0);
        self.blocks.read(bytes.start, buffer).map_err(read_error)
    }

    /// Visits the rows below `root`, node by node. `visit` returns `None` for a senseless row.
    pub(super) fn walk(
        &self,
        root: NodeRef,
        widths: Widths,
        visit: &mut VisitRow<'_>,
    ) -> Result<(), EngineError> {
        let (mut waiting, mut bytes) = (vec![root], Vec::new());
        while let Some(next) = waiting.pop() {
            self.load(&next.pages(), &mut bytes)?;
            let node = self.node(&bytes, widths).filter(|node| node.checksum == next.checksum);
            let visited = node.and_then(|node| {
                waiting.extend(node.children);
                node.rows.into_iter().try_for_each(|(key, value)| visit(key, value))
            });
            visited.ok_or_else(|| damaged(&format!("page {}", next.page)))?;
        }
        Ok(())
    }

    /// The tables of the user.
    pub(super) fn user_tables(&self) -> Result<Vec<TableRef>, EngineError> {
        self.tables(1, 8)
    }

    /// The tables of redb itself.
    pub(super) fn system_tables(&self) -> Result<Vec<TableRef>, EngineError> {
        self.tables(2, 40)
    }

    /// The tables below the root at `at` in the slot. The byte at `flag` tells if there is one.
    fn tables(&self, flag: usize, at: usize) -> Result<Vec<TableRef>, EngineError> {
        let mut tables = Vec::new();
        if self.slot[flag] == 0 {
            return Ok(tables);
        }
        let root = self.reference(&self.slot, at, at + 8).ok_or_else(|| damaged("the header"))?;
        self.walk(root, Widths::default(), &mut |name, table| {
            let width = |at: usize| size_at(table, at + 1).filter(|_| table[at] != 0);
            if *table.get(9)? != 0 {
                let widths = Widths { key: width(42), value: width(47) };
                let root = self.reference(table, 10, 18)?;
                tables.push(TableRef { name: name.to_vec(), root, widths });
            }
            Some(())
        })?;
        Ok(tables)
    }

    /// Visits the free pages, and returns the number of pages in use. `None` if the commit has not
    /// saved the allocator's state; the visited pages then mean nothing.
    pub(super) fn free_pages(
        &self,
        visit: &mut dyn FnMut(Range<u64>),
    ) -> Result<Option<u64>, EngineError> {
        let table = self.system_tables()?.into_iter().find(|table| table.name == ALLOCATOR_TABLE);
        let Some(table) = table.filter(|_| self.has_two_phases) else { return Ok(None) };
        let (mut used, mut is_current) = (0, false);
        self.walk(table.root, table.widths, &mut |key, value| {
            match *key.first()? {
                REGION_KEY => {
                    let first = size_at(key, 1)? as u64 * self.region_pages;
                    used += free_in_region(value, first, visit)?;
                }
                TRANSACTION_KEY => is_current = array::<8>(value, 0) == array(&self.slot, 104),
                _ => {}
            }
            Some(())
        })?;
        Ok(is_current.then_some(used))
    }
}

/// Visits the free pages of the region that begins with page `first`, and returns the number of its
/// pages in use. Its allocator has a tree of bitmaps for each order. In the last of them, a bit that
/// is not set stands for a free node.
fn free_in_region(state: &[u8], first: u64, visit: &mut dyn FnMut(Range<u64>)) -> Option<u64> {
    let (orders, mut used) = (usize::from(*state.first()?) + 1, size_at(state, 4)? as u64);
    for order in 0..orders {
        let tree = part(state, 8, orders, order)?;
        let heights = size_at(tree, 0)?;
        let bitmap = part(tree, 4, heights, heights.checked_sub(1)?)?;
        let nodes = size_at(bitmap, 0)? as u64;
        for (base, word) in (0u64..).step_by(64).zip(bitmap.get(4..)?.as_chunks().0) {
            let mut free = !u64::from_le_bytes(*word);
            while free != 0 {
                let node = base + u64::from(free.trailing_zeros());
                free &= free - 1;
                if node < nodes {
                    used = used.checked_sub(1 << order)?;
                    visit(first + (node << order)..first + ((node + 1) << order));
                }
            }
        }
    }
    Some(used)
}

/// One of `count` parts that follow the list of their ends at `ends`.
fn part(bytes: &[u8], ends: usize, count: usize, index: usize) -> Option<&[u8]> {
    let start = match index {
        0 => ends + 4 * count,
        _ => size_at(bytes, ends + 4 * (index - 1))?,
    };
    bytes.get(start..size_at(bytes, ends + 4 * index)?)
}

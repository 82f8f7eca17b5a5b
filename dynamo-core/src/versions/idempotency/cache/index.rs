//! The index of one generation of entries, by object and by put.
//!
//! Each of its two hash tables has chains that lead from newer entries to older ones, so expiry
//! touches no index: a chain just ends at the front of the queue. A table is never resized. When it
//! is full, the next generation begins, and it is freed with its last entry.
//!
//! A search visits every generation and rarely finds anything. So the head of each chain has a small
//! Bloom filter, which spares most searches from reading any entry.
//!
//! # False matches
//!
//! Put ids are compared whole, so two ids never match. Objects are compared by 53 bits of a seeded
//! hash, of which other bits choose the chain. A search meets fewer than 90 other objects on average
//! even with 20 full generations, so it mistakes one for its own with a probability below 10^-14.
//! The seed is random and never leaves the process, so this holds for any choice of keys and ids.

use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use super::chunk::{LINK_BITS, Links, TAG_BITS};
use crate::id::{KeyHash, PutId};

/// Entries of the largest generation: the reach of a link.
pub(super) const GENERATION_MAX: usize = 1 << LINK_BITS;

/// Mean length of a chain by object. Only hints and removals of records search these chains.
const KEY_CHAIN: usize = 4;

/// The low bits of a head are the offset of the chain's newest entry. The others are its filter.
const OFFSET_MASK: u32 = (1 << LINK_BITS) - 1;
const FILTER_BITS: u64 = (u32::BITS - LINK_BITS) as u64;

/// A search for the versions of an object, or only for the versions of one of its puts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Search {
    /// Identifies the object within a chain.
    pub(super) tag: u64,
    pub(super) put: Option<PutId>,
    key_hash: u64,
    /// Chooses the chain to search.
    hash: u64,
}

impl Search {
    pub(super) fn new(seed: u64, key: KeyHash, put: Option<PutId>) -> Self {
        let wide = xxh3_128_with_seed(&key.0.to_le_bytes(), seed);
        let (tag, key_hash) = ((wide >> (u128::BITS - TAG_BITS)) as u64, wide as u64);
        let hash = put.map_or(key_hash, |put| xxh3_64_with_seed(&put.0.to_le_bytes(), key_hash));
        Self { tag, put, key_hash, hash }
    }
}

/// The index of the entries with the numbers from `first` on.
#[derive(Debug)]
pub(super) struct Generation {
    pub(super) first: u64,
    by_key: Heads,
    by_put: Heads,
}

impl Generation {
    /// An empty index for `capacity` entries: a power of two, at most [`GENERATION_MAX`].
    pub(super) fn new(first: u64, capacity: usize) -> Self {
        let heads = |count| Heads(vec![0; count]);
        Self { first, by_key: heads(capacity / KEY_CHAIN), by_put: heads(capacity) }
    }

    pub(super) fn capacity(&self) -> usize {
        self.by_put.0.len()
    }

    /// The bytes that it has allocated.
    pub(super) fn bytes(&self) -> usize {
        (self.by_key.0.len() + self.by_put.0.len()) * size_of::<u32>()
    }

    /// Makes the entry `number` the newest of its two chains. `search` is the search for its put.
    pub(super) fn link(&mut self, search: Search, number: u64) -> Links {
        let offset = (number - self.first) as u32;
        Links {
            key: self.by_key.link(search.key_hash, offset),
            put: self.by_put.link(search.hash, offset),
        }
    }

    /// The number of the newest entry in the chain of `search`, if the chain may have a match.
    pub(super) fn newest(&self, search: Search) -> Option<u64> {
        let heads = if search.put.is_some() { &self.by_put } else { &self.by_key };
        let (head, filter) = (*heads.0.get(heads.place(search.hash))?, filter(search.hash));
        (head & filter == filter).then(|| self.first + u64::from(head & OFFSET_MASK))
    }
}

/// The heads of the chains of one table; 0 for an empty chain.
#[derive(Debug)]
struct Heads(Vec<u32>);

impl Heads {
    fn place(&self, hash: u64) -> usize {
        hash as usize & (self.0.len() - 1)
    }

    /// Puts an entry at the head of its chain, and returns its distance from the former head.
    fn link(&mut self, hash: u64, offset: u32) -> u64 {
        let place = self.place(hash);
        let Some(head) = self.0.get_mut(place) else { return 0 };
        let distance = if *head == 0 { 0 } else { offset - (*head & OFFSET_MASK) };
        *head = *head & !OFFSET_MASK | filter(hash) | offset;
        distance.into()
    }
}

/// Two bits of a filter, chosen by bits of `hash` that choose no chain.
fn filter(hash: u64) -> u32 {
    let bit = |shift: u32| 1 << ((((hash >> shift) & 0xffff) * FILTER_BITS) >> 16);
    (bit(32) | bit(48)) << LINK_BITS
}

//! The versions in the order of their arrival, within a limit of bytes.
//!
//! Entries are numbered as they arrive. They are stored in chunks ([`super::chunk`]) and indexed in
//! generations ([`super::index`]). Both are allocated at the back and freed at the front, so memory
//! follows the write rate, and no entry is ever copied or rehashed.

use std::collections::VecDeque;
use std::time::Duration;

use super::AppliedPut;
use super::chunk::{CHUNK_ENTRIES, Chunk, Entry};
use super::index::{GENERATION_MAX, Generation, Search};
use crate::id::PutId;
use crate::time::Mono;
use crate::versions::claims::Success;
use crate::versions::record::fingerprint::Fingerprint;

const CHUNK: u64 = CHUNK_ENTRIES as u64;

/// Microseconds within which entries share one arrival time: the latest, so none expires early.
const TICK_US: u64 = 100_000;

/// Entries of the smallest generation.
const GENERATION_MIN: usize = 256;

/// A new generation has room for this many times the current entries, so a search visits few.
const GROWTH: usize = 4;

/// A generation is closed early if it is this many times larger than a new one would be. Otherwise
/// a slow trickle of writes would keep the index of a past peak.
const OVERSIZE: usize = 8;

/// Bytes of the limit for each entry of the largest generation, which so indexes about a quarter of
/// a full queue. The oldest and the newest generation are only partly in use.
const LIMIT_BYTES_PER_SLOT: usize = 200;

/// The arrival time of the entries before `end`, back to the previous tick.
#[derive(Debug, Clone, Copy)]
struct Tick {
    end: u64,
    at: Mono,
}

/// A version that a search has found.
#[derive(Debug, Clone, Copy)]
pub(super) struct Found {
    number: u64,
    pub(super) put: PutId,
    pub(super) applied: AppliedPut,
    pub(super) arrival: Mono,
    /// The time from its write to its arrival.
    pub(super) delay: Duration,
}

/// The progress of a search.
#[derive(Debug)]
struct Cursor {
    search: Search,
    /// Generations that are not visited yet.
    generations: usize,
    /// The next entry of the current chain.
    next: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The first chunk has the entry `front`.
    chunks: VecDeque<Chunk>,
    generations: VecDeque<Generation>,
    ticks: VecDeque<Tick>,
    /// Number of the oldest entry.
    front: u64,
    /// Number of the next entry.
    end: u64,
    /// Bytes that the chunks and generations have allocated.
    allocated: usize,
    bytes_max: usize,
    /// Arrival time of the newest entry that was dropped for lack of memory.
    evicted: Option<Mono>,
    /// The number of such entries.
    pub(super) evictions: u64,
}

impl Queue {
    /// Sets the limit. It applies from the next change on.
    pub(super) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Forgets everything but the limit.
    pub(super) fn clear(&mut self) {
        *self = Self { bytes_max: self.bytes_max, evictions: self.evictions, ..Self::default() };
    }

    /// All bytes that the queue has allocated.
    pub(super) fn bytes(&self) -> usize {
        self.allocated
            + self.chunks.capacity() * size_of::<Chunk>()
            + self.generations.capacity() * size_of::<Generation>()
            + self.ticks.capacity() * size_of::<Tick>()
    }

    /// Arrival time of the newest entry that was dropped for lack of memory.
    pub(super) fn evicted(&self) -> Option<Mono> {
        self.evicted
    }

    /// Adds the newest version. `search` is the search for its put.
    pub(super) fn push(
        &mut self,
        search: Search,
        put: PutId,
        applied: AppliedPut,
        delay_s: u32,
        now: Mono,
    ) {
        let number = self.end;
        let links = self.open_generation().link(search, number);
        if number.is_multiple_of(CHUNK) {
            let chunk = Chunk::new();
            self.allocated += chunk.bytes();
            self.chunks.push_back(chunk);
        }
        self.end += 1;
        match self.ticks.back_mut() {
            Some(tick) if now.0 / TICK_US <= tick.at.0 / TICK_US => {
                *tick = Tick { end: self.end, at: tick.at.max(now) };
            }
            _ => self.ticks.push_back(Tick { end: self.end, at: now }),
        }
        self.change(number, |chunk, _| chunk.push(search.tag, put, applied, delay_s, links));
        self.evict();
    }

    /// Forgets the versions that arrived more than `age` ago.
    pub(super) fn expire(&mut self, now: Mono, age: Duration) {
        let old = self.ticks.iter().take_while(|tick| now.since(tick.at) > age).last();
        if let Some(tick) = old {
            self.advance(tick.end);
        }
    }

    /// The puts of all versions.
    pub(super) fn puts(&self) -> impl Iterator<Item = PutId> + '_ {
        let entries = (self.front..self.end).filter_map(|number| self.entry(number));
        entries.filter(|entry| !entry.is_removed()).map(|entry| entry.put)
    }

    /// The versions that match `search`, newest first.
    pub(super) fn find(&self, search: Search) -> impl Iterator<Item = Found> + '_ {
        let mut cursor = self.cursor(search);
        std::iter::from_fn(move || self.next(&mut cursor))
    }

    /// The arrival time of an entry.
    fn arrival(&self, number: u64) -> Option<Mono> {
        self.ticks.get(self.ticks.partition_point(|tick| tick.end <= number)).map(|tick| tick.at)
    }

    /// Removes the versions of `search` for which `is_gone` is true.
    pub(super) fn remove(&mut self, search: Search, is_gone: impl Fn(AppliedPut) -> bool) {
        let mut cursor = self.cursor(search);
        while let Some(found) = self.next(&mut cursor) {
            if is_gone(found.applied) {
                self.change(found.number, Chunk::remove);
            }
        }
    }

    /// Gives the version `known` of `search` a canonical fingerprint. It keeps its age.
    pub(super) fn add_alias(&mut self, search: Search, known: AppliedPut, alias: u128) {
        let content = Fingerprint::exact(known.content.exact);
        let is_known = |it: &Found| it.applied.dot == known.dot && it.applied.content == content;
        let found = self.find(search).find(is_known);
        if let Some(found) = found {
            self.change(found.number, |chunk, place| chunk.add_alias(place, alias));
            self.evict();
        }
    }

    /// Notes the success of the newest version of `search`.
    pub(super) fn add_success(&mut self, search: Search, success: Success) {
        let newest = self.find(search).next();
        if let Some(found) = newest {
            self.change(found.number, |chunk, place| chunk.add_success(place, success));
            self.evict();
        }
    }

    pub(super) fn success(&self, found: &Found) -> Option<Success> {
        let (chunk, place) = self.locate(found.number)?;
        self.chunks.get(chunk)?.success(place)
    }

    fn cursor(&self, search: Search) -> Cursor {
        Cursor { search, generations: self.generations.len(), next: None }
    }

    fn next(&self, cursor: &mut Cursor) -> Option<Found> {
        let Search { tag, put, .. } = cursor.search;
        loop {
            let Some((number, entry)) = cursor.next.and_then(|at| Some((at, self.entry(at)?)))
            else {
                cursor.generations = cursor.generations.checked_sub(1)?;
                cursor.next = self.generations.get(cursor.generations)?.newest(cursor.search);
                continue;
            };
            let distance = if put.is_some() { entry.links().put } else { entry.links().key };
            cursor.next = (distance > 0).then(|| number - distance);
            if entry.tag() == tag && put.is_none_or(|put| put == entry.put) && !entry.is_removed() {
                let (chunk, place) = self.locate(number)?;
                let chunk = self.chunks.get(chunk)?;
                let applied = chunk.applied(place)?;
                let delay = Duration::from_secs(chunk.delay_s(place).into());
                let arrival = self.arrival(number)?;
                return Some(Found { number, put: entry.put, applied, arrival, delay });
            }
        }
    }

    /// The chunk of an entry and its place there, unless the entry has left.
    fn locate(&self, number: u64) -> Option<(usize, usize)> {
        let chunk = || (number / CHUNK - self.front / CHUNK) as usize;
        (number >= self.front).then(|| (chunk(), (number % CHUNK) as usize))
    }

    fn entry(&self, number: u64) -> Option<&Entry> {
        let (chunk, place) = self.locate(number)?;
        self.chunks.get(chunk)?.entry(place)
    }

    /// Changes the chunk of an entry, and accounts for its growth.
    fn change(&mut self, number: u64, change: impl FnOnce(&mut Chunk, usize)) {
        let Some((chunk, place)) = self.locate(number) else { return };
        let Some(chunk) = self.chunks.get_mut(chunk) else { return };
        let before = chunk.bytes();
        change(chunk, place);
        self.allocated += chunk.bytes() - before;
    }

    /// The generation for the next entry.
    fn open_generation(&mut self) -> &mut Generation {
        let largest = (self.bytes_max / LIMIT_BYTES_PER_SLOT).clamp(GENERATION_MIN, GENERATION_MAX);
        let wanted = (GROWTH * (self.end - self.front) as usize).clamp(GENERATION_MIN, largest);
        let is_open = |last: &Generation| {
            self.end - last.first < last.capacity() as u64 && last.capacity() <= OVERSIZE * wanted
        };
        if !self.generations.back().is_some_and(is_open) {
            let generation = Generation::new(self.end, 1 << wanted.ilog2());
            self.allocated += generation.bytes();
            self.generations.push_back(generation);
        }
        self.generations.back_mut().expect("a generation is open")
    }

    /// Drops the oldest chunks while the queue is over its limit. The newest chunk stays.
    fn evict(&mut self) {
        while self.bytes() > self.bytes_max && self.chunks.len() > 1 {
            let front = (self.front / CHUNK + 1) * CHUNK;
            self.evicted = self.arrival(front - 1);
            self.evictions += front - self.front;
            self.advance(front);
        }
    }

    /// Forgets the entries before `front`, and frees what only they needed.
    fn advance(&mut self, front: u64) {
        if front == self.end {
            return self.clear();
        }
        let chunks = (front / CHUNK - self.front / CHUNK) as usize;
        self.allocated -= self.chunks.drain(..chunks).map(|chunk| chunk.bytes()).sum::<usize>();
        let past = self.generations.iter().skip(1).take_while(|next| next.first <= front).count();
        self.allocated -= self.generations.drain(..past).map(|past| past.bytes()).sum::<usize>();
        let ticks = self.ticks.iter().take_while(|tick| tick.end <= front).count();
        self.ticks.drain(..ticks);
        self.front = front;
        shrink(&mut self.chunks);
        shrink(&mut self.ticks);
    }
}

/// Frees the spare capacity of a list that is mostly empty.
fn shrink<T>(list: &mut VecDeque<T>) {
    if list.capacity() > 4 * list.len() {
        list.shrink_to(2 * list.len());
    }
}

//! A run of packed entries: the unit in which the cache allocates and frees memory.
//!
//! An entry takes 56 bytes. The put id, the fingerprint and the stamp are kept whole, because other
//! replicas are sent them and compare all their bits. Everything else shares 16 bytes.

use super::AppliedPut;
use crate::id::{ActorId, PutId};
use crate::versions::claims::Success;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::fingerprint::Fingerprint;

/// Entries of a full chunk.
pub(super) const CHUNK_ENTRIES: usize = 1 << BASE.bits;

/// Bits of a link, which is the distance to an older entry.
pub(super) const LINK_BITS: u32 = 20;

/// Bits of the hash of an object that an entry keeps.
pub(super) const TAG_BITS: u32 = 53;

/// The place of the dot's actor and high counter bits in [`Chunk::bases`].
const BASE: Field = Field { shift: 0, bits: 10 };
/// The low bits of the dot's counter.
const COUNTER: Field = BASE.next(24);
const KEY_LINK: Field = COUNTER.next(LINK_BITS);
const PUT_LINK: Field = KEY_LINK.next(LINK_BITS);
/// A removed entry keeps its place, because chains lead through it.
const REMOVED: Field = PUT_LINK.next(1);
const TAG: Field = REMOVED.next(TAG_BITS);
const _: () = assert!(TAG.shift + TAG.bits == u128::BITS && size_of::<Entry>() == 48);

/// A bit field of [`Entry::fields`].
#[derive(Clone, Copy)]
struct Field {
    shift: u32,
    bits: u32,
}

impl Field {
    const fn next(self, bits: u32) -> Self {
        Self { shift: self.shift + self.bits, bits }
    }

    fn mask(self) -> u64 {
        (1 << self.bits) - 1
    }

    fn pack(self, value: u64) -> u128 {
        u128::from(value & self.mask()) << self.shift
    }

    fn unpack(self, fields: u128) -> u64 {
        (fields >> self.shift) as u64 & self.mask()
    }
}

/// The distances to the next older entries in the two chains of an entry; 0 for none.
#[derive(Debug, Clone, Copy)]
pub(super) struct Links {
    pub(super) key: u64,
    pub(super) put: u64,
}

/// One version of a put.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) put: PutId,
    exact: u128,
    fields: u128,
}

impl Entry {
    pub(super) fn tag(&self) -> u64 {
        TAG.unpack(self.fields)
    }

    pub(super) fn links(&self) -> Links {
        Links { key: KEY_LINK.unpack(self.fields), put: PUT_LINK.unpack(self.fields) }
    }

    pub(super) fn is_removed(&self) -> bool {
        REMOVED.unpack(self.fields) != 0
    }
}

/// Up to [`CHUNK_ENTRIES`] entries in the order of their arrival.
#[derive(Debug)]
pub(super) struct Chunk {
    entries: Vec<Entry>,
    /// The stamp of each entry. Inside an entry it would be padded to 16 bytes.
    stamps: Vec<Hlc>,
    /// The seconds by which versions arrived after their write, by their entry's place. Most have none.
    delays: Vec<(u16, u32)>,
    /// The distinct actors, each with the high bits of a counter. Usually one for each coordinator.
    bases: Vec<(ActorId, u64)>,
    /// The canonical fingerprints that differ from the exact ones, sorted by their entry's place.
    aliases: Vec<(u16, [u8; 16])>,
    /// The conditional writes that this node has acknowledged, by their entry's place.
    successes: Vec<(u16, Success)>,
}

impl Chunk {
    pub(super) fn new() -> Self {
        Self {
            entries: Vec::with_capacity(CHUNK_ENTRIES),
            stamps: Vec::with_capacity(CHUNK_ENTRIES),
            delays: Vec::new(),
            bases: Vec::new(),
            aliases: Vec::new(),
            successes: Vec::new(),
        }
    }

    /// The bytes that it has allocated.
    pub(super) fn bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>()
            + self.stamps.capacity() * size_of::<Hlc>()
            + self.delays.capacity() * size_of::<(u16, u32)>()
            + self.bases.capacity() * size_of::<(ActorId, u64)>()
            + self.aliases.capacity() * size_of::<(u16, [u8; 16])>()
            + self.successes.capacity() * size_of::<(u16, Success)>()
    }

    /// Appends an entry. The chunk must not be full.
    pub(super) fn push(
        &mut self,
        tag: u64,
        put: PutId,
        applied: AppliedPut,
        delay_s: u32,
        links: Links,
    ) {
        let base = (applied.dot.actor, applied.dot.counter & !COUNTER.mask());
        let base = self.bases.iter().position(|known| *known == base).unwrap_or_else(|| {
            self.bases.push(base);
            self.bases.len() - 1
        });
        let fields = BASE.pack(base as u64)
            | COUNTER.pack(applied.dot.counter)
            | KEY_LINK.pack(links.key)
            | PUT_LINK.pack(links.put)
            | TAG.pack(tag);
        if let Some(alias) = applied.content.alias() {
            self.aliases.push((self.entries.len() as u16, alias.to_le_bytes()));
        }
        if delay_s > 0 {
            self.delays.push((self.entries.len() as u16, delay_s));
        }
        self.stamps.push(applied.stamp);
        self.entries.push(Entry { put, exact: applied.content.exact, fields });
    }

    pub(super) fn entry(&self, place: usize) -> Option<&Entry> {
        self.entries.get(place)
    }

    /// The unpacked version at `place`.
    pub(super) fn applied(&self, place: usize) -> Option<AppliedPut> {
        let Entry { exact, fields, .. } = *self.entries.get(place)?;
        let (actor, high) = *self.bases.get(BASE.unpack(fields) as usize)?;
        let alias = self.alias_index(place).ok().and_then(|index| self.aliases.get(index));
        let canonical = alias.map_or(exact, |(_, alias)| u128::from_le_bytes(*alias));
        let dot = Dot { actor, counter: high | COUNTER.unpack(fields) };
        let stamp = *self.stamps.get(place)?;
        Some(AppliedPut { dot, content: Fingerprint { exact, canonical }, stamp })
    }

    /// The seconds by which the version at `place` arrived after its write.
    pub(super) fn delay_s(&self, place: usize) -> u32 {
        let index = self.delays.binary_search_by_key(&place, |(place, _)| usize::from(*place));
        index.ok().and_then(|index| self.delays.get(index)).map_or(0, |(_, delay_s)| *delay_s)
    }

    /// Gives the entry at `place` a canonical fingerprint, unless it has one.
    pub(super) fn add_alias(&mut self, place: usize, alias: u128) {
        if let Err(index) = self.alias_index(place) {
            self.aliases.insert(index, (place as u16, alias.to_le_bytes()));
        }
    }

    pub(super) fn success(&self, place: usize) -> Option<Success> {
        let of_entry = self.successes.iter().filter(|(at, _)| usize::from(*at) == place);
        of_entry.map(|(_, success)| *success).max()
    }

    pub(super) fn add_success(&mut self, place: usize, success: Success) {
        if self.success(place) < Some(success) {
            self.successes.push((place as u16, success));
        }
    }

    pub(super) fn remove(&mut self, place: usize) {
        if let Some(entry) = self.entries.get_mut(place) {
            entry.fields |= REMOVED.pack(1);
        }
    }

    fn alias_index(&self, place: usize) -> Result<usize, usize> {
        self.aliases.binary_search_by_key(&place, |(place, _)| usize::from(*place))
    }
}

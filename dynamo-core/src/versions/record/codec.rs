//! Disk form of a record.
//!
//! ```text
//! version u8 │ CRC32C u32 big-endian │ payload
//! payload: node table │ clock with times │ sibling count │ siblings │ lifespan?
//! sibling: actor │ counter │ put id u128 │ stamp │ generation? │ kind │ generation? │ key tag u64? │ clock? │ observed clock? │ copied dot? │ retried? │ value?
//! value:   content type │ metadata count │ (name, text)* │ expires_at + 1, or 0 │ bytes
//! ```
//! A record has the lowest version that can hold it. In version 1, the kind is 0 for a tombstone and 1
//! for a value. Version 2 has a generation before each kind. Version 3 has provenances and the markers of
//! clocks. Its kind is a varint of flags, which say what follows. A key tag is left out if the storage key
//! contains it. The versions in reserve follow the siblings, and count as such. From version 3 on, a record
//! can end with a lifespan. Version 4 adds two flags for the origin of an expiry.
//!
//! The checksum covers the key under which the record is stored as well as the payload: a record
//! that turns up under another key is corrupt too. The storage engine does not verify its pages on
//! read, so this checksum is verified on every read, merge and transfer.
//!
//! Every encoded record can be decoded again. Limits are checked before a record is accepted, never
//! when it is read back: otherwise a lower limit in a later build would turn good data into
//! corrupt.

use std::sync::Arc;

use bytes::Bytes;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::PutId;
use crate::time::WallMs;
use crate::versions::clock::codec::{NodeTable, actors, read_clock, write_clock};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::generation::Generation;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::expiry::ExpiryOrigin;
use crate::versions::record::provenance::{KeyTag, Provenance};
use crate::versions::record::{Content, Record, Sibling, Value};

/// The versions of the form: the first, the one with generations, and those of cluster versions 8 and 9.
pub const RECORD_FORMAT: u8 = 1;
const WITH_GENERATIONS: u8 = 2;
const WITH_FLAGS: u8 = 3;
const WITH_EXPIRY_ORIGINS: u8 = 4;

/// The flags in the kind of a sibling.
const IS_VALUE: u64 = 1;
const HAS_GENERATION: u64 = 1 << 1;
const HAS_PROVENANCE: u64 = 1 << 2;
const HAS_KEY_TAG: u64 = 1 << 3;
const HAS_CLOCK: u64 = 1 << 4;
const HAS_OBSERVED: u64 = 1 << 5;
const HAS_COPIED: u64 = 1 << 6;
const HAS_RETRIED: u64 = 1 << 7;
const IS_HINTED: u64 = 1 << 8;
const IS_IN_RESERVE: u64 = 1 << 9;
const HAS_BUCKET_EXPIRY: u64 = 1 << 10;
const HAS_REQUESTED_EXPIRY: u64 = 1 << 11;

/// Room for an entry of a clock, or for a sibling without its value, before the buffer has to grow.
const ITEM_BYTES_USUAL: usize = 48;

/// Encodes `record` as stored under `key` (the whole key of the storage table).
pub fn encode_record(key: &[u8], record: &Record) -> Bytes {
    let items = record.clock().len() + record.sibling_count();
    let mut out = Writer::with_capacity(ITEM_BYTES_USUAL * items + record.payload_bytes());
    let format = format_of(record);
    out.u8(format);
    out.raw(&[0; size_of::<u32>()]);
    let start = out.as_slice().len();
    let dots = record.versions().map(|sibling| sibling.dot.actor);
    let observed = record.versions().filter_map(Sibling::observed).flat_map(actors);
    let copied = record.versions().filter_map(Sibling::copied).map(|dot| dot.actor);
    let table = NodeTable::of(actors(record.clock()).chain(dots).chain(observed).chain(copied));
    table.write(&mut out);
    write_clock(record.clock(), &table, true, &mut out);
    out.len(record.sibling_count() + record.reserve().len());
    for (index, version) in record.versions().enumerate() {
        let is_in_reserve = index >= record.sibling_count();
        write_sibling((version, is_in_reserve), format, key, &table, &mut out);
    }
    if let Some(end) = record.lifespan().filter(|_| format >= WITH_FLAGS) {
        out.varint(end.0);
    }
    let (_, payload) = out.as_slice().split_at(start);
    out.fill_in(size_of_val(&RECORD_FORMAT), &checksum(format, key, payload).to_be_bytes());
    out.finish()
}

/// Decodes the record stored under `key` after verifying its checksum.
///
/// After any error, the stored bytes must not be used.
pub fn decode_record(key: &[u8], stored: Bytes) -> Result<Record, DecodeError> {
    let mut head = Reader::new(stored);
    let format = head.u8()?;
    if !(RECORD_FORMAT..=WITH_EXPIRY_ORIGINS).contains(&format) {
        return Err(DecodeError::Version(format));
    }
    let crc = head.u32()?;
    let payload = head.rest();
    if checksum(format, key, &payload) != crc {
        return Err(DecodeError::Checksum);
    }
    let mut input = Reader::new(payload);
    let table = NodeTable::read(&mut input)?;
    let clock = read_clock(&table, true, &mut input)?;
    let count = input.items("sibling count")?;
    // There is nearly always one.
    let mut siblings = Vec::with_capacity(1);
    let mut reserve = Vec::new();
    for _ in 0..count {
        let (sibling, is_in_reserve) = read_sibling(format, key, &table, &mut input)?;
        if !clock.covers(&sibling.dot) {
            return Err(DecodeError::Invalid("sibling outside its clock"));
        }
        if is_in_reserve { reserve.push(sibling) } else { siblings.push(sibling) }
    }
    let has_lifespan = format >= WITH_FLAGS && !input.unread().is_empty();
    let lifespan = has_lifespan.then(|| input.varint()).transpose()?.map(WallMs);
    input.finish()?;
    let record = Record::of_parts(clock, siblings, reserve).ok_or(DecodeError::Invalid("dot"))?;
    Ok(record.with_lifespan(lifespan))
}

fn format_of(record: &Record) -> u8 {
    if record.needs_version9() {
        WITH_EXPIRY_ORIGINS
    } else if record.needs_version8() {
        WITH_FLAGS
    } else if record.generation().is_first() {
        RECORD_FORMAT
    } else {
        WITH_GENERATIONS
    }
}

/// A damaged version must not pass as another one.
fn checksum(format: u8, key: &[u8], payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key), payload) ^ u32::from(format - RECORD_FORMAT)
}

fn write_sibling(
    (sibling, is_in_reserve): (&Sibling, bool),
    format: u8,
    key: &[u8],
    table: &NodeTable,
    out: &mut Writer,
) {
    table.write_actor(sibling.dot.actor, out);
    out.varint(sibling.dot.counter);
    out.u128(sibling.put_id.0);
    out.varint(sibling.stamp.0);
    if format == WITH_GENERATIONS {
        out.varint(sibling.generation.0.0);
    }
    let has_generation = format >= WITH_FLAGS && !sibling.generation.is_first();
    let tag = sibling.key_tag();
    let written_tag = tag.filter(|_| tag != KeyTag::in_storage_key(key));
    let clock = sibling.provenance.as_ref().and_then(|provenance| provenance.clock);
    let retried = sibling.provenance.as_ref().and_then(|provenance| provenance.retried);
    let flags = [
        (IS_VALUE, sibling.content != Content::Tombstone),
        (HAS_GENERATION, has_generation),
        (HAS_PROVENANCE, sibling.provenance.is_some()),
        (HAS_KEY_TAG, written_tag.is_some()),
        (HAS_CLOCK, clock.is_some()),
        (HAS_OBSERVED, sibling.observed().is_some()),
        (HAS_COPIED, sibling.copied().is_some()),
        (HAS_RETRIED, retried.is_some()),
        (IS_HINTED, sibling.provenance.as_ref().is_some_and(|it| it.is_hinted)),
        (IS_IN_RESERVE, is_in_reserve),
        (HAS_BUCKET_EXPIRY, sibling.expiry_origin() == Some(ExpiryOrigin::Bucket)),
        (HAS_REQUESTED_EXPIRY, sibling.expiry_origin() == Some(ExpiryOrigin::Request)),
    ];
    out.varint(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag).sum());
    if has_generation {
        out.varint(sibling.generation.0.0);
    }
    if let Some(tag) = written_tag {
        out.u64(tag.0);
    }
    if let Some(clock) = clock {
        out.varint(clock.0);
    }
    if let Some(observed) = sibling.observed() {
        write_clock(observed, table, false, out);
    }
    if let Some(copied) = sibling.copied() {
        table.write_actor(copied.actor, out);
        out.varint(copied.counter);
    }
    if let Some(retried) = retried {
        out.varint(retried.0);
    }
    if let Content::Value(value) = &sibling.content {
        write_value(value, out);
    }
}

fn write_value(value: &Value, out: &mut Writer) {
    out.bytes(value.content_type.as_deref().unwrap_or_default().as_bytes());
    out.len(value.meta.len());
    for (name, text) in &value.meta {
        out.bytes(name.as_bytes());
        out.bytes(text.as_bytes());
    }
    out.varint(value.expires_at.map_or(0, |at| at.0.saturating_add(1)));
    out.bytes(&value.bytes);
}

/// A version, and whether it is in reserve.
fn read_sibling(
    format: u8,
    key: &[u8],
    table: &NodeTable,
    input: &mut Reader,
) -> Result<(Sibling, bool), DecodeError> {
    let actor = table.read_actor(input)?;
    let counter = input.varint()?;
    let put_id = PutId(input.u128()?);
    let stamp = Hlc(input.varint()?);
    let mut generation = Generation::default();
    if format == WITH_GENERATIONS {
        generation = Generation(Hlc(input.varint()?));
    }
    let flags = input.varint()?;
    let allowed = match format {
        WITH_EXPIRY_ORIGINS => (HAS_REQUESTED_EXPIRY << 1) - 1,
        WITH_FLAGS => (IS_IN_RESERVE << 1) - 1,
        _ => IS_VALUE,
    };
    if flags & !allowed != 0 {
        return Err(DecodeError::Invalid("sibling kind"));
    }
    if flags & HAS_GENERATION != 0 {
        generation = Generation(Hlc(input.varint()?));
    }
    let provenance = read_provenance(flags, key, table, input)?;
    let content =
        if flags & IS_VALUE == 0 { Content::Tombstone } else { Content::Value(read_value(input)?) };
    let dot = Dot { actor, counter };
    let sibling = Sibling { dot, put_id, stamp, generation, provenance, content };
    Ok((sibling, flags & IS_IN_RESERVE != 0))
}

fn read_provenance(
    flags: u64,
    key: &[u8],
    table: &NodeTable,
    input: &mut Reader,
) -> Result<Option<Provenance>, DecodeError> {
    if flags & HAS_PROVENANCE == 0 {
        return Ok(None);
    }
    let key = if flags & HAS_KEY_TAG == 0 {
        KeyTag::in_storage_key(key).ok_or(DecodeError::Invalid("key tag"))?
    } else {
        KeyTag(input.u64()?)
    };
    let clock = if flags & HAS_CLOCK == 0 { None } else { Some(WallMs(input.varint()?)) };
    let observed =
        (flags & HAS_OBSERVED != 0).then(|| read_clock(table, false, input)).transpose()?;
    let mut copied = None;
    if flags & HAS_COPIED != 0 {
        copied = Some(Dot { actor: table.read_actor(input)?, counter: input.varint()? });
    }
    let retried = (flags & HAS_RETRIED != 0).then(|| input.varint()).transpose()?.map(WallMs);
    let is_hinted = flags & IS_HINTED != 0;
    let expiry = match flags & (HAS_BUCKET_EXPIRY | HAS_REQUESTED_EXPIRY) {
        0 => None,
        HAS_BUCKET_EXPIRY => Some(ExpiryOrigin::Bucket),
        HAS_REQUESTED_EXPIRY => Some(ExpiryOrigin::Request),
        _ => return Err(DecodeError::Invalid("origin of the expiry")),
    };
    Ok(Some(Provenance {
        key,
        clock,
        observed: observed.map(Arc::new),
        copied,
        retried,
        is_hinted,
        expiry,
    }))
}

fn read_value(input: &mut Reader) -> Result<Value, DecodeError> {
    let content_type = input.text(usize::MAX, "content type")?;
    let count = input.items("metadata count")?;
    let mut meta = Vec::new();
    for _ in 0..count {
        let name = input.text(usize::MAX, "metadata name")?;
        let text = input.text(usize::MAX, "metadata text")?;
        meta.push((name, text));
    }
    let expires_at = input.varint()?.checked_sub(1).map(WallMs);
    let bytes = input.bytes(usize::MAX, "value length")?;
    let content_type = (!content_type.is_empty()).then_some(content_type);
    Ok(Value { bytes, content_type, meta, expires_at })
}

//! The rows of a feed index. A row's key is the bucket, a zero byte, its kind, and a suffix.
//!
//! | kind | suffix | fields |
//! |---|---|---|
//! | 0, [`Head`] | | opening u64, run u64, number |
//! | 1, [`Runs`] | | count, then run u64 and last number of each |
//! | 2, [`Walks`] | | revision, owners u8, two sets of partitions as text, a key |
//! | 3, [`Cleared`] | | a row's key |
//! | 4, [`Entry`] | a key | number, time |
//! | 5, [`Change`] | a number, u64 | time, a key |
//!
//! Its value is the version 1, the fields, and a CRC32C of all that and the key. Numbers without a type
//! are varints, and strings follow their length.

use bytes::Bytes;

use crate::binary::{DecodeError, Reader, Writer};
use crate::key::Bucket;
use crate::limits::{FEED_RUNS_MAX, KEY_BYTES_MAX};
use crate::ring::PartitionSet;
use crate::time::WallMs;

const VERSION: u8 = 1;

pub(super) trait Form: Sized {
    const KIND: u8;

    fn write(&self, out: &mut Writer);

    fn read(from: &mut Reader) -> Result<Self, DecodeError>;

    fn key(bucket: &Bucket, suffix: &[u8]) -> Vec<u8> {
        [bucket.as_str().as_bytes(), &[0, Self::KIND], suffix].concat()
    }

    fn encode(&self, key: &[u8]) -> Writer {
        let mut out = Writer::with_capacity(64);
        out.u8(VERSION);
        self.write(&mut out);
        out.raw(&checksum(key, out.as_slice()));
        out
    }

    /// `None` if the row is damaged.
    fn decode(key: &[u8], value: &Bytes) -> Option<Self> {
        let (form, _) =
            value.split_last_chunk().filter(|(form, sum)| checksum(key, form) == **sum)?;
        Self::read(&mut Reader::new(value.slice_ref(form.strip_prefix(&[VERSION])?))).ok()
    }
}

fn checksum(key: &[u8], form: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(key), form).to_be_bytes()
}

/// The least key after all rows of `bucket`.
pub(super) fn end_of(bucket: &Bucket) -> Vec<u8> {
    [bucket.as_str().as_bytes(), &[1]].concat()
}

/// The highest number, and the run that gave it out. Without this row, all others are void.
#[derive(Debug, Clone, Copy)]
pub(super) struct Head {
    pub(super) opening: u64,
    pub(super) run: u64,
    pub(super) number: u64,
}

impl Form for Head {
    const KIND: u8 = 0;

    fn write(&self, out: &mut Writer) {
        out.u64(self.opening);
        out.u64(self.run);
        out.varint(self.number);
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { opening: from.u64()?, run: from.u64()?, number: from.varint()? })
    }
}

/// The past runs with their last numbers, the newest first.
#[derive(Debug, Default)]
pub(super) struct Runs(pub(super) Vec<(u64, u64)>);

impl Form for Runs {
    const KIND: u8 = 1;

    fn write(&self, out: &mut Writer) {
        out.len(self.0.len());
        for (run, end) in &self.0 {
            out.u64(*run);
            out.varint(*end);
        }
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        let runs = 0..from.count(FEED_RUNS_MAX, "number of runs")?;
        runs.map(|_| Ok((from.u64()?, from.varint()?))).collect::<Result<_, _>>().map(Self)
    }
}

/// The finished walks, and the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Walks {
    /// Rises with each change of this row.
    pub(super) revision: u64,
    pub(super) owners: u8,
    pub(super) is_lww: bool,
    pub(super) walked: PartitionSet,
    pub(super) walking: PartitionSet,
    /// The last key of the current walk; empty at its beginning.
    pub(super) after: Bytes,
}

impl Form for Walks {
    const KIND: u8 = 2;

    fn write(&self, out: &mut Writer) {
        out.varint(self.revision);
        out.u8(self.owners);
        out.u8(self.is_lww.into());
        out.bytes(self.walked.to_string().as_bytes());
        out.bytes(self.walking.to_string().as_bytes());
        out.bytes(&self.after);
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        let set = |from: &mut Reader| {
            from.text(usize::MAX, "set")?.parse().or(Err(DecodeError::Invalid("set")))
        };
        Ok(Self {
            revision: from.varint()?,
            owners: from.u8()?,
            is_lww: from.u8()? != 0,
            walked: set(from)?,
            walking: set(from)?,
            after: from.bytes(KEY_BYTES_MAX, "key")?,
        })
    }
}

/// The last void row that was removed. Searching from the first would pass all these removals.
pub(super) struct Cleared(pub(super) Bytes);

impl Form for Cleared {
    const KIND: u8 = 3;

    fn write(&self, out: &mut Writer) {
        out.bytes(&self.0);
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        from.bytes(usize::MAX, "row").map(Self)
    }
}

/// Finds the [`Change`] of a key.
pub(super) struct Entry {
    pub(super) number: u64,
    pub(super) at: WallMs,
}

impl Form for Entry {
    const KIND: u8 = 4;

    fn write(&self, out: &mut Writer) {
        out.varint(self.number);
        out.varint(self.at.0);
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { number: from.varint()?, at: WallMs(from.varint()?) })
    }
}

/// The last change of a key.
pub(super) struct Change {
    pub(super) at: WallMs,
    pub(super) key: Bytes,
}

impl Form for Change {
    const KIND: u8 = 5;

    fn write(&self, out: &mut Writer) {
        out.varint(self.at.0);
        out.bytes(&self.key);
    }

    fn read(from: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { at: WallMs(from.varint()?), key: from.bytes(KEY_BYTES_MAX, "key")? })
    }
}

//! Reading and writing the length-prefixed binary forms: big-endian fixed integers, LEB128
//! variable ones, byte strings behind their length. The reader never panics and never allocates
//! more than its input is long.

use bytes::{Buf, Bytes};

/// Bytes of the longest LEB128 integer.
const VARINT_BYTES_MAX: usize = 10;

/// Input that breaks the rules of its format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends inside a field.
    #[error("truncated")]
    Truncated,
    /// Bytes follow after the end of the form.
    #[error("trailing bytes")]
    Trailing,
    /// A field has a value that the format does not allow.
    #[error("invalid {0}")]
    Invalid(&'static str),
    /// A version of the format that this build does not know.
    #[error("format version {0} is not supported by this build")]
    Version(u8),
    /// The checksum does not match the bytes.
    #[error("checksum mismatch")]
    Checksum,
}

/// Writes fields into a growing buffer.
#[derive(Debug, Default)]
pub struct Writer {
    out: Vec<u8>,
}

impl Writer {
    /// An empty buffer with room for `capacity` bytes.
    pub fn with_capacity(capacity: usize) -> Self {
        Self { out: Vec::with_capacity(capacity) }
    }

    /// One byte.
    pub fn u8(&mut self, value: u8) {
        self.out.push(value);
    }

    /// A 64-bit integer, big-endian.
    pub fn u64(&mut self, value: u64) {
        self.raw(&value.to_be_bytes());
    }

    /// A 128-bit integer, big-endian.
    pub fn u128(&mut self, value: u128) {
        self.raw(&value.to_be_bytes());
    }

    /// An unsigned integer in LEB128, one to ten bytes.
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.out.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.out.push(value as u8);
    }

    /// A signed integer as two varints, of which small values of both signs need one byte each.
    pub fn signed(&mut self, value: i128) {
        let zigzag = ((value << 1) ^ (value >> 127)).cast_unsigned();
        self.varint(zigzag as u64);
        self.varint((zigzag >> 64) as u64);
    }

    /// A count or length as a varint.
    pub fn len(&mut self, length: usize) {
        self.varint(length as u64);
    }

    /// A byte string behind its length.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.len(bytes.len());
        self.raw(bytes);
    }

    /// Bytes as they are.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Replaces bytes that were written at the offset `at`, for a field that was not known then.
    ///
    /// # Panics
    /// If they were not written yet.
    pub fn fill_in(&mut self, at: usize, bytes: &[u8]) {
        let place = self.out.get_mut(at..at + bytes.len());
        place.expect("the field was written before").copy_from_slice(bytes);
    }

    /// The bytes that were written so far.
    pub fn as_slice(&self) -> &[u8] {
        &self.out
    }

    /// The finished buffer.
    pub fn finish(self) -> Bytes {
        self.out.into()
    }
}

/// Reads fields from a buffer, sharing its memory.
#[derive(Debug)]
pub struct Reader {
    rest: Bytes,
}

impl Reader {
    /// A reader at the start of `input`.
    pub fn new(input: Bytes) -> Self {
        Self { rest: input }
    }

    /// One byte.
    pub fn u8(&mut self) -> Result<u8, DecodeError> {
        self.rest.try_get_u8().map_err(|_| DecodeError::Truncated)
    }

    /// A 32-bit integer, big-endian.
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.rest.try_get_u32().map_err(|_| DecodeError::Truncated)
    }

    /// A 64-bit integer, big-endian.
    pub fn u64(&mut self) -> Result<u64, DecodeError> {
        self.rest.try_get_u64().map_err(|_| DecodeError::Truncated)
    }

    /// A 128-bit integer, big-endian.
    pub fn u128(&mut self) -> Result<u128, DecodeError> {
        self.rest.try_get_u128().map_err(|_| DecodeError::Truncated)
    }

    /// A LEB128 integer in its shortest form.
    ///
    /// Rejects overlong encodings and values beyond 64 bits.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        match self.rest.first() {
            Some(&byte @ ..0x80) => {
                self.rest.advance(1);
                Ok(byte.into())
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0u64;
        for (index, &byte) in self.rest.iter().take(VARINT_BYTES_MAX).enumerate() {
            if index == VARINT_BYTES_MAX - 1 && byte > 1 || index > 0 && byte == 0 {
                return Err(DecodeError::Invalid("integer"));
            }
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                self.rest.advance(index + 1);
                return Ok(value);
            }
        }
        Err(DecodeError::Truncated)
    }

    /// An integer that [`Writer::signed`] has written.
    pub fn signed(&mut self) -> Result<i128, DecodeError> {
        let zigzag = u128::from(self.varint()?) | u128::from(self.varint()?) << 64;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    /// A number of items that follow, each of at least one byte.
    ///
    /// Returns [`DecodeError::Invalid`] with `what` if the rest is shorter than that.
    pub fn items(&mut self, what: &'static str) -> Result<usize, DecodeError> {
        let count = self.varint()?;
        let left = self.rest.len();
        usize::try_from(count).ok().filter(|n| *n <= left).ok_or(DecodeError::Invalid(what))
    }

    /// A count of at most `max`.
    ///
    /// Returns [`DecodeError::Invalid`] with `what` if the count is larger.
    pub fn count(&mut self, max: usize, what: &'static str) -> Result<usize, DecodeError> {
        usize::try_from(self.varint()?)
            .ok()
            .filter(|count| *count <= max)
            .ok_or(DecodeError::Invalid(what))
    }

    /// A byte string of at most `max` bytes behind its length.
    ///
    /// Returns [`DecodeError::Invalid`] with `what` if it is longer, [`DecodeError::Truncated`] if
    /// the input is shorter.
    pub fn bytes(&mut self, max: usize, what: &'static str) -> Result<Bytes, DecodeError> {
        let length = self.count(max, what)?;
        self.raw(length)
    }

    /// A UTF-8 string of at most `max` bytes behind its length.
    pub fn text(&mut self, max: usize, what: &'static str) -> Result<String, DecodeError> {
        let bytes = self.bytes(max, what)?;
        String::from_utf8(bytes.to_vec()).map_err(|_| DecodeError::Invalid(what))
    }

    /// The next `length` bytes.
    pub fn raw(&mut self, length: usize) -> Result<Bytes, DecodeError> {
        if length > self.rest.len() {
            return Err(DecodeError::Truncated);
        }
        Ok(self.rest.split_to(length))
    }

    /// Passes over the next `length` bytes.
    pub fn skip(&mut self, length: usize) -> Result<(), DecodeError> {
        if length > self.rest.len() {
            return Err(DecodeError::Truncated);
        }
        self.rest.advance(length);
        Ok(())
    }

    /// The bytes that have not been read yet.
    pub fn unread(&self) -> &Bytes {
        &self.rest
    }

    /// Everything that is left.
    pub fn rest(self) -> Bytes {
        self.rest
    }

    /// Ends the form.
    pub fn finish(self) -> Result<(), DecodeError> {
        if self.rest.is_empty() { Ok(()) } else { Err(DecodeError::Trailing) }
    }
}

//! The format of every file: compressed, optionally encrypted, and bound to its name.
//!
//! ```text
//! plain      "ATBK" │ version u8 │ 0 │ deflate │ crc32c
//! encrypted  "ATBK" │ version u8 │ 1 │ salt 32 │ ChaCha20-Poly1305 of deflate │ crc32c
//! ```
//! The checksum covers the name and all bytes before it, and distinguishes corruption from a wrong
//! key. Each file has a key of its own, HKDF-SHA256 of the secret and a random salt, so the nonce
//! is constant. The name is the associated data.

use std::io::{self, Read, Write};

use crc32c::{crc32c, crc32c_append};
use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};

const MAGIC: &[u8] = b"ATBK";
const VERSION: u8 = 3;
/// The same form, with only the records that the releases before 0.10.0 wrote.
const VERSION_OF_OLD_RECORDS: u8 = 2;
const SALT_BYTES: usize = 32;

/// Bytes of a file, compressed or not: more than a full chunk and the largest record.
pub(super) const FILE_BYTES_MAX: u64 = 2 * RECORD_MESSAGE_BYTES_MAX as u64;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EnvelopeError {
    #[error("the file is damaged")]
    Damaged,
    #[error("backup format {0} needs a later release of atoll")]
    Version(u8),
    #[error("these backups are encrypted; pass --encryption-key-file")]
    NeedsKey,
    #[error("these backups are not encrypted; omit the key, or use a new location")]
    NotEncrypted,
    #[error("wrong encryption key")]
    WrongKey,
}

fn file_key(secret: &[u8], salt: &[u8]) -> (LessSafeKey, Nonce) {
    let extracted = Salt::new(HKDF_SHA256, salt).extract(secret);
    let key = extracted.expand(&[b"atoll backup 2"], &CHACHA20_POLY1305);
    let key = key.expect("HKDF can make 32 bytes");
    (LessSafeKey::new(key.into()), Nonce::assume_unique_for_key([0; NONCE_LEN]))
}

fn checksum(name: &str, bytes: &[u8]) -> [u8; 4] {
    crc32c_append(crc32c(name.as_bytes()), bytes).to_be_bytes()
}

/// Makes a file.
pub(super) fn seal(name: &str, content: &[u8], secret: Option<&[u8]>) -> io::Result<Vec<u8>> {
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::new(3));
    encoder.write_all(content)?;
    let mut body = encoder.finish()?;
    let mut file = [MAGIC, &[VERSION, secret.is_some().into()]].concat();
    if let Some(secret) = secret {
        let mut salt = [0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(|error| io::Error::other(error.to_string()))?;
        let (key, nonce) = file_key(secret, &salt);
        key.seal_in_place_append_tag(nonce, Aad::from(name), &mut body)
            .map_err(io::Error::other)?;
        file.extend(salt);
    }
    file.append(&mut body);
    file.extend(checksum(name, &file));
    Ok(file)
}

#[cfg(test)]
pub(super) fn open(
    name: &str,
    file: &[u8],
    secret: Option<&[u8]>,
) -> Result<Vec<u8>, EnvelopeError> {
    open_start(name, file, secret, FILE_BYTES_MAX)
}

/// Checks the whole file, and returns at most `length` bytes of its content.
pub(super) fn open_start(
    name: &str,
    file: &[u8],
    secret: Option<&[u8]>,
    length: u64,
) -> Result<Vec<u8>, EnvelopeError> {
    use EnvelopeError::{Damaged, NeedsKey, NotEncrypted, Version, WrongKey};
    let checked = file.split_last_chunk().filter(|(rest, sum)| checksum(name, rest) == **sum);
    let file = checked.and_then(|(rest, _)| rest.strip_prefix(MAGIC)).ok_or(Damaged)?;
    let (version, rest) = file.split_first().ok_or(Damaged)?;
    if ![VERSION, VERSION_OF_OLD_RECORDS].contains(version) {
        return Err(Version(*version));
    }
    match (rest, secret) {
        ([0, body @ ..], None) => inflate(body, length),
        ([0, ..], Some(_)) => Err(NotEncrypted),
        ([1, ..], None) => Err(NeedsKey),
        ([1, rest @ ..], Some(secret)) => {
            let (salt, body) = rest.split_at_checked(SALT_BYTES).ok_or(Damaged)?;
            let ((key, nonce), mut body) = (file_key(secret, salt), body.to_vec());
            inflate(
                key.open_in_place(nonce, Aad::from(name), &mut body).map_err(|_| WrongKey)?,
                length,
            )
        }
        _ => Err(Damaged),
    }
}

fn inflate(body: &[u8], length: u64) -> Result<Vec<u8>, EnvelopeError> {
    let mut content = Vec::new();
    let read = DeflateDecoder::new(body).take(length).read_to_end(&mut content);
    content.shrink_to_fit();
    let is_whole = read.is_ok_and(|bytes| (bytes as u64) < FILE_BYTES_MAX);
    is_whole.then_some(content).ok_or(EnvelopeError::Damaged)
}

//! Moves the put ids of a cluster version below 8 into the store. They are in one file for each minute,
//! named after its first millisecond. The end of a file may be torn.
//!
//! ```text
//! block: version (1) │ time (8) │ count (4) │ entry* │ XXH3 of the rest (8)
//! entry: is removed (1) │ key hash (16) │ put id (16) │ dot (32) │ fingerprints (32)
//! ```

use std::error::Error;
use std::fs;
use std::path::Path;

use bytes::Buf;
use dynamo_core::id::{ActorId, KeyHash, NodeId, PutId};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::idempotency::cache::{AppliedPut, CacheChange};
use dynamo_core::versions::record::fingerprint::Fingerprint;
use xxhash_rust::xxh3::xxh3_64;

use crate::store::Store;

const PREFIX: &str = "idempotency-";
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 13;
const ENTRY_BYTES: usize = 97;

/// Saves the ids of each file in `store`, oldest first, and then deletes the file.
/// After an error, the other files stay for the next start.
pub(crate) async fn move_to(store: &Store, data_dir: &Path) {
    if let Err(error) = move_files(store, data_dir).await {
        tracing::warn!(%error, "the idempotency keys of the previous release could not be moved");
    }
}

async fn move_files(store: &Store, data_dir: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
    let files = fs::read_dir(data_dir)?.flatten();
    let mut starts: Vec<u64> = files
        .filter_map(|file| file.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok())
        .collect();
    starts.sort_unstable();
    for start in starts {
        let path = data_dir.join(format!("{PREFIX}{start}"));
        let bytes = fs::read(&path)?;
        let mut rest = &bytes[..];
        store.import_puts(std::iter::from_fn(|| decode(&mut rest))).await?;
        fs::remove_file(&path)?;
    }
    Ok(())
}

/// Takes the next block; `None` at the end, and for one that is torn, damaged or of another version.
fn decode(rest: &mut &[u8]) -> Option<(WallMs, Vec<CacheChange>)> {
    let mut head = rest.get(..HEAD_BYTES)?;
    let (version, at, count) = (head.get_u8(), WallMs(head.get_u64()), head.get_u32() as usize);
    let block = rest.split_off(..count.checked_mul(ENTRY_BYTES)?.checked_add(HEAD_BYTES)?)?;
    if version != VERSION || rest.try_get_u64().ok()? != xxh3_64(block) {
        return None;
    }
    let (entries, _) = block.get(HEAD_BYTES..)?.as_chunks::<ENTRY_BYTES>();
    let entries = entries.iter().map(|entry| {
        let mut bytes = entry.as_slice();
        let is_removed = bytes.get_u8() != 0;
        let (key, put) = (KeyHash(bytes.get_u128()), PutId(bytes.get_u128()));
        let actor = ActorId { node: NodeId(bytes.get_u128()), epoch: bytes.get_u64() };
        let dot = Dot { actor, counter: bytes.get_u64() };
        let content = Fingerprint { exact: bytes.get_u128(), canonical: bytes.get_u128() };
        CacheChange { key, put, applied: AppliedPut::undated(dot, content), age_s: 0, is_removed }
    });
    Some((at, entries.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_golden_block_is_read_unless_it_is_damaged() {
        let hex = include_str!("journal_v1.txt").trim();
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let block: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        let dot = Dot { actor: ActorId { node: NodeId(3), epoch: 4 }, counter: 5 };
        let applied = AppliedPut::undated(dot, Fingerprint { exact: 6, canonical: 7 });
        let gain =
            CacheChange { key: KeyHash(1), put: PutId(2), applied, age_s: 0, is_removed: false };
        let entries = vec![gain, CacheChange { is_removed: true, ..gain }];
        assert_eq!(decode(&mut &block[..]), Some((WallMs(1_800_000_000_000), entries)));
        for at in 0..block.len() {
            let mut damaged = block.clone();
            damaged[at] ^= 1;
            assert_eq!((decode(&mut &damaged[..]), decode(&mut &block[..at])), (None, None));
        }
    }
}

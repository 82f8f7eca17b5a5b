//! Keeps the deduplication cache across restarts until the upgrade is finalized, in files that release
//! 0.9.0 reads. Then their ids move into the store.
//!
//! The journal has one file for each minute, named after its first millisecond. It
//! is written behind the commits and never synced, so no request waits for it. A crash loses the last
//! [`crate::limits::DEDUP_JOURNAL_INTERVAL`], and a power failure what the kernel has not written back. That is safe:
//! an entry counts only if the record covers it.
//!
//! ```text
//! block: version (1) │ time (8) │ count (4) │ entry* │ XXH3 of the rest (8)
//! entry: is removed (1) │ key hash (16) │ put id (16) │ dot (32) │ fingerprints (32)
//! ```

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf, BufMut};
use dynamo_core::id::{ActorId, KeyHash, NodeId, PutId};
use dynamo_core::limits::PUT_ID_MEMORY_S;
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::idempotency::cache::{AppliedPut, CacheChange, DedupCache};
use dynamo_core::versions::record::fingerprint::Fingerprint;
use tokio::task::spawn_blocking;
use xxhash_rust::xxh3::xxh3_64;

use crate::limits::PUT_IDS_PER_JOB;
use crate::node::Node;
use crate::store::{Store, StoreError};

const PREFIX: &str = "idempotency-";
const VERSION: u8 = 1;
const HEAD_BYTES: usize = 13;
const ENTRY_BYTES: usize = 97;

/// The time for which one file is appended to, and its age when all its entries have expired.
const FILE_TIME: Duration = Duration::from_secs(60);
const FILE_AGE_MAX: Duration = Duration::from_secs(PUT_ID_MEMORY_S + FILE_TIME.as_secs());

#[derive(Debug)]
pub(super) struct Journal {
    dir: PathBuf,
    /// The start and the bytes of each file, oldest first.
    files: VecDeque<(WallMs, usize)>,
    /// True once this process has begun a file. The last one of its predecessor may be torn.
    has_begun: bool,
    /// That file, unless a write has failed.
    open: Option<File>,
    bytes_max: usize,
}

impl Journal {
    /// Fills `cache`. The files are limited to `bytes_max`.
    pub(super) fn restore(
        data_dir: &Path,
        cache: &mut DedupCache,
        bytes_max: usize,
        mono: Mono,
        wall: WallMs,
    ) -> Self {
        let dir = data_dir.to_owned();
        let names = fs::read_dir(&dir).into_iter().flatten().flatten();
        let mut starts: Vec<u64> = names
            .filter_map(|file| file.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok())
            .collect();
        starts.sort_unstable();
        let mut files = VecDeque::new();
        for start in starts {
            let bytes = fs::read(path_of(&dir, WallMs(start))).unwrap_or_default();
            files.push_back((WallMs(start), bytes.len()));
            let mut rest = &bytes[..];
            // The age of a block from the future is unknown.
            while let Some((at, entries)) = decode(&mut rest).filter(|(at, _)| *at <= wall) {
                entries.into_iter().for_each(|entry| cache.restore(entry, wall.since(at), mono));
            }
        }
        Self { dir, files, has_begun: false, open: None, bytes_max }
    }

    /// Writes the changes of the node's cache. `None` if the runtime is shutting down.
    pub(super) async fn write(mut self, node: &Node) -> Option<Self> {
        let mut entries = {
            let mut cache = node.store.dedup_cache();
            let entries = cache.unsaved().to_vec();
            cache.mark_saved(entries.len());
            entries
        };
        let now = node.clock.own_wall();
        // The space that a full disk has left is for deletes. A block cannot express an old write.
        let is_healthy = node.store.state() == StoreStatus::Healthy;
        entries.retain(|entry| is_healthy && u64::from(entry.age_s) <= PUT_ID_MEMORY_S);
        if entries.is_empty() && !self.has_excess(now) {
            return Some(self);
        }
        let writing = spawn_blocking(move || {
            if let Err(error) = self.append(&entries, now) {
                tracing::warn!(%error, "idempotency keys of this minute will not survive a restart");
            }
            self
        });
        writing.await.ok()
    }

    /// Saves the ids of each file in `store`, and then deletes the file.
    ///
    /// On error, the other files stay.
    pub(super) async fn move_to(&mut self, store: &Store) -> Result<(), StoreError> {
        self.open = None;
        while let Some((start, _)) = self.files.front() {
            let path = path_of(&self.dir, *start);
            let bytes = tokio::fs::read(&path).await.unwrap_or_default();
            let mut rest = &bytes[..];
            while let Some((_, entries)) = decode(&mut rest) {
                for entries in entries.chunks(PUT_IDS_PER_JOB) {
                    store.save_puts_again(entries.to_vec()).await?;
                }
            }
            store.sync_puts().await?;
            tokio::fs::remove_file(&path).await.ok();
            self.files.pop_front();
        }
        Ok(())
    }

    fn has_excess(&self, now: WallMs) -> bool {
        let is_old = |(start, _): &(WallMs, usize)| {
            Duration::from_millis(now.0.abs_diff(start.0)) > FILE_AGE_MAX
        };
        self.files.front().is_some_and(is_old)
            || self.files.iter().map(|(_, bytes)| bytes).sum::<usize>() > self.bytes_max
    }

    /// Deletes the files that are too old or exceed the limit, and appends `entries`. After an error
    /// nothing is written until the next file is due, so only the end of a file can be torn.
    fn append(&mut self, entries: &[CacheChange], now: WallMs) -> io::Result<()> {
        while self.has_excess(now)
            && let Some((start, _)) = self.files.pop_front()
        {
            fs::remove_file(path_of(&self.dir, start)).ok();
        }
        if entries.is_empty() {
            return Ok(());
        }
        let is_current = |(start, bytes): &(WallMs, usize)| {
            (*start..start.plus(FILE_TIME)).contains(&now) && *bytes < self.bytes_max / 4
        };
        if !self.files.back().is_some_and(is_current) || !self.has_begun {
            (self.open, self.has_begun) = (None, true);
            self.files.push_back((now, 0));
            let mut options = File::options();
            options.create(true).append(true).mode(0o600);
            self.open = Some(options.open(path_of(&self.dir, now))?);
        }
        if let (Some(mut file), Some((_, bytes))) = (self.open.take(), self.files.back_mut()) {
            let block = encode(now, entries);
            *bytes += block.len();
            file.write_all(&block)?;
            self.open = Some(file);
        }
        Ok(())
    }
}

fn path_of(dir: &Path, start: WallMs) -> PathBuf {
    dir.join(format!("{PREFIX}{}", start.0))
}

fn encode(at: WallMs, entries: &[CacheChange]) -> Vec<u8> {
    let mut block = Vec::with_capacity(HEAD_BYTES + entries.len() * ENTRY_BYTES + 8);
    block.put_u8(VERSION);
    block.put_u64(at.0);
    block.put_u32(entries.len() as u32);
    for CacheChange { key, put, applied: AppliedPut { dot, content, .. }, is_removed, .. } in
        entries
    {
        block.put_u8((*is_removed).into());
        [key.0, put.0, dot.actor.node.0].into_iter().for_each(|id| block.put_u128(id));
        block.put_u64(dot.actor.epoch);
        block.put_u64(dot.counter);
        block.put_u128(content.exact);
        block.put_u128(content.canonical);
    }
    block.put_u64(xxh3_64(&block));
    block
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
    use dynamo_core::limits::DEDUP_BYTES_MIN;

    use super::*;

    const START: WallMs = WallMs(1_800_000_000_000);

    fn entry(put: u128, is_removed: bool) -> CacheChange {
        let dot = Dot { actor: ActorId { node: NodeId(3), epoch: 4 }, counter: 5 };
        let applied = AppliedPut::undated(dot, Fingerprint { exact: 6, canonical: 7 });
        CacheChange { key: KeyHash(1), put: PutId(put), applied, age_s: 0, is_removed }
    }

    fn after(seconds: u64) -> WallMs {
        START.plus(Duration::from_secs(seconds))
    }

    fn restart(dir: &Path, now: WallMs) -> (Journal, DedupCache) {
        let mut cache = DedupCache::default();
        (Journal::restore(dir, &mut cache, DEDUP_BYTES_MIN, Mono(0), now), cache)
    }

    fn puts(cache: &DedupCache) -> Vec<u128> {
        cache.puts().map(|put| put.0).collect()
    }

    #[test]
    fn block_matches_golden_file_and_rejects_damage() {
        let entries = vec![entry(2, false), entry(2, true)];
        let block = encode(START, &entries);
        let hex: String = block.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, include_str!("journal_v1.txt").trim());
        assert_eq!(decode(&mut &block[..]), Some((START, entries)));
        for at in 0..block.len() {
            let mut damaged = block.clone();
            damaged[at] ^= 1;
            assert_eq!((decode(&mut &damaged[..]), decode(&mut &block[..at])), (None, None));
        }
    }

    #[test]
    fn restored_entries_keep_their_age() {
        let dir = tempfile::tempdir().unwrap();
        let (mut journal, _) = restart(dir.path(), START);
        journal.append(&[entry(1, false), entry(2, false)], START).unwrap();
        let (mut journal, _) = restart(dir.path(), after(1));
        journal.append(&[entry(2, true)], after(1)).unwrap();
        journal.append(&[entry(3, false)], after(300)).unwrap();
        let (mut journal, mut cache) = restart(dir.path(), after(590));
        assert_eq!(puts(&cache), [1, 3]);
        cache.expire(Mono(0).plus(Duration::from_secs(11)));
        assert_eq!(puts(&cache), [3]);
        assert_eq!(puts(&restart(dir.path(), after(601)).1), [3]);
        journal.append(&[], after(1_000)).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn oldest_files_are_deleted_at_the_limit() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = Journal { bytes_max: 1_000, ..restart(dir.path(), START).0 };
        for second in 0..30 {
            journal.append(&[entry(second.into(), false)], after(second)).unwrap();
        }
        let kept = puts(&restart(dir.path(), after(30)).1);
        assert!(kept.len() <= 9 && kept.ends_with(&[27, 28, 29]), "{kept:?}");
    }
}

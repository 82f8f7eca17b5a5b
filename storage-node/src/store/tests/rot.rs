//! Files that are damaged while the node is stopped. Every start succeeds, no wrong byte is ever
//! read, and the store takes writes.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::path::{Path, PathBuf};

use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::operators::store_status::StoreStatus;
use dynamo_core::params::Durability;
use service_kit::disk::suspect::Mark;
use simulation::strategy::count;
use test_support::wait;

use super::super::hints::HINTS_FILE;
use super::super::tables::RECORDS;
use super::super::{RECORDS_FILE, Store};
use super::faults::wait_for;
use super::quarantine::{close, open};
use super::{command, object, put, texts};
use crate::engine::error::EngineError;
use crate::engine::files::log_path;
use crate::engine::logged::SEGMENTS;
use crate::engine::test_disk::{places, written_blocks};
use crate::node_file::{NODE_FILE_NAME, read_node_file};

const KEYS: u128 = 40;

fn text(id: u128) -> String {
    format!("value {id} {}", "x".repeat(500))
}

/// The files of a data directory.
#[derive(Clone)]
struct Image {
    node: Vec<u8>,
    records: Vec<u8>,
    logs: [Vec<u8>; SEGMENTS],
    hints: Vec<u8>,
}

impl Image {
    fn of(dir: &Path) -> Self {
        let read = |path: PathBuf| std::fs::read(path).unwrap();
        Self {
            node: read(dir.join(NODE_FILE_NAME)),
            records: read(dir.join(RECORDS_FILE)),
            logs: std::array::from_fn(|segment| read(log_path(dir, segment))),
            hints: read(dir.join(HINTS_FILE)),
        }
    }

    fn write(&self, dir: &Path) {
        std::fs::write(dir.join(NODE_FILE_NAME), &self.node).unwrap();
        std::fs::write(dir.join(RECORDS_FILE), &self.records).unwrap();
        std::fs::write(dir.join(HINTS_FILE), &self.hints).unwrap();
        for (segment, log) in self.logs.iter().enumerate() {
            std::fs::write(log_path(dir, segment), log).unwrap();
        }
    }
}

fn filled(dir: &Path) -> Store {
    let (store, _, opened) = open(dir, 1);
    for id in 0..KEYS {
        put(&store, &format!("k{id}"), command(id, &text(id), None), Durability::Fsync).unwrap();
    }
    drop(opened);
    store
}

/// A directory that was closed cleanly, and one that was not.
fn images() -> [Image; 2] {
    let dir = tempfile::tempdir().unwrap();
    let store = filled(dir.path());
    let unclosed = Image::of(dir.path());
    close(&store);
    [Image::of(dir.path()), unclosed]
}

/// Starts on the files as they are, reads everything, writes, and starts once more.
fn check(image: &Image, what: &str) -> (usize, bool) {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    image.write(dir);
    let before = read_node_file(dir).unwrap().unwrap();
    let (store, metrics, opened) = open(dir, 2);
    drop(opened.hints);
    let mut intact = 0;
    for id in 0..KEYS {
        // The scrub finds vanished keys. This test only checks that no read returns wrong bytes.
        if let Ok(Some(record)) = store.read(&object(&format!("k{id}"))) {
            assert_eq!(texts(&record), [text(id)], "{what}: wrong bytes");
            intact += 1;
        }
    }
    wait::until(|| put(&store, "new", command(1_000, "new", None), Durability::Fsync).is_ok());
    wait_for(&store, StoreStatus::Healthy);
    let after = store.shared.epochs.file();
    let replaced = after.store_id != before.store_id;
    let doubted = replaced || !before.clean || metrics.store.corrupt_records.get() > 0;
    if doubted {
        assert!(store.shared.epochs.actor().epoch > before.epoch, "{what}: the epoch goes on");
    }
    store.close();
    (intact, replaced)
}

/// A flip in an empty page would have no effect.
fn flip(file: &mut [u8], random: &mut SplitMix) {
    let pages = written_blocks(file);
    let pick =
        |random: &mut SplitMix, below: usize| usize::try_from(random.below(below as u64)).unwrap();
    // At least every fourth flip is in the header, which is small but important.
    let page = if random.chance(1, 4) { 0 } else { pages[pick(random, pages.len())] };
    let length = if page == 0 { 512 } else { 4096 };
    let at = page + pick(random, length.min(file.len() - page));
    file[at] ^= 1 << random.below(8);
}

#[test]
fn a_flipped_bit_never_gives_wrong_values_or_prevents_a_start() {
    const FLIPS: u32 = 150;
    let images = images();
    let (mut whole, mut partial, mut replaced) = (0, 0, 0);
    for seed in 0..u64::from(count(FLIPS).max(FLIPS)) {
        // A short run goes on until it has seen every outcome.
        if seed >= u64::from(count(FLIPS)) && whole > 0 && partial > 0 && replaced > 0 {
            break;
        }
        for (image, kind) in images.iter().zip(["closed", "unclosed"]) {
            let mut random = SplitMix::new(seed);
            let mut image = image.clone();
            flip(&mut image.records, &mut random);
            flip(&mut image.hints, &mut random);
            if seed % 3 == 0 {
                flip(&mut image.logs[0], &mut random);
            }
            let (intact, anew) = check(&image, &format!("seed {seed}, {kind}"));
            if anew {
                replaced += 1;
            } else if intact == usize::try_from(KEYS).unwrap() {
                whole += 1;
            } else {
                partial += 1;
            }
        }
    }
    assert!(whole > 0 && partial > 0 && replaced > 0, "{whole} {partial} {replaced}");
}

/// Regression: a flipped bit had put a key out of order. A scan then went back and repeated itself
/// forever, so the scrub never finished.
#[test]
fn a_damaged_key_ends_every_scan() {
    let image = images()[0].clone();
    let (mut found, mut scans) = (0, 0);
    for id in 0..KEYS {
        let key = object(&format!("k{id}")).storage_key();
        let places = places(&image.records, &key);
        assert!(!places.is_empty(), "{id}");
        let mut image = image.clone();
        for at in places {
            image.records[at] ^= 1 << (id % 8);
        }
        let dir = tempfile::tempdir().unwrap();
        image.write(dir.path());
        let (store, _, _) = open(dir.path(), 2);
        for rows in [1, 3] {
            let (mut from, mut pages) = (Bound::Unbounded, 0);
            scans += 1;
            loop {
                pages += 1;
                assert!(pages <= KEYS + 1, "{id}: a scan goes round");
                match store.engine.page(RECORDS, (from, Bound::Unbounded), rows, 1 << 20) {
                    Ok(page) => match page.last() {
                        Some((last, _)) => from = Bound::Excluded(last.to_vec()),
                        None => break,
                    },
                    Err(EngineError::Damaged(_)) => {
                        found += 1;
                        break;
                    }
                    Err(error) => panic!("{id}: {error}"),
                }
            }
        }
        store.close();
    }
    assert!(0 < found && found < scans, "{found} of {scans}: in order and not");
}

/// Regression: redb panicked while it cleaned up after another panic, which ends the process. Every
/// restart then used the damaged file again and ended in the same way.
#[test]
fn a_file_that_ended_the_process_is_checked_at_the_next_start() {
    let good = images()[0].clone();
    let mut rotten = good.clone();
    let value = text(7).into_bytes();
    let at = places(&rotten.records, &value)[0];
    rotten.records[at + 100] ^= 1;
    for (image, marked, kept) in
        [(&good, true, true), (&rotten, false, true), (&rotten, true, false)]
    {
        let dir = tempfile::tempdir().unwrap();
        image.write(dir.path());
        let before = read_node_file(dir.path()).unwrap().unwrap();
        let mark = Mark::of(&dir.path().join(RECORDS_FILE));
        if marked {
            std::fs::write(dir.path().join("records.redb.suspect"), b"").unwrap();
            assert!(mark.is_made());
        }
        let (store, _, opened) = open(dir.path(), 2);
        assert_eq!(opened.file.store_id == before.store_id, kept);
        assert!(!mark.is_made());
        store.close();
    }
}

/// The saved usage counts have a page of their own here, which no read before the first commit needs.
#[test]
fn damage_that_only_the_first_commit_reads_does_not_prevent_a_start() {
    let [mut image, _] = images();
    let dir = tempfile::tempdir().unwrap();
    image.write(dir.path());
    let path = dir.path().join(RECORDS_FILE);
    let counts = [b"counts".as_slice(), &[0; 6_000]].concat();
    let database = redb::Database::open(&path).unwrap();
    let transaction = database.begin_write().unwrap();
    let meta = redb::TableDefinition::<&[u8], &[u8]>::new("meta");
    transaction.open_table(meta).unwrap().insert(b"usage".as_slice(), counts.as_slice()).unwrap();
    transaction.commit().unwrap();
    drop(database);
    image.records = std::fs::read(&path).unwrap();
    // redb counts pages of 8 KiB from the end of its header, and sets bit 59 in a reference to one.
    let page = (places(&image.records, &counts)[0] as u64 - 4096) / 8192;
    for at in places(&image.records, &(page | 1 << 59).to_le_bytes()) {
        // The reference now points past the end of the file.
        image.records[at + 2] ^= 1;
    }
    assert_eq!(check(&image, "a damaged reference"), (0, true));
}

#[test]
fn torn_truncated_and_foreign_files_never_prevent_a_start() {
    let images = images();
    let mut kinds = BTreeSet::new();
    // Ten cases have each kind with each image.
    for seed in 0..u64::from(10 * count(4)) {
        let mut random = SplitMix::new(seed);
        let mut image = images[usize::try_from(seed % 2).unwrap()].clone();
        let kind = seed / 2 % 5;
        for file in [&mut image.records, &mut image.hints, &mut image.logs[0]] {
            let at = usize::try_from(random.below(file.len() as u64)).unwrap();
            match kind {
                0 => file.truncate(at),
                1 => file.clear(),
                2 => {
                    let page = at / 4096 * 4096;
                    let end = (page + 4096).min(file.len());
                    file[page..end].fill(0);
                }
                3 => file[..4096].fill(0xaa),
                _ => *file = b"this is no database, and was never one".repeat(200),
            }
        }
        kinds.insert((kind, check(&image, &format!("seed {seed}, kind {kind}")).1));
    }
    for gone in [1, 3, 4] {
        assert!(kinds.contains(&(gone, true)) && !kinds.contains(&(gone, false)), "{kinds:?}");
    }
}

#[test]
fn a_rolled_back_file_is_replaced() {
    let [closed, unclosed] = images();
    // The file as it was before its last commit, which wrote the seal.
    let rolled_back = Image { node: closed.node.clone(), ..unclosed };
    assert_eq!(check(&rolled_back, "rolled back"), (0, true));
    // The file as it was in an earlier life of the node.
    let dir = tempfile::tempdir().unwrap();
    closed.write(dir.path());
    let (store, _, _) = open(dir.path(), 2);
    close(&store);
    drop(store);
    let next = Image::of(dir.path());
    assert_eq!(check(&next, "nothing happened"), (usize::try_from(KEYS).unwrap(), false));
    let caught_up = Image { records: closed.records.clone(), ..next.clone() };
    let all = usize::try_from(KEYS).unwrap();
    assert_eq!(check(&caught_up, "an old copy, and a log with all that came since"), (all, false));
    let old = Image { node: next.node, ..closed };
    assert_eq!(check(&old, "an old copy"), (0, true));
}

/// Regression: a start that missed the end of the log cut it off, and then set it aside. One that
/// found no frame at all went on without them.
#[test]
fn a_log_that_is_misread_at_a_start_is_set_aside_with_all_its_writes() {
    for is_restarted in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = filled(dir.path());
        if is_restarted {
            close(&store);
            drop(store);
            store = open(dir.path(), 2).0;
        }
        let large = "x".repeat(600_000);
        put(&store, "last", command(100, &large, None), Durability::Fsync).unwrap();
        let good = Image::of(dir.path());
        let mut misread = good.clone();
        misread.logs.iter_mut().for_each(|log| log.fill(0));
        let dir = tempfile::tempdir().unwrap();
        misread.write(dir.path());
        drop(open(dir.path(), 3));
        let aside = |name: &str| std::fs::read(dir.path().join(format!("{name}.damaged-3")));
        let logs = ["records.log.0", "records.log.1"].map(|name| aside(name).unwrap());
        assert!(logs == misread.logs, "restarted: {is_restarted}");
        let dir_back = tempfile::tempdir().unwrap();
        Image { records: aside(RECORDS_FILE).unwrap(), ..good }.write(dir_back.path());
        let (store, _, _) = open(dir_back.path(), 4);
        assert!(store.read(&object("last")).unwrap().is_some(), "restarted: {is_restarted}");
    }
}

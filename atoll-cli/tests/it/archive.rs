//! The format of backups: written data is read back, damaged data is refused, and the format does
//! not change unnoticed.

use atoll_cli::archive::format::{ArchiveError, BLOCK_BYTES_MAX, Header, Reader, Summary};
use dynamo_core::id::{ClusterId, PartitionId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::repair::messages::partition::{Page, encode_page};
use dynamo_core::ring::RingVersion;
use dynamo_core::versions::record::Record;
use proptest::prelude::*;
use simulation::strategy::{cases, object_keys, records};
use simulation::values::{node, put, text, without_provenance};

/// A file of version 1 as hexadecimal text.
const GOLDEN: &str = include_str!("../golden/archive_v1.txt");

fn page(records: Vec<(ObjectKey, Record)>) -> Page {
    let (ring, store) = (RingVersion { number: 3, hash: 4 }, StoreId(5));
    Page { ring, store, records, puts: [].into(), unreadable: 0, next: None }
}

fn header() -> Header {
    Header { cluster: ClusterId(0xab), partitions: 64, partition: PartitionId(7) }
}

/// The file that an earlier release writes.
fn write(pages: &[Page]) -> (Vec<u8>, Summary) {
    let mut file = unhex(GOLDEN)[..36].to_vec();
    let (mut chained, mut records, mut blocks) = (file[32..].to_vec(), 0, 0u32);
    for page in pages.iter().filter(|page| !page.records.is_empty()) {
        let payload = encode_page(page).unwrap();
        let checksum = crc32c::crc32c(&payload).to_be_bytes();
        file.extend([&(payload.len() as u32).to_be_bytes(), &checksum, &payload[..]].concat());
        chained.extend(checksum);
        (records, blocks) = (records + page.records.len() as u64, blocks + 1);
    }
    let counts = [&records.to_be_bytes()[..], &blocks.to_be_bytes()].concat();
    chained.extend(&counts);
    file.extend([&[0; 4], &counts[..], &crc32c::crc32c(&chained).to_be_bytes()].concat());
    let summary = Summary { records, bytes: file.len() as u64, crc32c: crc32c::crc32c(&file) };
    (file, summary)
}

fn read(file: &[u8]) -> Result<(Header, Vec<Page>, Summary), ArchiveError> {
    let mut reader = Reader::open(file)?;
    let (header, mut pages) = (reader.header(), Vec::new());
    while let Some(page) = reader.page()? {
        pages.push(page);
    }
    Ok((header, pages, reader.summary()?))
}

/// Records that are the same in every run.
fn example() -> Vec<Page> {
    use dynamo_core::params::Reconciliation;
    use dynamo_core::time::WallMs;
    use dynamo_core::versions::apply::command::PutCommand;
    use dynamo_core::versions::apply::put::coordinate_put;
    use dynamo_core::versions::clock::actor::Actor;
    let mut actor = Actor::restarted(node(1), 0);
    let mut store = |key: &str, value: &str| {
        let command = PutCommand {
            action: text(value).into(),
            reconciliation: Reconciliation::Siblings,
            ..put(9, None)
        };
        let minted =
            coordinate_put(&Record::default(), &command, &mut actor, WallMs(1_000)).unwrap();
        (ObjectKey::parse("carts", key).unwrap(), without_provenance(&minted.record))
    };
    vec![page(vec![store("alice", "book"), store("bob", "")]), page(vec![store("a/b", "x")])]
}

fn hex(bytes: &[u8]) -> String {
    let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.chunks(32).map(<[String]>::concat).collect::<Vec<_>>().join("\n") + "\n"
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<char> = text.chars().filter(|c| !c.is_whitespace()).collect();
    let byte = |pair: &[char]| u8::from_str_radix(&pair.iter().collect::<String>(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}

#[test]
fn format_of_version_1_is_unchanged() {
    let (file, summary) = write(&example());
    assert_eq!(hex(&file), GOLDEN);
    let (read_header, pages, read_summary) = read(&unhex(GOLDEN)).unwrap();
    assert_eq!((read_header, pages, read_summary), (header(), example(), summary));
    assert_eq!((summary.records, summary.bytes), (3, file.len() as u64));
    assert_eq!(summary.crc32c, crc32c::crc32c(&file));
}

#[test]
fn backups_of_version_2_stay_readable() {
    let directory = tempfile::tempdir().unwrap();
    for line in include_str!("../golden/repository_v2.txt").lines() {
        let (name, bytes) = line.split_once(' ').unwrap();
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, unhex(bytes)).unwrap();
    }
    for location in ["plain", "encrypted --encryption-key-file key"] {
        let mut atoll = std::process::Command::new(env!("CARGO_BIN_EXE_atoll"));
        atoll.current_dir(&directory).args(["backup", "verify"]).args(location.split(' '));
        let done = atoll.output().unwrap();
        assert!(done.stdout.starts_with(b"the backup is complete: 2 records"), "{done:?}");
    }
}

#[test]
fn an_empty_partition_has_a_file_too() {
    let (file, summary) = write(&[page(Vec::new())]);
    assert_eq!(summary.records, 0);
    assert_eq!(read(&file).unwrap(), (header(), Vec::new(), summary));
}

#[test]
fn every_flipped_bit_and_every_cut_is_found() {
    let (file, _) = write(&example());
    for bit in 0..file.len() * 8 {
        let mut damaged = file.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(read(&damaged).is_err(), "bit {bit}");
    }
    for length in 0..file.len() {
        assert!(matches!(read(&file[..length]), Err(ArchiveError::Truncated)), "{length} bytes");
    }
    let mut longer = file.clone();
    longer.push(0);
    assert!(matches!(read(&longer), Err(ArchiveError::Trailing)));
}

#[test]
fn blocks_can_not_be_moved_doubled_or_left_out() {
    let (file, _) = write(&example());
    let length = |at: usize| u32::from_be_bytes(file[at..at + 4].try_into().unwrap()) as usize + 8;
    let first = 36..36 + length(36);
    let second = first.end..first.end + length(first.end);
    let (head, end) = (&file[..36], &file[second.end..]);
    let (a, b) = (&file[first], &file[second]);
    assert!(read(&[head, a, b, end].concat()).is_ok());
    for blocks in [[b, a].concat(), a.to_vec(), b.to_vec(), [a, b, b].concat(), Vec::new()] {
        assert!(read(&[head, &blocks, end].concat()).is_err());
    }
    assert!(matches!(read(b"not an archive"), Err(ArchiveError::Magic)));
}

#[test]
fn unknown_versions_and_oversized_blocks_are_refused() {
    let (mut file, _) = write(&example());
    let giant = u32::try_from(BLOCK_BYTES_MAX + 1).unwrap();
    let mut large = file.clone();
    large[36..40].copy_from_slice(&giant.to_be_bytes());
    assert!(matches!(read(&large), Err(ArchiveError::BlockTooLarge(_))));
    file[4..6].copy_from_slice(&2u16.to_be_bytes());
    assert!(matches!(read(&file), Err(ArchiveError::Version(2))));
}

proptest! {
    #![proptest_config(cases(256))]

    #[test]
    fn written_pages_are_read_back(
        pages in prop::collection::vec(prop::collection::vec((object_keys(), records()), 1..5), 0..4),
    ) {
        let pages: Vec<Page> = pages.into_iter().map(page).collect();
        let (file, summary) = write(&pages);
        prop_assert_eq!(read(&file).unwrap(), (header(), pages, summary));
    }
}

//! `names.json`: the last known addresses of peers. With it a process finds the others even if it
//! starts while names cannot be looked up.
//!
//! The file has a checksum, and is replaced as a whole. If it is missing, damaged or of a newer
//! version, a new one is begun, because everything in it can be looked up again.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::disk::checked_json;
use crate::disk::datadir::{read_bounded, write_atomic};
use crate::limits::{NAMES_FILE_BYTES_MAX, PEER_ADDRESSES_MAX};

/// The version that this build reads and writes.
const FORMAT: u32 = 1;

/// Name of the file in the data directory.
const NAMES_FILE: &str = "names.json";

/// Hosts, with their last known addresses.
pub(super) type Led = BTreeMap<String, Vec<IpAddr>>;

/// The content of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: u32,
    names: Led,
}

/// The file, and its content in memory.
pub(super) struct NamesFile {
    path: PathBuf,
    names: Mutex<Led>,
}

impl NamesFile {
    /// Opens the file in `data_dir`, and returns the names that the last process stored. Blocks.
    pub(super) fn open(data_dir: &Path) -> (Self, Led) {
        let path = data_dir.join(NAMES_FILE);
        let names = match read_bounded(&path, NAMES_FILE_BYTES_MAX) {
            Ok(Some(text)) => decode(&text).unwrap_or_else(|| {
                tracing::warn!(
                    ?path,
                    "the peer address file has an unknown format and is replaced"
                );
                Led::new()
            }),
            Ok(None) => Led::new(),
            Err(error) => {
                tracing::warn!(
                    ?path,
                    %error,
                    "the peer address file cannot be read and is replaced"
                );
                Led::new()
            }
        };
        (Self { path, names: Mutex::new(names.clone()) }, names)
    }

    /// Stores the current addresses of `host`; removes the host if there are none. Blocks if they
    /// are new.
    pub(super) fn note(&self, host: &str, addresses: impl FnOnce() -> Vec<IpAddr>) {
        // The lock is held from reading the addresses until they are written, so that the newest
        // are written last.
        let mut names = self.names.lock();
        let addresses = addresses();
        if names.get(host).map_or(&[][..], Vec::as_slice) == addresses {
            return;
        }
        if names.len() >= PEER_ADDRESSES_MAX && !names.contains_key(host) {
            names.clear();
        }
        if addresses.is_empty() {
            names.remove(host);
        } else {
            names.insert(host.to_owned(), addresses);
        }
        // The failure has no effect now: the next process merely knows fewer addresses.
        if let Err(error) = write_atomic(&self.path, &encode(names.clone())) {
            tracing::warn!(path = ?self.path, %error, "the addresses of peers could not be saved");
        }
    }
}

fn encode(names: Led) -> Vec<u8> {
    let content = Content { format: FORMAT, names };
    checked_json::encode(&content).expect("names and addresses are always JSON")
}

fn decode(text: &[u8]) -> Option<Led> {
    let content: Content = serde_json::from_slice(&checked_json::verified(text)?).ok()?;
    (content.format == FORMAT).then_some(content.names)
}

#[cfg(test)]
mod tests {
    use proptest::arbitrary::any;
    use proptest::collection::{btree_map, vec};

    use super::*;

    fn led(host: &str, addresses: &[&str]) -> (String, Vec<IpAddr>) {
        (host.to_owned(), addresses.iter().map(|ip| ip.parse().unwrap()).collect())
    }

    #[test]
    fn the_form_is_the_golden_one() {
        let golden = include_str!("../../../tests/golden/names_v1.json");
        let names = Led::from([led("h1", &["10.0.0.1"]), led("h2.ring", &["10.0.0.2", "fd00::2"])]);
        assert_eq!(String::from_utf8(encode(names.clone())).unwrap(), golden);
        assert_eq!(decode(golden.as_bytes()), Some(names));
    }

    proptest::proptest! {
        #[test]
        fn written_names_are_read_back(
            hosts in btree_map("[ -~]{1,20}", vec((any::<bool>(), any::<u128>()), 1..4), 0..9),
        ) {
            let address = |(is_v4, bits): (bool, u128)| match (bits >> 96) as u32 {
                v4 if is_v4 => IpAddr::V4(v4.into()),
                _ => IpAddr::V6(bits.into()),
            };
            let names = hosts.into_iter();
            let names: Led =
                names.map(|(host, ips)| (host, ips.into_iter().map(address).collect())).collect();
            proptest::prop_assert_eq!(decode(&encode(names.clone())), Some(names));
        }
    }

    #[test]
    fn the_next_process_gets_the_last_stored_addresses() {
        let dir = tempfile::tempdir().unwrap();
        let (file, before) = NamesFile::open(dir.path());
        assert_eq!(before, Led::new());
        let [first, moved, other] = ["10.0.0.1", "10.0.0.9", "10.0.0.2"];
        for (host, ips) in [
            led("h1", &[first]),
            led("h2", &[other]),
            led("h1", &[moved]),
            led("h2", &[]),
            led("h3", &[]),
        ] {
            file.note(&host, || ips);
        }
        assert_eq!(NamesFile::open(dir.path()).1, Led::from([led("h1", &[moved])]));
    }

    #[test]
    fn an_unreadable_file_is_replaced() {
        let newer = checked_json::encode(&serde_json::json!({ "format": 2, "names": {} })).unwrap();
        let mut damaged = encode(Led::from([led("h1", &["10.0.0.1"])]));
        damaged[40] ^= 1;
        for text in [newer, damaged, Vec::new()] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join(NAMES_FILE), text).unwrap();
            let (file, names) = NamesFile::open(dir.path());
            assert_eq!(names, Led::new());
            let (host, ips) = led("h2", &["10.0.0.2"]);
            file.note(&host, || ips.clone());
            assert_eq!(NamesFile::open(dir.path()).1, Led::from([(host, ips)]));
        }
    }

    #[test]
    fn a_failing_disk_is_tolerated() {
        let dir = tempfile::tempdir().unwrap();
        let (missing, in_the_way) = (dir.path().join("missing"), dir.path().join("used"));
        std::fs::create_dir_all(in_the_way.join(NAMES_FILE)).unwrap();
        for data_dir in [missing, in_the_way] {
            let (file, names) = NamesFile::open(&data_dir);
            assert_eq!(names, Led::new());
            let (host, ips) = led("h1", &["10.0.0.1"]);
            file.note(&host, || ips);
            assert_eq!(NamesFile::open(&data_dir).1, Led::new());
        }
    }

    #[test]
    fn names_beyond_the_limit_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let (file, _) = NamesFile::open(dir.path());
        let (_, ips) = led("", &["10.0.0.1"]);
        let many = (0..PEER_ADDRESSES_MAX).map(|n| (format!("h{n}"), ips.clone()));
        *file.names.lock() = many.collect();
        file.note("one more", || ips.clone());
        assert_eq!(NamesFile::open(dir.path()).1, Led::from([("one more".to_owned(), ips)]));
    }
}

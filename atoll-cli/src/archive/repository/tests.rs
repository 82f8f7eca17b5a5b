use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use dynamo_core::key::ObjectKey;
use dynamo_core::repair::merkle::scan_order;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::RecordDigest;
use proptest::prelude::*;
use simulation::strategy::records;

use super::envelope::{EnvelopeError, open, seal};
use super::layer::{LAYERS_MAX, Layer, LayerWriter, ShardReader, Total, layers_to_keep};
use super::location::{has_credentials, sends_token_unasked};
use super::lock::Access;
use super::*;
use crate::output::Output;

#[test]
fn only_paths_and_known_urls_are_locations() {
    for text in ["d", "/a/b:c", "./s3:", "backup-2030-01-31T12:00", "s3://b/p/q"] {
        assert_eq!(text.parse::<Location>().unwrap().to_string(), text);
    }
    assert_eq!("file:///a".parse(), Ok(Location::Directory("/a".into())));
    let refused = " - gs://b s3:/b s3:b S3://b s3:// s3://host:9000/b https://h/b me@host:dir";
    for text in refused.split(' ') {
        assert!(text.parse::<Location>().is_err(), "{text}");
    }
}

fn variables(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())).collect()
}

#[test]
fn instance_credentials_are_used_only_on_request() {
    let has = |text: &str| has_credentials(&variables(text));
    assert!(has("ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b") && has("EC2_METADATA_DISABLED=false"));
    assert!(!has("") && !has("ROLE_ARN=a") && !has("EC2_METADATA_DISABLED=true"));
}

#[test]
fn a_token_for_another_store_is_not_sent_to_amazon() {
    for (text, expected) in [
        ("", false),
        ("ENDPOINT_URL=https://minio.example.com", true),
        ("ENDPOINT_URL_S3=https://amazonaws.com.example.com", true),
        ("ENDPOINT_URL=https://s3-fips.us-east-1.amazonaws.com", false),
        ("ENDPOINT_URL=https://minio ENDPOINT_URL_STS=https://minio", false),
        ("ENDPOINT_URL=https://minio ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b", false),
    ] {
        let text = format!("WEB_IDENTITY_TOKEN_FILE=f ROLE_ARN=r {text}");
        assert_eq!(sends_token_unasked(&variables(&text)), expected, "{text}");
    }
}

#[test]
fn a_file_opens_only_undamaged_under_its_name_and_key() {
    let (content, key) = (b"cart".repeat(100), Some(&b"one"[..]));
    for secret in [None, key] {
        let file = seal("a", &content, secret).unwrap();
        assert_eq!(file[4], 3, "the format that the last release opens");
        assert!(file.len() < 100);
        assert_eq!(open("a", &file, secret).unwrap(), content);
        assert_eq!(open("b", &file, secret), Err(EnvelopeError::Damaged));
        for at in 0..file.len() {
            let mut flipped = file.clone();
            flipped[at] ^= 1;
            assert!(
                open("a", &flipped, secret).is_err() && open("a", &file[..at], secret).is_err()
            );
        }
    }
    let sealed = |secret| seal("a", &content, secret).unwrap();
    assert_ne!(sealed(key), sealed(key));
    assert_eq!(open("a", &sealed(key), None), Err(EnvelopeError::NeedsKey));
    assert_eq!(open("a", &sealed(key), Some(b"two")), Err(EnvelopeError::WrongKey));
    assert_eq!(open("a", &sealed(None), key), Err(EnvelopeError::NotEncrypted));
}

#[test]
fn a_year_of_small_changes_has_few_layers_and_few_uploads() {
    let total = Total { records: 100_000, ..Total::default() };
    let mut uploaded = [0; 365];
    for shard in 0..64 {
        let mut layers = vec![Layer { entries: total.records, total, ..Layer::default() }];
        for day in &mut uploaded {
            let merged = layers.drain(layers_to_keep(&layers, shard)..).map(|it| it.entries).sum();
            let new = [merged, 100].into_iter().filter(|entries| *entries > 0);
            layers.extend(new.map(|entries| Layer { entries, total, ..Layer::default() }));
            *day += merged + 100;
            assert!(layers.len() <= LAYERS_MAX);
        }
    }
    assert!(uploaded.iter().all(|day| *day < 64 * total.records / 20), "{uploaded:?}");
}

#[tokio::test]
async fn a_prune_excludes_others_until_it_ends_or_dies() {
    let directory = tempfile::tempdir().unwrap();
    let location = Location::Directory(directory.path().into());
    let at = Repository::create(&location, &Encryption::default()).await.unwrap();
    let lock = |access| at.lock(access, Output::new(true));
    for (first, second) in
        [(Access::Shared, Access::Exclusive), (Access::Exclusive, Access::Shared)]
    {
        let (held, mut waiting) = (lock(first).await.unwrap(), Box::pin(lock(second)));
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err());
        held.release().await;
        waiting.await.unwrap().release().await;
    }
    let dead = std::fs::File::create(directory.path().join("locks/dead.exclusive")).unwrap();
    dead.set_modified(SystemTime::now() - Duration::from_secs(70)).unwrap();
    lock(Access::Exclusive).await.unwrap().release().await;
    assert!(at.children("locks").await.unwrap().is_empty());
}

/// Writes a layer for each state, and reads the state back.
async fn check_layers(states: Vec<BTreeMap<u8, Record>>) {
    let store = Arc::new(object_store::memory::InMemory::new());
    let (location, with_checksums) = ("memory".parse().unwrap(), Arc::default());
    let at = Repository { location, store, with_checksums, secret: None };
    let name = |key: u8| ObjectKey::parse("b", &key.to_string()).unwrap();
    let mut keys: Vec<u8> = (0..8).collect();
    keys.sort_by(|a, b| scan_order(&name(*a), &name(*b)));
    let (mut layers, mut digests) = (Vec::new(), BTreeMap::new());
    for state in states {
        let mut writer = LayerWriter::new(&at, &layers);
        for key in &keys {
            let old = digests.insert(key, state.get(key).map(RecordDigest::of)).flatten();
            writer.add(name(*key), old, state.get(key)).await.unwrap();
        }
        layers.extend(writer.finish().await.unwrap());
        if layers.len() > 2 {
            let upper = layers.split_off(1);
            layers.extend(at.merge(&upper).await.unwrap());
        }
        let all = ShardReader::new(&at, &layers).leaves(|_, _| true).await.unwrap();
        assert_eq!(all.changed_keys.unwrap().len(), state.len());
        let [mut index, mut records] = [(); 2].map(|()| ShardReader::new(&at, &layers));
        let expected = keys.iter().filter_map(|key| Some((name(*key), digests[key]?)));
        for entry in expected.map(Some).chain([None]) {
            assert_eq!(index.next_key().await.unwrap(), entry);
            let read = records.next_record().await.unwrap();
            assert_eq!(read.map(|(key, record)| (key, RecordDigest::of(&record))), entry);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn layers_add_up_to_the_last_state(
        states in prop::collection::vec(prop::collection::btree_map(0u8..8, records(), 0..8), 1..5),
    ) {
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(check_layers(states));
    }
}

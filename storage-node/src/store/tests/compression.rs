//! A store that compresses, and the same store after the setting is taken away.

use dynamo_core::id::KeyHash;

use super::*;
use crate::engine::memory::MemoryEngine;
use crate::store::meta;
use crate::store::seal::{identify, seal_open};
use crate::store::tables::{META, RECORDS};

#[test]
fn the_format_rises_with_the_setting_and_stays_and_all_rows_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(MemoryEngine::new(MAIN_TABLES.len()));
    let node = NodeFile { store_id: StoreId(5), ..NodeFile::sample() };
    meta::stamp(engine.as_ref(), &node).unwrap();
    let text = "atoll ".repeat(1_000);
    // An earlier build refuses a file only if both name the format. Otherwise it sees damage.
    let formats = || {
        let seal = identify(engine.as_ref()).unwrap().unwrap().seal.unwrap();
        (engine.get(META, b"format").unwrap().unwrap()[0] - b'0', seal.format)
    };
    for (life, compresses, format) in [(1, false, 2), (2, true, 3), (3, false, 3)] {
        seal_open(engine.as_ref(), &node).unwrap();
        let (store, _) = store(engine.clone(), dir.path(), Actor::resumed(ME, life));
        if compresses {
            store.enable_compression();
        }
        let key = life.to_string();
        put(&store, &key, command(life.into(), &text, None), Durability::Fsync).unwrap();
        let row = engine.get(RECORDS, &object(&key).storage_key()).unwrap().unwrap();
        assert_eq!((row.len() < 200, formats()), (compresses, (format, format)), "life {life}");
        let page = store.scan(KeyHash(0), KeyHash(u128::MAX), None).unwrap();
        let read = page.records.iter().flat_map(|(_, record)| texts(record.as_ref().unwrap()));
        assert_eq!(read.filter(|read| *read == text).count() as u64, life);
        store.disable_tree();
        put(&store, "small", command(u128::from(life) + 10, "", None), Durability::Fsync).unwrap();
        assert_eq!(formats(), (format, format), "after a reset of the tree");
    }
}

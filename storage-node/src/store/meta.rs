//! Facts about the store, kept in its own file: its identity, the version of its format, and the
//! inventory of its partitions.
//!
//! `node.json` has the same store id. If only one of the two files was restored, set aside or
//! removed, the ids differ. The node must then not claim to hold the partitions of the other store.
//!
//! | key | value |
//! |---|---|
//! | `format` | version of the format of this file, in decimal, [`STORE_FORMAT`] |
//! | `store` | id of the store |
//! | `seal` | format and store id with a checksum, see [`super::seal`] |
//! | `node` | copy of `node.json` as of the last start, in case that file is lost |
//! | `inventory` | state of each partition in the store, [`Inventory::encode`] |
//! | `inventory_crc` | CRC32C of `inventory`, four bytes |
//! | `inventory_buckets` | its second form, with a checksum of its own |
//! | `in_use`, `served`, `horizon`, `reaped`, `spread_by`, `pauses` | see [`super::age`] |
//! | `recovery` | see [`super::recovery`] |
//! | `names` | incarnation of the node in which the key index was complete, see [`super::names`] |
//! | `expiries` | progress of building the expiry index, see [`super::expiries`] |
//! | `held` | text form of a set of partitions held, in files of earlier builds |
//!
//! Format 2 has a [`tree`](super::tree). A file of format 1 is accepted and gets one.

use std::str::FromStr;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::StoreId;
use dynamo_core::repair::transfer::{Inventory, StoredInventory};
use dynamo_core::ring::PartitionSet;

use super::seal_row::{Seal, write_seal};
use super::tables::{META, STORE_FORMAT};
use crate::engine::error::EngineError;
use crate::engine::{Commit, Engine, Tables};
use crate::node_file::NodeFile;

const FORMAT_KEY: &[u8] = b"format";
const STORE_KEY: &[u8] = b"store";
const NODE_KEY: &[u8] = b"node";
const HELD_KEY: &[u8] = b"held";
const INVENTORY_KEY: &[u8] = b"inventory";
const INVENTORY_BUCKETS_KEY: &[u8] = b"inventory_buckets";
const INVENTORY_CRC_KEY: &[u8] = b"inventory_crc";

/// The id of the store in this file; `None` for an empty file.
///
/// Returns [`EngineError::Format`] if a newer build wrote the file, [`EngineError::Damaged`] if the
/// format or the id is unreadable.
pub fn stored_id(engine: &dyn Engine) -> Result<Option<StoreId>, EngineError> {
    let Some(format) = engine.get(META, FORMAT_KEY)? else { return Ok(None) };
    let format: u8 = parse(&format, "store format")?;
    if format > STORE_FORMAT {
        return Err(EngineError::Format(format));
    }
    engine.get(META, STORE_KEY)?.map(|id| parse(&id, "store id")).transpose()
}

/// Durably writes the store id of `node` into an empty file, with a copy of `node` and the seal.
pub fn stamp(engine: &dyn Engine, node: &NodeFile) -> Result<(), EngineError> {
    engine.transact(Commit::Durable, &mut |tables| {
        write_format(tables)?;
        tables.put(META, STORE_KEY, node.store_id.to_string().as_bytes())?;
        write_node(tables, node)?;
        write_seal(tables, Seal::new(node.store_id, node.incarnation, false))?;
        super::expiries::write_complete(tables)
    })?;
    // With its id only in the log, the store would pass for an empty one if the log is misread.
    engine.flush()?;
    // After a crash, redb goes back by one commit if it misreads the last.
    engine.file().map_or(Ok(()), |file| file.transact(Commit::Durable, &mut |_| Ok(())))
}

/// Writes a copy of the node file, without the cluster version: the next ring brings that back, and
/// earlier releases set records aside whose copy they cannot read.
pub(super) fn write_node(tables: &mut dyn Tables, node: &NodeFile) -> Result<(), EngineError> {
    tables.put(META, NODE_KEY, &node.at_version(ClusterVersion::FIRST).encode())
}

/// The copy of the node file; `None` if it is damaged or missing, as in files of earlier builds. It
/// is needed only if `node.json` is lost.
pub fn stored_node(engine: &dyn Engine) -> Result<Option<NodeFile>, EngineError> {
    Ok(engine.get(META, NODE_KEY)?.and_then(|stored| NodeFile::decode(&stored)))
}

/// Writes the version of the format that this build writes.
pub(super) fn write_format(tables: &mut dyn Tables) -> Result<(), EngineError> {
    tables.put(META, FORMAT_KEY, STORE_FORMAT.to_string().as_bytes())
}

/// Writes the inventory of partitions.
pub(super) fn write_inventory(
    tables: &mut dyn Tables,
    form: &StoredInventory,
) -> Result<(), EngineError> {
    tables.put(META, INVENTORY_KEY, &form.depths)?;
    tables.put(META, INVENTORY_BUCKETS_KEY, &form.buckets)?;
    tables.put(META, INVENTORY_CRC_KEY, &crc32c::crc32c(&form.depths).to_be_bytes())?;
    // Earlier builds wrote this key. The inventory replaces it.
    tables.remove(META, HELD_KEY)
}

/// Removes the copy of the node file, so that the file looks like one of an earlier build.
#[cfg(test)]
pub(crate) fn forget_node(engine: &dyn Engine) -> Result<(), EngineError> {
    engine.transact(Commit::Durable, &mut |tables| tables.remove(META, NODE_KEY))
}

/// The inventory of partitions; `None` if none was ever written, so that the store has never held a
/// partition.
pub fn stored_inventory(engine: &dyn Engine) -> Result<Option<Inventory>, EngineError> {
    if let Some(stored) = engine.get(META, INVENTORY_KEY)? {
        // Earlier builds wrote no checksum.
        let crc = engine.get(META, INVENTORY_CRC_KEY)?;
        if crc.is_some_and(|crc| crc.as_ref() != crc32c::crc32c(&stored).to_be_bytes()) {
            let what = "inventory checksum mismatch";
            return Err(EngineError::Damaged(what.to_owned()));
        }
        let buckets = engine.get(META, INVENTORY_BUCKETS_KEY)?.unwrap_or_default();
        let stored = StoredInventory { depths: stored.to_vec(), buckets: buckets.to_vec() };
        return match Inventory::decode(&stored) {
            Ok(inventory) => Ok(Some(inventory)),
            Err(error) => Err(EngineError::Damaged(error.to_string())),
        };
    }
    let held = engine.get(META, HELD_KEY)?;
    let held = held.map(|held| parse::<PartitionSet>(&held, "set of partitions")).transpose()?;
    Ok(held.map(|held| Inventory::holding(&held)))
}

fn parse<T: FromStr>(bytes: &[u8], what: &str) -> Result<T, EngineError> {
    std::str::from_utf8(bytes)
        .ok()
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| EngineError::Damaged(format!("{what} is unreadable")))
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::PartitionId;
    use dynamo_core::ring::Partitions;

    use super::*;
    use crate::engine::memory::MemoryEngine;

    #[test]
    fn the_forms_are_the_golden_ones() {
        let engine = MemoryEngine::new(2);
        assert_eq!(stored_id(&engine), Ok(None));
        let node = NodeFile { store_id: StoreId(7), ..NodeFile::sample() };
        assert_eq!(stored_node(&engine), Ok(None));
        stamp(&engine, &node).unwrap();
        assert_eq!(stored_node(&engine), Ok(Some(node)));
        assert_eq!(stored_id(&engine), Ok(Some(StoreId(7))));
        assert_eq!(engine.get(META, b"format").unwrap().unwrap().as_ref(), b"2");
        assert_eq!(
            engine.get(META, b"store").unwrap().unwrap().as_ref(),
            b"00000000000000000000000000000007"
        );
        assert_eq!(stored_inventory(&engine), Ok(None));
        let mut held = PartitionSet::empty(Partitions::new(64).unwrap());
        held.insert(PartitionId(3));
        let text = held.to_string();
        engine.transact(Commit::Durable, &mut |t| t.put(META, HELD_KEY, text.as_bytes())).unwrap();
        let inventory = stored_inventory(&engine).unwrap().unwrap();
        assert_eq!(inventory.advertised(), held, "the form of earlier builds");
        let form = inventory.encode();
        engine
            .transact(Commit::Durable, &mut |t| t.put(META, INVENTORY_KEY, &form.depths))
            .unwrap();
        assert_eq!(stored_inventory(&engine).as_ref(), Ok(&Some(inventory.clone())));
        engine.transact(Commit::Durable, &mut |t| write_inventory(t, &form)).unwrap();
        assert_eq!(stored_inventory(&engine), Ok(Some(inventory)));
        engine.transact(Commit::Durable, &mut |t| t.put(META, INVENTORY_KEY, b"x")).unwrap();
        assert!(stored_inventory(&engine).is_err());
    }

    #[test]
    fn newer_and_unreadable_forms_are_refused() {
        let cases: [(&[u8], EngineError); 2] = [
            (b"3", EngineError::Format(3)),
            (b"x", EngineError::Damaged("store format is unreadable".to_owned())),
        ];
        for (format, expected) in cases {
            let engine = MemoryEngine::new(2);
            engine.transact(Commit::Durable, &mut |t| t.put(META, FORMAT_KEY, format)).unwrap();
            assert_eq!(stored_id(&engine), Err(expected));
        }
    }
}

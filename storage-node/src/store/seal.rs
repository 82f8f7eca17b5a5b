//! The seal of the main file: a checksummed row with the store id, the format, the incarnation that
//! wrote the file, and whether it was closed cleanly.
//!
//! A damaged file may still open, but in the state of an earlier commit. The last commit of an
//! incarnation writes the seal with `closed`. The first commit of the next incarnation writes the
//! seal with `open`. So the seal of a rolled back file does not match `node.json`, which is a
//! separate file:
//!
//! | seal | `node.json` | meaning |
//! |---|---|---|
//! | incarnation n, closed | incarnation n, clean | closed cleanly |
//! | incarnation n, either | incarnation n, not clean | the process crashed; the epoch ends |
//! | a later incarnation, open | incarnation n, either | the next start ended before it wrote `node.json` |
//! | incarnation n, open | incarnation n, clean | the last commits are gone: lost |
//! | an earlier life | life n, either | an old copy, or commits of a whole life are gone: lost |
//!
//! Files of earlier builds have no seal. They get one at the first start.

use std::ops::Bound;

use dynamo_core::id::StoreId;

use super::meta;
pub use super::seal_row::Seal;
use super::seal_row::{SEAL_KEY, write_seal};
use super::tables::{META, RECORDS};
use super::{age, names, usage};
use crate::engine::error::EngineError;
use crate::engine::{Commit, Engine, Tables};
use crate::node_file::NodeFile;

/// The identity of a store file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub store: StoreId,
    /// Its seal; `None` in a file of an earlier build.
    pub seal: Option<Seal>,
}

/// The identity of the file; `None` for an empty file.
///
/// Returns [`EngineError::Format`] if a newer build has written it; [`EngineError::Damaged`] if its
/// rows contradict each other.
pub fn identify(engine: &dyn Engine) -> Result<Option<Identity>, EngineError> {
    let damaged = |what: &str| Err(EngineError::Damaged(what.to_owned()));
    let stored = engine.get(META, SEAL_KEY)?;
    let seal = stored.as_ref().and_then(|stored| Seal::decode(stored));
    if stored.is_some() && seal.is_none() {
        return damaged("the seal is broken");
    }
    match meta::stored_id(engine) {
        // A newer build would have sealed the file with its own format.
        Err(EngineError::Format(format)) if seal.is_none_or(|seal| seal.format != format) => {
            damaged("the format does not match the seal")
        }
        Err(error) => Err(error),
        Ok(Some(store)) if seal.is_some_and(|seal| seal.store != store) => {
            damaged("the store id does not match the seal")
        }
        Ok(Some(store)) => Ok(Some(Identity { store, seal })),
        Ok(None) => {
            let everything = || (Bound::Unbounded, Bound::Unbounded);
            let facts = engine.page(META, everything(), 1, 1)?;
            let records = engine.page(RECORDS, everything(), 1, 1)?;
            if facts.is_empty() && records.is_empty() {
                return Ok(None);
            }
            damaged("the id of the store is missing")
        }
    }
}

/// Durably writes a file's seal and the copy of `node`. This is the first write of an incarnation.
pub fn seal_open(engine: &dyn Engine, node: &NodeFile) -> Result<(), EngineError> {
    engine.transact(Commit::Durable, &mut |tables| {
        meta::write_node(tables, node)?;
        usage::saved::carry_over(tables, node.incarnation.0)?;
        let seal = Seal::new(node.store_id, node.incarnation, false);
        age::keep_in_use(tables, |tables| renew(tables, seal))
    })
}

#[cfg(test)]
pub(crate) fn write_seal_of(engine: &dyn Engine, seal: Seal) -> Result<(), EngineError> {
    engine.transact(Commit::Durable, &mut |tables| write_seal(tables, seal))
}

/// Writes the seal of a store that is being closed: its last commit.
pub(super) fn seal_closed(tables: &mut dyn Tables, node: &NodeFile) -> Result<(), EngineError> {
    let seal = Seal::new(node.store_id, node.incarnation, true);
    renew(tables, seal)
}

/// Writes `seal`. The indexes stay as complete as they were under the last one.
fn renew(tables: &mut dyn Tables, seal: Seal) -> Result<(), EngineError> {
    super::expiries::keep_progress(tables, |tables| {
        names::keep_complete(tables, |t| write_seal(t, seal))
    })
}

#[cfg(test)]
mod tests {
    use dynamo_core::id::Incarnation;

    use super::*;
    use crate::engine::memory::MemoryEngine;

    #[test]
    fn the_form_is_the_golden_one_and_every_flip_shows() {
        let seal = Seal::new(StoreId(7), Incarnation(12), true);
        let text = seal.encode();
        assert_eq!(text, "2 00000000000000000000000000000007 12 closed 9a3136f9");
        assert_eq!(Seal::decode(text.as_bytes()), Some(seal));
        for bit in 0..text.len() * 8 {
            let mut flipped = text.clone().into_bytes();
            flipped[bit / 8] ^= 1 << (bit % 8);
            // The checksum may be in upper or lower case.
            let read = Seal::decode(&flipped);
            assert!(read.is_none() || read == Some(seal), "bit {bit}");
        }
    }

    #[test]
    fn the_seal_of_a_rolled_back_file_does_not_match() {
        let cases = [
            (5, true, true, Some(true), "closed in order"),
            (5, true, false, Some(false), "the crash came before node.json was written"),
            (5, false, false, Some(false), "a crash"),
            (6, false, true, Some(true), "a start that did not get far"),
            (6, false, false, Some(false), "the same after a crash"),
            (5, false, true, None, "rolled back by a commit"),
            (4, true, true, None, "an old copy"),
            (4, false, false, None, "an old copy of a crash"),
        ];
        for (life, closed, clean, fits, what) in cases {
            let node = NodeFile { clean, incarnation: Incarnation(5), ..NodeFile::sample() };
            let seal = Seal::new(StoreId(7), Incarnation(life), closed);
            assert_eq!(seal.fits(&node).ok(), fits, "{what}");
        }
    }

    #[test]
    fn contradictions_are_damage_and_newer_forms_are_not() {
        let fresh = || {
            let engine = MemoryEngine::new(3);
            assert_eq!(identify(&engine), Ok(None));
            let node = NodeFile {
                store_id: StoreId(7),
                incarnation: Incarnation(1),
                ..NodeFile::sample()
            };
            meta::stamp(&engine, &node).unwrap();
            engine
        };
        let put = |engine: &MemoryEngine, key: &[u8], value: &[u8]| {
            engine.transact(Commit::Durable, &mut |t| t.put(META, key, value)).unwrap();
        };
        let engine = fresh();
        let seal = Seal::new(StoreId(7), Incarnation(1), false);
        assert_eq!(identify(&engine), Ok(Some(Identity { store: StoreId(7), seal: Some(seal) })));
        put(&engine, b"format", b"3");
        assert!(matches!(identify(&engine), Err(EngineError::Damaged(_))), "a flipped digit");
        put(&engine, SEAL_KEY, Seal { format: 3, ..seal }.encode().as_bytes());
        assert_eq!(identify(&engine), Err(EngineError::Format(3)), "a newer build");
        let engine = fresh();
        put(&engine, b"store", b"00000000000000000000000000000017");
        assert!(matches!(identify(&engine), Err(EngineError::Damaged(_))));
        let engine = fresh();
        engine.transact(Commit::Durable, &mut |t| t.remove(META, b"format")).unwrap();
        assert!(matches!(identify(&engine), Err(EngineError::Damaged(_))), "nameless, not empty");
    }
}

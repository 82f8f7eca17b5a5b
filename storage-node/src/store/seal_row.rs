//! The encoding of the seal in the `meta` table. See [`super::seal`] for its meaning.

use dynamo_core::id::{Incarnation, StoreId};

use super::tables::{META, STORE_FORMAT};
use crate::engine::error::EngineError;
use crate::engine::{Snapshot, Tables};
use crate::node_file::NodeFile;

pub(super) const SEAL_KEY: &[u8] = b"seal";

/// The content of the seal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seal {
    pub(super) format: u8,
    pub store: StoreId,
    /// The incarnation of the node in which it was written.
    pub life: Incarnation,
    /// True if it was the last write in that incarnation.
    pub closed: bool,
}

impl Seal {
    /// A seal for the format that this build writes.
    pub fn new(store: StoreId, life: Incarnation, closed: bool) -> Self {
        Self { format: STORE_FORMAT, store, life, closed }
    }

    pub(super) fn encode(self) -> String {
        let end = if self.closed { "closed" } else { "open" };
        let text = format!("{} {} {} {end}", self.format, self.store, self.life.0);
        format!("{text} {:08x}", crc32c::crc32c(text.as_bytes()))
    }

    pub(super) fn decode(stored: &[u8]) -> Option<Self> {
        let (text, crc) = std::str::from_utf8(stored).ok()?.rsplit_once(' ')?;
        if u32::from_str_radix(crc, 16).ok()? != crc32c::crc32c(text.as_bytes()) {
            return None;
        }
        let mut words = text.split(' ');
        let format = words.next()?.parse().ok()?;
        let store = words.next()?.parse().ok()?;
        let life = Incarnation(words.next()?.parse().ok()?);
        Some(Self { format, store, life, closed: words.next()? == "closed" })
    }

    /// True if the store was closed cleanly according to `node`. Fails if the file has lost
    /// commits.
    ///
    /// The error describes the data loss.
    pub fn fits(self, node: &NodeFile) -> Result<bool, String> {
        let (sealed, known) = (self.life.0, node.incarnation.0);
        if sealed < known {
            return Err(format!(
                "the file is older than node.json: incarnation {sealed}, not {known}"
            ));
        }
        if sealed == known && node.clean && !self.closed {
            return Err(format!("the last commits of incarnation {known} are missing"));
        }
        Ok(node.clean)
    }
}

/// The incarnation in the file's seal; 0 without a seal.
pub(super) fn life_of(tables: &dyn Snapshot) -> Result<u64, EngineError> {
    let stored = tables.get(META, SEAL_KEY)?;
    Ok(stored.and_then(|stored| Seal::decode(&stored)).map_or(0, |seal| seal.life.0))
}

pub(super) fn write_seal(tables: &mut dyn Tables, seal: Seal) -> Result<(), EngineError> {
    tables.put(META, SEAL_KEY, seal.encode().as_bytes())
}

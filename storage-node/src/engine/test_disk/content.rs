//! The bytes of one file of the simulated disk. Tests compile this without optimization, so it
//! copies whole ranges and never loops over bytes.

use std::collections::BTreeSet;
use std::ops::Range;

use dynamo_core::entropy::{Entropy, SplitMix};

use super::{BLOCK, SECTOR};

#[derive(Debug, Default)]
pub(super) struct Content {
    pub(super) durable: Vec<u8>,
    pub(super) current: Vec<u8>,
    /// Sectors that differ, or may differ, from the durable content.
    pub(super) dirty: Vec<Range<usize>>,
    /// Blocks that were written.
    pub(super) blocks: BTreeSet<usize>,
}

impl Content {
    pub(super) fn set_len(&mut self, new: usize) {
        let old = self.current.len();
        resize(&mut self.current, new);
        self.blocks.split_off(&new.div_ceil(BLOCK));
        self.dirty.push(old.min(new) / SECTOR..old.max(new) / SECTOR + 1);
    }

    pub(super) fn after_power_cut(mut self, random: &mut SplitMix) -> Self {
        // The length is metadata: it may or may not have reached the disk.
        let length = if random.chance(1, 2) { self.current.len() } else { self.durable.len() };
        resize(&mut self.durable, length);
        let dirty: BTreeSet<usize> =
            std::mem::take(&mut self.dirty).into_iter().flatten().collect();
        for sector in dirty {
            if random.chance(1, 2) {
                self.keep(sector..sector + 1);
            }
        }
        self.current.clone_from(&self.durable);
        self.blocks.split_off(&length.div_ceil(BLOCK));
        self
    }

    /// Makes all writes so far durable.
    pub(super) fn keep_dirty(&mut self) {
        resize(&mut self.durable, self.current.len());
        for sectors in std::mem::take(&mut self.dirty) {
            self.keep(sectors);
        }
    }

    fn keep(&mut self, sectors: Range<usize>) {
        let from = sectors.start * SECTOR;
        let to = (sectors.end * SECTOR).min(self.current.len()).min(self.durable.len());
        if from < to {
            self.durable[from..to].copy_from_slice(&self.current[from..to]);
        }
    }
}

/// `Vec::resize` writes byte by byte.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.extend_from_slice(&vec![0; length - bytes.len()]);
}

//! The tree of one store: the leaf sums of every class. Digests of subtrees are computed on
//! request. All roots of a full tree take less than a millisecond, and keeping them up to date
//! would cost every write four more hashes.

use std::collections::BTreeMap;

use crate::class::Class;
use crate::key::ObjectKey;
use crate::repair::merkle::digest::{TreeDigest, entry_delta};
use crate::repair::merkle::leaf_sums::{Block, BlockIndex, LeafSums};
use crate::repair::merkle::prefix::{Leaf, Prefix};
use crate::versions::record::digest::RecordDigest;

/// The leaf sums of every class.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tree {
    /// Invariant: no class is empty, so that equal sums are equal values.
    classes: BTreeMap<Class, LeafSums>,
}

impl Tree {
    /// The tree of an empty store.
    pub fn new() -> Self {
        Self::default()
    }

    /// The record of `object` changed, in class `class`; `None` stands for no record.
    pub fn change(
        &mut self,
        class: Class,
        object: &ObjectKey,
        old: Option<RecordDigest>,
        new: Option<RecordDigest>,
    ) {
        let delta = entry_delta(&object.storage_key(), old, new);
        self.apply(class, Leaf::of(object.position()), delta);
    }

    /// Adds `delta` to one leaf.
    pub fn apply(&mut self, class: Class, leaf: Leaf, delta: u128) {
        self.with_class(class, |sums| sums.apply(leaf, delta));
    }

    /// The sum of one leaf.
    pub fn leaf(&self, class: Class, leaf: Leaf) -> u128 {
        self.classes.get(&class).map_or(0, |sums| sums.leaf(leaf))
    }

    /// Digest of a subtree.
    pub fn digest(&self, class: Class, prefix: Prefix) -> TreeDigest {
        self.classes.get(&class).map_or(TreeDigest::EMPTY, |sums| sums.digest(prefix))
    }

    /// The classes that are not empty.
    pub fn classes(&self) -> impl Iterator<Item = Class> {
        self.classes.keys().copied()
    }

    /// The blocks that are not all 0, by class and number: the blocks that a store writes to disk.
    pub fn blocks(&self) -> impl Iterator<Item = (Class, BlockIndex, &Block)> {
        self.classes
            .iter()
            .flat_map(|(class, sums)| sums.blocks().map(|(index, block)| (*class, index, block)))
    }

    /// One block; `None` if all its leaves are 0, so that it need not be on disk.
    pub fn block(&self, class: Class, index: BlockIndex) -> Option<&Block> {
        self.classes.get(&class).and_then(|sums| sums.block(index))
    }

    /// Replaces one block, as read from disk.
    pub fn set_block(&mut self, class: Class, index: BlockIndex, block: &Block) {
        self.with_class(class, |sums| sums.set_block(index, block));
    }

    /// Sets all leaves of a subtree to 0 in every class.
    pub fn clear(&mut self, prefix: Prefix) {
        self.classes.retain(|_, sums| {
            sums.clear(prefix);
            !sums.is_empty()
        });
    }

    /// True if all leaves of all classes are 0.
    pub fn is_empty(&self) -> bool {
        self.classes.is_empty()
    }

    fn with_class(&mut self, class: Class, change: impl FnOnce(&mut LeafSums)) {
        let sums = self.classes.entry(class).or_default();
        change(sums);
        if sums.is_empty() {
            self.classes.remove(&class);
        }
    }
}

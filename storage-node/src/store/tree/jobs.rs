//! Changes of the tree without a change of records. All run on the writer thread.

use std::ops::Bound;
use std::sync::Arc;

use dynamo_core::class::Class;
use dynamo_core::repair::merkle::{Leaf, Prefix};
use dynamo_core::repair::messages::tree::TreeState;

use super::super::shared::StoreShared;
use super::super::tables::RECORDS;
use super::classes::Classes;
use super::form::{Head, Pass};
use crate::engine::Tables;
use crate::engine::error::EngineError;

pub(crate) enum TreeChange {
    /// Assign the buckets to new classes.
    Reclass(Arc<Classes>),
    /// Reset the tree, for example because its rows are unreadable.
    Reset,
    /// Correct sums by their differences from the records, measured in one snapshot of
    /// `generation`. Also store the progress of the scrub.
    Mend {
        generation: u64,
        /// The value of [`super::TreeKeeper::clears`] before the measurement.
        clears: u64,
        /// The amounts to add to the sums.
        differences: Vec<(Class, Leaf, u128)>,
        /// Progress of the pass, if these leaves were part of it.
        pass: Option<Pass>,
        /// True if the pass has ended.
        finished: bool,
    },
    /// Fold the log into the blocks, before the store is closed.
    Fold,
}

impl TreeChange {
    /// Returns true if the change was applied. Differences from another generation are not.
    pub(crate) fn apply(
        &self,
        shared: &StoreShared,
        tables: &dyn Tables,
    ) -> Result<bool, EngineError> {
        let tree = &shared.tree;
        Ok(match self {
            Self::Fold => {
                tree.pending().fold = true;
                true
            }
            Self::Reset => {
                let classes = Arc::clone(&tree.pending().classes);
                tree.begin_anew(classes, tables)?;
                true
            }
            Self::Reclass(classes) => {
                let changed = tree.pending().classes != *classes;
                if changed {
                    tree.begin_anew(Arc::clone(classes), tables)?;
                }
                changed
            }
            Self::Mend { generation, clears, differences, pass, finished } => {
                let mut head = tree.staged_head();
                let valid = head.generation == *generation && tree.clears() == *clears;
                if valid {
                    let mut pending = tree.pending();
                    for (class, leaf, difference) in differences {
                        pending.add(*class, *leaf, *difference);
                    }
                    if let Some(pass) = pass {
                        head.pass = *pass;
                        if *finished {
                            head.built = true;
                            head.last_full = Some(shared.clock.wall());
                        }
                        pending.head = Some(head);
                    }
                }
                valid
            }
        })
    }
}

impl super::TreeKeeper {
    /// The head with the changes of the current transaction. Writer thread only.
    fn staged_head(&self) -> Head {
        let staged = self.pending().head.clone();
        staged.unwrap_or_else(|| self.head())
    }

    /// Sets all sums to 0 in the current transaction. If the store is empty, the tree is then
    /// complete. Otherwise the scrub fills it again.
    fn begin_anew(&self, classes: Arc<Classes>, tables: &dyn Tables) -> Result<(), EngineError> {
        let everything = (Bound::Unbounded, Bound::Unbounded);
        let is_empty = tables.page(RECORDS, everything, 1, 1)?.is_empty();
        let built = is_empty && self.is_enabled();
        let generation = self.staged_head().generation.saturating_add(1);
        let mut pending = self.pending();
        pending.deltas.clear();
        pending.reset = true;
        pending.classes = Arc::clone(&classes);
        pending.head = Some(Head { built, ..Head::building(generation, classes) });
        Ok(())
    }

    /// Sets the sums of a subtree to 0 in the current transaction, after its last record is gone.
    /// Changes only the sums of buckets with N below `below`; `None` stands for all. Returns the number of sums
    /// that were not 0 before, although the tree was complete and no unreadable record explains
    /// them. Writer thread only.
    pub(crate) fn clear(&self, prefix: Prefix, below: Option<u8>) -> usize {
        let mut pending = self.pending();
        let committed = self.committed();
        let is_built = committed.state() == TreeState::Built && !pending.reset;
        let mut cleared = 0;
        for class in Class::all().filter(|class| below.is_none_or(|below| class.n() < below)) {
            for leaf in prefix.leaves().map(Leaf) {
                let base = if pending.reset { 0 } else { committed.tree.leaf(class, leaf) };
                let delta = pending.deltas.get(&(class, leaf)).copied().unwrap_or(0);
                let sum = base.wrapping_add(delta);
                if sum != 0 {
                    pending.cleared = true;
                    pending.add(class, leaf, sum.wrapping_neg());
                    cleared += usize::from(is_built && !self.is_suspect(leaf));
                }
            }
        }
        if pending.cleared {
            self.count_clear();
        }
        cleared
    }
}

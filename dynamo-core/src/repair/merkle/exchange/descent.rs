//! Descends from the roots to the leaves that differ. Differing subtrees are queued in hash order
//! and expanded from the front, many per request. A few differences therefore cost a few requests,
//! and a tree that differs everywhere is never fully expanded in memory.

use std::collections::{BTreeSet, VecDeque};

use crate::class::Class;
use crate::limits::{EXCHANGE_PREFIXES_MAX, TREE_PREFIXES_MAX};
use crate::repair::merkle::digest::TreeDigest;
use crate::repair::merkle::exchange::event::Sides;
use crate::repair::merkle::exchange::outcome::{ClassPart, ExchangeMode};
use crate::repair::merkle::prefix::{Leaf, Prefix};
use crate::ring::Partitions;

/// Subtrees of one class, to be compared on both sides.
#[derive(Debug)]
pub(super) struct DigestQuery {
    pub(super) class: Class,
    pub(super) prefixes: Vec<Prefix>,
    pub(super) are_roots: bool,
    /// True if only the ring, the classes and the stores in the responses count.
    pub(super) is_confirmation: bool,
    pub(super) answers: Sides<Option<Vec<TreeDigest>>>,
}

impl DigestQuery {
    /// Asks for any one root, and ignores its digests.
    pub(super) fn confirmation(partitions: Partitions, (class, partition): ClassPart) -> Self {
        let prefixes = vec![Prefix::of_partition(partitions, partition)];
        Self { class, prefixes, are_roots: true, is_confirmation: true, answers: Sides::default() }
    }
}

/// Subtrees that differ and have not been opened. At most all leaves of all classes.
#[derive(Debug, Default)]
pub(super) struct Descent {
    roots: VecDeque<(Class, Prefix)>,
    differing: VecDeque<(Class, Prefix)>,
}

impl Descent {
    /// Starts at the roots of `parts`.
    pub(super) fn new(partitions: Partitions, parts: &BTreeSet<ClassPart>) -> Self {
        let root =
            |(class, partition): &ClassPart| (*class, Prefix::of_partition(partitions, *partition));
        Self { roots: parts.iter().map(root).collect(), differing: VecDeque::new() }
    }

    /// The next subtrees to compare; `None` if leaves come first, or nothing is left.
    pub(super) fn next_question(&mut self) -> Option<DigestQuery> {
        let are_roots = !self.roots.is_empty();
        let (class, prefixes) = if are_roots {
            take_class(&mut self.roots, TREE_PREFIXES_MAX, |_| true)?
        } else {
            let inner = |prefix: Prefix| prefix.leaf().is_none();
            let (class, parents) = take_class(&mut self.differing, EXCHANGE_PREFIXES_MAX, inner)?;
            (class, parents.into_iter().flat_map(Prefix::children).collect())
        };
        Some(DigestQuery {
            class,
            prefixes,
            are_roots,
            is_confirmation: false,
            answers: Sides::default(),
        })
    }

    /// The next leaves that differ, of one class and at most `max`.
    pub(super) fn next_leaves(&mut self, max: usize) -> Option<(Class, Vec<Leaf>)> {
        let (class, prefixes) =
            take_class(&mut self.differing, max, |prefix| prefix.leaf().is_some())?;
        Some((class, prefixes.into_iter().filter_map(Prefix::leaf).collect()))
    }

    /// Keeps the subtrees of an answered request that differ, and returns those that are equal. If
    /// `mode` fills only one side, a subtree without keys on the other counts as equal.
    pub(super) fn answered(
        &mut self,
        class: Class,
        are_roots: bool,
        compared: impl Iterator<Item = (Prefix, TreeDigest, TreeDigest)>,
        mode: ExchangeMode,
    ) -> Vec<Prefix> {
        let (mut differing, mut equal) = (Vec::new(), Vec::new());
        for (prefix, near, far) in compared {
            let nothing_to_move = match mode {
                ExchangeMode::Both => false,
                ExchangeMode::PushOnly => near.is_empty(),
                ExchangeMode::PullOnly => far.is_empty(),
            };
            if near == far || nothing_to_move {
                equal.push(prefix);
            } else {
                differing.push((class, prefix));
            }
        }
        if are_roots {
            self.differing.extend(differing);
        } else {
            for found in differing.into_iter().rev() {
                self.differing.push_front(found);
            }
        }
        equal
    }

    /// True if no subtree is left to open.
    pub(super) fn is_over(&self) -> bool {
        self.roots.is_empty() && self.differing.is_empty()
    }
}

/// Takes up to `max` prefixes of one class off the front, as long as `wanted` is true for them.
fn take_class(
    queue: &mut VecDeque<(Class, Prefix)>,
    max: usize,
    wanted: impl Fn(Prefix) -> bool,
) -> Option<(Class, Vec<Prefix>)> {
    let (class, _) = *queue.front().filter(|(_, prefix)| wanted(*prefix))?;
    let mut taken = Vec::new();
    while taken.len() < max
        && let Some((_, prefix)) =
            queue.pop_front_if(|(other, prefix)| *other == class && wanted(*prefix))
    {
        taken.push(prefix);
    }
    Some((class, taken))
}

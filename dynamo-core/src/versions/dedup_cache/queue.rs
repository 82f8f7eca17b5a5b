//! The versions in the order of their arrival, with an index by object and one by put.
//!
//! Every write adds a version and forgets the oldest, and a search rarely finds one. An ordered map
//! would walk cold memory three times for that. Here each index is a hash table of chains that lead
//! from newer versions to older ones. So forgetting the oldest touches no index: a chain just ends
//! at the front of the queue.
//!
//! Invariant: results depend neither on the seed nor on the size of the tables.

use std::collections::VecDeque;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::AppliedPut;
use crate::id::{KeyHash, PutId};
use crate::time::Mono;

/// A version of a put to an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RememberedPut {
    pub(super) key: KeyHash,
    pub(super) put: PutId,
    pub(super) applied: AppliedPut,
    /// Time at which the replica first heard of it.
    pub(super) at: Mono,
}

/// A search for the versions of an object, or only for those of one of its puts.
#[derive(Debug, Clone, Copy)]
pub(super) struct Search(pub(super) KeyHash, pub(super) Option<PutId>);

#[derive(Debug)]
struct Slot {
    heard: RememberedPut,
    /// Distances to the next older slots in its two chains; 0 for none.
    older_of_key: u32,
    older_of_put: u32,
    /// A removed version keeps its slot, because chains lead through it.
    is_removed: bool,
}

/// The queue. Slots are numbered from 1 in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct HeardQueue {
    slots: VecDeque<Slot>,
    /// Number of the last slot that has left.
    left: u64,
    /// Number of the newest slot of each chain. Even places are for objects, odd ones for puts.
    heads: Vec<u64>,
    seed: u64,
}

impl HeardQueue {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Adds the newest version.
    pub(super) fn push(&mut self, heard: RememberedPut) {
        self.slots.push_back(Slot { heard, older_of_key: 0, older_of_put: 0, is_removed: false });
        let mut linked = self.slots.len() - 1;
        if self.heads.len() < 2 * self.slots.len() {
            (self.heads, linked) = (vec![0; 2 * self.slots.len().next_power_of_two()], 0);
        }
        (linked..self.slots.len()).for_each(|place| self.link(place));
    }

    /// Forgets the oldest versions, while there are more than `max` or they are old.
    pub(super) fn trim(&mut self, max: usize, is_old: impl Fn(Mono) -> bool) {
        while self.slots.front().is_some_and(|slot| self.slots.len() > max || is_old(slot.heard.at))
        {
            self.slots.pop_front();
            self.left += 1;
        }
    }

    /// All versions, the oldest first.
    pub(super) fn all(&self) -> impl Iterator<Item = &RememberedPut> {
        self.slots.iter().filter(|slot| !slot.is_removed).map(|slot| &slot.heard)
    }

    /// The versions that `search` names, the newest first.
    pub(super) fn find(&self, search: Search) -> impl Iterator<Item = &RememberedPut> {
        self.places(search).map(|(_, heard)| heard)
    }

    /// Removes those versions of `search` for which `is_gone` is true.
    pub(super) fn remove(&mut self, search: Search, is_gone: impl Fn(&RememberedPut) -> bool) {
        let gone = self.places(search).filter(|(_, heard)| is_gone(heard));
        for place in gone.map(|(place, _)| place).collect::<Vec<_>>() {
            if let Some(slot) = self.slots.get_mut(place) {
                slot.is_removed = true;
            }
        }
    }

    /// Replaces the version `old` of `search`, if it is there. It keeps its age.
    pub(super) fn replace(&mut self, search: Search, old: AppliedPut, new: AppliedPut) {
        let found = self.places(search).find(|(_, heard)| heard.applied == old);
        if let Some(slot) = found.map(|(place, _)| place).and_then(|at| self.slots.get_mut(at)) {
            slot.heard.applied = new;
        }
    }

    fn places(&self, search: Search) -> impl Iterator<Item = (usize, &RememberedPut)> {
        let Search(key, put) = search;
        let at = |place: usize| Some((place, self.slots.get(place)?));
        let newest = self.heads.get(self.chain(search)).and_then(|number| self.place(*number));
        let chain = std::iter::successors(newest.and_then(at), move |(place, slot)| {
            let distance = if put.is_some() { slot.older_of_put } else { slot.older_of_key };
            at(place.checked_sub(distance as usize).filter(|_| distance > 0)?)
        });
        chain
            .filter(|(_, slot)| !slot.is_removed)
            .map(|(place, slot)| (place, &slot.heard))
            .filter(move |(_, heard)| heard.key == key && put.is_none_or(|put| put == heard.put))
    }

    /// Makes the slot at `place` the newest of its two chains.
    fn link(&mut self, place: usize) {
        let Some(RememberedPut { key, put, .. }) = self.slots.get(place).map(|slot| slot.heard)
        else {
            return;
        };
        let distances = [None, Some(put)].map(|put| {
            let chain = self.chain(Search(key, put));
            let older = std::mem::replace(self.heads.get_mut(chain)?, self.left + 1 + place as u64);
            u32::try_from(place - self.place(older)?).ok()
        });
        if let Some(slot) = self.slots.get_mut(place) {
            [slot.older_of_key, slot.older_of_put] = distances.map(Option::unwrap_or_default);
        }
    }

    /// The place of the slot with this number, unless it has left.
    fn place(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.left + 1)?).ok()
    }

    /// The place of a chain among the heads.
    fn chain(&self, Search(key, put): Search) -> usize {
        let name = [key.0, put.map_or(0, |put| put.0)].map(u128::to_le_bytes);
        let hash = xxh3_64_with_seed(name.as_flattened(), self.seed) as usize;
        (hash << 1 | usize::from(put.is_some())) & self.heads.len().saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entropy::{Entropy, SplitMix};
    use crate::id::{ActorId, NodeId};
    use crate::versions::clock::dot::Dot;
    use crate::versions::dedup_cache::Fingerprint;

    #[test]
    fn the_queue_finds_the_same_as_a_plain_list() {
        for seed in 0..40 {
            let (mut random, max) = (SplitMix::new(seed), 1 + 3 * seed as usize);
            let (mut queue, mut list) =
                (HeardQueue::new(seed), VecDeque::<Option<RememberedPut>>::new());
            for counter in 0..1_000 {
                let (key, put) = (KeyHash(random.below(20).into()), PutId(random.below(5).into()));
                let search = Search(key, (random.below(2) == 0).then_some(put));
                let is_named =
                    |of: &RememberedPut| of.key == key && (search.1.is_none() || of.put == put);
                let named = list.iter().rev().flatten().filter(|heard| is_named(heard));
                assert!(queue.find(search).eq(named), "seed {seed}");
                if random.below(10) == 0 {
                    queue.remove(search, |_| true);
                    list.iter_mut().for_each(|slot| *slot = slot.filter(|heard| !is_named(heard)));
                }
                let dot = Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter };
                let heard = RememberedPut {
                    key,
                    put,
                    applied: AppliedPut { dot, content: Fingerprint::exact(0) },
                    at: Mono(0),
                };
                queue.push(heard);
                queue.trim(max, |_| false);
                list.push_back(Some(heard));
                list.drain(..list.len().saturating_sub(max));
            }
            assert!(queue.all().eq(list.iter().flatten()), "seed {seed}");
        }
    }

    #[test]
    fn a_version_takes_the_bytes_that_the_limit_names() {
        assert_eq!(size_of::<Slot>() + 2 * size_of::<u64>(), 160);
    }
}

//! The dots that a CRDT has seen.

use std::collections::BTreeMap;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::{ActorId, NodeId};
use crate::versions::clock::codec::NodeTable;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;

/// A set of dots.
///
/// An actor's changes of one life of a CRDT are a *run* of consecutive dots. Runs are never joined
/// with each other, so the first dot of a run is the same at every replica.
///
/// Old epochs are *retired*. A clock gets a marker only when every replica has all changes of that
/// epoch and of the earlier epochs of its node. One number stands for all of these.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SeenDots {
    /// The last counter of each run, by its first dot.
    runs: BTreeMap<Dot, u64>,
    /// The last retired epoch of each node.
    retired: BTreeMap<NodeId, u64>,
}

impl SeenDots {
    /// The dots that `clock` covers.
    pub fn of_clock(clock: &Dvv) -> Self {
        let mut seen = Self::default();
        for (actor, entry) in clock.vector() {
            seen.insert_up_to(Dot { actor, counter: entry.counter });
        }
        for run in clock.loose() {
            seen.insert_run(Dot { actor: run.actor, counter: run.first }, run.last);
        }
        seen.retire_all(clock.markers());
        seen
    }

    /// The runs and retired epochs of the actors that `keeps` accepts.
    pub(crate) fn part(&self, keeps: impl Fn(ActorId) -> bool) -> Self {
        let mut part = self.clone();
        part.runs.retain(|first, _| keeps(first.actor));
        part.retired.retain(|node, epoch| keeps(ActorId { node: *node, epoch: *epoch }));
        part
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.retired.is_empty()
    }

    /// True if the dot is one of them.
    pub fn covers(&self, dot: Dot) -> bool {
        self.is_retired(dot.actor) || self.runs_up_to(dot).any(|(_, last)| *last >= dot.counter)
    }

    pub(crate) fn is_retired(&self, actor: ActorId) -> bool {
        self.retired.get(&actor.node).is_some_and(|epoch| *epoch >= actor.epoch)
    }

    /// The runs of the dot's actor that begin at the dot or before it, the latest first.
    fn runs_up_to(&self, dot: Dot) -> impl Iterator<Item = (&Dot, &u64)> {
        self.runs.range(Dot { counter: 0, ..dot }..=dot).rev()
    }

    /// Adds the next dot of an actor. Returns the first dot of its run.
    pub(crate) fn insert(&mut self, dot: Dot) -> Dot {
        let run = self.runs_up_to(dot).find(|(_, last)| last.saturating_add(1) >= dot.counter);
        let first = run.map_or(dot, |(first, _)| *first);
        self.insert_run(first, dot.counter);
        first
    }

    /// Adds a dot and all earlier dots of its actor. Returns the first dot of that run.
    pub(crate) fn insert_up_to(&mut self, dot: Dot) -> Dot {
        let first = Dot { counter: 1, ..dot };
        self.insert_run(first, dot.counter);
        first
    }

    fn insert_run(&mut self, first: Dot, last: u64) {
        let known = self.runs.entry(first).or_default();
        *known = last.max(*known);
    }

    /// The last dot of each run.
    fn dots(&self) -> impl ExactSizeIterator<Item = Dot> + '_ {
        self.runs.iter().map(|(first, last)| Dot { actor: first.actor, counter: *last })
    }

    /// Adds all dots of `other`.
    pub fn merge(&mut self, other: &Self) {
        other.runs.iter().for_each(|(first, last)| self.insert_run(*first, *last));
        self.retire_all(other.retired_actors());
    }

    fn retired_actors(&self) -> impl Iterator<Item = ActorId> + '_ {
        self.retired.iter().map(|(node, epoch)| ActorId { node: *node, epoch: *epoch })
    }

    /// Retires the actors that `clock`, the clock of the CRDT's record, has retired. Before cluster
    /// version 8, a clock lost their entries instead.
    pub(crate) fn retire(&mut self, clock: &Dvv) {
        let is_over = |actor: &ActorId| clock.is_retired(*actor) || clock.highest(*actor) == 0;
        let over: Vec<ActorId> =
            self.runs.keys().map(|first| first.actor).filter(is_over).collect();
        self.retire_all(over.into_iter());
    }

    fn retire_all(&mut self, actors: impl Iterator<Item = ActorId>) {
        for ActorId { node, epoch } in actors {
            let known = self.retired.entry(node).or_default();
            *known = epoch.max(*known);
        }
        let retired = &self.retired;
        self.runs.retain(|first, _| retired.get(&first.actor.node) < Some(&first.actor.epoch));
    }

    /// True if `lives` together have all changes that these dots stand for.
    pub(crate) fn is_within(&self, lives: &[&Self]) -> bool {
        let has_actor = |life: &Self, actor| {
            life.is_retired(actor) || life.runs_up_to(Dot { actor, counter: u64::MAX }).count() > 0
        };
        self.dots().all(|dot| lives.iter().any(|life| life.covers(dot)))
            && self.retired_actors().all(|actor| lives.iter().any(|life| has_actor(life, actor)))
    }

    /// The actors that [`Self::write`] names.
    pub(crate) fn actors(&self) -> impl Iterator<Item = ActorId> + '_ {
        self.runs.keys().map(|first| first.actor).chain(self.retired_actors())
    }

    /// Writes `list(actor first last) list(actor)`.
    pub(crate) fn write(&self, nodes: &NodeTable, out: &mut Writer) {
        out.len(self.runs.len());
        for (first, last) in &self.runs {
            nodes.write_actor(first.actor, out);
            out.varint(first.counter);
            out.varint(*last);
        }
        out.len(self.retired.len());
        self.retired_actors().for_each(|actor| nodes.write_actor(actor, out));
    }

    /// Splits off what `base` has too. Returns a bit for each run and retired epoch of `base`, which
    /// is set if it is here as well, and the rest.
    pub(crate) fn split_by(&self, base: &Self) -> (Vec<u8>, Self) {
        fn take<K: Ord>(own: &mut BTreeMap<K, u64>, (key, value): (&K, &u64)) -> bool {
            own.get(key) == Some(value) && own.remove(key).is_some()
        }
        let mut rest = self.clone();
        let runs = base.runs.iter().map(|run| take(&mut rest.runs, run));
        let retired = base.retired.iter().map(|epoch| take(&mut rest.retired, epoch));
        let bits: Vec<bool> = runs.chain(retired).collect();
        let byte = |bits: &[bool]| bits.iter().rfold(0, |byte, bit| byte << 1 | u8::from(*bit));
        (bits.chunks(8).map(byte).collect(), rest)
    }

    /// Reads the bits of [`Self::split_by`], and adds these parts of `base`.
    pub(crate) fn read_shared(
        &mut self,
        base: &Self,
        input: &mut Reader,
    ) -> Result<(), DecodeError> {
        let length = (base.runs.len() + base.retired.len()).div_ceil(8);
        let bytes = input.raw(length)?;
        let mut bits = bytes.iter().flat_map(|byte| (0..8).map(move |bit| byte >> bit & 1 == 1));
        self.runs.extend(base.runs.iter().filter(|_| bits.next() == Some(true)));
        self.retired.extend(base.retired.iter().filter(|_| bits.next() == Some(true)));
        Ok(())
    }

    /// As [`Self::write`], for a reader that has `clock`. Most runs equal an entry of the clock, so
    /// one byte for each entry comes first, and says if it is a run.
    pub(crate) fn write_beside(&self, clock: &Dvv, nodes: &NodeTable, out: &mut Writer) {
        let mut rest = self.clone();
        for (actor, entry) in clock.vector() {
            let first = Dot { actor, counter: 1 };
            let is_run = rest.runs.get(&first) == Some(&entry.counter);
            if is_run {
                rest.runs.remove(&first);
            }
            out.u8(is_run.into());
        }
        rest.write(nodes, out);
    }

    pub(crate) fn read_beside(
        clock: &Dvv,
        nodes: &NodeTable,
        input: &mut Reader,
    ) -> Result<Self, DecodeError> {
        let mut runs = BTreeMap::new();
        for (actor, entry) in clock.vector() {
            if input.u8()? != 0 {
                runs.insert(Dot { actor, counter: 1 }, entry.counter);
            }
        }
        let mut seen = Self::read(nodes, input)?;
        seen.runs.append(&mut runs);
        Ok(seen)
    }

    pub(crate) fn read(nodes: &NodeTable, input: &mut Reader) -> Result<Self, DecodeError> {
        let mut seen = Self::default();
        for _ in 0..input.items("number of runs")? {
            let first = Dot { actor: nodes.read_actor(input)?, counter: input.varint()? };
            seen.runs.insert(first, input.varint()?);
        }
        for _ in 0..input.items("number of retired epochs")? {
            let ActorId { node, epoch } = nodes.read_actor(input)?;
            seen.retired.insert(node, epoch);
        }
        Ok(seen)
    }
}

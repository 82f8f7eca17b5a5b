//! The running totals of a counter's shares, as a reader was shown them. With them a removal can take
//! exactly the increments that its client has seen, however many have followed.
//!
//! ```text
//! totals = list(actor) list(place dot origin amount) list(dot)      dot = actor-index counter
//! ```

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::ActorId;
use crate::versions::clock::codec::NodeTable;
use crate::versions::clock::dot::Dot;

/// The bits of a [`Place`]. They take seven bytes, and two of 10,000 fields share them once in ten
/// million objects.
const PLACE_BITS: u32 = 49;

/// A hash of the path from an object to one of its fields. The default is the object itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Place(pub(crate) u64);

impl Place {
    /// The place of a field of the map at this place.
    pub(crate) fn of_field(self, name: &[u8]) -> Self {
        Self(xxh3_64_with_seed(name, self.0) >> (u64::BITS - PLACE_BITS))
    }
}

/// The sum of a share's increments from its origin up to some dot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Total {
    /// The counter of the first dot that it counts. Totals of different origins cannot be compared.
    pub(crate) origin: u64,
    pub(crate) amount: i128,
}

/// The totals that one read has shown.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Totals {
    /// By the last increment of each share.
    pub(crate) known: BTreeMap<(Place, Dot), Total>,
    /// The last increments of the newest shares that were left out. It is empty if none was.
    pub(crate) omitted: Vec<Dot>,
}

impl Totals {
    /// The total at the latest known increment of `actor` at `place`, up to the counter `last`.
    pub(crate) fn at(&self, place: Place, last: Dot) -> Option<(u64, Total)> {
        let all = (place, Dot { counter: 0, ..last })..=(place, last);
        self.known.range(all).next_back().map(|((_, dot), total)| (dot.counter, *total))
    }

    /// The totals of two reads. A share that one may have left out is left out of both, because that
    /// read may have seen more of it.
    pub(crate) fn join(&self, other: &Self) -> Self {
        let mut joined = Self::default();
        for (this, that) in [(self, other), (other, self)] {
            let is_sure = |(place, dot): &(Place, Dot)| {
                let newest = Dot { counter: u64::MAX, ..*dot };
                that.omitted.is_empty() || that.at(*place, newest).is_some()
            };
            for (key, total) in &this.known {
                if is_sure(key) {
                    joined.known.insert(*key, *total);
                } else {
                    joined.omitted.push(key.1);
                }
            }
            joined.omitted.extend(&this.omitted);
        }
        joined
    }

    /// The actors that [`Self::write`] names.
    pub(crate) fn actors(&self) -> impl Iterator<Item = ActorId> + '_ {
        self.known.keys().map(|(_, dot)| dot).chain(&self.omitted).map(|dot| dot.actor)
    }

    pub(crate) fn write(&self, nodes: &NodeTable, out: &mut Writer) {
        let mut actors: Vec<ActorId> = self.actors().collect();
        actors.sort_unstable();
        actors.dedup();
        out.len(actors.len());
        actors.iter().for_each(|actor| nodes.write_actor(*actor, out));
        let write_dot = |dot: &Dot, out: &mut Writer| {
            out.len(actors.partition_point(|actor| *actor < dot.actor));
            out.varint(dot.counter);
        };
        out.len(self.known.len());
        for ((place, dot), total) in &self.known {
            out.varint(place.0);
            write_dot(dot, out);
            out.varint(total.origin);
            out.signed(total.amount);
        }
        out.len(self.omitted.len());
        self.omitted.iter().for_each(|dot| write_dot(dot, out));
    }

    pub(crate) fn read(nodes: &NodeTable, input: &mut Reader) -> Result<Self, DecodeError> {
        let actors = (0..input.items("number of actors")?).map(|_| nodes.read_actor(input));
        let actors: Vec<ActorId> = actors.collect::<Result<_, _>>()?;
        let read_dot = |input: &mut Reader| {
            let index = input.count(actors.len(), "actor")?;
            let actor = *actors.get(index).ok_or(DecodeError::Invalid("actor"))?;
            Ok(Dot { actor, counter: input.varint()? })
        };
        let mut totals = Self::default();
        for _ in 0..input.items("number of totals")? {
            let place = Place(input.varint()?);
            let dot = read_dot(input)?;
            let total = Total { origin: input.varint()?, amount: input.signed()? };
            totals.known.insert((place, dot), total);
        }
        for _ in 0..input.items("number of omitted shares")? {
            totals.omitted.push(read_dot(input)?);
        }
        Ok(totals)
    }
}

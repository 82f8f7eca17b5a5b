//! Quorum counting: which places are filled, and whether they form a quorum in every active set.
//!
//! While a partition moves, a request must reach its quorum among the owners *and* among the
//! current holders. So there may be several sets, and a place can be a member of each. Each place
//! counts once per set, whichever nodes filled it and however often (see the module doc of
//! [`crate::requests::quorum`]).
//!
//! Invariant: a tally is never both reached and impossible; filling a place never undoes a quorum.

use std::cmp::Reverse;

use crate::id::NodeId;
use crate::limits::QUORUM_SURVIVES_FROM;
use crate::params::{ParamError, WriteQuorum};
use crate::ring::ReplicaSets;

/// The copies that a put waits for, with all words resolved to numbers for its N.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteGoal {
    /// One copy anywhere (`w=any`): the hint of a fallback or the coordinator's own copy is enough.
    Any,
    /// This many places, from 1.
    Count(u8),
}

impl WriteGoal {
    /// The goal that `w` stands for with `n` replicas.
    ///
    /// Returns [`ParamError::Range`] if a number is not in 1..=n.
    pub fn resolve(w: WriteQuorum, n: u8) -> Result<Self, ParamError> {
        match w {
            WriteQuorum::Any => Ok(Self::Any),
            WriteQuorum::Of(quorum) => quorum.resolve(n).map(Self::Count),
        }
    }

    /// The number of acknowledgements that it stands for, as shown in responses.
    pub fn count(self) -> u8 {
        match self {
            Self::Any => 1,
            Self::Count(count) => count,
        }
    }
}

/// The bit of the pending owners in [`Place::sets`]. It belongs to no set.
const PENDING: u8 = 1 << 7;

/// One set in which a quorum is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct QuorumSet {
    /// Its members have this bit in [`Place::sets`].
    bit: u8,
    needed: usize,
    primaries_needed: usize,
    /// True if pending owners stand in for the members that are given up.
    takes_pending: bool,
}

/// The kind of node that fills a place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FilledBy {
    /// The node of the place, as a full member.
    Itself,
    /// Another node in its stead, or the node itself while it does not hold the partition. It
    /// counts, but not as a primary.
    StandIn,
}

/// A place, and the kinds of nodes that have filled it so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Place {
    node: NodeId,
    /// The sets of which it is a member. It may be filled without being in any.
    sets: u8,
    by_itself: bool,
    by_stand_in: bool,
    /// True if its node fails or is late, and no fallback is left.
    is_given_up: bool,
}

impl Place {
    fn is_filled(&self) -> bool {
        self.by_itself || self.by_stand_in
    }
}

/// The responses that may still come for a place that is not filled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Open {
    /// The node of the place itself may still respond as a full member.
    pub itself: bool,
    /// A fallback may still respond.
    pub stand_in: bool,
}

/// The count of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tally {
    sets: [Option<QuorumSet>; 4],
    places: Vec<Place>,
    /// True if a copy fills no place, because it is on a coordinator that substitutes for no
    /// primary.
    extra: bool,
    any: bool,
}

impl Tally {
    /// The tally of a get: `r` of the `places`, `pr` of them by their own nodes.
    pub fn of_read(places: &[NodeId], r: u8, pr: u8) -> Self {
        let mut tally = Self::without_sets(false);
        tally.add_set(places, r.into(), pr.into());
        tally
    }

    /// The tally of a put. The goal must be met among the owners and, if these are other nodes,
    /// among the holders. If fewer nodes hold the partition than the goal asks (the rest was lost),
    /// all remaining holders are enough for the second set. Otherwise a partition that lost two of
    /// three disks could not be written until it is restored.
    ///
    /// One of two holders is not enough, although the owners' quorum overlaps every read. If that holder
    /// lost its disk too, reads would not wait for the pending owner that has the write. So such an owner
    /// counts here only [as a fallback does](Self::with_pending_stand_ins).
    ///
    /// If no holder is known, `pw` cannot be met. Holders may exist all the same, and a strict read
    /// could rely on them alone after the next ring change.
    ///
    /// A lowered N needs no transfer, and neither does a move to a node that still holds the partition.
    /// So the other holders need not have heard of either. Those that a majority `pw` leaves out must
    /// therefore be too few for a majority of N.
    ///
    /// Invariant: after the loss of one volume, every majority of the remaining owners and holders has
    /// each write with a majority `pw`. So it needs a majority of all these nodes: a former holder takes
    /// the place of a lost owner in reads and transfers. With fewer than three owners, that could wait
    /// for a single dead host.
    pub fn of_write(replicas: &ReplicaSets, goal: WriteGoal, pw: u8) -> Self {
        let mut tally = Self::without_sets(goal == WriteGoal::Any);
        for (index, members) in replicas.write_sets().iter().enumerate() {
            let most = if index == 0 { usize::MAX } else { members.len() };
            let needed = match goal {
                WriteGoal::Any => 0,
                WriteGoal::Count(count) => usize::from(count).min(most),
            };
            tally.add_set(members, needed, usize::from(pw).min(most));
        }
        if replicas.holders.is_empty() && pw > 0 {
            tally.add_set(&[], 0, pw.into());
        }
        let (owners, holders) = (replicas.owners.len(), &replicas.holders);
        if replicas.is_at_rest() || 2 * usize::from(pw) <= owners {
            return tally;
        }
        if holders.len() > owners {
            tally.add_set(holders, 0, holders.len() - owners / 2);
        }
        let all = replicas.write_targets();
        if all.len() > owners && owners >= QUORUM_SURVIVES_FROM.into() {
            tally.add_set(&all, 0, all.len() / 2 + 1);
        }
        tally
    }

    /// The tally of a put in which a pending owner that has stored the write fills the place of a holder
    /// that is [given up](Self::give_up), among the holders only.
    ///
    /// Invariant: it promises what a fallback would. The copy is no primary's, the write is reported as
    /// hinted, and the goal still needs as many different nodes among the owners.
    #[must_use]
    pub fn with_pending_stand_ins(mut self, replicas: &ReplicaSets) -> Self {
        let has_holders = !replicas.pending.is_empty() && !replicas.holders.is_empty();
        if let Some(holders) = self.sets[1].as_mut().filter(|_| has_holders) {
            holders.takes_pending = true;
            for owner in &replicas.pending {
                self.place(*owner).sets |= PENDING;
            }
        }
        self
    }

    /// This new tally, with all that `earlier` has counted.
    #[must_use]
    pub fn continuing(mut self, earlier: &Self) -> Self {
        for counted in &earlier.places {
            let place = self.place(counted.node);
            *place = Place { sets: place.sets, ..*counted };
        }
        Self { extra: earlier.extra, ..self }
    }

    /// True if [giving a place up](Self::give_up) can help to reach the quorum.
    pub fn takes_pending(&self) -> bool {
        self.sets().any(|set| set.takes_pending)
    }

    /// Notes that no fallback is left for `place`. Its own node may still fill it.
    pub fn give_up(&mut self, place: NodeId) {
        self.place(place).is_given_up = true;
    }

    /// Number of places that are given up and still empty, if pending owners can stand in for them.
    pub fn given_up(&self) -> u8 {
        let empty = self.places.iter().filter(|place| place.is_given_up && !place.is_filled());
        small(empty.filter(|_| self.takes_pending()).count())
    }

    fn without_sets(any: bool) -> Self {
        Self { sets: [None; 4], places: Vec::new(), extra: false, any }
    }

    fn add_set(&mut self, members: &[NodeId], needed: usize, primaries_needed: usize) {
        let index = self.sets().count();
        let (free, bit) = (self.sets.get_mut(index), 1 << index);
        *free.expect("there are only owners, readers, holders and their union") =
            Some(QuorumSet { bit, needed, primaries_needed, takes_pending: false });
        for member in members {
            self.place(*member).sets |= bit;
        }
    }

    /// The place of `node`. It is added if it is new.
    fn place(&mut self, node: NodeId) -> &mut Place {
        if !self.places.iter().any(|place| place.node == node) {
            self.places.push(Place {
                node,
                sets: 0,
                by_itself: false,
                by_stand_in: false,
                is_given_up: false,
            });
        }
        self.places.iter_mut().find(|place| place.node == node).expect("it was just added")
    }

    /// Fills `place`. Filling it the same way again changes nothing.
    pub fn fill(&mut self, place: NodeId, filler: FilledBy) {
        let place = self.place(place);
        match filler {
            FilledBy::Itself => place.by_itself = true,
            FilledBy::StandIn => place.by_stand_in = true,
        }
    }

    /// The same tally, in which `nodes` count like fallbacks.
    #[must_use]
    pub fn without_primaries(&self, nodes: &[NodeId]) -> Self {
        let mut tally = self.clone();
        for place in tally.places.iter_mut().filter(|place| nodes.contains(&place.node)) {
            place.by_stand_in |= std::mem::take(&mut place.by_itself);
        }
        tally
    }

    /// Counts a copy that fills no place; only a put with [`WriteGoal::Any`] is satisfied by it.
    pub fn fill_none(&mut self) {
        self.extra = true;
    }

    /// True if the place is filled, by its own node or by a fallback.
    pub fn is_filled(&self, place: NodeId) -> bool {
        self.filled().any(|filled| filled.node == place)
    }

    /// True if every quorum is reached.
    pub fn is_reached(&self) -> bool {
        let somewhere = !self.any || self.extra || self.filled().next().is_some();
        somewhere && self.holds_with(|_| Open::default())
    }

    /// True if every quorum can still be reached, given the responses that may come for each place.
    pub fn is_possible(&self, open: impl Fn(NodeId) -> Open) -> bool {
        let somewhere = !self.any
            || self.extra
            || self.places.iter().any(|at| at.is_filled() || open(at.node) != Open::default());
        somewhere && self.holds_with(open)
    }

    /// Filled places in the set that is furthest from its quorum. If two sets have reached it, the
    /// one that needed more counts.
    pub fn acks(&self) -> u8 {
        if self.any {
            return small(self.filled().count().max(usize::from(self.extra)));
        }
        let counts = self.sets().map(|set| (set, self.counts(set, &|_| Open::default()).0));
        let worst = counts.min_by_key(|(set, filled)| {
            let gap = set.needed.saturating_sub(*filled);
            (Reverse(gap), Reverse(set.needed), *filled)
        });
        small(worst.map_or(0, |(_, filled)| filled))
    }

    /// For a refusal: the number of places needed, and the number filled, or filled if every open
    /// response came. If only primaries are missing, both numbers are about primaries.
    pub fn prospects(&self, open: impl Fn(NodeId) -> Open) -> (u8, u8) {
        let mut worst = (0, if self.any { (1, self.acks().into()) } else { (0, 0) });
        for set in self.sets() {
            let (total, own) = self.counts(set, &open);
            for (needed, got) in [(set.needed, total), (set.primaries_needed, own)] {
                let gap = needed.saturating_sub(got);
                if gap > worst.0 || (worst.1.0 == 0 && needed > 0) {
                    worst = (gap, (needed, got));
                }
            }
        }
        let (needed, got) = worst.1;
        (small(needed), small(got))
    }

    /// Places of the first set (the owners, for a put) that their own nodes filled.
    pub fn primaries(&self) -> u8 {
        small(self.sets().next().map_or(0, |set| self.counts(set, &|_| Open::default()).1))
    }

    /// True if the place's own node filled it.
    pub fn by_itself(&self, place: NodeId) -> bool {
        self.filled().any(|filled| filled.node == place && filled.by_itself)
    }

    fn holds_with(&self, open: impl Fn(NodeId) -> Open) -> bool {
        self.sets().all(|set| {
            let (total, own) = self.counts(set, &open);
            total >= set.needed && own >= set.primaries_needed
        })
    }

    /// Places of the set that are filled or open, and those of them that count as primaries.
    fn counts(&self, set: &QuorumSet, open: &impl Fn(NodeId) -> Open) -> (usize, usize) {
        let with = |bit: u8| self.places.iter().filter(move |place| place.sets & bit != 0);
        let counts = |place: &&Place| place.is_filled() || open(place.node) != Open::default();
        let mut total = with(set.bit).filter(counts).count();
        if set.takes_pending {
            let given_up = with(set.bit).filter(|place| place.is_given_up && !counts(place));
            total += given_up.count().min(with(PENDING).filter(counts).count());
        }
        let own = with(set.bit).filter(|place| place.by_itself || open(place.node).itself);
        (total, own.count())
    }

    fn sets(&self) -> impl Iterator<Item = &QuorumSet> {
        self.sets.iter().flatten()
    }

    fn filled(&self) -> impl Iterator<Item = &Place> {
        self.places.iter().filter(|place| place.is_filled())
    }
}

/// Converts a number of places. These are below 2 N, far below the limit.
fn small(count: usize) -> u8 {
    u8::try_from(count).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests;

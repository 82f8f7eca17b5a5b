//! Gives a CRDT the value that it has in a backup, beside changes that are made at the same time.
//!
//! The new state has seen all of the present one, and has the saved value under one new dot. The releases
//! before 0.10.0 could instead keep the shares of a counter, and store the difference to the saved value. A
//! removal that would take such shares and leave the difference is refused ([`Field::forget`]).
//!
//! An older context does not cover the new dot, so a removal with it would leave its target in
//! place. It must not succeed like that ([`Field::has_entry`]).

use super::change::Kind;
use super::codec::{self, CRDT_CONTENT_TYPE};
use super::counter::Counter;
use super::draft::creation;
use super::field::{Field, Shape, entries_of};
use super::life::Expiry;
use super::removal::{Part, Target};
use super::retention::{Retention, seconds};
use super::stored::fingerprint;
use super::{Crdt, Event, Format, Mark, RESTORER, SeenDots};
use crate::id::{ActorId, PutId};
use crate::time::WallMs;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::expiry::ExpiryOrigin;
use crate::versions::record::{Content, Value};

/// The write that replaces a state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Replacement {
    pub(crate) dot: Dot,
    pub(crate) stamp: Hlc,
    pub(crate) put_id: PutId,
    pub(crate) now: WallMs,
}

impl Crdt {
    /// The stored value that follows this state, and shows `saved` until its expiry. Without one, the
    /// CRDT is deleted. The entries of `history` count as removed, also if they arrive later.
    pub(crate) fn replaced(
        mut self,
        saved: Option<(&Self, Option<WallMs>, Option<ExpiryOrigin>)>,
        history: Option<&Self>,
        write: Replacement,
    ) -> Value {
        let Replacement { dot, stamp, put_id, now } = write;
        self.upgrade(Format::Third);
        let retention = Retention::new(WallMs::default(), None);
        let life = &mut self.life;
        let begins_life = saved.is_some() && (life.seen.is_empty() || life.has_expired(now));
        if let Some(Self { life: old, .. }) = history {
            // A share that is cut must have all increments of its run that the state has seen.
            life.root = Field::join((&life.root, &life.seen), (&old.root, &old.seen));
        }
        life.clear(seconds(now));
        if begins_life {
            life.since = now;
        }
        for mut earlier in self.past.drain(..) {
            earlier.clear(seconds(now));
            life.seen.merge(&earlier.seen);
            life.floors.merge(&earlier.floors);
        }
        history.inspect(|state| life.seen.merge(&state.life.seen));
        life.seen.insert_up_to(dot);
        life.receipts.keep(&|_| true);
        life.receipts.trim(retention);
        life.floors.trim(retention);
        let mut request = fingerprint(&Content::Tombstone).exact;
        if let Some((saved, expiry, origin)) = saved {
            life.root = saved.life.root.rewritten(creation(dot, stamp, put_id));
            let value = Expiry { at: expiry, written: now };
            life.set_expiry(Mark { stamp, dot, value }, origin == Some(ExpiryOrigin::Request));
            request = put_id.0;
        }
        Value {
            bytes: codec::encode(&self, request),
            content_type: Some(CRDT_CONTENT_TYPE.to_owned()),
            meta: Vec::new(),
            expires_at: self.version_expiry(),
        }
    }

    /// True if this is the life of `saved`, extended before its `expiry`.
    pub(crate) fn continues(&self, saved: &Self, expiry: WallMs) -> bool {
        self.since().is_some_and(|since| since < expiry)
            && saved.life.root.marks.iter().any(|mark| self.life.seen.covers(mark.dot))
    }

    /// The latest epoch in which a restore has changed this state.
    pub(crate) fn last_restore(&self) -> Option<u64> {
        let actors = self.lives().flat_map(|life| life.seen.actors());
        actors.filter(|actor| actor.node == RESTORER).map(|ActorId { epoch, .. }| epoch).max()
    }

    /// True if a join could not remove only some of the increments of this state.
    pub(crate) fn has_sum(&self) -> bool {
        self.life.root.any(&Field::default(), &|field, _| field.counter.sums().next().is_some())
    }

    /// True if `later`, a join with this state, counts increments again that this state has removed.
    pub(crate) fn is_recounted_in(&self, later: &Self) -> bool {
        later.life.root.any(&self.life.root, &|later, own| {
            let is_removed = |dot| self.life.seen.covers(dot) && !own.counter.may_have(dot);
            later.counter.sums().any(is_removed)
        })
    }

    /// True if `later` has a difference that a rollback wrote in this state, without the shares to which
    /// it belongs, or beside another that it has not seen, or if it has those shares on another rollback's base.
    pub(crate) fn is_split_in(&self, later: &Self) -> bool {
        self.life.root.any(&later.life.root, &|own, later| {
            let differences = |field: &Field| {
                let base = field.base().map(|(mark, _)| mark.dot);
                let dots = field.counter.shares.keys().copied().chain(base);
                dots.filter(|dot| dot.actor.node == RESTORER).collect::<Vec<_>>()
            };
            let all = differences(later);
            let written = differences(own);
            let has_share = |first| later.counter.may_have(first);
            let has_other = all.iter().any(|dot| !self.life.seen.covers(*dot));
            if written.iter().any(|dot| all.contains(dot)) {
                has_other || !own.counter.beginnings().all(has_share)
            } else {
                has_other && !written.is_empty() && own.counter.beginnings().any(has_share)
            }
        })
    }

    /// True if `joined` does not show something of this state that `present` has never seen.
    pub(crate) fn is_hidden_in(&self, joined: &Self, present: Option<&Self>) -> bool {
        let none = SeenDots::default();
        let seen = present.map_or(&none, |state| &state.life.seen);
        let class = |field: &Field| match field.kind() {
            Some(Kind::Counter) => Some(Kind::Register),
            kind => kind,
        };
        let is_left_out = self.life.root.marks.iter().any(|it| !joined.life.seen.covers(it.dot));
        is_left_out
            || self.life.root.any(&joined.life.root, &|own, joined| {
                let is_replaced = |(mark, json): (&Mark<Shape>, _)| {
                    !seen.covers(mark.dot)
                        && joined.register().is_none_or(|(_, shown)| shown != json)
                };
                let is_new = own.marks.iter().any(|mark| !seen.covers(mark.dot));
                (is_new && class(own) != class(joined)) || own.register().is_some_and(is_replaced)
            })
    }
}

impl Field {
    /// True if `target` has an entry whose dot `matches`. An assignment replaces its number anyway.
    pub(super) fn has_entry(&self, target: &Target, matches: &dyn Fn(Dot) -> bool) -> bool {
        let field = target.path.iter().try_fold(self, |field, name| field.fields.get(name));
        field.is_some_and(|field| match &target.part {
            Part::Number => false,
            Part::Member(name) => {
                field.members.range(entries_of(name)).any(|(_, dot)| matches(*dot))
            }
            Part::All => field.any(&Self::default(), &|field, _| {
                let marks = field.marks.iter().map(|mark| mark.dot);
                let members = field.members.iter().map(|(_, dot)| *dot);
                marks.chain(members).chain(field.counter.beginnings()).any(matches)
            }),
        })
    }

    /// True if `test` holds for this field or one inside it, and its counterpart in `other`.
    fn any(&self, other: &Self, test: &dyn Fn(&Self, &Self) -> bool) -> bool {
        let none = Self::default();
        let of = |name| other.fields.get(name).unwrap_or(&none);
        test(self, other) || self.fields.iter().any(|(name, field)| field.any(of(name), test))
    }

    /// The field that `event` writes, with the value of this one.
    fn rewritten(&self, event: Event<'_>) -> Self {
        let mut new = Self::default();
        let shapes = match self.kind() {
            None => Vec::new(),
            Some(Kind::Counter) => {
                vec![Shape::Number, Shape::Register(self.count().to_string().into())]
            }
            Some(Kind::Register) => {
                self.register().map(|(_, json)| Shape::Register(json.clone())).into_iter().collect()
            }
            Some(Kind::Set) => {
                new.members = self.members.iter().map(|it| (it.0.clone(), event.dot)).collect();
                vec![Shape::Set]
            }
            Some(Kind::Map) => {
                for (name, field) in self.fields.iter().filter(|(_, it)| it.kind().is_some()) {
                    new.fields.insert(name.clone(), field.rewritten(event));
                }
                vec![Shape::Map]
            }
        };
        let mark = |value| Mark { stamp: event.stamp, dot: event.dot, value };
        Self { marks: shapes.into_iter().map(mark).collect(), ..new }
    }
}

impl Counter {
    /// The first dot of each sum.
    pub(super) fn sums(&self) -> impl Iterator<Item = Dot> + '_ {
        let shares = self.shares.iter().filter_map(|(run, share)| {
            share.older.as_ref().map(|sum| Dot { counter: sum.first, ..*run })
        });
        shares.chain(self.folded.values().map(|folded| folded.first))
    }

    /// The first dot of each share, and of each folded amount.
    fn beginnings(&self) -> impl Iterator<Item = Dot> + '_ {
        let shares = self.shares.iter().map(|(run, share)| Dot { counter: share.first(), ..*run });
        shares.chain(self.folded.values().map(|folded| folded.first))
    }
}

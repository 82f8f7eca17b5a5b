//! Rules that the state must obey after every step, as seen from outside:
//!
//! - dots are unique;
//! - every stored record is exactly what its clock says it should be;
//! - no record knows of a write that was never made;
//! - a hint is dropped only after its target has the data.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::store::Key;
use dynamo_core::id::{ActorId, PutId};
use dynamo_core::limits::SIBLINGS_MAX;
use dynamo_core::params::Reconciliation;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::{Record, Sibling};

#[derive(Debug)]
struct Write {
    dot: Dot,
    stamp: Hlc,
    /// The clock of the write: its own dot, everything that its client was shown, and duplicates of
    /// the put.
    clock: Dvv,
    /// The clock that its client was shown.
    shown: Dvv,
}

/// Every write event of a run.
#[derive(Debug, Default)]
pub struct Audit {
    rule: Reconciliation,
    puts: BTreeMap<(Key, Dot), PutId>,
    writes: BTreeMap<Key, Vec<Write>>,
    highest: BTreeMap<(Key, ActorId), u64>,
    /// The highest counter of each actor in the records that its node has reaped.
    reaped: BTreeMap<ActorId, u64>,
    durable: BTreeSet<(Key, Dot)>,
    /// In a run with changes and touches: every version as it was made.
    made: Option<BTreeMap<(Key, Dot), Sibling>>,
}

/// The siblings of a record as a client counts them: two versions of one put are one.
fn puts_among_siblings(record: &Record) -> usize {
    record.siblings().map(|sibling| sibling.put_id).collect::<BTreeSet<_>>().len()
}

impl Audit {
    /// The audit of objects under one rule of reconciliation.
    #[must_use]
    pub fn new(rule: Reconciliation) -> Self {
        Self { rule, ..Self::default() }
    }

    /// The audit of objects that are changed and touched. A dot must name one version forever.
    /// Which versions stay is judged by their values, in [`crate::checks::edits`].
    #[must_use]
    pub fn of_edits() -> Self {
        Self { made: Some(BTreeMap::new()), ..Self::default() }
    }

    /// Notes that a coordinator minted a version for `put`. The coordinator's record was
    /// `before`. The client had been shown the versions in `context`.
    ///
    /// # Errors
    /// The dot names another put already, the counters of the actor are not contiguous, or there
    /// are too many siblings.
    pub fn minted(
        &mut self,
        key: Key,
        put: PutId,
        minted: &Minted,
        before: &Record,
        context: Option<&CausalContext>,
    ) -> Result<(), String> {
        let dot = minted.dot;
        let named = *self.puts.entry((key, dot)).or_insert(put);
        if named != put || self.highest.get(&(key, dot.actor)) >= Some(&dot.counter) {
            return Err(format!("wrong dot: dot {dot} of key {key} names {named} and {put}"));
        }
        let highest = self.highest.entry((key, dot.actor)).or_insert(0);
        // Counters of one actor have no gaps. A node that lost writes starts a new epoch, and so a
        // new actor. The exception is its first dot in a record, which follows the reaped counters
        // of all keys.
        let follows_reaped = before.clock().highest(dot.actor) == 0
            && self.reaped.get(&dot.actor).is_some_and(|last| dot.counter == last + 1);
        if dot.counter != *highest + 1 && !follows_reaped {
            return Err(format!("wrong dot: dot {dot} of key {key} follows counter {highest}"));
        }
        *highest = dot.counter;
        let count = puts_among_siblings(&minted.record);
        if count > SIBLINGS_MAX.max(puts_among_siblings(before)) {
            return Err(format!("too many siblings: a put leaves {count} siblings of key {key}"));
        }
        let stamp = minted.delta.sibling(&dot).map(|sibling| sibling.stamp).unwrap_or_default();
        if let Some((made, sibling)) = self.made.as_mut().zip(minted.delta.sibling(&dot)) {
            made.insert((key, dot), sibling.clone());
        }
        let clock = minted.delta.clock().clone();
        let shown = context.map(|context| context.clock.clone()).unwrap_or_default();
        self.writes.entry(key).or_default().push(Write { dot, stamp, clock, shown });
        Ok(())
    }

    /// Notes that the node of `actor` has reaped a record with this clock.
    pub fn reaped(&mut self, actor: ActorId, clock: &Dvv) {
        let last = self.reaped.entry(actor).or_default();
        *last = clock.highest(actor).max(*last);
    }

    /// Notes that a record has reached a disk that never loses data.
    pub fn stored(&mut self, key: Key, record: &Record) {
        let writes = self.writes.get(&key).map(Vec::as_slice).unwrap_or_default();
        let known = writes.iter().filter(|write| record.clock().covers(&write.dot));
        self.durable.extend(known.map(|write| (key, write.dot)));
    }

    /// True if any version of `put` has reached a disk that never loses data.
    #[must_use]
    pub fn is_durable(&self, key: Key, put: PutId) -> bool {
        self.dots_of(key, put).any(|dot| self.durable.contains(&(key, dot)))
    }

    /// The puts to `key` of which `clock` covers a version.
    #[must_use]
    pub fn puts_within(&self, key: Key, clock: &Dvv) -> BTreeSet<PutId> {
        let within = self.puts.iter().filter(|((of, dot), _)| *of == key && clock.covers(dot));
        within.map(|(_, put)| *put).collect()
    }

    fn dots_of(&self, key: Key, put: PutId) -> impl Iterator<Item = Dot> + '_ {
        let of_key =
            self.puts.iter().filter(move |((other, _), named)| *other == key && **named == put);
        of_key.map(|((_, dot), _)| *dot)
    }

    /// Checks a record that was stored or is about to be sent.
    pub fn record(&self, key: Key, record: &Record) -> Result<(), String> {
        let known = |actor: ActorId| self.highest.get(&(key, actor)).copied().unwrap_or(0);
        let vector = record.clock().vector().filter(|(_, entry)| !entry.is_marker());
        let vector = vector.map(|(actor, entry)| (actor, entry.counter));
        let loose = record.clock().loose().map(|run| (run.actor, run.last));
        for (actor, counter) in vector.chain(loose) {
            if counter > known(actor) {
                return Err(format!(
                    "unknown write: key {key} knows of {actor}:{counter}, never minted"
                ));
            }
        }
        if let Some(made) = &self.made {
            let altered = record.siblings().find(|s| made.get(&(key, s.dot)) != Some(s));
            return altered.map_or(Ok(()), |Sibling { dot, .. }| {
                Err(format!("invented version: dot {dot} of key {key} named another one before"))
            });
        }
        for sibling in record.siblings() {
            if self.puts.get(&(key, sibling.dot)) != Some(&sibling.put_id) {
                return Err(format!(
                    "invented version: dot {} does not name {}",
                    sibling.dot, sibling.put_id
                ));
            }
        }
        let writes = self.writes.get(&key).map(Vec::as_slice).unwrap_or_default();
        let known: Vec<&Write> =
            writes.iter().filter(|write| record.clock().covers(&write.dot)).collect();
        match self.rule {
            Reconciliation::Siblings => self.siblings(key, record, &known),
            Reconciliation::Lww => last_write(key, record, &self.without_void(key, record, known)),
        }
    }

    /// Checks that the target of a hint has stored its data before the hint is dropped.
    ///
    /// # Errors
    /// The target lacks data that the hint held.
    pub fn hint_dropped(key: Key, hint: &Record, on_disk: &Record) -> Result<(), String> {
        if on_disk.contains(hint) {
            return Ok(());
        }
        Err(format!("lost hint: a hint of key {key} was dropped, and its target does not have it"))
    }

    /// Checks a record that keeps siblings. A known write must be there, unless another known write
    /// superseded it or another version of the same put. It must be gone if the client of another
    /// known write was shown it. One of several versions of a put may stay until it meets a record
    /// from which it was removed.
    fn siblings(&self, key: Key, record: &Record, known: &[&Write]) -> Result<(), String> {
        let is_over = |dot: &Dot| {
            known.iter().rev().find(|other| other.dot != *dot && other.clock.covers(dot))
        };
        let was_shown = |dot: &Dot| known.iter().any(|other| other.shown.covers(dot));
        for write in known {
            match (record.sibling(&write.dot), is_over(&write.dot)) {
                (Some(_), Some(later))
                    if self.duplicates(key, &write.dot).count() == 1 || was_shown(&write.dot) =>
                {
                    return Err(format!(
                        "resurrected version: key {key} still has {}, superseded by {}",
                        write.dot, later.dot
                    ));
                }
                (None, None)
                    if !self
                        .duplicates(key, &write.dot)
                        .any(|duplicate| is_over(&duplicate).is_some()) =>
                {
                    return Err(format!(
                        "vanished version: key {key} knows {}, lacks it, and nothing supersedes it",
                        write.dot
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The `known` writes without those that `record` may have dropped for a lower attempt of their put, and
    /// without what those have superseded.
    fn without_void<'w>(
        &self,
        key: Key,
        record: &Record,
        mut known: Vec<&'w Write>,
    ) -> Vec<&'w Write> {
        let writes = self.writes.get(&key).map(Vec::as_slice).unwrap_or_default();
        let has_lower = |write: &Write| {
            let is_lower = |other: &Write| other.stamp < write.stamp;
            let mut attempts = self.duplicates(key, &write.dot);
            attempts.any(|dot| writes.iter().any(|other| other.dot == dot && is_lower(other)))
        };
        let shown = record.latest_stamp();
        let void: Vec<&Write> =
            known.iter().copied().filter(|write| write.stamp > shown && has_lower(write)).collect();
        known.retain(|write| {
            write.stamp <= shown || !void.iter().any(|it| it.clock.covers(&write.dot))
        });
        known
    }

    /// All dots of the put that `dot` names.
    fn duplicates(&self, key: Key, dot: &Dot) -> impl Iterator<Item = Dot> + '_ {
        let put = self.puts.get(&(key, *dot)).copied();
        put.into_iter().flat_map(move |put| self.dots_of(key, put))
    }
}

/// Checks a last-write-wins record. It must have exactly one sibling: the known write with the
/// greatest stamp. Only beside a tombstone may another stay, if it has observed more.
fn last_write(key: Key, record: &Record, known: &[&Write]) -> Result<(), String> {
    let last = known.iter().max_by_key(|write| (write.stamp, write.dot)).map(|write| write.dot);
    let there: Vec<Dot> = record.siblings().map(|sibling| sibling.dot).collect();
    let observed = |dot: Dot| record.sibling(&dot)?.provenance.as_ref()?.observed.as_deref();
    let has_observed_more = |dot: &Dot| {
        let clocks = last.and_then(observed).zip(observed(*dot));
        clocks.is_some_and(|(winner, other)| !winner.descends(other))
    };
    if there.iter().copied().filter(|dot| !has_observed_more(dot)).eq(last) {
        return Ok(());
    }
    Err(format!(
        "last write wins: key {key} has {there:?}, and the last write that it knows is {last:?}"
    ))
}

//! The naive model of versions: write events with their causal histories written out as sets.
//!
//! A replica is the set of events it knows. Nothing is compressed, and nothing is merged cleverly.
//! A known event is a sibling if no other known event has it in its history. In a last-write-wins
//! bucket the sibling is the known event with the greatest stamp. The real implementation must
//! agree with this model on every reachable state.

use std::collections::{BTreeMap, BTreeSet};

use dynamo_core::params::Reconciliation;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::Record;

/// A set of write events.
pub type Events = BTreeSet<Dot>;

/// Every write event of one key, with the events that its writer had seen.
#[derive(Debug, Default)]
pub struct History {
    events: BTreeMap<Dot, (Events, Hlc)>,
}

impl History {
    /// Notes a write. Returns false if the dot has a history already, which means that it was
    /// reused.
    #[must_use]
    pub fn write(&mut self, dot: Dot, seen: Events, stamp: Hlc) -> bool {
        self.events.insert(dot, (seen, stamp)).is_none()
    }

    /// The siblings of a replica that knows `known`.
    #[must_use]
    pub fn siblings(&self, known: &Events, reconciliation: Reconciliation) -> Events {
        let stamp = |dot: &Dot| self.events.get(dot).map(|(_, stamp)| *stamp);
        match reconciliation {
            Reconciliation::Siblings => {
                let superseded: Events = known
                    .iter()
                    .filter_map(|dot| self.events.get(dot))
                    .flat_map(|(seen, _)| seen.iter().copied())
                    .collect();
                known.difference(&superseded).copied().collect()
            }
            Reconciliation::Lww => {
                known.iter().max_by_key(|dot| (stamp(dot), **dot)).copied().into_iter().collect()
            }
        }
    }

    /// Compares a record with the set of events that it ought to know. `duplicates` gives the other
    /// events of the put that made an event. The record may lack a sibling if another event of the
    /// same put is superseded.
    pub fn check(
        &self,
        record: &Record,
        known: &Events,
        reconciliation: Reconciliation,
        duplicates: impl Fn(&Dot) -> Vec<Dot>,
    ) -> Result<(), String> {
        let dots: Events = record.siblings().map(|sibling| sibling.dot).collect();
        let expected = self.siblings(known, reconciliation);
        let is_over = |dot: &Dot| {
            duplicates(dot)
                .iter()
                .any(|duplicate| known.contains(duplicate) && !expected.contains(duplicate))
        };
        let differs = |dot: &&Dot| !(expected.contains(dot) && is_over(dot));
        if dots.symmetric_difference(&expected).any(|dot| differs(&dot)) {
            return Err(format!("siblings {dots:?}, the model has {expected:?}"));
        }
        let covered = events_of(record);
        if covered != *known {
            return Err(format!("clock covers {covered:?}, the model knows {known:?}"));
        }
        match known.iter().find(|dot| !record.clock().covers(dot)) {
            Some(dot) => Err(format!("{dot} is listed but not covered")),
            None => Ok(()),
        }
    }
}

/// Every event that a record's clock covers, one by one.
#[must_use]
pub fn events_of(record: &Record) -> Events {
    let vector = record.clock().vector().map(|(actor, entry)| (actor, 1, entry.counter));
    let loose = record.clock().loose().map(|run| (run.actor, run.first, run.last));
    vector
        .chain(loose)
        .flat_map(|(actor, first, last)| (first..=last).map(move |counter| Dot { actor, counter }))
        .collect()
}

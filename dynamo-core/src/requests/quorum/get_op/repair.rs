//! Read repair: the primaries whose replies lack something get the join of all replies.

use super::{Answer, GetEffect, GetOp};
use crate::requests::quorum::invariants::adds_no_dots;
use crate::versions::apply::merge::reconciled;
use crate::versions::record::Record;

impl GetOp {
    /// The last step: `merged` is taken, as it is not needed any more.
    pub(super) fn repair(&mut self, effects: &mut Vec<GetEffect>) {
        if self.merged.is_empty() || self.is_for_write {
            return;
        }
        let newest = reconciled(std::mem::take(&mut self.merged), self.reconciliation);
        debug_assert!(
            adds_no_dots(&newest, || self
                .participants
                .answers()
                .filter_map(|(_, _, answer)| self.record_of(answer))),
            "repair only adds causality"
        );
        for (node, place, answer) in self.participants.answers() {
            let is_current = self.record_of(answer).is_some_and(|held| held.contains(&newest));
            if node == place && self.participants.is_backed(place) && !is_current {
                effects.push(GetEffect::Repair { node, record: newest.clone() });
            }
        }
    }

    pub(super) fn record_of<'a>(&'a self, answer: &'a Answer) -> Option<&'a Record> {
        match answer {
            Answer::Record(record) => Some(record),
            Answer::Same => self.participants.answers().find_map(|(node, _, local)| match local {
                Answer::Record(record) if node == self.me => Some(record),
                _ => None,
            }),
            Answer::Absent { .. } => None,
        }
    }
}

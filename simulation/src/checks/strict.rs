//! Checks that a strict read knows every write that was acknowledged before it began, by the clock of
//! its record. [`crate::checks::audit`] checks that a record shows the writes that it knows.

use std::collections::BTreeSet;

use dynamo_core::id::PutId;
use dynamo_core::params::{BucketProps, Reconciliation};
use dynamo_core::time::Mono;
use dynamo_core::versions::record::Record;

use crate::checks::history::History;
use crate::cluster::node::GetRun;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::mutant::Mutant;

/// The writes of `key` that were acknowledged by `began`, and are not `known` to a read. In a
/// last-write-wins bucket it may know a later one instead.
#[must_use]
pub fn missed(
    history: &History,
    key: Key,
    began: Mono,
    known: &BTreeSet<PutId>,
    rule: Reconciliation,
) -> Vec<PutId> {
    let latest = history.latest(known.iter());
    history
        .promised()
        .filter(|(id, put)| put.key == key && put.ended <= began && !known.contains(id))
        .filter(|(_, put)| rule != Reconciliation::Lww || latest < put.stamps.0)
        .map(|(id, _)| *id)
        .collect()
}

impl World {
    /// The puts that a read of `record` knows.
    pub(crate) fn known_puts(&self, key: Key, record: &Record) -> BTreeSet<PutId> {
        let mut known = self.audit.puts_within(key, record.clock());
        known.extend(self.reaped.get(&key).into_iter().flatten());
        known
    }

    pub(crate) fn check_strict_read(&mut self, run: &GetRun, record: &Record) {
        if !self.config.reads_its_writes() {
            return;
        }
        self.covered("strict read checked");
        let (key, began) = (run.key, run.began);
        let known = self.known_puts(key, record);
        for put in missed(&self.history, key, began, &known, self.config.reconciliation) {
            self.violate(format!(
                "strict reads: the read of key {key} at {began:?} missed put {put}"
            ));
        }
    }

    /// The `pr` and `pw` of the requests that node `at` coordinates.
    pub(crate) fn strict_quorums(&self, at: usize, key: Key) -> (u8, u8) {
        if !self.config.strict {
            return (0, 0);
        }
        let (n, pr, pw) = self.quorums(self.nodes[at].agent.view.as_deref(), key);
        if self.config.is(Mutant::SmallStrictQuorumKept) {
            return (pr, pw);
        }
        let props = BucketProps { n, pr, pw, ..BucketProps::default() }.in_effect();
        (props.pr, props.pw)
    }
}

//! Checks that a strict read knows every write that was acknowledged before it began, by the clock of
//! its record. [`crate::checks::audit`] checks that a record shows the writes that it knows.

use std::collections::BTreeSet;

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::Mono;
use dynamo_core::versions::record::Record;

use crate::checks::history::History;
use crate::checks::known::KnownIssue;
use crate::cluster::node::{GetRun, Node};
use crate::cluster::store::Key;
use crate::cluster::world::World;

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
            let what = format!("strict reads: the read of key {key} at {began:?} missed put {put}");
            if run.stranded.contains(&put) {
                self.findings.entry(KnownIssue::SmallQuorumMissesMove).or_insert(what);
            } else {
                self.violate(what);
            }
        }
    }

    /// The puts that a read at node `at` may miss by [`KnownIssue::SmallQuorumMissesMove`]. A small
    /// read quorum may miss what is on nodes with other owners and a ring that is no older. After a
    /// small write quorum, a put may be only on nodes that are no longer asked.
    pub(crate) fn stranded_puts(&self, at: usize, key: Key) -> BTreeSet<PutId> {
        let (reader, sets) = (&self.nodes[at].agent, self.sets(at, key));
        let (n, r, w) = self.quorums(reader.view.as_deref(), key);
        let puts_on = |is_meant: &dyn Fn(&Node) -> bool| -> BTreeSet<PutId> {
            let records =
                self.nodes.iter().filter(|node| is_meant(node)).map(|node| node.store.peek(key));
            records.flat_map(|record| self.audit.puts_within(key, record.clock())).collect()
        };
        if !self.config.reads_its_writes() || self.commits == 0 || 2 * r.min(w) > n {
            BTreeSet::new()
        } else if r < w {
            puts_on(&|Node { agent, .. }| {
                let has_moved =
                    || agent.sets[key].owners.iter().any(|node| !sets.owners.contains(node));
                // A fork of the history can have more events, and still lack the move.
                let is_older = agent.version().number < reader.version().number
                    && !reader.membership.history().lacks(&agent.membership.history().digest());
                !is_older && has_moved()
            })
        } else {
            &puts_on(&|_| true) - &puts_on(&|node| sets.read_targets().contains(&node.id))
        }
    }
}

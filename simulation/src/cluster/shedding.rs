//! Reclaims the space of expired values. Each node does so independently, so merges mix values and
//! markers.

use std::time::Duration;

use crate::checks::history::Versions;
use crate::cluster::serve::versions_of;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::mutant::Mutant;
use dynamo_core::params::Durability;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::{next_shed, shed, shed_horizon};
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::expired::ExpiredMark;

/// The lead of the wrong clock: longer than any value of a run lives.
const AHEAD: Duration = Duration::from_secs(3_600);

impl World {
    /// Sheds what is due at a node. The node sees the clock of the first host ahead. That host goes
    /// by its own clock, as after a start.
    pub(crate) fn shed_expired(&mut self, at: usize) {
        if !self.config.expiry || self.config.skew || !self.has_cluster_time(at) {
            return;
        }
        let hosts = self.nodes.len();
        let clock = |host: usize| match host {
            0 if hosts > 1 => self.wall(host).plus(AHEAD),
            _ => self.wall(host),
        };
        let clocks: Vec<WallMs> = (0..hosts.min(3)).map(|n| clock((at + n) % hosts)).collect();
        let hosts = if self.config.is(Mutant::ShedsByOwnClock) { 1 } else { hosts };
        let Some(until) = shed_horizon(clock(at), &clocks, hosts) else { return };
        let store = &self.nodes[at].store;
        let is_due = |key: &Key| next_shed(&store.peek(*key)).is_some_and(|due| due <= until);
        let due: Vec<Key> = store.keys().filter(is_due).collect();
        for key in due {
            let Ok(record) = self.load(at, key) else { continue };
            let (marked, now) = (shed(&record, until), self.wall(at));
            if marked.visible(now) != record.visible(now) {
                self.violate(format!("lost write: node {at} sheds a live value of key {key}"));
            }
            self.covered("expired value shed");
            self.note(|| format!("node {at} key {key}: shed"));
            let ticket = self.nodes[at].store.put(key, marked);
            self.flush_soon(at, ticket, Durability::Buffered);
        }
    }

    /// The versions of a record. A mark stands for the text of its put, if that put expires.
    pub(crate) fn versions_written(&self, record: &Record) -> Versions {
        let mut versions = versions_of(record);
        for ((id, text), sibling) in versions.iter_mut().zip(record.siblings()) {
            let put = self.history.puts.get(id).filter(|put| put.expires);
            if let Some((put, _)) = put.zip(ExpiredMark::of(&sibling.content)) {
                text.clone_from(&put.body);
            }
        }
        versions
    }
}

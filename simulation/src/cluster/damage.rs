//! Records that become unreadable, and the inquiries that repair them
//! ([`dynamo_core::replica::damage`]).

use std::time::Duration;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Durability;
use dynamo_core::repair::admission::Kind;
use dynamo_core::replica::damage::{Finding, INQUIRY_PUT, LossInquiry, Stake, shows_losses};
use dynamo_core::requests::quorum::{ReplicaReply, reported_owners};
use dynamo_core::versions::record::Record;

use crate::cluster::founding::{object, partition_of};
use crate::cluster::network::Request;
use crate::cluster::node::Purpose;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::config::SimConfig;
use crate::mutant::Mutant;

/// Behaviours that runs with damaged records must reach.
pub(crate) const ROTTING_MUST_COVER: &[&str] =
    &["strict read checked", "lost record repaired", "inquiry lacked replies"];

impl SimConfig {
    /// The run of a seed with strict majorities, in which one node keeps losing records. The ring
    /// changes in every other run.
    #[must_use]
    pub fn rotting(seed: u64) -> Self {
        let run =
            Self { amnesiac: Some(0), only_rots: true, keys: 2, ..Self::strict(8 * seed + 2) };
        if seed.is_multiple_of(2) { Self { nodes: 3, ..run.settled() } } else { run }
    }
}

/// An inquiry under way.
#[derive(Debug)]
pub(crate) struct RunningInquiry {
    inquiry: LossInquiry,
    /// The number of the loss.
    loss: u64,
    /// Number of calls that have not ended.
    open: usize,
}

impl World {
    /// Loads a record, unless it is lost.
    pub(crate) fn load(&mut self, at: usize, key: Key) -> Result<Record, ()> {
        let record = self.load_fragment(at, key);
        if self.nodes[at].store.is_missing(key) { Err(()) } else { Ok(record) }
    }

    /// Loads a record, or what was merged since its loss. A loss ends the epoch at once.
    pub(crate) fn load_fragment(&mut self, at: usize, key: Key) -> Record {
        self.nodes[at].store.load(key).unwrap_or_else(|()| {
            self.covered("unreadable record");
            self.note(|| format!("node {at} key {key}: unreadable"));
            self.end_epoch(at, 0, "epoch ended: a record is unreadable");
            Record::default()
        })
    }

    /// The lost keys that the tree of node `at` shows to work of this kind.
    pub(crate) fn shown_losses(&self, at: usize, kind: Kind) -> Vec<Key> {
        let lost = self.nodes[at].store.lost().keys().copied();
        lost.filter(|_| shows_losses(Some(kind))).collect()
    }

    /// Begins an inquiry for each lost key that has none.
    pub(crate) fn inquire(&mut self, at: usize) {
        for (key, loss) in self.nodes[at].store.lost().clone() {
            let node = &self.nodes[at];
            let Some(inventory) = node.inventory.as_ref() else { return };
            if node.inquiries.contains_key(&key) || node.agent.view.is_none() {
                continue;
            }
            let stake = Stake::of(inventory, partition_of(key), object(key).bucket());
            let inquiry = LossInquiry::new(node.id, self.sets(at, key), stake, None);
            let peers = inquiry.to_ask(|peer| node.view.reachable(peer));
            let run = RunningInquiry { inquiry, loss, open: peers.len() };
            self.nodes[at].inquiries.insert(key, run);
            for peer in peers {
                let read = Request::Read { key, unless: None, put: Some(INQUIRY_PUT) };
                self.call(at, peer, read, Purpose::Inquiry(key));
            }
            self.end_inquiry(at, key);
        }
    }

    /// Takes the view with which a peer has replied.
    pub(crate) fn inquiry_learns(&mut self, at: usize, key: Key, view: Option<&ClusterView>) {
        if let Some(run) = self.nodes[at].inquiries.get_mut(&key) {
            run.inquiry.on_placement(reported_owners(view, object(key)));
        }
    }

    /// Takes the end of a call, with its reply unless it has failed.
    pub(crate) fn inquiry_answered(
        &mut self,
        at: usize,
        key: Key,
        reply: Option<(NodeId, ReplicaReply)>,
    ) {
        let Some(run) = self.nodes[at].inquiries.get_mut(&key) else { return };
        run.open -= 1;
        if let Some((from, reply)) = reply {
            run.inquiry.on_reply(from, reply);
        }
        self.end_inquiry(at, key);
    }

    fn end_inquiry(&mut self, at: usize, key: Key) {
        if self.nodes[at].inquiries.get(&key).is_some_and(|run| run.open > 0) {
            return;
        }
        let Some(run) = self.nodes[at].inquiries.remove(&key) else { return };
        // The wait for a write that is lost for good is longer than a run.
        let mut puts = self.nodes.iter().flat_map(|node| node.puts.values());
        let is_over = self.healed && !puts.any(|put| put.key == key);
        let awaits_writes = !is_over && !self.config.is(Mutant::InquiryAwaitsNoWrite);
        let remembered = self.nodes[at].memory.of(object(key).position());
        let lost_for = if awaits_writes { Duration::ZERO } else { Duration::MAX };
        match run.inquiry.finish(remembered, lost_for) {
            Finding::Open => return self.covered("inquiry lacked replies"),
            // An operator gives the key up.
            Finding::NoCopy if self.healed => {}
            Finding::NoCopy => return,
            Finding::Repair(records) => {
                for record in records {
                    self.merge(at, key, &record, Durability::Fsync);
                }
            }
        }
        self.load_fragment(at, key);
        if self.nodes[at].store.lost().get(&key) == Some(&run.loss) {
            self.covered("lost record repaired");
            self.note(|| format!("node {at} key {key}: repaired"));
            let ticket = self.nodes[at].store.end_loss(key);
            self.flush_soon(at, ticket, Durability::Fsync);
        }
    }

    /// The kind of the requests of a transfer.
    pub(crate) fn transfer_kind(&self) -> Kind {
        if self.config.is(Mutant::TransferIgnoresLoss) { Kind::Exchange } else { Kind::Transfer }
    }
}

//! Calls of a simulated node to its peers, their outcomes, and probes.

use std::time::Duration;

use crate::cluster::founding::object;
use crate::cluster::network::{Answer, Body, Endpoint, Merge, Reply, Request};
use crate::cluster::node::{Call, Purpose, Requester};
use crate::cluster::store::Key;
use crate::cluster::work::WorkResponse;
use crate::cluster::world::{Event, World, id_of, index_of};
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Durability;
use dynamo_core::requests::failure_detector::{FailureKind, PeerChange};
use dynamo_core::requests::quorum::{
    GetEvent, OwnersReport, PutEvent, ReplicaFailure, reported_owners,
};
use dynamo_core::versions::record::Record;

/// Time that a node waits for a peer's response.
const CALL_TIMEOUT: Duration = Duration::from_millis(600);

/// Calls to peers.
impl World {
    pub(crate) fn tick(&mut self, at: usize) {
        let (now, rng) = (self.now, &mut self.rng);
        for peer in self.nodes[at].view.due_probes(now, rng) {
            self.call(at, peer, Request::Ping, Purpose::Probe);
        }
        self.save_ids(at);
        self.greet(at);
        if self.is_starting(at) {
            return self.report(at);
        }
        self.inquire(at);
        self.find_strays(at);
        self.deliver_due(at);
        self.expire_hints(at);
        self.report(at);
        self.work_on(at);
        self.note_given_up(at);
    }

    pub(crate) fn call(&mut self, at: usize, to: NodeId, request: Request, purpose: Purpose) {
        let call = self.number();
        let to = index_of(to);
        let sent = self.now;
        self.nodes[at].calls.insert(call, Call { to, sent, purpose });
        let generation = self.nodes[at].generation;
        let is_for_replica =
            matches!(request, Request::Read { .. } | Request::Merge(_) | Request::Claiming(..));
        if is_for_replica && let Some(pause) = self.connection_breaks() {
            let request = Box::new(request.clone());
            self.after(pause, Event::CallBroken { node: at, generation, call, request });
        }
        self.send(at, to, Body::Request { call, request });
        self.after(CALL_TIMEOUT, Event::CallTimeout { node: at, generation, call });
    }

    /// The time after which the connection of a new request breaks, if it does.
    pub(crate) fn connection_breaks(&mut self) -> Option<Duration> {
        let breaks = !self.healed && self.rng.chance(self.config.breaks, 1_000);
        let round_trip = 2 * self.config.delay_us + self.config.flush_us;
        breaks.then(|| Duration::from_micros(self.rng.below(round_trip)))
    }

    /// Sends a call once more, as the peer client does if its connection breaks. The first copy may
    /// still arrive, but its reply is lost.
    pub(crate) fn resend_call(&mut self, at: usize, first: u64, request: Request) {
        let Some(open) = self.nodes[at].calls.remove(&first) else { return };
        self.covered("request to a replica resent");
        let (call, generation) = (self.number(), self.nodes[at].generation);
        self.send(at, open.to, Body::Request { call, request });
        self.at(open.sent.plus(CALL_TIMEOUT), Event::CallTimeout { node: at, generation, call });
        self.nodes[at].calls.insert(call, open);
    }

    pub(crate) fn reply(&mut self, at: usize, to: Endpoint, call: u64, reply: Reply) {
        let view = self.nodes[at].agent.view.clone();
        let claim = self.finish_claiming(at, (to, call), &reply);
        self.send(at, to, Body::Reply { call, reply, view, claim });
    }

    pub(crate) fn answer(&mut self, at: usize, asker: Requester, answer: Answer) {
        self.nodes[at].watches.remove(&asker);
        self.send(at, asker.client, Body::Answer { request: asker.request, answer });
    }

    /// The report that node `at` gets from a replica with `view`, unless the run has no use for it.
    pub(crate) fn owners_report(
        &self,
        at: usize,
        key: Key,
        from: usize,
        view: Option<&ClusterView>,
    ) -> Option<OwnersReport> {
        let own = self.nodes[at].agent.view.as_deref()?;
        let has_strict_reads = self.config.strict || !self.consumers.is_empty();
        let is_asked = has_strict_reads && !self.config.is(Mutant::OtherRingsIgnored);
        is_asked.then(|| OwnersReport::new(id_of(from), reported_owners(view, object(key)), own))
    }

    pub(crate) fn own_owners(&self, at: usize, key: Key) -> Option<OwnersReport> {
        self.owners_report(at, key, at, self.nodes[at].agent.view.as_deref())
    }

    /// Passes on the owners in the reply to `call`.
    pub(crate) fn report_owners(&mut self, at: usize, call: u64, view: Option<&ClusterView>) {
        let node = &self.nodes[at];
        let Some(Call { to, purpose, .. }) = node.calls.get(&call) else { return };
        let report = |key| self.owners_report(at, key, *to, view);
        if let Purpose::Get(op) = *purpose
            && let Some(report) = node.gets.get(&op).and_then(|run| report(run.key))
        {
            let known = self.sets(at, node.gets[&op].key).read_targets();
            if report.placement.holders.iter().any(|holder| !known.contains(holder)) {
                self.covered("strict read learns of a holder from a replica");
            }
            self.get_event(at, op, GetEvent::Owners(report));
        } else if let Purpose::Put(op) = *purpose
            && let Some(report) = node.puts.get(&op).and_then(|run| report(run.key))
        {
            self.put_event(at, op, PutEvent::Owners(report));
        } else if let Purpose::Inquiry(key) = *purpose {
            self.inquiry_learns(at, key, view);
        }
    }

    pub(crate) fn peer_replied(&mut self, at: usize, call: u64, reply: Reply) {
        let Some(Call { to, sent, purpose }) = self.nodes[at].calls.remove(&call) else { return };
        let (from, took) = (id_of(to), self.now.since(sent));
        let change = self.nodes[at].view.on_success(from, self.now, took);
        self.peer_changed(at, change);
        match (purpose, reply) {
            (Purpose::Get(op), Reply::Read(reply)) => {
                self.note_reply_case(at, op, from, &reply);
                self.get_event(at, op, GetEvent::Reply { from, reply });
            }
            (Purpose::Put(op), Reply::Merged) => {
                self.put_event(at, op, PutEvent::Acked { from });
            }
            (Purpose::Hint { owed, key }, Reply::Merged) => self.hint_answered(at, owed, key, None),
            (Purpose::Heir { owed, key }, Reply::Merged) => self.heir_answered(at, owed, key, true),
            (Purpose::Inquiry(key), Reply::Read(reply)) => {
                self.inquiry_answered(at, key, Some((from, reply)));
            }
            (Purpose::Work(job), Reply::Work(answer)) => self.worked(at, job, answer),
            (Purpose::Probe, _) => {
                let (now, rng) = (self.now, &mut self.rng);
                let change = self.nodes[at].view.on_probe(from, now, true, rng);
                self.peer_changed(at, change);
            }
            (Purpose::Announcement, _) => {}
            (purpose, Reply::NotOwner) => {
                self.call_failed(at, from, purpose, &ReplicaFailure::not_owner());
            }
            (purpose, _) => {
                self.call_failed(at, from, purpose, &ReplicaFailure::Refused("corrupt".to_owned()));
            }
        }
    }

    pub(crate) fn peer_refused(&mut self, at: usize, call: u64) {
        let Some(Call { to, purpose, .. }) = self.nodes[at].calls.remove(&call) else { return };
        if !matches!(purpose, Purpose::Announcement) {
            self.peer_failed(at, id_of(to), FailureKind::Refused);
        }
        self.call_failed(at, id_of(to), purpose, &ReplicaFailure::Unreachable);
    }

    pub(crate) fn call_timed_out(&mut self, at: usize, call: u64) {
        let Some(Call { to, purpose, .. }) = self.nodes[at].calls.remove(&call) else { return };
        if !matches!(purpose, Purpose::Announcement) {
            self.peer_failed(at, id_of(to), FailureKind::Timeout { waited: CALL_TIMEOUT });
        }
        self.call_failed(at, id_of(to), purpose, &ReplicaFailure::Timeout);
    }

    pub(crate) fn peer_failed(&mut self, at: usize, peer: NodeId, kind: FailureKind) {
        let (now, rng) = (self.now, &mut self.rng);
        let change = self.nodes[at].view.on_failure(peer, now, kind, rng);
        self.peer_changed(at, change);
    }

    pub(crate) fn peer_changed(&mut self, at: usize, change: Option<PeerChange>) {
        match change {
            Some(PeerChange { node, up: true }) => {
                self.nodes[at].schedule.on_recovered(node, self.now);
            }
            Some(PeerChange { node, up: false }) => {
                self.covered("peer down");
                if self.config.is(Mutant::DeadIsRemoved) {
                    self.remove_dead(at, node);
                }
            }
            None => {}
        }
    }

    pub(crate) fn call_failed(
        &mut self,
        at: usize,
        from: NodeId,
        purpose: Purpose,
        failure: &ReplicaFailure,
    ) {
        let failure = failure.clone();
        match purpose {
            Purpose::Get(op) => self.get_event(at, op, GetEvent::Failed { from, failure }),
            Purpose::Put(op) => self.put_event(at, op, PutEvent::Failed { from, failure }),
            Purpose::Repair | Purpose::Announcement => {}
            Purpose::Work(job) => self.worked(at, job, WorkResponse::Refused),
            Purpose::Hint { owed, key } => self.hint_answered(at, owed, key, Some(from)),
            Purpose::Heir { owed, key } => self.heir_answered(at, owed, key, false),
            Purpose::Inquiry(key) => self.inquiry_answered(at, key, None),
            Purpose::Probe => {
                let (now, rng) = (self.now, &mut self.rng);
                let change = self.nodes[at].view.on_probe(from, now, false, rng);
                self.peer_changed(at, change);
            }
        }
    }

    /// The request that sends a record to another replica.
    pub(crate) fn merge_request(
        &self,
        at: usize,
        key: Key,
        record: Record,
        hint_for: Option<NodeId>,
        durability: Durability,
    ) -> Merge {
        let (puts, ring) = (Vec::new(), self.nodes[at].agent.version());
        let buckets_changed = self.nodes[at].agent.view.as_ref().and_then(|v| v.buckets_changed());
        Merge { key, record, hint_for, durability, puts, ring, buckets_changed }
    }

    /// The request that sends a whole record with its superseded puts, as a hint or a read repair.
    pub(crate) fn copy_request(&self, at: usize, key: Key, record: Record) -> Merge {
        let puts = self.superseded_puts(at, key, &record);
        Merge { puts, ..self.merge_request(at, key, record, None, Durability::Fsync) }
    }
}

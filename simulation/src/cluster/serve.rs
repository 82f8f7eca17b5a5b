//! The driver of a simulated storage node. It performs the effects of the core's operations and
//! serves peers, as thinly as the real one.

use std::time::Duration;

use crate::checks::history::PutEnd;
use crate::cluster::founding::object;
use crate::cluster::network::{Answer, Body, ClientOp, Endpoint, Merge, Message, Reply, Request};
use crate::cluster::node::{AfterCommit, Node, ProcessState, Purpose, Requester};
use crate::cluster::stalls::DiskJob;
use crate::cluster::store::{Hint, Key, Ticket};
use crate::cluster::work::Work;
use crate::cluster::world::{World, id_of};
use crate::cluster::writing::{Terms, write_of};
use crate::config::Workload;
use crate::mutant::Mutant;
use crate::values::text_of;
use crate::workloads::editing::{greater_sum, joined_under_old_dot};
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::TIMEOUT_MS_DEFAULT;
use dynamo_core::params::{Durability, Reconciliation};
use dynamo_core::replica::accept::{Accepted, Receiver, Refusal, add_to_hint};
use dynamo_core::replica::damage::Exposure;
use dynamo_core::replica::read::{reply, with_hints};
use dynamo_core::requests::quorum::{Outcome, ReplicaReply};
use dynamo_core::versions::apply::merge::merge_in;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::messages::operations::Deadlines;
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::versions::record::{Content, Record, Sibling};

/// The versions of a record by put, with the text of each (`None` for a tombstone).
pub(crate) fn versions_of(record: &Record) -> Vec<(PutId, Option<String>)> {
    record.siblings().map(|sibling| (sibling.put_id, text_of(&sibling.content))).collect()
}

fn stays(sibling: &Sibling) -> bool {
    matches!(&sibling.content, Content::Value(value) if value.expires_at.is_none())
}

impl World {
    pub(crate) fn node_receives(&mut self, at: usize, message: Message) {
        let Message { from, body } = message;
        if self.nodes[at].life == ProcessState::Down {
            match body {
                Body::Request { call, .. } => self.send(at, from, Body::Refused { call }),
                Body::ClientOp { request, .. } => {
                    self.send(at, from, Body::Answer { request, answer: Answer::Unreachable });
                }
                Body::Gossip { round, .. } => {
                    let clock = self.host_clock(at);
                    let sent = self.now;
                    self.send(at, from, Body::GossipResponse { round, message: None, clock, sent });
                }
                _ => {}
            }
            return;
        }
        match body {
            Body::ClientOp { request, ask, may_decline } => {
                let asker = Requester { client: from, request };
                match self.refusal_by_status(at, &ask, may_decline) {
                    Some(refusal) => self.answer(at, asker, refusal),
                    None => self.serve_ask(at, asker, *ask),
                }
            }
            Body::Request { call, request }
                if self.is_starting(at)
                    && !matches!(
                        request,
                        Request::Ping | Request::Merge(_) | Request::Claiming(..)
                    ) =>
            {
                self.reply(at, from, call, Reply::Failed);
            }
            Body::Request { call, request } => self.serve_peer(at, from, call, request),
            Body::Reply { call, reply, view, claim } => {
                self.report_claim(at, call, claim);
                self.report_owners(at, call, view.as_deref());
                self.peer_replied(at, call, reply);
            }
            Body::Refused { call } => self.peer_refused(at, call),
            Body::Answer { .. } => {}
            Body::Gossip { .. } | Body::GossipResponse { .. } if self.is_agent_stalled(at) => {}
            Body::Gossip { round, message } => self.gossip_asked(at, from, round, *message),
            Body::GossipResponse { round, message, clock, sent } => {
                self.gossip_answered(at, round, message, clock, sent);
            }
        }
    }

    pub(crate) fn serve_peer(&mut self, at: usize, from: Endpoint, call: u64, request: Request) {
        let view = self.nodes[at].agent.view.as_ref();
        let is_removed = view.is_some_and(|view| view.is_force_removed(id_of(from)));
        let merge = match request {
            Request::Read { .. }
            | Request::Merge(_)
            | Request::Work(Work::Records(..) | Work::Merge { .. })
                if is_removed =>
            {
                self.covered("force-removed node refused");
                return self.reply(at, from, call, Reply::Failed);
            }
            Request::Ping => {
                self.nodes[at].view.on_heard(id_of(from), self.now);
                return self.reply(at, from, call, Reply::Pong);
            }
            Request::Read { key, unless, put } => {
                let reply = self.read(at, key, put, unless).map_or(Reply::Failed, Reply::Read);
                return self.reply(at, from, call, reply);
            }
            Request::Claiming(step, request) => {
                return self.serve_claiming(at, (from, call), step, *request);
            }
            Request::Names(request) => {
                let reply = self.names(at, &request);
                return self.reply(at, from, call, reply);
            }
            Request::Feed(request) => return self.serve_feed(at, from, call, request),
            Request::Work(work) => return self.serve_work(at, from, call, work),
            Request::Merge(merge) if self.is_stalled(at) => {
                return self.submit(at, DiskJob::Replica { from, call, merge });
            }
            Request::Merge(merge) => merge,
        };
        let (key, record, durability) = (merge.key, &merge.record, merge.durability);
        let accepted = self.accept_record(at, &merge);
        if accepted.is_ok() || merge.hint_for.is_some() || !merge.puts.is_empty() {
            self.remember(at, key, record, &merge.puts);
        }
        let ticket = match accepted {
            Ok(Accepted::Merge) => self.merge(at, key, record, durability),
            Ok(Accepted::Known) => self.nodes[at].store.last_ticket(),
            Ok(Accepted::Empty) => {
                return self.reply(at, from, call, Reply::Merged);
            }
            Ok(Accepted::Hint(target)) if self.is_full_of_hints(at, target, key) => {
                self.covered("hint refused at the cap");
                return self.reply(at, from, call, Reply::Failed);
            }
            Ok(Accepted::Hint(target)) => self.keep_copy(at, target, key, record, durability),
            Err(Refusal::NotOwner) if !self.config.is(Mutant::ReleaseFailsWrite) => {
                return self.reply(at, from, call, Reply::NotOwner);
            }
            Err(_) => return self.reply(at, from, call, Reply::Failed),
        };
        let is_hint = matches!(
            self.nodes.get(from).and_then(|node| node.calls.get(&call)),
            Some(call) if matches!(call.purpose, Purpose::Hint { .. })
        );
        if is_hint && self.config.crashes && !self.healed && self.rng.chance(1, 30) {
            self.covered("target killed between apply and acknowledgement");
            return self.crash(at);
        }
        if self.config.is(Mutant::AckBeforeStore) || durability == Durability::Buffered {
            return self.reply(at, from, call, Reply::Merged);
        }
        self.when_durable(at, ticket, AfterCommit::Acknowledge { to: from, call });
    }

    pub(crate) fn accept_record(&mut self, at: usize, merge: &Merge) -> Result<Accepted, Refusal> {
        let node = &self.nodes[at];
        let view = node.agent.view.as_deref();
        let receiver = Receiver {
            me: node.id,
            view,
            is_replica: node.accepts(merge.key),
            is_behind: view.is_some_and(|v| v.is_behind(Some(merge.ring), merge.buckets_changed)),
            is_fenced: false,
            is_full: !self.healed && self.now < node.full_until,
        };
        let accepted =
            receiver.accept(&merge.record, merge.hint_for, || node.store.peek(merge.key));
        match accepted {
            Err(Refusal::TargetGone) => self.covered("hint for a removed node refused"),
            Err(Refusal::NotOwner) => self.covered("merge that belongs elsewhere refused"),
            Err(Refusal::Full) => self.covered("full disk refused a value"),
            Ok(Accepted::Known) => self.covered("full disk acknowledged a known value"),
            _ => {}
        }
        accepted
    }

    pub(crate) fn serve_ask(&mut self, at: usize, asker: Requester, ask: ClientOp) {
        let deadline = self.now.plus(Duration::from_millis(TIMEOUT_MS_DEFAULT));
        let ring = self.nodes[at].agent.version();
        if self.nodes[at].agent.view.is_none() {
            return self.answer(at, asker, Answer::Unable(Outcome::NotApplied));
        }
        if self.nodes.iter().any(|other| other.agent.version() != ring) {
            self.covered("request while views differ");
        }
        match ask {
            ClientOp::Get { key } => self.start_get(at, asker, key, deadline, None),
            ClientOp::Watch { key, seen } => self.begin_watch(at, asker, key, seen),
            ClientOp::Put {
                key,
                command,
                condition,
                ring: theirs,
                attempt,
                proposer,
                timeout_ms,
                left_ms,
            } => {
                if theirs != ring {
                    self.covered("router and coordinator see different rings");
                }
                let of_message = self.now.plus(Duration::from_millis(left_ms));
                let deadlines = Deadlines::new([timeout_ms], self.now, Some(of_message));
                let deadline = deadlines.of(Some(timeout_ms)).unwrap_or(deadline);
                let proposer = proposer.unwrap_or_else(|| self.number());
                let is_conditional = condition.is_some();
                let terms = Terms {
                    key,
                    asker,
                    stand_in: theirs == ring,
                    is_conditional,
                    deadline,
                    proposer,
                };
                self.start_write(at, terms, write_of(command, condition, attempt));
            }
        }
    }

    /// The node's reply to a read, with what it remembers of `put`.
    pub(crate) fn read(
        &mut self,
        at: usize,
        key: Key,
        put: Option<PutId>,
        unless: Option<RecordDigest>,
    ) -> Result<ReplicaReply, ()> {
        let (stored, node) = (self.load_fragment(at, key), &self.nodes[at]);
        let is_lost = node.store.is_missing(key);
        if is_lost && Exposure::of(None, put) == Exposure::Refusal {
            return Err(());
        }
        let record = with_hints(stored, node.store.copies(key), self.config.reconciliation);
        let is_early = self.config.is(Mutant::NewOwnerReadsEarly) && node.accepts(key);
        let holds = (node.confirms(key) || is_early) && !is_lost;
        let applied =
            put.and_then(|put| self.cache(at).of(object(key).position()).get(put, record.clock()));
        if applied.is_some() {
            self.covered("put found elsewhere");
        }
        Ok(reply(record, holds, applied, unless))
    }

    pub(crate) fn end_epoch(&mut self, at: usize, seen: u64, rule: &'static str) {
        if self.config.is(Mutant::NoNewEpoch) {
            return;
        }
        let node = &mut self.nodes[at];
        if node.actor.on_loss(seen) {
            // The new epoch is persisted and flushed before anything is minted under it.
            node.epoch = node.actor.id().epoch;
            self.covered(rule);
        }
    }

    /// Merges a record into the main store; the ticket says when it is durable.
    pub(crate) fn merge(
        &mut self,
        at: usize,
        key: Key,
        incoming: &Record,
        durability: Durability,
    ) -> Ticket {
        let local = self.load_fragment(at, key);
        self.cache(at);
        let (node, wall) = (&self.nodes[at], self.wall(at));
        let puts = node.memory.of(object(key).position());
        let rule = self.config.reconciliation;
        let merged = merge_in(&local, incoming, node.actor.id(), rule, puts);
        self.remember(at, key, incoming, &[]);
        if let Some(seen) = merged.lost_epoch {
            self.end_epoch(at, seen, "epoch ended: a merge shows a lost dot");
        }
        let takes_out = merged.record.versions().count() < local.versions().count();
        if local.contains(incoming) && merged.changed && !takes_out {
            self.violate(format!(
                "merge not idempotent: node {at} merged what it had of key {key}, and it changed"
            ));
        }
        let record = match self.config.mutant {
            Some(Mutant::BiggerClockWins) if size(incoming) > size(&local) => incoming.clone(),
            Some(Mutant::BiggerClockWins) => local.clone(),
            Some(Mutant::LastArrivalWins) => last_arrival(&local, incoming, merged.record),
            Some(Mutant::GreaterSumWins) => greater_sum(merged.record, wall),
            Some(Mutant::JoinUnderOldDot) => joined_under_old_dot(merged.record, wall),
            Some(Mutant::NoReserve) => merged.record.without_reserve(),
            _ => merged.record,
        };
        if record.rank() < local.rank().max(incoming.rank()) && record.retried().is_some() {
            self.covered("void attempt dropped");
        } else if !record.reserve().is_empty() {
            self.covered("write kept in reserve");
        }
        if record == local && !local.is_empty() {
            self.commit_ids(at);
            return self.nodes[at].store.last_ticket();
        }
        if record.sibling_count() > local.sibling_count().max(incoming.sibling_count()) {
            self.covered("siblings merged");
        }
        let merged_fewer = record.sibling_count() < local.sync(incoming).sibling_count();
        if merged_fewer {
            self.covered(match rule {
                Reconciliation::Lww => "last write chosen",
                Reconciliation::Siblings => "duplicate taken out",
            });
        }
        self.check_stored_void(at, key, &record);
        self.demand(self.audit.record(key, &record));
        self.demand_bound(key, &record);
        self.note(|| format!("node {at} key {key}: merged to {}", shown(&record)));
        if self.config.is(Mutant::MergeEndsLoss) {
            self.nodes[at].store.end_loss(key);
        }
        let ticket = self.nodes[at].store.put(key, record);
        self.commit_ids(at);
        if !self.config.is(Mutant::MergeMovesNoRow) {
            self.note_in_feed(at, key);
        }
        self.flush_soon(at, ticket, durability);
        self.wake_later(at, key, ticket, true);
        ticket
    }

    /// Checks the number of siblings if clients always present their last response. Each client may
    /// leave one sibling. Another one is allowed for each put whose response never arrived, or that
    /// a retry made twice. For those who watch, each owner writes at the end, too.
    pub(crate) fn demand_bound(&mut self, key: Key, record: &Record) {
        if self.config.workload != Workload::Interleaved {
            return;
        }
        let of_key = self.history.puts.values().filter(|put| put.key == key);
        let loose = of_key.map(|put| {
            let unanswered = usize::from(put.end == Some(PutEnd::Info));
            unanswered + (put.minted as usize).saturating_sub(1)
        });
        let owners = if self.watchers.is_empty() { 0 } else { usize::from(self.config.n) };
        let most = self.config.clients + owners + loose.sum::<usize>();
        if record.sibling_count() > most {
            let count = record.sibling_count();
            self.violate(format!(
                "too many siblings: key {key} has {count} siblings, at most {most} are due"
            ));
        }
    }

    /// True if every node whose "absent" counts has some version of the key on its disk. A read
    /// that begins now must not say that the key is absent, whatever R is. A node that comes to
    /// hold the partition meanwhile has agreed with one of them, but for a founder that starts late:
    /// it holds its partitions from the beginning, with nothing in them.
    pub(crate) fn is_everywhere(&self, key: Key) -> bool {
        if self.config.late.is_some_and(|late| self.nodes[late].inventory.is_none()) {
            return false;
        }
        let mut holders = self.nodes.iter().filter(|node| node.confirms(key)).peekable();
        let has = |node: &Node| {
            let record = node.store.on_disk(key);
            // Deleted and expired records may be removed at any time.
            let is_there = !record.is_empty() && !node.store.is_missing(key);
            is_there && (self.config.reap.is_none() || record.siblings().any(stays))
        };
        holders.peek().is_some() && holders.all(has)
    }

    /// For each node whose "absent" counts, a value of the key on its disk that does not expire.
    /// Empty if one of them has none. A read that begins now must know of one of these before it
    /// says that the key is deleted.
    pub(crate) fn living(&self, key: Key) -> Vec<Dot> {
        let holders = self.nodes.iter().filter(|node| node.confirms(key));
        let value = |node: &Node| Some(node.store.on_disk(key).siblings().find(|s| stays(s))?.dot);
        holders.map(value).collect::<Option<_>>().unwrap_or_default()
    }

    /// True if a node is at its cap and so keeps no further hint. The write goes on without one.
    fn is_full_of_hints(&self, at: usize, target: NodeId, key: Key) -> bool {
        let store = &self.nodes[at].store;
        let full = self.config.hints_max.is_some_and(|most| store.hints().count() >= most);
        full && store.hint(target, key).is_none()
    }

    pub(crate) fn keep_copy(
        &mut self,
        at: usize,
        target: NodeId,
        key: Key,
        record: &Record,
        durability: Durability,
    ) -> Ticket {
        self.covered("hint kept");
        self.note(|| format!("node {at} key {key}: hint for {target}: {}", shown(record)));
        let rule = self.config.reconciliation;
        // The copy replaces a reference, so it includes the record that the reference stood for.
        let known = self.nodes[at].store.hinted(target, key).unwrap_or_default();
        let copy = Hint::Copy(add_to_hint(&known, record, rule));
        let ticket = self.nodes[at].store.put_hint(target, key, copy);
        self.nodes[at].schedule.noted(target, self.now);
        self.flush_soon(at, ticket, durability);
        ticket
    }

    pub(crate) fn keep_reference(&mut self, at: usize, target: NodeId, key: Key) -> Ticket {
        self.covered("hint kept by reference");
        self.note(|| format!("node {at} key {key}: hint by reference for {target}"));
        // A copy that none of its owners has is always tracked.
        if self.is_full_of_hints(at, target, key) && self.nodes[at].accepts(key) {
            self.covered("hint refused at the cap");
            return self.nodes[at].store.last_ticket();
        }
        let rule = self.config.reconciliation;
        let node = &mut self.nodes[at];
        let ticket = match node.store.hint(target, key) {
            Some(Hint::Copy(known)) => {
                let copy = add_to_hint(known, &node.store.peek(key), rule);
                node.store.put_hint(target, key, Hint::Copy(copy))
            }
            _ => node.store.put_hint(target, key, Hint::Reference),
        };
        node.schedule.noted(target, self.now);
        self.flush_soon(at, ticket, Durability::Fsync);
        ticket
    }
}

/// A record in a line: its versions and its clock.
pub(crate) fn shown(record: &Record) -> String {
    let puts: Vec<String> = record.siblings().map(|s| format!("{:x}", s.put_id.0)).collect();
    format!("{puts:?} {:?}", record.clock())
}

/// The result of a last-write-wins merge that prefers the record that arrived last.
fn last_arrival(local: &Record, incoming: &Record, joined: Record) -> Record {
    if local.contains(incoming) || incoming.sibling_count() == 0 {
        return joined;
    }
    Record::new(joined.clock().clone(), incoming.siblings().cloned())
}

/// The size by which a naive replica would compare two records.
fn size(record: &Record) -> u64 {
    let vector: u64 = record.clock().vector().map(|(_, entry)| entry.counter).sum();
    let tombstones = record.siblings().filter(|s| s.content == Content::Tombstone).count();
    vector
        + record.clock().loose().map(|run| run.last - run.first + 1).sum::<u64>()
        + u64::from(tombstones > 0)
}

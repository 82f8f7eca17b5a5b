//! Simulated clients, each with the router that picks its coordinators: they read, modify and
//! write, sometimes write blindly, delete, and retry under the same put id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::config::Workload;
use crate::founding::object;
use crate::history::{GetEntry, PutEnd, PutEntry};
use crate::mutant::Mutant;
use crate::network::{Answer, Attempt, Body, ClientOp, Message};
use crate::retrying::is_harmful_twice;
use crate::sizes::large;
use crate::store::Key;
use crate::values::{put, text, text_of};
use crate::world::{Event, World, index_of};
use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::digest::Etag;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::clock::expired::KEPT_BYTES_MAX;
use dynamo_core::versions::clock::record::Content;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::replica::PutCommand;

/// Time that a router waits for one coordinator.
const ATTEMPT: Duration = Duration::from_millis(700);

/// Coordinators tried for one request. Those that certainly did not get it are not counted.
const ATTEMPTS: usize = 3;

/// A client's knowledge of one key.
#[derive(Debug, Clone, Default)]
struct Session {
    context: Option<CausalContext>,
    /// Tag of the versions in the last answer.
    etag: Option<Etag>,
    seen: BTreeSet<PutId>,
    /// Clocks of the last read, and of the last read that all primaries answered. They show if
    /// reads go backwards.
    read: Dvv,
    complete: Dvv,
    own: Option<PutId>,
    /// The first value of the last read.
    value: Option<String>,
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "one of each client exists")]
enum Task {
    Get,
    Put(PutCommand, Option<Condition>),
}

#[derive(Debug)]
struct Current {
    request: u64,
    key: Key,
    task: Task,
    /// Coordinators that were not tried yet, next first.
    targets: Vec<usize>,
    sent: usize,
    /// True if the router has looked for a newer ring during this request.
    refreshed: bool,
    /// An attempt may have been applied.
    unknown: bool,
    /// True if the write was acknowledged before.
    is_resent: bool,
}

#[derive(Debug)]
pub(super) struct Client {
    /// Index of the node whose agent the router follows.
    host: usize,
    /// The ring that the router knows.
    ring: Option<Arc<ClusterView>>,
    left: usize,
    sessions: BTreeMap<Key, Session>,
    current: Option<Current>,
    /// An acknowledged write that will be sent again.
    to_resend: Option<(Key, Task)>,
}

impl Client {
    pub(super) fn new(host: usize, requests: usize) -> Self {
        Self {
            host,
            ring: None,
            left: requests,
            sessions: BTreeMap::new(),
            current: None,
            to_resend: None,
        }
    }

    fn version(&self) -> RingVersion {
        self.ring.as_ref().map(|ring| ring.version()).unwrap_or_default()
    }

    /// True if the client is sending `put` again, and a second application would do harm.
    pub(super) fn repeats_harmfully(&self, put: PutId) -> bool {
        let resent = self.current.as_ref().filter(|current| current.is_resent);
        matches!(resent.map(|current| &current.task), Some(Task::Put(command, condition))
            if command.put_id == put && is_harmful_twice(command, condition.as_ref()))
    }

    pub(super) fn is_done(&self) -> bool {
        self.left == 0 && self.current.is_none()
    }
}

impl World {
    pub(super) fn client_step(&mut self, client: usize) {
        if self.clients[client].left == 0 {
            return;
        }
        self.clients[client].left -= 1;
        if self.clients[client].ring.is_none() || self.rng.chance(1, 3) {
            self.refresh_router(client);
        }
        let resent = self.clients[client].to_resend.take_if(|_| self.rng.chance(1, 3));
        let is_resent = resent.is_some();
        let (key, task) = resent.unwrap_or_else(|| {
            let key = usize::try_from(self.rng.below(self.config.keys as u64)).unwrap_or(0);
            let key = self.key_in_use(key);
            (key, self.next_task(client, key))
        });
        let targets = self.coordinators(client, key);
        let (request, sent, unknown, refreshed) = (0, 0, false, false);
        let current = Current { request, key, task, targets, sent, refreshed, unknown, is_resent };
        self.clients[client].current = Some(current);
        self.attempt(client);
    }

    /// The router takes over the ring of its host's agent.
    fn refresh_router(&mut self, client: usize) {
        let host = self.clients[client].host;
        let ring = self.nodes[host].agent.view.clone();
        self.clients[client].ring = ring.or(self.clients[client].ring.take());
    }

    fn next_task(&mut self, client: usize, key: Key) -> Task {
        let session = self.clients[client].sessions.entry(key).or_default().clone();
        let choice = match self.config.workload {
            Workload::Mixed => self.rng.below(20),
            Workload::Deleting => [0, 0, 8, 10, 10, 18, 18][self.rng.below(7) as usize % 7],
            Workload::Editing => return self.edit_task(client, key, session),
            Workload::Interleaved => 10,
            Workload::Blind => 8,
            Workload::Retrying => [0, 0, 8, 10, 10, 20, 20][self.rng.below(7) as usize % 7],
            // Only a client that has read all siblings can merge them.
            Workload::Large if session.seen.len() > 1 => 10,
            Workload::Large => [0, 8, 8, 8, 8][self.rng.below(5) as usize % 5],
        };
        if choice < 8 {
            return Task::Get;
        }
        let blind = choice < 10 || choice == 20 || session.context.is_none();
        let id = PutId(u128::from(self.number()));
        let is_conditional = self.config.conditions && self.rng.chance(1, 4);
        let condition = (is_conditional && !blind).then(|| match session.etag {
            Some(etag) => Condition::Matches(vec![etag.to_string()]),
            None => Condition::Absent,
        });
        let context = if blind { None } else { session.context };
        let seen = if blind { BTreeSet::new() } else { session.seen };
        let mut command = put(id.0, context);
        command.reconciliation = self.config.reconciliation;
        let delete = choice == 20 || (!blind && choice >= 18);
        let body = (!delete).then(|| format!("{} by {client} in {key}", id.0));
        let value = if self.config.workload == Workload::Large { large } else { text };
        command.content = body.as_deref().map_or(Content::Tombstone, value);
        let expires = self.config.expiry && self.rng.chance(1, 4);
        if let (true, Content::Value(value)) = (expires, &mut command.content) {
            let host = self.clients[client].host;
            let life = 500 + self.rng.below(4_000);
            value.expires_at = Some(WallMs(self.wall(host).0 + life));
            value.bytes = [&value.bytes[..], &[0; KEPT_BYTES_MAX]].concat().into();
            self.covered("value expired");
        }
        let entry = PutEntry { body, seen, expires, ..PutEntry::begun(client, key, self.now) };
        self.history.puts.insert(id, entry);
        Task::Put(command, condition)
    }

    fn edit_task(&mut self, client: usize, key: Key, session: Session) -> Task {
        let (host, value) = (self.clients[client].host, session.value.as_deref());
        let Some(command) = self.next_edit(host, key, value, session.context) else {
            return Task::Get;
        };
        let body = text_of(&command.content).filter(|_| command.edit.is_none());
        let entry = PutEntry { body, ..PutEntry::begun(client, key, self.now) };
        self.history.puts.insert(command.put_id, entry);
        Task::Put(command, None)
    }

    /// The primaries in random order, then the fallbacks. Sometimes a fallback comes first, as for
    /// a router that cannot reach the primaries.
    fn coordinators(&mut self, client: usize, key: Key) -> Vec<usize> {
        let Some(ring) = &self.clients[client].ring else { return Vec::new() };
        let sets = ring.replica_sets(object(key));
        let mut primaries: Vec<usize> = sets.owners.iter().map(|id| index_of(*id)).collect();
        let mut fallbacks: Vec<usize> = sets.fallbacks.iter().map(|id| index_of(*id)).collect();
        for index in (1..primaries.len()).rev() {
            let other = usize::try_from(self.rng.below(index as u64 + 1)).unwrap_or(0);
            primaries.swap(index, other);
        }
        if self.rng.chance(1, 12) {
            fallbacks.extend(primaries);
            return fallbacks;
        }
        primaries.append(&mut fallbacks);
        primaries
    }

    /// Sends the request to the next coordinator, or gives up.
    fn attempt(&mut self, client: usize) {
        let request = self.number();
        let ring = self.clients[client].version();
        let wall = self.wall(self.clients[client].host);
        let Some(current) = &mut self.clients[client].current else { return };
        if current.targets.is_empty() || current.sent >= ATTEMPTS {
            let end = if current.unknown { PutEnd::Info } else { PutEnd::Fail };
            return self.finish(client, end);
        }
        let to = current.targets.remove(0);
        current.sent += 1;
        current.request = request;
        let key = current.key;
        let ask = match &current.task {
            Task::Get => ClientOp::Get { key },
            Task::Put(command, condition) => {
                // The router cannot tell the first attempt of a named write.
                let asks_first = self.config.is_named(command.put_id)
                    && is_harmful_twice(command, condition.as_ref())
                    && !self.config.is(Mutant::RetryAsksNobody);
                let attempt = Attempt { sent: wall, repeated: current.sent > 1 || asks_first };
                if let Some(entry) = self.history.puts.get_mut(&command.put_id) {
                    entry.repeated = attempt.repeated;
                }
                let (command, condition) = (command.clone(), condition.clone());
                ClientOp::Put { key, command, condition, ring, attempt }
            }
        };
        let from = self.nodes.len() + client;
        self.note(|| format!("client {client} to node {to}: {ask:?}"));
        self.send(from, to, Body::ClientOp { request, ask });
        self.after(ATTEMPT, Event::ClientTimeout { client, request });
    }

    pub(super) fn client_timeout(&mut self, client: usize, request: u64) {
        let Some(current) = &mut self.clients[client].current else { return };
        if current.request == request {
            current.unknown = true;
            self.attempt(client);
        }
    }

    pub(super) fn client_receives(&mut self, client: usize, message: Message) {
        let Body::Answer { request, answer } = message.body else { return };
        let Some(current) = &mut self.clients[client].current else { return };
        if current.request != request {
            return;
        }
        match answer {
            Answer::Refused | Answer::NotReady => {
                current.sent -= 1;
                self.attempt(client);
            }
            Answer::Failed { not_owner: true, .. } => {
                current.sent -= 1;
                self.not_owner(client);
            }
            Answer::Failed { outcome: Outcome::Unknown, .. } => {
                current.unknown = true;
                if self.rng.chance(1, 2) {
                    self.attempt(client);
                } else {
                    self.finish(client, PutEnd::Info);
                }
            }
            Answer::Failed { outcome: Outcome::NotApplied, .. } => {
                let is_true = !current.unknown || self.config.is(Mutant::RefusalForgetsAttempts);
                let end = if is_true { PutEnd::Fail } else { PutEnd::Info };
                self.finish(client, end);
            }
            Answer::Got { versions, context, etag, primaries, began } => {
                let key = current.key;
                let complete = !self.config.copies && primaries >= self.config.n;
                let get = GetEntry { client, key, began, versions, complete };
                self.note_read(get, context, etag);
                self.finish(client, PutEnd::Ok);
            }
            // These clients send only the contexts of reads.
            Answer::Stored { .. } if self.config.edits() => self.finish(client, PutEnd::Ok),
            Answer::Stored { context, etag } => {
                let key = current.key;
                if let (Task::Put(command, _), false) = (&current.task, current.is_resent) {
                    let id = command.put_id;
                    let session = self.clients[client].sessions.entry(key).or_default();
                    if command_is_blind(&self.history.puts, id) {
                        session.seen.clear();
                    }
                    session.seen.insert(id);
                    session.context = Some(context);
                    session.etag = etag;
                    session.own = Some(id);
                }
                self.finish(client, PutEnd::Ok);
            }
        }
    }

    /// Handles a refusal by a coordinator that knows another ring. There may be a newer one.
    fn not_owner(&mut self, client: usize) {
        let before = self.clients[client].version();
        self.refresh_router(client);
        let changed = self.clients[client].version() != before;
        let Some(current) = &mut self.clients[client].current else { return };
        let again = changed && !current.refreshed;
        current.refreshed = true;
        let key = current.key;
        if again {
            self.covered("router refreshed its ring");
            let targets = self.coordinators(client, key);
            if let Some(current) = &mut self.clients[client].current {
                current.targets = targets;
            }
        }
        self.attempt(client);
    }

    fn note_read(&mut self, get: GetEntry, context: Option<CausalContext>, etag: Option<Etag>) {
        // The removal of a dead record removes its clock too.
        let lossless = !self.config.loses_data() && self.config.reap.is_none();
        let session = self.clients[get.client].sessions.entry(get.key).or_default();
        let shown: BTreeSet<PutId> = get.versions.iter().map(|(id, _)| *id).collect();
        let clock = context.as_ref().map(|context| context.clock.clone()).unwrap_or_default();
        self.history.backwards.1 += 1;
        if !clock.descends(&session.read) {
            self.history.backwards.0 += 1;
        }
        let regressed = get.complete && lossless && !clock.descends(&session.complete);
        if let Some(own) = session.own {
            self.history.own_write_missed.1 += 1;
            if !shown.contains(&own) && !self.history.is_superseded(own) {
                self.history.own_write_missed.0 += 1;
            }
        }
        if get.complete {
            session.complete = clock.clone();
        }
        session.value = get.versions.first().and_then(|(_, value)| value.clone());
        session.read = clock;
        session.seen = shown;
        session.context = context;
        session.etag = etag;
        if regressed {
            let (client, key) = (get.client, get.key);
            self.violate(format!(
                "monotonic reads: reads of key {key} by client {client} went backwards"
            ));
        }
        if self.config.strict
            && !self.config.edits()
            && self.config.r + self.config.w > self.config.n
        {
            let lww = self.config.reconciliation == Reconciliation::Lww;
            let missed = self.history.missed(&get, lww).next().is_some();
            self.history.strict_missed.1 += 1;
            self.history.strict_missed.0 += u64::from(missed);
        }
        self.note(|| format!("client {}: read of key {}: {:?}", get.client, get.key, get.versions));
        self.history.gets.push(get);
    }

    fn finish(&mut self, client: usize, end: PutEnd) {
        let now = self.now;
        let Some(current) = self.clients[client].current.take() else { return };
        if current.is_resent {
            self.covered("acknowledged write sent again");
        } else if let Task::Put(command, _) = &current.task {
            match end {
                PutEnd::Ok => {}
                PutEnd::Fail => self.covered("put not applied"),
                PutEnd::Info => self.covered("put unknown"),
            }
            self.note(|| format!("client {client}: put {:x} ends {end:?}", command.put_id.0));
            if let Some(entry) = self.history.puts.get_mut(&command.put_id) {
                entry.end = Some(end);
                entry.ended = now;
            }
            if self.config.is_named(command.put_id) && end == PutEnd::Ok {
                self.clients[client].to_resend.get_or_insert((current.key, current.task));
                if self.rng.chance(1, 10) {
                    self.stop_cleanly(0);
                }
            }
        }
        let pause = Duration::from_millis(1 + self.rng.below(self.config.pause_ms));
        self.after(pause, Event::ClientStep { client });
    }
}

/// True if a put was made without context. The context in its answer then covers only the put.
fn command_is_blind(puts: &BTreeMap<PutId, PutEntry>, id: PutId) -> bool {
    puts.get(&id).is_some_and(|entry| entry.seen.is_empty())
}

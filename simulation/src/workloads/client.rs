//! Simulated clients: they read, modify and write, sometimes write blindly, and delete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::checks::history::{GetEntry, PutEnd, PutEntry};
use crate::cluster::network::Answer;
use crate::cluster::router::Router;
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World};
use crate::config::Workload;
use crate::values::{put, text, text_of};
use crate::workloads::sizes::large;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::shed::KEPT_BYTES_MAX;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::Content;
use dynamo_core::versions::record::digest::Etag;

/// Interval at which a client checks whether its router, or the new cluster, is ready.
const READY_POLL: Duration = Duration::from_millis(50);

/// A client's knowledge of one key.
#[derive(Debug, Clone, Default)]
struct Session {
    context: Option<CausalContext>,
    /// Tag of the versions in the last response.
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
pub(crate) enum Task {
    Get,
    Put(PutCommand, Option<Condition>),
}

#[derive(Debug)]
struct Current {
    key: Key,
    task: Task,
    /// True if the write was acknowledged before.
    is_resent: bool,
    /// True if the write was sent to another router before.
    is_repeated: bool,
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) router: Router,
    left: usize,
    sessions: BTreeMap<Key, Session>,
    current: Option<Current>,
    /// An acknowledged write that will be sent again.
    to_resend: Option<(Key, Task)>,
}

impl Client {
    pub(crate) fn new(host: usize, requests: usize) -> Self {
        Self {
            router: Router::new(host),
            left: requests,
            sessions: BTreeMap::new(),
            current: None,
            to_resend: None,
        }
    }

    /// True if the client is sending `put` again, and a second application would do harm.
    pub(crate) fn repeats_harmfully(&self, put: PutId) -> bool {
        let resent = self.current.as_ref().filter(|current| current.is_resent);
        matches!(resent.map(|current| &current.task), Some(Task::Put(command, condition))
            if command.put_id == put && is_harmful_twice(command, condition.is_some()))
    }

    /// Turns to the router of `host`, if the client still waits for `put`. Returns what it sends there.
    pub(crate) fn repeat(&mut self, put: PutId, host: usize) -> Option<(Key, Task)> {
        let is_put = |task: &Task| matches!(task, Task::Put(command, _) if command.put_id == put);
        let current = self.current.as_mut().filter(|current| is_put(&current.task))?;
        current.is_repeated = true;
        self.router = Router::new(host);
        Some((current.key, current.task.clone()))
    }

    /// True if its present request says that it is a retry.
    pub(crate) fn is_repeating(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.is_repeated)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.left == 0 && self.current.is_none()
    }
}

impl World {
    pub(crate) fn client_step(&mut self, client: usize) {
        if self.clients[client].left == 0 {
            return;
        }
        let is_founding = self.clients[client].left == self.config.requests
            && (0..self.config.nodes)
                .any(|at| self.nodes[at].generation == 0 && self.is_starting(at));
        if is_founding || self.is_starting(self.clients[client].router.host) {
            return self.after(READY_POLL, Event::ClientStep { client });
        }
        self.clients[client].left -= 1;
        let resent = self.clients[client].to_resend.take_if(|_| self.rng.chance(1, 3));
        let is_resent = resent.is_some();
        let (key, task) = resent.unwrap_or_else(|| {
            let key = usize::try_from(self.rng.below(self.config.keys as u64)).unwrap_or(0);
            let key = match self.config.workload {
                Workload::AllWrites => self.usual_key(client, key),
                _ => self.key_in_use(key),
            };
            (key, self.next_task(client, key))
        });
        self.clients[client].current =
            Some(Current { key, task: task.clone(), is_resent, is_repeated: false });
        if let Task::Put(command, _) = &task {
            self.plan_hedge(client, command.put_id);
        }
        self.forward(client, key, task);
    }

    fn next_task(&mut self, client: usize, key: Key) -> Task {
        let session = self.clients[client].sessions.entry(key).or_default().clone();
        let choice = match self.config.workload {
            Workload::Mixed => self.rng.below(20),
            Workload::Deleting => [0, 0, 8, 10, 10, 18, 18][self.rng.below(7) as usize % 7],
            Workload::Editing | Workload::AllWrites | Workload::Racing => {
                return self.edit_task(client, key, session);
            }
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
        command.action = body.as_deref().map_or(Content::Tombstone, value).into();
        let expires = self.config.expiry && self.rng.chance(1, 4);
        if let (true, Action::Put(value)) = (expires, &mut command.action) {
            let host = self.clients[client].router.host;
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
        let (host, value) = (self.clients[client].router.host, session.value.as_deref());
        let (command, condition) = match self.config.workload {
            Workload::AllWrites => (self.any_write(host, session.context), None),
            Workload::Racing => self.racing_write(host, key, session.etag, session.context).unzip(),
            _ => (self.next_edit(host, key, value, session.context), None),
        };
        let Some(command) = command else { return Task::Get };
        let body = command.action.content().as_ref().and_then(text_of);
        let entry = PutEntry { body, ..PutEntry::begun(client, key, self.now) };
        self.history.puts.insert(command.put_id, entry);
        Task::Put(command, condition)
    }

    /// Ends the request of a client with what its router has passed on.
    pub(crate) fn client_receives(&mut self, client: usize, answer: Answer) {
        if self.config.is_healthy_race() && matches!(answer, Answer::Refused(Outcome::Unknown)) {
            self.violate(format!("healthy race: client {client} gets an unknown outcome"));
        }
        let Some(current) = &self.clients[client].current else { return };
        if let (Answer::Stored { is_hinted, .. }, Task::Put(command, _)) = (&answer, &current.task)
            && let Some(entry) = self.history.puts.get_mut(&command.put_id)
            && !current.is_resent
        {
            entry.is_hinted = *is_hinted;
        }
        match answer {
            Answer::Unable(Outcome::Unknown)
            | Answer::Refused(Outcome::Unknown)
            | Answer::Outranked(_) => {
                self.finish(client, PutEnd::Info);
            }
            Answer::Unable(Outcome::NotApplied)
            | Answer::Refused(Outcome::NotApplied)
            | Answer::NotOwner(_)
            | Answer::Unwritable
            | Answer::Declined
            | Answer::Unreachable => self.finish(client, PutEnd::Fail),
            Answer::Got { versions, context, etag, primaries, began } => {
                let key = current.key;
                let complete = !self.config.copies && primaries >= self.config.n;
                let get = GetEntry { client, key, began, versions, complete };
                self.note_read(get, context, etag);
                self.finish(client, PutEnd::Ok);
            }
            // These clients send only the contexts of reads.
            Answer::Stored { .. } if self.config.has_crdts() => self.finish(client, PutEnd::Ok),
            Answer::Stored { context, etag, omits_tombstone, .. } => {
                let key = current.key;
                if let (Task::Put(command, _), false) = (&current.task, current.is_resent) {
                    let id = command.put_id;
                    let session = self.clients[client].sessions.entry(key).or_default();
                    if command_is_blind(&self.history.puts, id) {
                        session.seen.clear();
                    }
                    session.seen.extend((!omits_tombstone).then_some(id));
                    session.context = Some(context);
                    session.etag = etag;
                    session.own = Some(id);
                }
                self.finish(client, PutEnd::Ok);
            }
        }
    }

    fn note_read(&mut self, get: GetEntry, context: Option<CausalContext>, etag: Option<Etag>) {
        // The removal of a deleted or expired record removes its clock too.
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
        self.note(|| format!("client {}: read of key {}: {:?}", get.client, get.key, get.versions));
        self.history.gets.push(get);
    }

    fn finish(&mut self, client: usize, end: PutEnd) {
        let now = self.now;
        let Some(current) = self.clients[client].current.take() else { return };
        // The first router has not responded.
        let end = if current.is_repeated && end == PutEnd::Fail { PutEnd::Info } else { end };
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
            if self.config.repeats_races() && end != PutEnd::Fail {
                self.clients[client].to_resend = Some((current.key, current.task));
            } else if self.config.is_sent_again(command.put_id) && end == PutEnd::Ok {
                self.clients[client].to_resend.get_or_insert((current.key, current.task));
                if self.rng.chance(1, 10) {
                    self.restart_before_repetition();
                }
            }
        }
        let pause = Duration::from_millis(1 + self.rng.below(self.config.pause_ms));
        self.after(pause, Event::ClientStep { client });
    }
}

/// True if a put was made without context. The context in its response then covers only the put.
fn command_is_blind(puts: &BTreeMap<PutId, PutEntry>, id: PutId) -> bool {
    puts.get(&id).is_some_and(|entry| entry.seen.is_empty())
}

/// [`dynamo_core::versions::messages::coordinate::PutMessage::is_harmful_twice`] of a command.
pub(crate) fn is_harmful_twice(command: &PutCommand, has_condition: bool) -> bool {
    let is_blind_delete = command.action == Action::Delete && command.context.is_none();
    command.reconciliation == Reconciliation::Lww || is_blind_delete || has_condition
}

//! Simulated clients that wait for changes of a key, each with its router. They ask one node at a
//! time, with the context of the last response. The node drives [`next_step`] as the real one does.
//!
//! No response repeats what the client has already seen. After all faults have healed, a change
//! reaches every client before its next poll.

use std::time::Duration;

use crate::cluster::founding::object;
use crate::cluster::network::{Answer, Body, ClientOp, Message};
use crate::cluster::node::{AfterCommit, ProcessState, Requester};
use crate::cluster::store::{Key, Ticket};
use crate::cluster::world::{Event, World, index_of};
use crate::cluster::writing::{Terms, write_of};
use crate::mutant::Mutant;
use crate::values::{context_of, put};
use dynamo_core::entropy::Entropy;
use dynamo_core::limits::TIMEOUT_MS_DEFAULT;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::Attempt;
use dynamo_core::versions::client_view::news::{KnownVersions, NextStep, next_step};
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::record::Record;

/// Time of one poll. Changes must arrive much sooner.
const POLL: Duration = Duration::from_secs(20);

/// Time after which a router notices that a node is gone.
const NOTICE: Duration = Duration::from_secs(2);

/// Time within which a change reaches all clients if nothing is lost. A flush and the longest
/// hedge delay with a node are shorter.
const ARRIVAL: Duration = Duration::from_secs(5);

/// Changes of each key at the end, one soon after the other.
const LAST_CHANGES: u64 = 8;

/// A client that watches a key.
#[derive(Debug)]
pub(crate) struct Watcher {
    /// Index of the node whose agent the router follows.
    host: usize,
    key: Key,
    seen: Option<CausalContext>,
    poll: Poll,
}

#[derive(Debug, Clone, Copy, Default)]
struct Poll {
    request: u64,
    /// The node that was asked, and its process life.
    node: (usize, u64),
    until: Mono,
}

/// A poll at the node that was asked.
#[derive(Debug)]
pub(crate) struct Watch {
    key: Key,
    seen: KnownVersions,
    until: Mono,
    is_reading: bool,
    /// True if the key has changed since the read began.
    is_woken: bool,
}

impl Watcher {
    pub(crate) fn new(host: usize, key: Key) -> Self {
        Self { host, key, seen: None, poll: Poll::default() }
    }
}

/// The clients.
impl World {
    /// Polls, at a node that is to have the key.
    pub(crate) fn watch_step(&mut self, watcher: usize) {
        let request = self.number();
        let Watcher { host, key, ref seen, .. } = self.watchers[watcher];
        let ask = ClientOp::Watch { key, seen: seen.clone() };
        let Some(view) = self.nodes[host].agent.view.clone() else {
            return self.after(NOTICE, Event::WatchStep { watcher });
        };
        let owners = view.replica_sets(object(key)).owners;
        let chosen = usize::try_from(self.rng.below(owners.len() as u64)).unwrap_or(0);
        let to = owners.get(chosen).map_or(host, |id| index_of(*id));
        let node = (to, self.nodes[to].generation);
        self.watchers[watcher].poll = Poll { request, node, until: self.now.plus(POLL) };
        self.send(
            self.watcher_endpoint(watcher),
            to,
            Body::ClientOp { request, ask: Box::new(ask), may_decline: false },
        );
        self.after(NOTICE, Event::WatchLook { watcher, request });
    }

    fn watcher_endpoint(&self, watcher: usize) -> usize {
        self.nodes.len() + self.clients.len() + self.listers.len() + watcher
    }

    /// Polls again if the time is over, or if the node is gone.
    pub(crate) fn watch_look(&mut self, watcher: usize, request: u64) {
        let poll = self.watchers[watcher].poll;
        if poll.request != request {
            return;
        }
        let node = &self.nodes[poll.node.0];
        let is_gone = node.life != ProcessState::Running || node.generation != poll.node.1;
        if is_gone {
            self.covered("watched node was gone");
        }
        if is_gone || self.now >= poll.until {
            self.watch_step(watcher);
        } else {
            self.after(NOTICE, Event::WatchLook { watcher, request });
        }
    }

    pub(crate) fn watcher_receives(&mut self, watcher: usize, message: Message) {
        let Body::Answer { request, answer } = message.body else { return };
        let Watcher { poll, key, ref seen, .. } = self.watchers[watcher];
        if poll.request != request {
            return;
        }
        let Answer::Got { context, .. } = answer else {
            return self.after(Duration::from_millis(100), Event::WatchStep { watcher });
        };
        let clock = |context: &Option<CausalContext>| {
            context.as_ref().map(|context| context.clock.clone()).unwrap_or_default()
        };
        if seen.is_some() && clock(seen).descends(&clock(&context)) {
            self.violate(format!("watching: a client was told what it had seen of key {key}"));
        }
        self.covered("change seen");
        self.watchers[watcher].seen = context;
        self.watch_step(watcher);
    }

    /// Changes all keys a few times, and checks that every client has the last state.
    pub(crate) fn check_watchers(&mut self) {
        if self.watchers.is_empty() {
            return;
        }
        // Responses that were lost before the heal are asked for again by then.
        self.pass(POLL + NOTICE);
        for _ in 0..LAST_CHANGES {
            for key in 0..self.config.keys {
                let owners = self.owners(key);
                let by = owners[usize::try_from(self.rng.below(owners.len() as u64)).unwrap_or(0)];
                let id = u128::from(self.number());
                let mut command = put(id, Some(context_of(&self.nodes[by].store.peek(key))));
                command.reconciliation = self.config.reconciliation;
                let asker = Requester { client: self.watcher_endpoint(0), request: 0 };
                let deadline = self.now.plus(Duration::from_millis(TIMEOUT_MS_DEFAULT));
                let terms = Terms {
                    key,
                    asker,
                    stand_in: false,
                    is_conditional: false,
                    deadline,
                    proposer: 0,
                };
                self.start_write(by, terms, write_of(command, None, Attempt::default()));
            }
            let pause = Duration::from_micros(self.rng.below(3_000));
            self.pass(pause);
        }
        self.pass(ARRIVAL);
        for watcher in 0..self.watchers.len() {
            let Watcher { key, ref seen, .. } = self.watchers[watcher];
            let seen = KnownVersions { context: seen.clone(), etags: Vec::new() };
            let owners = self.owners(key);
            // So many nodes have left that no read reaches its quorum: every poll is refused.
            if owners.len() < usize::from(self.config.r) {
                continue;
            }
            let owner = owners[0];
            let last = self.nodes[owner].store.peek(key);
            // A client may be ahead of one owner.
            let step = next_step(&seen, &last, self.wall(owner));
            if step == NextStep::Answer || (step == NextStep::AskAll && last.is_empty()) {
                self.violate(format!(
                    "watching: client {watcher} has not heard of the last change of key {key}"
                ));
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now.plus(time);
        while self.violation.is_none() && self.now < end && self.step() {}
    }
}

/// The nodes.
impl World {
    pub(crate) fn begin_watch(
        &mut self,
        at: usize,
        asker: Requester,
        key: Key,
        context: Option<CausalContext>,
    ) {
        let me = self.nodes[at].id;
        let sets = self.sets(at, key);
        if !sets.owners.contains(&me) && !sets.holders.contains(&me) {
            return self.answer(at, asker, Answer::NotOwner(self.nodes[at].agent.version()));
        }
        let seen = KnownVersions { context, etags: Vec::new() };
        let until = self.now.plus(POLL);
        let watch = Watch { key, seen, until, is_reading: false, is_woken: false };
        self.nodes[at].watches.insert(asker, watch);
        self.read_watched(at, asker);
    }

    fn read_watched(&mut self, at: usize, asker: Requester) {
        let Some(watch) = self.nodes[at].watches.get_mut(&asker) else { return };
        if self.now >= watch.until {
            self.nodes[at].watches.remove(&asker);
            return;
        }
        (watch.is_reading, watch.is_woken) = (true, false);
        let key = watch.key;
        let deadline = self.now.plus(Duration::from_millis(TIMEOUT_MS_DEFAULT));
        self.start_get(at, asker, key, deadline, None);
    }

    /// True if the read of a waiting client shows nothing new to it, so that it goes on waiting.
    pub(crate) fn waits_on(&mut self, at: usize, asker: Requester, record: &Record) -> bool {
        let (wall, tells_all) = (self.wall(at), self.config.is(Mutant::WatchTellsWhatWasSeen));
        let Some(watch) = self.nodes[at].watches.get_mut(&asker) else { return false };
        watch.is_reading = false;
        if next_step(&watch.seen, record, wall) == NextStep::Answer || tells_all {
            return false;
        }
        if watch.is_woken {
            self.covered("change during the read of a watch");
            self.read_watched(at, asker);
        }
        true
    }

    /// Wakes those who wait for a key, once its change is durable.
    pub(crate) fn wake_later(&mut self, at: usize, key: Key, ticket: Ticket, is_merge: bool) {
        let is_silent = is_merge && self.config.is(Mutant::MergeWakesNobody);
        if !self.nodes[at].watches.is_empty() && !is_silent {
            self.when_durable(at, ticket, AfterCommit::Wake(key));
        }
    }

    pub(crate) fn wake(&mut self, at: usize, key: Key) {
        let forgets = self.config.is(Mutant::WatchBeginsAfterRead);
        let mut woken = Vec::new();
        for (asker, watch) in self.nodes[at].watches.iter_mut().filter(|(_, w)| w.key == key) {
            if watch.is_reading {
                watch.is_woken = !forgets;
            } else {
                woken.push(*asker);
            }
        }
        for asker in woken {
            self.read_watched(at, asker);
        }
    }
}

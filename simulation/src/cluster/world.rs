//! The event loop: one queue, one clock, one source of randomness.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::SimReport;
use crate::checks::audit::Audit;
use crate::checks::history::History;
use crate::checks::known::Findings;
use crate::cluster::agent::Agent;
use crate::cluster::clocks::HostClock;
pub(crate) use crate::cluster::event::Event;
use crate::cluster::founding::{Founding, first_store};
use crate::cluster::network::{Body, Endpoint, Message, Network};
use crate::cluster::node::{Node, ProcessState};
use crate::cluster::settling::LoggedWrite;
use crate::cluster::stalls::DiskJob;
use crate::cluster::store::Key;
use crate::config::SimConfig;
use crate::values::node as node_id;
use crate::workloads::cart::Cart;
use crate::workloads::client::Client;
use crate::workloads::editing::Version;
use crate::workloads::following::Consumer;
use crate::workloads::listing::Lister;
use crate::workloads::watching::Watcher;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::{NodeId, PartitionId, PutId, StoreId};
use dynamo_core::repair::merkle::exchange::ExchangeEvent;
use dynamo_core::requests::write::WriteEvent;
use dynamo_core::ring::ReplicaSets;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::dot::Dot;

/// Virtual time after which a run with stuck clients counts as broken.
const ACTIVE_MAX: Duration = Duration::from_secs(600);

const TICK: Duration = Duration::from_millis(100);

/// The same after the last fault, when nothing is urgent.
const TICK_HEALED: Duration = Duration::from_millis(400);

/// Time at which the wall clocks of all nodes start, a day before the slowest.
pub(crate) const WALL_START_MS: u64 = 1_790_000_000_000;

pub(crate) struct World {
    pub(crate) config: SimConfig,
    pub(crate) now: Mono,
    pub(crate) rng: SplitMix,
    queue: BTreeMap<(Mono, u64), Event>,
    counter: u64,
    trace: u64,
    events: u64,
    pub(crate) network: Network,
    pub(crate) nodes: Vec<Node>,
    pub(crate) clients: Vec<Client>,
    pub(crate) listers: Vec<Lister>,
    pub(crate) watchers: Vec<Watcher>,
    pub(crate) consumers: Vec<Consumer>,
    /// The founding event, and the partitions that each founder held.
    pub(crate) truth: Founding,
    /// Membership changes that were committed.
    pub(crate) commits: usize,
    /// Nodes that were removed by force.
    pub(crate) given_up: BTreeSet<usize>,
    /// Nodes whose volume is not attached to their host, so that they cannot start.
    pub(crate) detached: BTreeSet<usize>,
    pub(crate) audit: Audit,
    pub(crate) history: History,
    /// The versions of a run with changes and touches.
    pub(crate) versions: Vec<Version>,
    /// Every write, for the check of the settled time.
    pub(crate) logged: Vec<LoggedWrite>,
    pub(crate) cart: Cart,
    pub(crate) coverage: BTreeMap<&'static str, u64>,
    pub(crate) violation: Option<String>,
    pub(crate) findings: Findings,
    log: Vec<String>,
    /// True after the last fault and the last request.
    pub(crate) healed: bool,
    /// Time when all agents were first seen to agree after that.
    pub(crate) agreed_at: Option<Mono>,
    /// Time from then until everything was equal and in its place.
    pub(crate) settled_in: Duration,
    /// Records that exchanges have moved from one node to another.
    pub(crate) moved: u64,
    /// The puts in the records that were reaped.
    pub(crate) reaped: BTreeMap<Key, BTreeSet<PutId>>,
    /// Versions that retries made after their write was acknowledged.
    pub(crate) duplicates: BTreeSet<(Key, Dot)>,
    /// Stores that were found equal to a holder of a partition.
    pub(crate) agreed: BTreeSet<(StoreId, PartitionId)>,
}

impl World {
    pub(crate) fn new(config: SimConfig) -> Self {
        let mut rng = SplitMix::new(config.seed);
        let truth = Founding::new(&config);
        let count = config.nodes + config.candidates;
        let nodes = (0..count).map(|index| {
            let agent = Agent::new(truth.membership(index, &config));
            Node::new(
                id_of(index),
                first_store(index),
                agent,
                HostClock::new(index, &config, &mut rng),
            )
        });
        let nodes = nodes.collect();
        let client = |index: usize| Client::new(index % config.nodes, config.requests);
        let watcher = |index: usize| Watcher::new(index % config.nodes, index % config.keys);
        let history = History { reaps: config.reap.is_some(), ..History::default() };
        Self {
            clients: (0..config.clients).map(client).collect(),
            listers: (0..config.listers).map(|index| Lister::new(index % config.nodes)).collect(),
            watchers: (0..config.watchers).map(watcher).collect(),
            consumers: (0..config.consumers).map(|index| Consumer::new(index, &config)).collect(),
            audit: if config.has_crdts() {
                Audit::of_edits()
            } else {
                Audit::new(config.reconciliation)
            },
            config,
            now: Mono(0),
            rng,
            queue: BTreeMap::new(),
            counter: 0,
            trace: 0,
            events: 0,
            network: Network::default(),
            nodes,
            truth,
            commits: 0,
            given_up: BTreeSet::new(),
            detached: BTreeSet::new(),
            history,
            versions: Vec::new(),
            logged: Vec::new(),
            cart: Cart::default(),
            coverage: BTreeMap::new(),
            violation: None,
            findings: Findings::new(),
            log: Vec::new(),
            healed: false,
            agreed_at: None,
            settled_in: Duration::ZERO,
            moved: 0,
            reaped: BTreeMap::new(),
            duplicates: BTreeSet::new(),
            agreed: BTreeSet::new(),
        }
    }

    pub(crate) fn run(mut self) -> SimReport {
        self.start_all();
        let end = self.now.plus(ACTIVE_MAX);
        while self.violation.is_none() && !self.clients.iter().all(Client::is_done) {
            if self.now > end || !self.step() {
                self.violate("clients are stuck".to_owned());
            }
        }
        self.conclude();
        if self.violation.is_none() {
            self.await_settled_time();
        }
        SimReport {
            violation: self.violation,
            findings: self.findings,
            coverage: self.coverage,
            trace: self.trace,
            events: self.events,
            settled_in: self.settled_in,
            history: self.history,
            log: self.log,
        }
    }

    pub(crate) fn start_all(&mut self) {
        for node in 0..self.nodes.len() {
            if self.config.late == Some(node) {
                self.covered("late founder");
                self.nodes[node].stop();
                self.start_later(node);
            } else {
                self.adopt(node);
                self.start_ticking(node);
                self.start_gossip(node);
            }
        }
        for client in 0..self.clients.len() {
            self.after(Duration::ZERO, Event::ClientStep { client });
        }
        for lister in 0..self.listers.len() {
            self.after(Duration::ZERO, Event::ListStep { lister });
        }
        for watcher in 0..self.watchers.len() {
            self.after(Duration::ZERO, Event::WatchStep { watcher });
        }
        (0..self.consumers.len()).for_each(|consumer| self.poll_later(consumer));
        self.plan_strike();
        self.plan_changes();
        self.plan_lost_volumes();
    }

    /// Processes the next event. Returns false if there is none.
    pub(crate) fn step(&mut self) -> bool {
        let Some(((at, _), event)) = self.queue.pop_first() else { return false };
        self.now = at;
        self.events += 1;
        self.trace = event.mixed_into(self.trace, at);
        self.dispatch(event);
        true
    }

    fn dispatch(&mut self, event: Event) {
        let of_process = event.process();
        let delivered = match &event {
            Event::Deliver { to, .. } if *to < self.nodes.len() => Some(*to),
            _ => None,
        };
        if let Some(node) = of_process.map(|(node, _)| node).or(delivered)
            && self.nodes[node].life == ProcessState::Frozen
        {
            self.nodes[node].inbox.push(event);
            return;
        }
        // Events for an earlier life of a process are ignored.
        if of_process.is_some_and(|(node, generation)| !self.lives(node, generation)) {
            return;
        }
        match event {
            Event::Deliver { to, message } if to >= self.nodes.len() => {
                if let Some(consumer) = self.consumer_at(to) {
                    return self.consumer_receives(consumer, message);
                }
                let client = to - self.nodes.len();
                let lister = client.checked_sub(self.clients.len());
                match (lister, lister.and_then(|lister| lister.checked_sub(self.listers.len()))) {
                    (None, _) => self.router_receives(client, message),
                    (Some(lister), None) => self.lister_receives(lister, message),
                    (_, Some(watcher)) => self.watcher_receives(watcher, message),
                }
            }
            Event::Deliver { to, message } => self.node_receives(to, message),
            Event::Flushed { node, ticket, .. } => self.submit(node, DiskJob::Flush(ticket)),
            Event::StallEnd { node, .. } => self.end_stall(node),
            Event::Withdrawal { node, write, .. } => self.withdraw(node, write),
            Event::WritePause { node, write, .. } => {
                self.write_event(node, write, WriteEvent::Pause)
            }
            Event::CallTimeout { node, call, .. } => self.call_timed_out(node, call),
            Event::CallBroken { node, call, request, .. } => self.resend_call(node, call, *request),
            Event::GetTimer { node, op, at, .. } => self.get_timer(node, op, at),
            Event::PutTimer { node, op, at, .. } => self.put_timer(node, op, at),
            Event::ExchangeTimer { node, exchange, .. } => {
                self.exchange_event(node, exchange, ExchangeEvent::Timer);
            }
            Event::Tick { node, generation } => {
                self.tick(node);
                let pause = if self.healed { TICK_HEALED } else { TICK };
                self.after(pause, Event::Tick { node, generation });
            }
            Event::GossipTick { node, .. } => self.gossip_tick(node),
            Event::GossipTimeout { node, round, number, .. } => {
                self.gossip_timed_out(node, round, number);
            }
            Event::ClientStep { client } => self.client_step(client),
            Event::ClientHedge { client, put } => self.hedge(client, put),
            Event::RaceTimer { client, at } => self.race_timer(client, at),
            Event::AttemptLost { client, request } => self.attempt_lost(client, request),
            Event::ListStep { lister } => self.list_step(lister),
            Event::ListTimeout { lister, page } => self.list_timeout(lister, page),
            Event::WatchStep { watcher } => self.watch_step(watcher),
            Event::WatchLook { watcher, request } => self.watch_look(watcher, request),
            Event::PollStep { consumer, call } => self.poll_step(consumer, call),
            Event::Fault(fault) => self.fault(fault),
        }
    }

    fn lives(&self, node: usize, generation: u64) -> bool {
        let state = &self.nodes[node];
        state.life == ProcessState::Running && state.generation == generation
    }

    pub(crate) fn start_ticking(&mut self, node: usize) {
        let generation = self.nodes[node].generation;
        let first = Duration::from_micros(self.rng.below(100_000));
        self.after(first, Event::Tick { node, generation });
    }

    pub(crate) fn after(&mut self, pause: Duration, event: Event) {
        self.at(self.now.plus(pause), event);
    }

    pub(crate) fn at(&mut self, at: Mono, event: Event) {
        let number = self.number();
        self.queue.insert((at.max(self.now), number), event);
    }

    /// A number that was not given out before in this run.
    pub(crate) fn number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub(crate) fn send(&mut self, from: Endpoint, to: Endpoint, body: Body) {
        // Clients and agents use connections, which double nothing. Clients double requests by
        // retrying.
        let once = matches!(
            body,
            Body::ClientOp { .. } | Body::Gossip { .. } | Body::GossipResponse { .. }
        );
        let most = if once { 1 } else { usize::MAX };
        let delays = self.network.delays(from, to, &self.config, &mut self.rng);
        for delay in delays.into_iter().take(most) {
            let message = Message { from, body: body.clone() };
            self.after(delay, Event::Deliver { to, message });
        }
    }

    /// The replica sets of a key, as the node `at` knows them. The node must have a ring.
    pub(crate) fn sets(&self, at: usize, key: Key) -> &ReplicaSets {
        &self.nodes[at].agent.sets[key]
    }

    pub(crate) fn covered(&mut self, what: &'static str) {
        *self.coverage.entry(what).or_insert(0) += 1;
    }

    /// Notes the first violation.
    pub(crate) fn violate(&mut self, what: String) {
        let at = Duration::from_micros(self.now.0);
        self.note(|| format!("VIOLATION {what}"));
        self.violation.get_or_insert(format!("{what} (at {at:?})"));
    }

    pub(crate) fn demand(&mut self, outcome: Result<(), String>) {
        if let Err(what) = outcome {
            self.violate(what);
        }
    }

    /// Logs an event if the run keeps a log.
    pub(crate) fn note(&mut self, what: impl FnOnce() -> String) {
        if self.config.log {
            self.log.push(format!("{:>12} {}", self.now.0, what()));
        }
    }
}

/// The id of the `index`-th node.
pub(crate) fn id_of(index: usize) -> NodeId {
    node_id(index as u128)
}

/// The index of a node's id.
pub(crate) fn index_of(id: NodeId) -> usize {
    let offset = id.0.wrapping_sub(node_id(0).0);
    usize::try_from(offset).expect("ids of simulated nodes are small numbers from the first on")
}

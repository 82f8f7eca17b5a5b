//! One simulated node: the state that a storage node owns, and its requests in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::agent::Agent;
use crate::clocks::HostClock;
use crate::network::{Answer, Endpoint};
use crate::store::{Key, Store, Ticket};
use crate::watching::Watch;
use crate::work::{Job, WorkResponse};
use crate::worker::Worker;
use crate::world::Event;
use crate::writing::WriteRun;
use dynamo_core::id::{Incarnation, NodeId, PartitionId, StoreId};
use dynamo_core::repair::handoff::HintSchedule;
use dynamo_core::repair::transfer::{Inventory, Progress};
use dynamo_core::requests::failure_detector::FailureDetector;
use dynamo_core::requests::quorum::{GetOp, PutOp};
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::lost_writes::LostWrites;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::idempotency::cache::{DedupCache, JournalEntry};
use dynamo_core::versions::record::digest::RecordDigest;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProcessState {
    Running,
    Frozen,
    Down,
}

/// Purpose of a call to a peer.
#[derive(Debug, Clone, Copy)]
pub(super) enum Purpose {
    Get(u64),
    Put(u64),
    Repair,
    /// A hint for `owed`, on its way to that node or to an owner in its place.
    Hint {
        owed: NodeId,
        key: Key,
    },
    Probe,
    /// Says that the node has started. The outcome tells nothing about the peer.
    Announcement,
    /// A step of the background worker.
    Work(Job),
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) to: Endpoint,
    pub(super) sent: Mono,
    pub(super) purpose: Purpose,
}

/// The client that waits for the response of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Requester {
    pub(super) client: Endpoint,
    pub(super) request: u64,
}

#[derive(Debug)]
pub(super) struct GetRun {
    pub(super) op: GetOp,
    pub(super) key: Key,
    pub(super) asker: Requester,
    pub(super) timer: Option<Mono>,
    pub(super) began: Mono,
    /// True if every node that has to have a record of the key had one when the get began.
    pub(super) is_everywhere: bool,
    /// See `World::living`.
    pub(super) living: Vec<Dot>,
    /// The number of the write that this read is for, and its requirements.
    pub(super) write: Option<(u64, ReadNeeds)>,
}

#[derive(Debug)]
pub(super) struct PutRun {
    pub(super) op: PutOp,
    pub(super) key: Key,
    pub(super) command: PutCommand,
    /// The number of its write.
    pub(super) write: u64,
    pub(super) timer: Option<Mono>,
    pub(super) minted: Option<Arc<Minted>>,
}

/// Action that follows when a write is durable.
#[derive(Debug)]
pub(super) enum AfterCommit {
    LocalDone(u64),
    /// Those who wait for a change of the key read it again.
    Wake(Key),
    Acknowledge {
        to: Endpoint,
        call: u64,
        later: Option<Hlc>,
    },
    Answer {
        asker: Requester,
        answer: Answer,
    },
    /// A step of another node's worker is done.
    Reply {
        to: Endpoint,
        call: u64,
        answer: WorkResponse,
    },
    /// A step of the own worker is done.
    Worked {
        job: Job,
        answer: WorkResponse,
    },
}

/// One hint on its way.
#[derive(Debug)]
pub(super) struct HintDelivery {
    pub(super) sent: RecordDigest,
    /// The receivers that must have the record when the hint is dropped.
    pub(super) to: Vec<NodeId>,
    /// Number of receivers that have not responded yet.
    pub(super) open: usize,
    pub(super) failed: bool,
}

/// Hints of one target on their way.
pub(super) type Delivery = BTreeMap<Key, HintDelivery>;

#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) agent: Agent,
    pub(super) life: ProcessState,
    /// Number of the process life. Events for an earlier life are ignored.
    pub(super) generation: u64,
    /// Events that reached a frozen process.
    pub(super) inbox: Vec<Event>,
    pub(super) actor: Actor,
    /// The epoch and the mark of a clean stop, as on disk.
    pub(super) epoch: u64,
    pub(super) clean: bool,
    pub(super) incarnation: Incarnation,
    pub(super) store_id: StoreId,
    /// The state of every partition, as on disk; `None` before the node knows a ring.
    pub(super) inventory: Option<Inventory>,
    /// Copying progress of each partition, as on disk.
    pub(super) progress: BTreeMap<PartitionId, Progress>,
    pub(super) worker: Worker,
    pub(super) store: Store,
    pub(super) flush_at: Mono,
    pub(super) durable: Ticket,
    pub(super) waiting: Vec<(Ticket, AfterCommit)>,
    pub(super) view: FailureDetector,
    pub(super) schedule: HintSchedule,
    pub(super) deliveries: BTreeMap<NodeId, Delivery>,
    pub(super) calls: BTreeMap<u64, Call>,
    pub(super) gets: BTreeMap<u64, GetRun>,
    pub(super) puts: BTreeMap<u64, PutRun>,
    pub(super) writes: BTreeMap<u64, WriteRun>,
    /// Clients that wait for a change.
    pub(super) watches: BTreeMap<Requester, Watch>,
    pub(super) memory: DedupCache,
    /// Its journal on the disk, with the time of each entry.
    pub(super) journal: Vec<(Mono, JournalEntry)>,
    pub(super) lost_writes: LostWrites,
    /// Acknowledged hints: target, key and digest.
    pub(super) taken: BTreeSet<(NodeId, Key, RecordDigest)>,
    pub(super) clock: HostClock,
}

impl Node {
    /// The budget for early fallbacks, as requests ask for it.
    pub(super) fn may_bypass(&mut self, now: Mono) -> impl FnMut(NodeId) -> bool {
        move |late| self.view.may_bypass(late, now)
    }

    pub(super) fn new(id: NodeId, store_id: StoreId, agent: Agent, clock: HostClock) -> Self {
        let mut memory = DedupCache::default();
        memory.take_journal();
        Self {
            id,
            agent,
            life: ProcessState::Running,
            generation: 0,
            inbox: Vec::new(),
            actor: Actor::restarted(id, 0),
            epoch: 1,
            clean: false,
            incarnation: Incarnation(1),
            store_id,
            inventory: None,
            progress: BTreeMap::new(),
            worker: Worker::new(id, [], 0),
            store: Store::default(),
            flush_at: Mono(0),
            durable: 0,
            waiting: Vec::new(),
            view: FailureDetector::new(),
            schedule: HintSchedule::new(),
            deliveries: BTreeMap::new(),
            calls: BTreeMap::new(),
            gets: BTreeMap::new(),
            puts: BTreeMap::new(),
            writes: BTreeMap::new(),
            watches: BTreeMap::new(),
            memory,
            journal: Vec::new(),
            lost_writes: LostWrites::default(),
            taken: BTreeSet::new(),
            clock,
        }
    }

    /// Ends the processes. Everything except the disks is lost.
    pub(super) fn stop(&mut self) {
        self.life = ProcessState::Down;
        self.generation += 1;
        self.inbox.clear();
        self.durable = self.store.last_ticket();
        self.waiting.clear();
        self.view = FailureDetector::new();
        self.schedule = HintSchedule::new();
        self.deliveries.clear();
        self.calls.clear();
        self.gets.clear();
        self.puts.clear();
        self.writes.clear();
        self.watches.clear();
        self.lost_writes = LostWrites::default();
        self.agent.stop();
        self.restart_worker();
    }

    /// Ends the worker and starts another one from the data on disk.
    pub(super) fn restart_worker(&mut self) {
        self.worker = Worker::new(self.id, self.progress.clone(), self.worker.life + 1);
    }

    /// Starts a new process on the same store.
    pub(super) fn start(&mut self, now: Mono, keeps_epoch: bool) {
        self.life = ProcessState::Running;
        self.clock.restart(now);
        self.actor = if self.clean || keeps_epoch {
            Actor::resumed(self.id, self.epoch)
        } else {
            Actor::restarted(self.id, self.epoch)
        };
        self.epoch = self.actor.id().epoch;
        self.clean = false;
        self.incarnation = Incarnation(self.incarnation.0 + 1);
        let form = self.inventory.take().map(|inventory| inventory.encode());
        self.inventory = form
            .map(|form| Inventory::decode(&form).expect("what this build has written it can read"));
        let owed: Vec<NodeId> = self.store.hints().map(|(target, _)| target).collect();
        for target in owed {
            self.schedule.noted(target, now);
        }
    }

    /// Gives the storage process, which must be down, a new and empty disk. The agent has a disk of
    /// its own, which stays, and with it the id of the node. The epoch is lost with the disk. So
    /// the store begins beyond any epoch that an earlier store can have used.
    pub(super) fn wipe(&mut self, store_id: StoreId, epoch: u64) {
        self.journal.clear();
        self.memory.clear();
        self.store.wipe();
        self.store_id = store_id;
        self.incarnation = Incarnation(0);
        self.inventory = None;
        self.clean = false;
        self.epoch = epoch;
    }
}

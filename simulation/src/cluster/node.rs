//! One simulated node: the state that a storage node owns, and its requests in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::checks::fresh::Layout;
use crate::cluster::agent::Agent;
use crate::cluster::claims::NodeClaims;
use crate::cluster::clocks::HostClock;
use crate::cluster::damage::RunningInquiry;
use crate::cluster::hint_expiry::HintExpiry;
use crate::cluster::network::{Answer, Endpoint};
use crate::cluster::repeats::SavedChange;
use crate::cluster::settling::NodeBoard;
use crate::cluster::stalls::Stall;
use crate::cluster::stand_ins::NodeStandIns;
use crate::cluster::starting::Status;
use crate::cluster::store::{Key, Store, Ticket};
use crate::cluster::work::{Job, WorkResponse};
use crate::cluster::worker::Worker;
use crate::cluster::world::Event;
use crate::cluster::writing::{Terms, WriteRun};
use crate::workloads::watching::Watch;
use dynamo_core::id::{Incarnation, NodeId, PartitionId, StoreId};
use dynamo_core::repair::handoff::HintSchedule;
use dynamo_core::repair::transfer::{Inventory, Progress};
use dynamo_core::requests::expiry_guard::ExpiryGuard;
use dynamo_core::requests::failure_detector::FailureDetector;
use dynamo_core::requests::feed::message::FeedPage;
use dynamo_core::requests::quorum::{GetOp, PutOp};
use dynamo_core::requests::write::ReadNeeds;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::idempotency::cache::DedupCache;
use dynamo_core::versions::record::digest::RecordDigest;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProcessState {
    Running,
    Frozen,
    Down,
}

/// Purpose of a call to a peer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose {
    Get(u64),
    Put(u64),
    Repair,
    /// A hint for `owed`, on its way to that node or to an owner in its place.
    Hint {
        owed: NodeId,
        key: Key,
    },
    /// An expired hint for `owed`, on its way to an heir.
    Heir {
        owed: NodeId,
        key: Key,
    },
    /// A read of a lost key.
    Inquiry(Key),
    Probe,
    /// Says that the node has started. The outcome tells nothing about the peer.
    Announcement,
    /// A step of the background worker.
    Work(Job),
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) to: Endpoint,
    pub(crate) sent: Mono,
    pub(crate) purpose: Purpose,
}

/// The client that waits for the response of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requester {
    pub(crate) client: Endpoint,
    pub(crate) request: u64,
}

#[derive(Debug)]
pub(crate) struct GetRun {
    pub(crate) op: GetOp,
    pub(crate) key: Key,
    pub(crate) asker: Requester,
    pub(crate) timer: Option<Mono>,
    pub(crate) began: Mono,
    /// True if every node that has to have a record of the key had one when the get began.
    pub(crate) is_everywhere: bool,
    pub(crate) guard: ExpiryGuard,
    /// See `World::living`.
    pub(crate) living: Vec<Dot>,
    /// The layout with which it began, unless the key was moving.
    pub(crate) layout_at_rest: Option<Layout>,
    /// The number of the write that this read is for, and its requirements.
    pub(crate) write: Option<(u64, ReadNeeds)>,
}

#[derive(Debug)]
pub(crate) struct PutRun {
    pub(crate) op: PutOp,
    pub(crate) key: Key,
    pub(crate) command: PutCommand,
    pub(crate) terms: Terms,
    /// The number of its write.
    pub(crate) write: u64,
    pub(crate) timer: Option<Mono>,
    pub(crate) minted: Option<Arc<Minted>>,
}

/// Action that follows when a write is durable.
#[derive(Debug)]
pub(crate) enum AfterCommit {
    LocalDone(u64),
    /// Those who wait for a change of the key read it again.
    Wake(Key),
    Acknowledge {
        to: Endpoint,
        call: u64,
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
    FeedPage {
        to: Endpoint,
        call: u64,
        page: Box<FeedPage>,
    },
    /// A step of the own worker is done.
    Worked {
        job: Job,
        answer: WorkResponse,
    },
}

/// One hint on its way.
#[derive(Debug)]
pub(crate) struct HintDelivery {
    pub(crate) sent: RecordDigest,
    /// The receivers that must have the record when the hint is dropped.
    pub(crate) to: Vec<NodeId>,
    /// Number of receivers that have not responded yet.
    pub(crate) open: usize,
    /// The receivers for which the hint still waits, after their refusal or silence.
    pub(crate) missing: Vec<NodeId>,
}

/// Hints of one target on their way.
pub(crate) type Delivery = BTreeMap<Key, HintDelivery>;

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) agent: Agent,
    pub(crate) life: ProcessState,
    /// Number of the process life. Events for an earlier life are ignored.
    pub(crate) generation: u64,
    /// Events that reached a frozen process.
    pub(crate) inbox: Vec<Event>,
    pub(crate) actor: Actor,
    /// The epoch and the mark of a clean stop, as on disk.
    pub(crate) epoch: u64,
    pub(crate) clean: bool,
    pub(crate) incarnation: Incarnation,
    pub(crate) store_id: StoreId,
    /// The state of every partition, as on disk; `None` before the node knows a ring.
    pub(crate) inventory: Option<Inventory>,
    /// Copying progress of each partition, as on disk.
    pub(crate) progress: BTreeMap<PartitionId, Progress>,
    pub(crate) worker: Worker,
    pub(crate) store: Store,
    pub(crate) flush_at: Mono,
    pub(crate) stall: Option<Stall>,
    /// Until then, its disk takes no values from other nodes.
    pub(crate) full_until: Mono,
    /// Until then, its agent hears no gossip.
    pub(crate) stalled_until: Mono,
    /// Its worker releases no partition before this time.
    pub(crate) releases_from: Mono,
    pub(crate) durable: Ticket,
    pub(crate) waiting: Vec<(Ticket, AfterCommit)>,
    pub(crate) view: FailureDetector,
    pub(crate) schedule: HintSchedule,
    pub(crate) deliveries: BTreeMap<NodeId, Delivery>,
    pub(crate) hint_expiry: HintExpiry,
    pub(crate) board: NodeBoard,
    pub(crate) inquiries: BTreeMap<Key, RunningInquiry>,
    pub(crate) calls: BTreeMap<u64, Call>,
    pub(crate) gets: BTreeMap<u64, GetRun>,
    pub(crate) puts: BTreeMap<u64, PutRun>,
    pub(crate) writes: BTreeMap<u64, WriteRun>,
    pub(crate) stand_ins: NodeStandIns,
    pub(crate) claims: NodeClaims,
    /// Clients that wait for a change.
    pub(crate) watches: BTreeMap<Requester, Watch>,
    pub(crate) memory: DedupCache,
    pub(crate) saved_ids: Vec<SavedChange>,
    /// Acknowledged hints: target, key and digest.
    pub(crate) taken: BTreeSet<(NodeId, Key, RecordDigest)>,
    pub(crate) clock: HostClock,
    pub(crate) status: Status,
}

impl Node {
    /// The budget for early fallbacks, as requests ask for it.
    pub(crate) fn may_bypass(&mut self, now: Mono) -> impl FnMut(NodeId) -> bool {
        move |late| self.view.may_bypass(late, now)
    }

    pub(crate) fn new(id: NodeId, store_id: StoreId, agent: Agent, clock: HostClock) -> Self {
        let mut memory = DedupCache::default();
        memory.list_changes();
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
            stall: None,
            full_until: Mono(0),
            stalled_until: Mono(0),
            releases_from: Mono(0),
            durable: 0,
            waiting: Vec::new(),
            view: FailureDetector::new(),
            schedule: HintSchedule::new(),
            deliveries: BTreeMap::new(),
            hint_expiry: HintExpiry::default(),
            board: NodeBoard::default(),
            inquiries: BTreeMap::new(),
            calls: BTreeMap::new(),
            gets: BTreeMap::new(),
            puts: BTreeMap::new(),
            writes: BTreeMap::new(),
            stand_ins: NodeStandIns::default(),
            claims: NodeClaims::default(),
            watches: BTreeMap::new(),
            memory,
            saved_ids: Vec::new(),
            taken: BTreeSet::new(),
            clock,
            status: Status::new(Mono(0)),
        }
    }

    /// Ends the processes. Everything except the disks is lost.
    pub(crate) fn stop(&mut self) {
        self.life = ProcessState::Down;
        self.generation += 1;
        self.inbox.clear();
        self.durable = self.store.last_ticket();
        self.waiting.clear();
        self.stall = None;
        self.view = FailureDetector::new();
        self.schedule = HintSchedule::new();
        self.deliveries.clear();
        self.hint_expiry.offers.clear();
        self.board = NodeBoard::default();
        self.inquiries.clear();
        self.calls.clear();
        self.gets.clear();
        self.puts.clear();
        self.writes.clear();
        self.stand_ins = NodeStandIns::default();
        self.claims = NodeClaims::default();
        self.watches.clear();
        self.agent.stop();
        self.restart_worker();
    }

    /// Ends the worker and starts another one from the data on disk.
    pub(crate) fn restart_worker(&mut self) {
        self.worker = Worker::new(self.id, self.progress.clone(), self.worker.life + 1);
    }

    /// Starts a new process on the same store.
    pub(crate) fn start(&mut self, now: Mono, keeps_epoch: bool) {
        self.life = ProcessState::Running;
        self.clock.restart(now);
        self.status = Status::new(now);
        self.actor = if keeps_epoch {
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
    pub(crate) fn wipe(&mut self, store_id: StoreId, epoch: u64) {
        self.saved_ids.clear();
        self.memory.clear();
        self.store.wipe();
        self.store_id = store_id;
        self.incarnation = Incarnation(0);
        self.inventory = None;
        self.clean = false;
        self.epoch = epoch;
    }
}

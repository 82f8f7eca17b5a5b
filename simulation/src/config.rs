//! The settings of a run, which follow from its seed. Each kind of fault is on in some runs and off
//! in others. So runs meet combinations that a fixed mixture would never show.

use std::time::Duration;

use crate::mutant::Mutant;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::params::{Durability, Reconciliation};

/// The grace period of reaping runs.
const REAP_GRACE: Duration = Duration::from_secs(7);

/// Ways in which clients use contexts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    /// Reads, updates, deletes, and a blind write now and then.
    Mixed,
    /// Updates, each with the context of the client's last response. They leave as many siblings as
    /// there are clients.
    Interleaved,
    /// Blind writes. Each leaves a sibling, up to the cap.
    Blind,
    /// Reads, updates, and as many deletes.
    Deleting,
    /// Reads, updates, deletes without a context, and acknowledged writes that are sent again.
    Retrying,
    /// Blind writes of large values. Now and then a client reads and merges them.
    Large,
    /// Changes of counters and sets, sessions, touches and deletes.
    Editing,
    /// Puts, deletes, changes and touches of the same keys, where the last write wins.
    AllWrites,
    /// Puts, deletes and changes, each with the condition that the key is as the client has read it.
    Racing,
}

/// The ways in which clocks are wrong in a run with skew.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockErrors {
    /// Any clock is off by up to a day.
    Any,
    /// Clocks differ so little that cluster time does not correct them.
    WithinTolerance,
    /// Only the clock of the first host is wrong, by up to a day.
    AtFirstHost,
}

/// Background work that stands still for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paused {
    Hints,
    Comparisons,
}

/// The settings of one run.
#[derive(Debug, Clone)]
pub struct SimConfig {
    /// Everything random in the run follows from the seed.
    pub seed: u64,
    /// The bug to simulate, if any.
    pub mutant: Option<Mutant>,
    /// Founders of the cluster.
    pub nodes: usize,
    /// Further nodes, which look for the cluster and may join it.
    pub candidates: usize,
    /// Membership changes that are committed during the run.
    pub changes: usize,
    /// Most changes set a weight to 0, undo that, or let a member leave.
    pub drains: bool,
    /// Founders that lose their volume. As many candidates are the same hosts with an empty one.
    pub lost_volumes: usize,
    /// Time between two gossip rounds of a node.
    pub gossip: Duration,
    /// A founder whose processes start late.
    pub late: Option<usize>,
    /// Replicas of each key.
    pub n: u8,
    /// Buckets have different N, and half of the changes are changes of N. `n`, `r` and `w` are not
    /// used then.
    pub copies: bool,
    /// Replies that gets wait for.
    pub r: u8,
    /// Acknowledgements that puts wait for; 0 stands for `w=any`.
    pub w: u8,
    /// Requests insist on R and W primaries: no sloppy quorum.
    pub strict: bool,
    /// Rule by which concurrent versions are reconciled.
    pub reconciliation: Reconciliation,
    /// Durability that a write must have before it is acknowledged.
    pub durability: Durability,
    /// Objects that are written.
    pub keys: usize,
    /// Clients, each with one request at a time.
    pub clients: usize,
    /// Requests of each client.
    pub requests: usize,
    /// Further clients, which list all keys again and again.
    pub listers: usize,
    /// Further clients, which wait for changes of a key.
    pub watchers: usize,
    /// Further clients, which follow change feeds.
    pub consumers: usize,
    /// Stores find damaged rows in their feed indexes.
    pub damaged_feeds: bool,
    /// Way in which clients use contexts.
    pub workload: Workload,
    /// Messages lost, of 1,000.
    pub loss: u64,
    /// Messages delivered twice, of 1,000.
    pub doubled: u64,
    /// Requests whose connection breaks early, of 1,000. The sender then resends the request.
    pub breaks: u64,
    /// Longest delay of a message in microseconds.
    pub delay_us: u64,
    /// Longest time of a flush in microseconds.
    pub flush_us: u64,
    /// Nodes are stopped in good order and start again.
    pub restarts: bool,
    /// Nodes crash, all at once too, and lose what was not flushed.
    pub crashes: bool,
    /// All nodes crash at once, again and again.
    pub blackouts: bool,
    /// Nodes freeze and come back.
    pub freezes: bool,
    /// Links are cut, in one direction too.
    pub cuts: bool,
    /// One node loses records that it had flushed, or its whole disk.
    pub amnesiac: Option<usize>,
    /// It loses only records, and does so often. Strict quorums keep their promise.
    pub only_rots: bool,
    /// Clocks are wrong, jump and drift.
    pub skew: bool,
    /// Which clocks are wrong then, and by how much.
    pub clock_errors: ClockErrors,
    /// Some puts have a condition.
    pub conditions: bool,
    /// Syncs that fail, of 1,000.
    pub sync_fails: u64,
    /// The agent of a node often hears no gossip for a while from the start of a membership change.
    pub stalled_agents: bool,
    /// Disks stall, so that writes wait before they are applied.
    pub stalls: bool,
    /// True if clients send some writes to a second router.
    pub hedges: bool,
    /// Disks are full for a while.
    pub full_disks: bool,
    /// Zones of the nodes; 0 if no zone is known.
    pub zones: usize,
    /// Deleted and expired records are removed after this grace period. It is longer than any write
    /// can be under way: the longest freeze, a call and a flush.
    pub reap: Option<Duration>,
    /// Some values expire soon.
    pub expiry: bool,
    /// Most copies that a node keeps for others.
    pub hints_max: Option<usize>,
    /// Age at which hints expire.
    pub hint_age_max: Option<Duration>,
    /// Faults come in bursts. This work stands still from the first burst to the second.
    pub paused: Option<Paused>,
    /// Longest pause of a client between two requests, in milliseconds.
    pub pause_ms: u64,
    /// Log every step, for replays.
    pub log: bool,
}

/// One of several values; those that occur more often are drawn more often.
fn one_of<T: Copy>(rng: &mut SplitMix, values: &[T]) -> T {
    values[index(rng, values.len())]
}

fn index(rng: &mut SplitMix, below: usize) -> usize {
    usize::try_from(rng.below(below as u64)).unwrap_or(0)
}

impl SimConfig {
    /// The run of a seed.
    #[must_use]
    pub fn of(seed: u64) -> Self {
        use Durability::{Buffered, Fsync};
        use Reconciliation::{Lww, Siblings};
        let mut rng = SplitMix::new(seed ^ 0x5eed_c0f1_6000_0000);
        let nodes = 3 + index(&mut rng, 4);
        let amnesiac = rng.chance(1, 3).then(|| index(&mut rng, nodes));
        // One copy of an acknowledged write must be on a node that keeps what it stored.
        let least = if amnesiac.is_some() { 2 } else { 0 };
        let changes = one_of(&mut rng, &[0, 0, 1, 2, 3]);
        let candidates = if changes > 0 { index(&mut rng, 3) } else { 0 };
        let strict = rng.chance(1, 4);
        let w = one_of(&mut rng, &[2, 2, 2, 1, 3, 0]).max(least).max(u8::from(strict));
        Self {
            seed,
            mutant: None,
            nodes,
            candidates,
            changes,
            drains: false,
            lost_volumes: 0,
            gossip: Duration::from_millis(one_of(&mut rng, &[150, 400, 1_000])),
            late: (changes > 0 && rng.chance(1, 4)).then(|| index(&mut rng, nodes)),
            n: 3,
            copies: false,
            r: one_of(&mut rng, &[2, 2, 2, 1, 3]),
            w,
            strict,
            reconciliation: one_of(&mut rng, &[Siblings, Siblings, Lww]),
            durability: one_of(&mut rng, &[Fsync, Fsync, Fsync, Buffered]),
            keys: 1 + index(&mut rng, 4),
            clients: 2 + index(&mut rng, 3),
            requests: 25,
            listers: 0,
            watchers: 0,
            consumers: 0,
            damaged_feeds: false,
            workload: one_of(
                &mut rng,
                &[Workload::Mixed, Workload::Mixed, Workload::Mixed, Workload::Interleaved],
            ),
            loss: one_of(&mut rng, &[0, 0, 10, 50, 300]),
            doubled: one_of(&mut rng, &[0, 50, 300]),
            delay_us: one_of(&mut rng, &[500, 5_000, 50_000]),
            flush_us: one_of(&mut rng, &[300, 5_000, 200_000]),
            restarts: true,
            crashes: rng.chance(2, 3),
            blackouts: false,
            freezes: rng.chance(1, 2),
            cuts: rng.chance(2, 3),
            amnesiac,
            only_rots: false,
            skew: rng.chance(1, 2),
            clock_errors: ClockErrors::Any,
            conditions: rng.chance(1, 2),
            sync_fails: one_of(&mut rng, &[0, 0, 20]),
            breaks: one_of(&mut rng, &[0, 20, 200]),
            stalled_agents: false,
            stalls: seed % 11 < 3,
            hedges: false,
            full_disks: false,
            zones: 0,
            reap: None,
            expiry: false,
            hints_max: None,
            hint_age_max: None,
            paused: None,
            pause_ms: 150,
            log: false,
        }
    }

    /// The run of a seed that exposes a shell that answers too soon. Acknowledgements often rest on
    /// a single copy, many messages are lost, and disks are slow.
    #[must_use]
    pub fn harsh(seed: u64) -> Self {
        Self {
            w: 1,
            r: 1,
            strict: false,
            durability: Durability::Fsync,
            loss: 300,
            flush_us: 200_000,
            crashes: true,
            cuts: true,
            amnesiac: None,
            ..Self::of(seed)
        }
    }

    /// A harsh run in which one key is deleted and written again and again. Fallbacks keep old
    /// tombstones of it.
    #[must_use]
    pub fn deleting(seed: u64) -> Self {
        Self {
            nodes: 5,
            keys: 1,
            requests: 60,
            workload: Workload::Deleting,
            flush_us: 300,
            ..Self::harsh(seed).settled()
        }
    }

    /// The run of a seed without any fault, change or delay.
    #[must_use]
    pub fn calm(seed: u64) -> Self {
        Self {
            reconciliation: Reconciliation::Siblings,
            durability: Durability::Fsync,
            loss: 0,
            doubled: 0,
            breaks: 0,
            restarts: false,
            crashes: false,
            freezes: false,
            cuts: false,
            amnesiac: None,
            skew: false,
            conditions: false,
            sync_fails: 0,
            stalls: false,
            w: 2,
            r: 2,
            ..Self::of(seed).settled()
        }
    }

    /// The same run under one ring.
    #[must_use]
    pub fn settled(self) -> Self {
        Self { candidates: 0, changes: 0, late: None, ..self }
    }

    /// The run of a seed in which the ring changes all the time, over up to three zones.
    #[must_use]
    pub fn moving(seed: u64) -> Self {
        let zones = usize::try_from(seed % 4).unwrap_or(0);
        Self { candidates: 2, changes: 4, zones, ..Self::of(seed) }
    }

    /// The run of a seed in which one or two hosts lose their volumes. With two, quorums are strict:
    /// a write that only these two have as fallbacks is lost with them.
    #[must_use]
    pub fn replacing(seed: u64) -> Self {
        let run = Self::of(seed).settled();
        let lost_volumes = if seed.is_multiple_of(3) { 1 } else { 2 };
        Self {
            lost_volumes,
            candidates: lost_volumes,
            gossip: Duration::from_millis(150),
            w: run.w.max(2),
            strict: run.strict || lost_volumes > 1,
            durability: Durability::Fsync,
            amnesiac: None,
            keys: 12,
            requests: 40,
            pause_ms: 500,
            ..run
        }
    }

    /// The run of a seed in which a host loses its volume while others join and leave.
    #[must_use]
    pub fn rebuilding(seed: u64) -> Self {
        Self { lost_volumes: 1, candidates: 3, changes: 4, ..Self::replacing(seed) }
    }

    /// The run of a seed with strict quorums, while agents miss ring changes and volumes are lost.
    #[must_use]
    pub fn strict(seed: u64) -> Self {
        let run = if seed.is_multiple_of(4) { Self::rebuilding(seed) } else { Self::moving(seed) };
        let (r, w) = match seed % 8 {
            1 => (1, 3),
            3 => (3, 1),
            _ => (2, 2),
        };
        Self {
            strict: true,
            r,
            w,
            durability: Durability::Fsync,
            amnesiac: None,
            gossip: Duration::from_millis(150),
            stalled_agents: true,
            loss: if seed % 8 == 7 { 150 } else { run.loss.min(50) },
            delay_us: 500,
            flush_us: 300,
            cuts: true,
            clients: 5,
            requests: 50,
            pause_ms: 300,
            ..run
        }
    }

    /// The host of a node. The first candidates are the hosts that lose their volumes.
    pub(crate) fn host_of(&self, node: usize) -> usize {
        node.checked_sub(self.nodes).filter(|host| *host < self.lost_volumes).unwrap_or(node)
    }

    /// The run of a seed with buckets of 1, 2, 3 and 5 copies, whose N and ring change. No disk is
    /// lost. In every third run deleted and expired records are removed, in the others keys are
    /// listed.
    #[must_use]
    pub fn copies(seed: u64) -> Self {
        let reaps = seed.is_multiple_of(3);
        let run = if reaps { Self::reaping(seed) } else { Self::of(seed) };
        Self {
            copies: true,
            nodes: 5,
            candidates: 2,
            changes: 6,
            late: None,
            keys: 24,
            clients: 6,
            listers: if reaps { 0 } else { 4 },
            strict: !seed.is_multiple_of(4),
            durability: Durability::Fsync,
            amnesiac: None,
            loss: run.loss.min(50),
            pause_ms: if reaps { 2_000 } else { 400 },
            ..run
        }
    }

    /// The run of a seed in which clients watch keys while the ring changes.
    #[must_use]
    pub fn watching(seed: u64) -> Self {
        Self { watchers: 4, ..Self::moving(seed) }
    }

    /// The run of a seed in which acknowledgements come from memory, and the power fails often.
    #[must_use]
    pub fn buffered(seed: u64) -> Self {
        Self {
            durability: Durability::Buffered,
            strict: false,
            flush_us: 200_000,
            crashes: true,
            blackouts: true,
            ..Self::of(seed)
        }
    }

    /// The run of a seed in which much is deleted or expires. Deleted and expired records are
    /// removed soon, and nodes keep few hints. Clocks may differ by much more than the grace
    /// period. Then nothing expires, since expiry depends on clocks.
    #[must_use]
    pub fn reaping(seed: u64) -> Self {
        let run = Self::of(seed);
        Self {
            reconciliation: Reconciliation::Siblings,
            durability: Durability::Fsync,
            workload: Workload::Deleting,
            strict: false,
            keys: 2,
            loss: 10,
            delay_us: 5_000,
            flush_us: 5_000,
            reap: Some(REAP_GRACE),
            expiry: !run.skew,
            hints_max: Some(2),
            requests: 15,
            pause_ms: 4_000,
            ..run
        }
    }

    /// The run of a seed in which puts often reach several coordinators. These hear little of each
    /// other, and remember everything that they hear.
    #[must_use]
    pub fn repeating(seed: u64) -> Self {
        Self {
            nodes: 5,
            keys: 1,
            w: 1,
            strict: false,
            reconciliation: Reconciliation::Siblings,
            durability: Durability::Fsync,
            workload: Workload::Interleaved,
            loss: 400,
            delay_us: 5_000,
            flush_us: 5_000,
            restarts: false,
            crashes: false,
            freezes: true,
            cuts: true,
            amnesiac: None,
            pause_ms: 400,
            ..Self::of(seed).settled()
        }
    }

    /// The same run with a bug.
    #[must_use]
    pub fn with(mut self, mutant: Mutant) -> Self {
        self.mutant = Some(mutant);
        self
    }

    /// True if the run has the bug.
    #[must_use]
    pub fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}

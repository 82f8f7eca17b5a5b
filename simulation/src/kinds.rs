//! The kinds of random runs: their settings, their share of the seeds, and what they must reach.

use crate::SimConfig;
use crate::cluster::damage::ROTTING_MUST_COVER;
use crate::cluster::hint_expiry::EXPIRING_HINTS_MUST_COVER;
use crate::cluster::settling::SWEEPING_MUST_COVER;
use crate::cluster::starting::STARTING_MUST_COVER;
use crate::cluster::volumes::REPLACING_MUST_COVER;
use crate::workloads::copies::COPIES_MUST_COVER;
use crate::workloads::draining::DRAINING_MUST_COVER;
use crate::workloads::editing::EDITING_MUST_COVER;
use crate::workloads::following::FOLLOWING_MUST_COVER;
use crate::workloads::hedging::HEDGING_MUST_COVER;
use crate::workloads::ordering::{ORDERING_MUST_COVER, STALLING_MUST_COVER};
use crate::workloads::racing::RACING_MUST_COVER;
use crate::workloads::retrying::RETRYING_MUST_COVER;
use crate::workloads::sizes::LARGE_MUST_COVER;

/// A kind of run.
pub struct Kind {
    /// A word of the test that runs and replays it.
    pub name: &'static str,
    pub of: fn(u64) -> SimConfig,
    /// The kind runs one of this many seeds.
    pub one_of: u64,
    /// Behaviours that the runs must reach.
    pub must_cover: &'static [&'static str],
}

impl Kind {
    /// The command that runs one seed again, with its event log.
    #[must_use]
    pub fn replay_command(&self, seed: u64) -> String {
        let name = self.name;
        format!(
            "ATOLL_SIM_SEED={seed} cargo test --workspace --test simulation {name} -- --nocapture"
        )
    }
}

pub const RANDOM: Kind =
    Kind { name: "random", of: SimConfig::of, one_of: 1, must_cover: MUST_COVER };
pub const HARSH: Kind = Kind { name: "harsh", of: SimConfig::harsh, one_of: 6, must_cover: &[] };
pub const DELETING: Kind =
    Kind { name: "deleting", of: SimConfig::deleting, one_of: 20, must_cover: &[] };
/// These runs reach the loss that buffering permits. The checks tell it from any other loss.
pub const BUFFERED: Kind = Kind {
    name: "buffered",
    of: SimConfig::buffered,
    one_of: 6,
    must_cover: &["buffered write lost with all its copies"],
};
pub const MOVING: Kind =
    Kind { name: "moving", of: SimConfig::moving, one_of: 6, must_cover: &["zone set"] };
pub const STRICT: Kind = Kind {
    name: "strict",
    of: SimConfig::strict,
    one_of: 10,
    must_cover: &["strict read checked", "host replaced itself", "read with a pending owner"],
};
pub const ROTTING: Kind =
    Kind { name: "rotting", of: SimConfig::rotting, one_of: 30, must_cover: ROTTING_MUST_COVER };
pub const SWEEPING: Kind =
    Kind { name: "sweeping", of: SimConfig::sweeping, one_of: 20, must_cover: SWEEPING_MUST_COVER };
pub const DRAINING: Kind =
    Kind { name: "draining", of: SimConfig::draining, one_of: 10, must_cover: DRAINING_MUST_COVER };
pub const FULL_DISK: Kind = Kind {
    name: "full_disk",
    of: |seed| SimConfig { full_disks: true, ..SimConfig::of(seed) },
    one_of: 20,
    must_cover: &["full disk refused a value", "full disk acknowledged a known value"],
};
pub const REPLACING: Kind = Kind {
    name: "replacing",
    of: SimConfig::replacing,
    one_of: 6,
    must_cover: REPLACING_MUST_COVER,
};
pub const REBUILDING: Kind = Kind {
    name: "rebuilding",
    of: SimConfig::rebuilding,
    one_of: 6,
    must_cover: &["host replaced itself", "hint redirected", "node joined", "node left"],
};
pub const REAPING: Kind =
    Kind { name: "reaping", of: SimConfig::reaping, one_of: 6, must_cover: REAPING_MUST_COVER };
pub const REPEATING: Kind = Kind {
    name: "repeating",
    of: SimConfig::repeating,
    one_of: 6,
    must_cover: &["put found elsewhere"],
};

pub const RETRYING: Kind =
    Kind { name: "retrying", of: SimConfig::retrying, one_of: 6, must_cover: RETRYING_MUST_COVER };

pub const LARGE: Kind =
    Kind { name: "large", of: SimConfig::large, one_of: 20, must_cover: LARGE_MUST_COVER };

pub const LAST_WRITE: Kind = Kind {
    name: "last_write",
    of: SimConfig::last_write,
    one_of: 6,
    must_cover: &["proposal outranked"],
};

pub const ORDERING: Kind =
    Kind { name: "ordering", of: SimConfig::ordering, one_of: 10, must_cover: ORDERING_MUST_COVER };

pub const STALLING: Kind =
    Kind { name: "stalling", of: SimConfig::stalling, one_of: 6, must_cover: STALLING_MUST_COVER };

pub const HEDGING: Kind =
    Kind { name: "hedging", of: SimConfig::hedging, one_of: 6, must_cover: HEDGING_MUST_COVER };

pub const RACING: Kind =
    Kind { name: "racing", of: SimConfig::racing, one_of: 3, must_cover: RACING_MUST_COVER };

pub const STALLING_EDITS: Kind = Kind {
    name: "stalled_edits",
    of: SimConfig::stalling_edits,
    one_of: 10,
    must_cover: &["proposal outranked", "state deleted", "write withdrawn"],
};

pub const EXPIRING_HINTS: Kind = Kind {
    name: "expiring_hints",
    of: SimConfig::expiring_hints,
    one_of: 10,
    must_cover: EXPIRING_HINTS_MUST_COVER,
};

pub const STARTING: Kind =
    Kind { name: "starting", of: SimConfig::starting, one_of: 10, must_cover: STARTING_MUST_COVER };

pub const LISTING: Kind =
    Kind { name: "listing", of: SimConfig::listing, one_of: 6, must_cover: LISTING_MUST_COVER };

pub const COPIES: Kind =
    Kind { name: "copies", of: SimConfig::copies, one_of: 6, must_cover: COPIES_MUST_COVER };

pub const WATCHING: Kind =
    Kind { name: "watching", of: SimConfig::watching, one_of: 6, must_cover: WATCHING_MUST_COVER };

pub const EDITING: Kind =
    Kind { name: "editing", of: SimConfig::editing, one_of: 6, must_cover: EDITING_MUST_COVER };

pub const FOLLOWING: Kind = Kind {
    name: "following",
    of: SimConfig::following,
    one_of: 10,
    must_cover: FOLLOWING_MUST_COVER,
};

/// Every kind.
pub const KINDS: &[Kind] = &[
    RANDOM,
    HARSH,
    DELETING,
    BUFFERED,
    MOVING,
    STRICT,
    ROTTING,
    FULL_DISK,
    REPLACING,
    REBUILDING,
    REAPING,
    REPEATING,
    RETRYING,
    LARGE,
    LAST_WRITE,
    LISTING,
    COPIES,
    WATCHING,
    EDITING,
    FOLLOWING,
    ORDERING,
    STALLING,
    HEDGING,
    RACING,
    STALLING_EDITS,
    EXPIRING_HINTS,
    STARTING,
    DRAINING,
    SWEEPING,
];

/// Behaviours that every batch of runs must reach. The simulation does not test a behaviour that it
/// never reaches.
const MUST_COVER: &[&str] = &[
    "a clock jumped",
    "absence unconfirmed",
    "all clocks jumped",
    "clean restart",
    "condition failed",
    "condition held",
    "crash",
    "disk replaced",
    "epoch ended: a record is unreadable",
    "epoch ended: a record that it wrote is removed",
    "epoch ended: keys come to the node",
    "epoch ended: unclean start",
    "exchange compared keys",
    "exchange moved a record",
    "failed sync",
    "fallback coordinates",
    "frozen node resumed",
    "hedge denied",
    "hedge of a read",
    "hedge of a write",
    "hedge won",
    "hint changed while it was on its way",
    "hint delivered again",
    "hint delivered",
    "hint given to the present owners",
    "hint kept by reference",
    "hint kept",
    "last write chosen",
    "proposal outranked",
    "late coordinator replaced",
    "late founder",
    "left-over record deleted",
    "merge that belongs elsewhere refused",
    "node joined",
    "node left",
    "node removed",
    "node replaced",
    "one-way cut",
    "page of a partition merged",
    "partition dropped",
    "partition gained",
    "partition released",
    "partition",
    "peer down",
    "power loss",
    "put found elsewhere",
    "put not applied",
    "write where the partition is given up",
    "put replayed",
    "put unknown",
    "read repair",
    "read with a pending owner",
    "record kept for a hint alone cleared away",
    "refusal beside an attempt that may be applied",
    "refusal waited for another attempt",
    "request out of time",
    "request to a coordinator resent",
    "request to a replica resent",
    "request while views differ",
    "resent request refused",
    "retry made a second version",
    "ring changed",
    "router and coordinator see different rings",
    "router refreshed its ring",
    "sender killed between acknowledgement and removal",
    "siblings merged",
    "target killed between apply and acknowledgement",
    "time of a host set",
    "duplicate taken out",
    "two active sets",
    "unreadable record",
    "weight set",
    "worker killed",
];

/// Behaviours that every batch of reaping runs must reach.
const REAPING_MUST_COVER: &[&str] = &[
    "dead record reaped everywhere",
    "expired value shed",
    "hint refused at the cap",
    "older by its stamp than it is",
    "put made anew after the reap",
    "reaping put off",
    "value expired",
];

/// Behaviours that every batch of listing runs must reach.
const LISTING_MUST_COVER: &[&str] = &[
    "doubtful key was deleted",
    "listing complete",
    "page of a listing refused",
    "page of a listing with a pending owner",
    "view changed during a page of a listing",
];

/// Behaviours that every batch of watching runs must reach.
const WATCHING_MUST_COVER: &[&str] =
    &["change during the read of a watch", "change seen", "watched node was gone"];

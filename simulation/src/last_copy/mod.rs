//! A seeded simulation of the rule that gives up a store: the core's
//! [`Inquiry`](dynamo_core::operators::last_copy::Inquiry), driven as a storage node drives it.
//!
//! Stores fail for a while or for good, often several at once. Meanwhile hosts crash, rings change and
//! arrive late, and questions are delayed or lost. Writes and transfers take no time, because the
//! simulation of one cluster covers them.
//!
//! A store is never given up on the word of one that relies on it, or before others have served all its
//! partitions. A host that has not outwaited a passing outage loses no acknowledged write, with one
//! exception: the host that shared the write has lost it and ended its rebuild before it was asked.
//!
//! | module | subject |
//! |---|---|
//! | `world` | the hosts, their faults, and the movement of data |
//! | `custodian` | the questions of a host, and the checks of its decisions |

mod custodian;
mod world;

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::limits::LAST_COPY_WAIT_MS;

use self::world::World;

const TICK: Duration = Duration::from_millis(250);
const WAIT: Duration = Duration::from_millis(LAST_COPY_WAIT_MS);

/// Time with faults, and the length of the run. Every wait can end in the rest.
const BUSY: Duration = WAIT.saturating_mul(6);
const END: Duration = WAIT.saturating_mul(8);

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CustodyMutant {
    /// A host reports its store as healthy while it asks to give it up.
    FailingStoreVouches,
    /// A witness is asked for its partitions first, and for the state of its store last.
    StateReadLast,
    /// The consent of a case holds for the next one, although the store has served in between.
    ConsentOutlivesCase,
    /// The age check of a witness is not read.
    UncheckedStoreVouches,
    /// The inquiry is not told of the rounds in which the host has no ring.
    TimeWithoutRingCounts,
    /// Every round begins a new inquiry.
    RoundsForgotten,
}

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "files deleted",
    "given up after the wait",
    "given up at once",
    "last holder kept its store",
    "ring came after a long time without one",
    "store replaced between two questions",
    "store returned with the only copy of a write",
    "waited for a former holder",
];

/// Runs one seed. Returns the behaviours that it has reached.
pub fn run(seed: u64, mutant: Option<CustodyMutant>) -> Result<BTreeSet<&'static str>, String> {
    let mut world = World::new(seed, mutant);
    while world.now < END {
        world.now += TICK;
        world.step();
        for host in 0..world.hosts.len() {
            let decided = world.run_custodian(host);
            decided.map_err(|broken| format!("at {:?}, n{host} {broken}", world.now))?;
        }
    }
    Ok(world.covered)
}

//! Faults, and the events that end them.

use std::time::Duration;

use crate::cluster::network::Request;
use crate::cluster::node::{ProcessState, Purpose};
use crate::cluster::world::{Event, World, id_of};
use crate::mutant::Mutant;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::StoreId;

/// A fault, or the end of one.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// A new fault begins.
    Strike,
    /// A stopped node starts again.
    Start(usize),
    /// A frozen node goes on.
    Resume(usize),
    /// The disk of a node stalls.
    Stall(usize),
    /// All links are whole again.
    Join,
    /// An administrator changes the membership.
    Change,
    /// A host starts again with an empty volume.
    LoseVolume(usize),
    /// Its old volume is back.
    ReturnVolume(usize),
}

impl Fault {
    pub(crate) fn number(self) -> u64 {
        match self {
            Self::Strike => 0,
            Self::Join => 1,
            Self::Change => 2,
            Self::Start(node) => 100 + node as u64,
            Self::Resume(node) => 200 + node as u64,
            Self::Stall(node) => 500 + node as u64,
            Self::LoseVolume(host) => 300 + host as u64,
            Self::ReturnVolume(host) => 400 + host as u64,
        }
    }
}

impl World {
    pub(crate) fn plan_strike(&mut self) {
        let pause = Duration::from_millis(50 + self.rng.below(1_200));
        self.after(pause, Event::Fault(Fault::Strike));
    }

    pub(crate) fn fault(&mut self, fault: Fault) {
        self.note(|| format!("{fault:?}"));
        match fault {
            Fault::Strike if self.healed => {}
            Fault::Strike if self.is_between_bursts() => self.plan_strike(),
            Fault::Strike => {
                self.strike();
                self.plan_strike();
            }
            Fault::Start(node) => self.start(node),
            Fault::Resume(node) => self.resume(node),
            Fault::Stall(node) => self.stall(node),
            Fault::Join => self.network.join(),
            Fault::Change => self.change_membership(),
            Fault::LoseVolume(host) => self.lose_volume(host),
            Fault::ReturnVolume(host) => self.return_volume(host),
        }
    }

    fn strike(&mut self) {
        let node = usize::try_from(self.rng.below(self.nodes.len() as u64)).unwrap_or(0);
        if self.config.blackouts && self.rng.chance(1, 2) {
            return self.power_loss();
        }
        if self.config.has_one_wrong_clock() && self.rng.chance(1, 4) {
            return self.restart_with_wrong_clock();
        }
        if self.config.full_disks && self.rng.chance(1, 2) {
            self.nodes[node].full_until =
                self.now.plus(Duration::from_millis(self.rng.below(4_000)));
        }
        if self.config.stalls && self.rng.chance(1, 2) {
            let stalled = self.rng.below(self.nodes.len() as u64) as usize;
            self.fault(Fault::Stall(stalled));
        }
        if self.config.only_rots {
            self.forget();
        }
        match self.rng.below(9) {
            0 | 1 if self.config.crashes => self.crash(node),
            2 if self.config.crashes && self.rng.chance(1, 3) => self.power_loss(),
            3 if self.config.restarts => self.stop_cleanly(node),
            4 if self.config.freezes => self.freeze(node),
            5 | 6 if self.config.cuts => self.cut(),
            7 => self.forget(),
            8 => self.jump(node),
            _ => {}
        }
    }

    /// Stops all nodes at once. They lose whatever is not synced.
    pub(crate) fn power_loss(&mut self) {
        self.covered("power loss");
        for node in 0..self.nodes.len() {
            self.lose_journal(node);
            self.crash(node);
        }
    }

    pub(crate) fn crash(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.life == ProcessState::Down {
            return;
        }
        let kept = self.rng.below(node.store.unflushed() as u64 + 1);
        let lost = node.store.unflushed() as u64 - kept;
        self.forget_puts(at, lost);
        let node = &mut self.nodes[at];
        let stored = node.store.crash(usize::try_from(kept).unwrap_or(0));
        node.stop();
        self.note_durable(at, &stored);
        self.covered("crash");
        self.note(|| format!("node {at} crashes, {kept} unflushed writes kept"));
        self.start_later(at);
    }

    pub(crate) fn stop_cleanly(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.life != ProcessState::Running {
            return;
        }
        self.save_ids(at);
        self.forget_puts(at, 0);
        let node = &mut self.nodes[at];
        let stored = node.store.flush_all();
        node.clean = true;
        node.stop();
        self.note_durable(at, &stored);
        self.covered("clean restart");
        self.start_later(at);
    }

    pub(crate) fn start_later(&mut self, node: usize) {
        let pause = Duration::from_millis(50 + self.rng.below(3_000));
        self.after(pause, Event::Fault(Fault::Start(node)));
    }

    fn start(&mut self, at: usize) {
        if self.nodes[at].life != ProcessState::Down || self.detached.contains(&at) {
            return;
        }
        let clean = self.nodes[at].clean;
        self.nodes[at].start(self.now, self.config.is(Mutant::NoNewEpoch));
        if !clean {
            self.covered("epoch ended: unclean start");
        }
        self.note_clock_at_start(at);
        self.start_ticking(at);
        self.restart_agent(at);
        for peer in (0..self.nodes.len()).filter(|peer| *peer != at) {
            self.call(at, id_of(peer), Request::Ping, Purpose::Announcement);
        }
    }

    fn freeze(&mut self, at: usize) {
        if self.nodes[at].life == ProcessState::Running {
            self.nodes[at].life = ProcessState::Frozen;
            let pause = Duration::from_millis(100 + self.rng.below(4_000));
            self.after(pause, Event::Fault(Fault::Resume(at)));
        }
    }

    /// Resumes a frozen process. It then handles everything that came in the meantime.
    fn resume(&mut self, at: usize) {
        if self.nodes[at].life != ProcessState::Frozen {
            return;
        }
        self.covered("frozen node resumed");
        self.nodes[at].life = ProcessState::Running;
        for event in std::mem::take(&mut self.nodes[at].inbox) {
            self.at(self.now, event);
        }
    }

    /// Cuts links: between two halves, around one node, or in one direction only.
    fn cut(&mut self) {
        let count = self.nodes.len();
        let members = self.rng.below(1 << count);
        let one_way = self.rng.chance(1, 3);
        self.covered(if one_way { "one-way cut" } else { "partition" });
        for from in (0..count).filter(|node| members >> node & 1 == 1) {
            for to in (0..count).filter(|node| members >> node & 1 == 0) {
                self.network.cut(from, to);
                if !one_way {
                    self.network.cut(to, from);
                }
            }
        }
        let pause = Duration::from_millis(100 + self.rng.below(3_000));
        self.after(pause, Event::Fault(Fault::Join));
    }

    /// Makes the disk of the amnesiac lose a record, or everything.
    fn forget(&mut self) {
        let Some(at) = self.config.amnesiac else { return };
        if self.config.only_rots || self.rng.chance(3, 4) {
            let key = self.rng.below(self.config.keys as u64);
            self.nodes[at].store.rot(usize::try_from(key).unwrap_or(0));
        } else if self.nodes[at].life != ProcessState::Down {
            self.replace_disk(at);
        }
    }

    /// Ends the process of a node, and gives it an empty disk.
    pub(crate) fn replace_disk(&mut self, at: usize) {
        self.crash(at);
        self.covered("disk replaced");
        let store_id = StoreId::random(&mut self.rng);
        let epoch = match self.config.mutant {
            Some(Mutant::NoNewEpoch) => self.nodes[at].epoch,
            Some(Mutant::NewDiskOldEpoch) => 0,
            _ => self.wall(at).0,
        };
        self.nodes[at].wipe(store_id, epoch);
    }

    /// Brings back a node that is frozen or down.
    pub(crate) fn revive(&mut self, at: usize) {
        match self.nodes[at].life {
            ProcessState::Running => {}
            ProcessState::Frozen => self.resume(at),
            ProcessState::Down => self.start(at),
        }
    }
}

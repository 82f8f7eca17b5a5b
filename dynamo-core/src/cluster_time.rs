//! Cluster time: the median of all host clocks, which tolerates clock skew on some hosts.
//!
//! Expiry and last-write-wins compare timestamps from different hosts. A host therefore uses the
//! median instead of its own clock if the two differ by more than [`CLOCK_TOLERANCE_MS`]. Readings
//! are stored relative to monotonic time, so they stay valid while a peer is down, and a clock jump
//! affects only one reading.
//!
//! Invariant: one wrong clock among three or more hosts, or two among five or more, never set the
//! time of another host, nor that of their own once it [has compared](ClusterTime::is_compared).
//! This also holds for an agent that has just started and has read only those clocks.
//!
//! Nothing here makes a decision about versions: those follow causality whatever the clocks show.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::id::NodeId;
use crate::limits::{
    CLOCK_READING_MS_MAX, CLOCK_TOLERANCE_MS, CLOCKS_AGREE_MS, CLOCKS_COMPARED_MIN, CLOCKS_NEAR_MS,
    WRONG_CLOCKS_MAX,
};
use crate::time::{Mono, WallMs};

/// Lead of a clock over the monotonic time of this process, in milliseconds.
type Lead = i64;

/// The times that an agent states in a response to gossip.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// The time on the clock of its host.
    pub shown: WallMs,
    /// The median of the clocks that it has read; `None` if these are too few to outvote one.
    pub median: Option<WallMs>,
}

/// The clocks of the other nodes, as this process has read them.
#[derive(Debug, Clone)]
pub struct ClusterTime {
    leads: BTreeMap<NodeId, Lead>,
    /// Number of other nodes, read or not.
    peers: usize,
    /// The last median of this agent or of a peer. It stands in for clocks that are not read yet.
    last_median: Lead,
    is_compared: bool,
}

/// The result of comparing the clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    /// The time that the host goes by.
    pub time: WallMs,
    /// Lead of the host's clock over the median, in milliseconds; negative if it is behind.
    pub ahead_ms: i64,
}

impl ClusterTime {
    /// No readings yet. The process has started with the time `wall`.
    pub fn new(wall: WallMs, now: Mono) -> Self {
        Self { leads: BTreeMap::new(), peers: 0, last_median: lead(wall, now), is_compared: false }
    }

    /// `node` stated `reading` at some moment between `asked` and `answered`. A reading that took
    /// too long is too inexact and is ignored.
    pub fn on_reading(&mut self, node: NodeId, reading: Reading, asked: Mono, answered: Mono) {
        let took = answered.since(asked);
        if took > Duration::from_millis(CLOCK_READING_MS_MAX) {
            return;
        }
        let at = asked.plus(took / 2);
        self.leads.insert(node, lead(reading.shown, at));
        if let Some(median) = reading.median {
            self.last_median = lead(median, at);
            self.is_compared = true;
        }
    }

    /// The times to state to a peer if the host's clock shows `own`.
    pub fn reading(&self, own: WallMs, now: Mono) -> Reading {
        let is_enough = self.is_compared && self.peers + 1 >= CLOCKS_COMPARED_MIN;
        Reading { shown: own, median: is_enough.then(|| wall(self.median(lead(own, now)), now)) }
    }

    /// True once wrong clocks can no longer decide the result of [`Self::compare`]: enough clocks
    /// are read to outvote them, more agree than can be wrong, or a peer has stated its median.
    pub fn is_compared(&self) -> bool {
        self.is_compared
    }

    /// True if the clock of some peer is [near](is_near) the result of the last [`Self::compare`].
    pub fn is_seconded(&self) -> bool {
        self.leads.values().any(|lead| lead.abs_diff(self.last_median) <= CLOCKS_NEAR_MS)
    }

    /// Compares the host's clock, which shows `own`, with those of `peers`. Forgets other nodes.
    pub fn compare(&mut self, peers: &BTreeSet<NodeId>, own: WallMs, now: Mono) -> Comparison {
        self.leads.retain(|node, _| peers.contains(node));
        self.peers = peers.len();
        let mine = lead(own, now);
        self.is_compared = self.is_compared || self.has_enough(mine);
        self.last_median = self.median(mine);
        let ahead_ms = mine.saturating_sub(self.last_median);
        let is_right = ahead_ms.unsigned_abs() <= CLOCK_TOLERANCE_MS;
        Comparison { time: if is_right { own } else { wall(self.last_median, now) }, ahead_ms }
    }

    /// The number of wrong clocks that this cluster outvotes.
    fn wrong_max(&self) -> usize {
        (self.peers / 2).min(WRONG_CLOCKS_MAX)
    }

    fn has_enough(&self, mine: Lead) -> bool {
        let wrong = self.wrong_max().max(1);
        let median = self.median(mine);
        let leads = self.leads.values().copied().chain([mine]);
        let agreeing = leads.filter(|lead| lead.abs_diff(median) <= CLOCKS_AGREE_MS);
        self.leads.len() >= 2 * wrong || agreeing.count() > wrong
    }

    /// With an even number of clocks the later of the two in the middle, so that two hosts choose
    /// the same one.
    fn median(&self, mine: Lead) -> Lead {
        let mut leads: Vec<Lead> = self.leads.values().copied().chain([mine]).collect();
        leads.resize(leads.len().max(2 * self.wrong_max() + 1), self.last_median);
        leads.sort_unstable();
        leads.get(leads.len() / 2).copied().unwrap_or(mine)
    }
}

/// The time that a process goes by after its agent has `stated` one in a call that `took` a while.
///
/// The response may be as old as the call, if the process has stalled. So the time `in_use` moves
/// only as far as the response proves it wrong.
pub fn corrected(in_use: WallMs, stated: WallMs, took: Duration) -> WallMs {
    in_use.min(stated.plus(took)).max(stated)
}

/// True if two clocks differ so little that either may decide an expiry.
pub fn is_near(one: WallMs, other: WallMs) -> bool {
    one.0.abs_diff(other.0) <= CLOCKS_NEAR_MS
}

fn wall(lead: Lead, now: Mono) -> WallMs {
    let at = i64::try_from(now.0 / 1000).unwrap_or(i64::MAX);
    WallMs(u64::try_from(at.saturating_add(lead)).unwrap_or(0))
}

fn lead(shown: WallMs, at: Mono) -> Lead {
    let ms = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    ms(shown.0).saturating_sub(ms(at.0 / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const TRUE_MS: i64 = 1_800_000_000_000;
    const NOW: Mono = Mono(5_000_000);

    /// The time that a clock shows at `now` if it is `off` milliseconds wrong.
    fn shown(off: i64, now: Mono) -> WallMs {
        WallMs(u64::try_from(TRUE_MS + off).unwrap() + now.0 / 1000)
    }

    /// An agent of a cluster of some hosts. Its peers count from 1.
    struct Agent {
        time: ClusterTime,
        peers: BTreeSet<NodeId>,
    }

    impl Agent {
        fn start(off: i64, hosts: usize) -> Self {
            let peers = (1..hosts as u128).map(NodeId).collect();
            Self { time: ClusterTime::new(shown(off, Mono(0)), Mono(0)), peers }
        }

        fn read(&mut self, peer: u128, off: i64) {
            let reading = Reading { shown: shown(off, NOW), median: None };
            self.time.on_reading(NodeId(peer), reading, NOW, NOW);
        }

        /// Error of the time that the host goes by if its clock is `off` milliseconds wrong.
        fn error(&mut self, off: i64) -> i64 {
            let own = shown(off, NOW);
            let Comparison { time, ahead_ms } = self.time.compare(&self.peers, own, NOW);
            assert_eq!(time == own, ahead_ms.unsigned_abs() <= 1000);
            lead(time, NOW) - TRUE_MS
        }
    }

    /// The time that each host goes by, as an error in milliseconds, after all have read all
    /// others.
    fn errors(offs: &[i64]) -> Vec<i64> {
        let of = |me: usize| {
            let mut agent = Agent::start(offs[me], offs.len());
            for (peer, other) in (1..).zip((0..offs.len()).filter(|other| *other != me)) {
                agent.read(peer, offs[other]);
            }
            agent.error(offs[me])
        };
        (0..offs.len()).map(of).collect()
    }

    #[test]
    fn hosts_with_wrong_clocks_follow_the_others() {
        assert_eq!(errors(&[0, -300_000, 0]), [0, 0, 0]);
        assert_eq!(errors(&[DAY_MS, 3, -4, 900, -DAY_MS]), [3, 3, -4, 900, 3]);
        assert_eq!(errors(&[0, -300_000]), [0, 0], "two hosts take the later clock");
        assert_eq!(errors(&[-300_000]), [-300_000], "there is no other");
    }

    #[test]
    fn one_wrong_clock_sets_no_time_however_few_are_read() {
        for (hosts, off) in (3..7).flat_map(|hosts| [(hosts, DAY_MS), (hosts, -DAY_MS)]) {
            // Host 0 is the agent's own: its clock jumps after the start.
            for wrong in 0..hosts as u128 {
                let off_of = |host| if host == wrong { off } else { 0 };
                let mut agent = Agent::start(0, hosts);
                assert_eq!(agent.error(off_of(0)), 0, "{wrong} of {hosts}, none read");
                for peer in 1..hosts as u128 {
                    agent.read(peer, off_of(peer));
                    assert_eq!(agent.error(off_of(0)), 0, "{wrong} of {hosts}, {peer} read");
                }
            }
        }
    }

    #[test]
    fn one_peer_that_has_read_enough_corrects_a_host_that_starts_with_a_wrong_clock() {
        for off in [DAY_MS, -DAY_MS] {
            let (mut agent, mut peer) = (Agent::start(off, 3), Agent::start(0, 3));
            for (read, its_off, expected) in [(1, off, off), (2, 0, 0)] {
                peer.read(read, its_off);
                assert_eq!(peer.error(0), 0);
                agent.time.on_reading(NodeId(1), peer.time.reading(shown(0, NOW), NOW), NOW, NOW);
                assert_eq!(agent.error(off), expected);
                assert_eq!(agent.time.is_compared(), expected == 0);
            }
        }
    }

    #[test]
    fn readings_stay_good_and_slow_ones_are_ignored() {
        let Agent { mut time, peers } = Agent::start(-DAY_MS, 2);
        let (asked, peer) = (Mono(0), NodeId(1));
        let right = |at| Reading { shown: shown(0, at), median: None };
        let slow = Mono(1_000 * (CLOCK_READING_MS_MAX + 1));
        time.on_reading(peer, right(slow), asked, slow);
        assert_eq!(time.compare(&peers, shown(-DAY_MS, slow), slow).ahead_ms, 0);
        time.on_reading(peer, right(Mono(200_000)), asked, Mono(400_000));
        let later = Mono(3_600_000_000);
        let own = shown(-DAY_MS, later);
        let expected = Comparison { time: shown(0, later), ahead_ms: -DAY_MS };
        assert_eq!(time.compare(&peers, own, later), expected);
        assert_eq!(time.compare(&BTreeSet::new(), own, later).ahead_ms, 0, "the peer is gone");
    }

    #[test]
    fn an_answer_corrects_only_what_it_proves_wrong() {
        let after = |in_use| corrected(WallMs(in_use), WallMs(50_000), Duration::from_secs(10)).0;
        assert_eq!(after(54_000), 54_000, "the answer may be four seconds old");
        assert_eq!((after(1_000), after(99_000)), (50_000, 60_000));
    }

    #[test]
    fn two_wrong_clocks_of_six_do_not_confirm_each_other() {
        let mut wrong = Agent::start(DAY_MS, 6);
        let mut right = Agent::start(0, 6);
        for peer in 1..=4 {
            wrong.read(peer, if peer == 1 { DAY_MS } else { 0 });
            right.read(peer, if peer <= 2 { DAY_MS } else { 0 });
            assert_eq!(right.error(0), 0);
            assert_eq!(wrong.error(DAY_MS) == 0, peer == 4);
            assert_eq!(wrong.time.is_compared(), peer == 4);
        }
    }

    #[test]
    fn one_near_peer_seconds_a_clock_in_a_cluster_of_any_size() {
        for (off, expected) in [(-59_000, true), (30_000, true), (61_000, false), (-DAY_MS, false)]
        {
            for hosts in [3, 6] {
                let mut agent = Agent::start(off, hosts);
                agent.error(off);
                assert!(!agent.time.is_seconded());
                agent.read(1, 0);
                agent.error(off);
                assert!(!agent.time.is_compared());
                assert_eq!(agent.time.is_seconded(), expected, "{off} of {hosts}");
            }
        }
    }

    #[test]
    fn two_clocks_are_compared_only_if_they_agree() {
        for (off, expected) in [(-DAY_MS, false), (DAY_MS, false), (3_000, true)] {
            let mut agent = Agent::start(off, 3);
            agent.error(off);
            assert!(!agent.time.is_compared());
            agent.read(1, 0);
            agent.error(off);
            assert_eq!(agent.time.is_compared(), expected, "{off}");
        }
    }
}

//! The time that this host uses: its own clock, or the clocks of the other hosts if its own is
//! wrong.
//!
//! Agents read each other's clocks with their gossip. The other processes of the host get the
//! result with the ring.
//!
//! Not here: the rule ([`dynamo_core::cluster_time`]).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::cluster_time::{ClusterTime, Comparison, Reading};
use dynamo_core::id::NodeId;
use dynamo_core::limits::CLOCK_TOLERANCE_MS;
use dynamo_core::time::Mono;
use parking_lot::{Mutex, MutexGuard};
use prometheus::Gauge;
use service_kit::time::Clock;
use tokio::sync::watch;

/// The clocks of all hosts, as this agent knows them.
#[derive(Debug)]
pub struct HostTime {
    clock: Clock,
    readings: Mutex<ClusterTime>,
    /// Changes whenever the time of this host is set.
    steps: watch::Sender<u64>,
    /// See [`ClusterTime::is_seconded`].
    seconded: watch::Sender<bool>,
    is_wrong: AtomicBool,
    ahead_seconds: Gauge,
}

impl HostTime {
    /// Creates it without readings of other clocks.
    pub fn new(clock: Clock, ahead_seconds: Gauge) -> Self {
        let (steps, _) = watch::channel(0);
        let readings = Mutex::new(ClusterTime::new(clock.wall(), clock.mono()));
        let (seconded, _) = watch::channel(false);
        Self { clock, readings, steps, seconded, is_wrong: AtomicBool::new(false), ahead_seconds }
    }

    /// Notes that `node` stated `reading` at some moment between `asked` and now.
    pub fn on_reading(&self, node: NodeId, reading: Reading, asked: Mono) {
        self.readings().on_reading(node, reading, asked, self.clock.mono());
    }

    /// The times to state to a peer.
    pub fn reading(&self) -> Reading {
        self.readings().reading(self.clock.own_wall(), self.clock.mono())
    }

    /// Whether the clock of some peer is near the time of this host, now and later.
    pub fn seconded(&self) -> watch::Receiver<bool> {
        self.seconded.subscribe()
    }

    /// Sets the time of this process if necessary, by the clocks of this host and of `peers`.
    /// Returns the readings that have set it, locked so that none is added in between.
    pub fn follow(&self, peers: &BTreeSet<NodeId>) -> MutexGuard<'_, ClusterTime> {
        let mut readings = self.readings();
        let Comparison { time, ahead_ms } =
            readings.compare(peers, self.clock.own_wall(), self.clock.mono());
        // This comes before the log: a write that blocks would make `time` old.
        let before = self.clock.wall();
        self.clock.follow(time);
        if self.clock.wall().0.abs_diff(before.0) > CLOCK_TOLERANCE_MS {
            self.steps.send_modify(|steps| *steps += 1);
        }
        let is_seconded = readings.is_seconded();
        self.seconded.send_if_modified(|was| std::mem::replace(was, is_seconded) != is_seconded);
        #[expect(clippy::cast_precision_loss, reason = "a gauge of seconds")]
        self.ahead_seconds.set(ahead_ms as f64 / 1000.0);
        let is_wrong = ahead_ms.unsigned_abs() > CLOCK_TOLERANCE_MS;
        if self.is_wrong.swap(is_wrong, Ordering::Relaxed) != is_wrong {
            if is_wrong {
                tracing::warn!(
                    ahead_ms,
                    "the clock of this host is wrong: the time of the other hosts is used instead"
                );
            } else {
                tracing::info!("the clock of this host is correct again");
            }
        }
        readings
    }

    /// Notifies whenever the time of this host is set.
    pub fn steps(&self) -> watch::Receiver<u64> {
        self.steps.subscribe()
    }

    fn readings(&self) -> MutexGuard<'_, ClusterTime> {
        self.readings.lock()
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::time::WallMs;

    use super::*;

    #[test]
    fn host_with_a_wrong_clock_is_set_and_said_to_be_wrong() {
        let (clock, _hand) = Clock::manual(WallMs(1_800_000_000_000));
        let gauge = Gauge::new("ahead", "-").unwrap();
        let time = HostTime::new(clock.clone(), gauge.clone());
        let steps = time.steps();
        let right = WallMs(clock.own_wall().0 + 300_000);
        for node in [1, 2] {
            time.on_reading(NodeId(node), Reading { shown: right, median: None }, clock.mono());
        }
        assert!(time.follow(&[NodeId(1), NodeId(2)].into()).is_compared());
        assert_eq!((clock.wall(), gauge.get()), (right, -300.0));
        assert!(steps.has_changed().unwrap());
    }
}

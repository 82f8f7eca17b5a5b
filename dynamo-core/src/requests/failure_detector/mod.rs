//! The failure detector: which peers are reachable, judged only by this process's own traffic
//! (paper section 4.8.3). A peer may be up for others and down for this process. The judgement is
//! not shared with other nodes.
//!
//! - A peer goes *down* after a refused connection, or [`PEER_FAILURES_MAX`] failures in a row.
//!   Requests no longer go there. It is probed separately, with growing pauses. User requests are
//!   never probes.
//! - A successful probe, or a message from the peer, makes it *suspect*. [`PROBES_TO_RECOVER`]
//!   probes in a row make it *up* again, and so does any response to ordinary traffic. A suspect is
//!   asked only if a request has no other node left. Otherwise an outdated judgement could fail a
//!   request that the recovered peers could serve.
//! - A peer that fell *silent* recovers at most once in [`PEER_RECOVERY_GAP_MS`]. So a peer behind
//!   a bad network changes its state at most twice a minute. The first recovery is prompt. If a
//!   peer refused or broke connections instead, its process had ended. When it answers again it was
//!   restarted, and is up at once.
//! - *Slow* is not down. A peer that responds much later than the others stays reachable, and its
//!   responses count. But it gets no hedge delay, so no request waits for it, and it is not chosen
//!   to coordinate. Slowness ends with prompt responses, or [`PEER_SLOW_FORGET_MS`] after the
//!   last slow one, as a peer that is avoided cannot show that it is better.
//!
//! Invariant: load creates no extra work. The hedge delay and slowness are relative to the other peers, so
//! a queue that all of them share makes none of them late. Bypassing a late peer that is not known to
//! be slow takes a unit of a small budget.
//!
//! Not here: sending probes, and acting on the state of a peer.

mod latency;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::entropy::Entropy;
use crate::id::NodeId;
use crate::limits::{
    BURST_US_MAX, HEDGE_DELAY_BYTES_PER_MS, HEDGE_DELAY_LOADED_MS_MAX, HEDGE_DELAY_MS_MAX,
    HEDGE_DELAY_MS_MIN, PEER_FAILURES_MAX, PEER_RECOVERY_GAP_MS, PEER_SLOW_FACTOR,
    PEER_SLOW_FORGET_MS, PEER_SLOW_STRIKES, PEER_TIMEOUT_EVIDENCE_MS, PROBE_BACKOFF_MS_MAX,
    PROBE_BACKOFF_MS_MIN, PROBE_TIMEOUT_MS, PROBES_TO_RECOVER,
};
use crate::requests::budget::{Allowance, Budget};
use crate::requests::failure_detector::latency::Latency;
use crate::time::Mono;

/// Early fallbacks for peers that are not known to be slow. Under traffic a frozen peer is known
/// within milliseconds, so the budget is only for the first requests, and for a quiet cluster.
const EARLY_FALLBACKS: Allowance = Allowance { burst: 32, requests_per_unit: 1_000, per_s: 2 };

/// Time between two computations of the typical latency, which take a pass over all peers.
const TYPICAL_LATENCY_INTERVAL: Duration = Duration::from_millis(10);

/// The hedge delay with a write of a value of `bytes`, if it is `usual` with a small one. A large
/// value takes longer in flight and on the disk. A slow peer gets none for it either.
pub fn hedge_delay_with_value(usual: Duration, bytes: usize) -> Duration {
    let more = Duration::from_millis(bytes as u64 / HEDGE_DELAY_BYTES_PER_MS);
    if usual.is_zero() { usual } else { usual.saturating_add(more) }
}

/// The way in which a request to a peer failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureKind {
    /// The connection was refused: the process is gone.
    Refused,
    /// No connection could be made, or it broke.
    ConnectionLost,
    /// No response.
    Timeout {
        /// Time that the sender waited. Short waits are the sender's choice and no evidence.
        waited: Duration,
    },
    /// It responded that it is overloaded: alive, but not to be preferred.
    Overloaded,
}

/// State of a peer, as this process sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// It responds.
    Up,
    /// It was down and has answered a probe or sent a message since.
    Suspect,
    /// It does not respond.
    Down,
}

/// A peer became reachable or unreachable. If it became reachable, its hints are delivered now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerChange {
    pub node: NodeId,
    /// True if it is reachable now.
    pub up: bool,
}

#[derive(Debug, Default)]
struct Peer {
    /// `None` while up.
    outage: Option<Outage>,
    failures: u32,
    latency: Latency,
    /// Time of the last slow response; `None` if the peer is not slow.
    slow: Option<Mono>,
    slow_strikes: u32,
    /// Time of the last late request that counted as a strike.
    overdue_at: Option<Mono>,
    answered_at: Mono,
    prompt_answers: u32,
    /// End of the last outage that began with silence.
    recovered_at: Option<Mono>,
    /// End of the last outage of any kind.
    up_since: Option<Mono>,
}

#[derive(Debug)]
struct Outage {
    /// True if it began with requests that were never answered.
    by_silence: bool,
    backoff: Duration,
    probe_at: Mono,
    /// Start of the probe in progress.
    probing: Option<Mono>,
    successes: u32,
}

/// The failure detector of one process. Unknown peers count as reachable.
#[derive(Debug)]
pub struct FailureDetector {
    peers: BTreeMap<NodeId, Peer>,
    early_fallbacks: Budget,
    /// The typical latency of a prompt peer, and the time at which it was computed.
    typical: Option<(Duration, Mono)>,
}

impl Default for FailureDetector {
    fn default() -> Self {
        Self {
            peers: BTreeMap::new(),
            early_fallbacks: Budget::new(EARLY_FALLBACKS),
            typical: None,
        }
    }
}

impl FailureDetector {
    /// A failure detector that knows no peer yet: all are reachable.
    pub fn new() -> Self {
        Self::default()
    }

    /// True if requests may go to `node`.
    pub fn reachable(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_none_or(|peer| peer.outage.is_none())
    }

    /// True if `node` is reachable and prompt, so that it is preferred if there is a choice.
    pub fn routable(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_none_or(Peer::is_routable)
    }

    /// True if `node` may respond: it is reachable or suspect. For callers that lose nothing by
    /// asking in vain.
    pub fn may_answer(&self, node: NodeId) -> bool {
        self.state(node) != PeerState::Down
    }

    /// The current state of `node`.
    pub fn state(&self, node: NodeId) -> PeerState {
        match self.peers.get(&node).and_then(|peer| peer.outage.as_ref()) {
            None => PeerState::Up,
            Some(outage) if outage.successes > 0 => PeerState::Suspect,
            Some(_) => PeerState::Down,
        }
    }

    /// Time to wait for `node` before another one is asked as well. It is rarely exceeded while the
    /// node behaves as usual, and is zero while the node is slow. It lies within
    /// [`HEDGE_DELAY_MS_MIN`] and [`HEDGE_DELAY_MS_MAX`], unless a typical peer is nearly as slow.
    pub fn hedge_delay(&self, node: NodeId) -> Duration {
        let most = Duration::from_millis(HEDGE_DELAY_MS_MAX);
        let peer = self.peers.get(&node);
        if peer.is_some_and(|peer| peer.slow.is_some()) {
            return Duration::ZERO;
        }
        let usual = peer.and_then(|peer| peer.latency.usual()).unwrap_or(most);
        let loaded = self.slow_from().unwrap_or_default();
        let loaded = loaded.min(Duration::from_millis(HEDGE_DELAY_LOADED_MS_MAX));
        usual.clamp(Duration::from_millis(HEDGE_DELAY_MS_MIN), most).max(loaded)
    }

    /// True if a fallback may be asked because `late` has exceeded its hedge delay.
    pub fn may_bypass(&mut self, late: NodeId, now: Mono) -> bool {
        !self.routable(late) || self.early_fallbacks.spend(now)
    }

    /// Smoothed latency of `node`; `None` before its first response.
    pub fn latency(&self, node: NodeId) -> Option<Duration> {
        self.peers.get(&node).and_then(|peer| peer.latency.smoothed())
    }

    /// A request to `node` was answered after `latency`.
    pub fn on_success(&mut self, node: NodeId, now: Mono, latency: Duration) -> Option<PeerChange> {
        let is_slow = self.is_slow(node, latency);
        self.early_fallbacks.earn();
        let peer = self.peers.entry(node).or_default();
        (peer.failures, peer.answered_at) = (0, now);
        peer.latency.observe(latency);
        if is_slow {
            peer.strike(now);
        } else {
            peer.answered_promptly();
        }
        let change = peer.recover(now).then_some(PeerChange { node, up: true });
        self.update_typical(now);
        change
    }

    /// A request to `node` failed.
    pub fn on_failure(
        &mut self,
        node: NodeId,
        now: Mono,
        kind: FailureKind,
        entropy: &mut impl Entropy,
    ) -> Option<PeerChange> {
        let peer = self.peers.entry(node).or_default();
        let evidence = Duration::from_millis(PEER_TIMEOUT_EVIDENCE_MS);
        match kind {
            FailureKind::Refused => peer.failures = peer.failures.max(PEER_FAILURES_MAX),
            FailureKind::ConnectionLost => peer.failures = peer.failures.saturating_add(1),
            FailureKind::Timeout { waited } if waited >= evidence && peer.was_up(now, waited) => {
                peer.failures = peer.failures.saturating_add(1);
            }
            FailureKind::Timeout { .. } => {}
            FailureKind::Overloaded => {
                peer.failures = 0;
                peer.strike(now);
            }
        }
        if let Some(outage) = &mut peer.outage {
            // A timeout may belong to a request sent before the peer's latest message. A refused or
            // broken connection is new evidence.
            if matches!(kind, FailureKind::Refused | FailureKind::ConnectionLost) {
                outage.successes = 0;
            }
            return None;
        }
        if peer.failures < PEER_FAILURES_MAX {
            return None;
        }
        let backoff = Duration::from_millis(PROBE_BACKOFF_MS_MIN);
        let probe_at = now.plus(jittered(backoff, entropy));
        let by_silence = matches!(kind, FailureKind::Timeout { .. });
        peer.outage = Some(Outage { by_silence, backoff, probe_at, probing: None, successes: 0 });
        Some(PeerChange { node, up: false })
    }

    /// A request to `node` exceeded its hedge delay. Its response, if it comes, is reported as well.
    pub fn on_overdue(&mut self, node: NodeId, now: Mono) {
        // If no other peer has responded meanwhile, this process may have stalled itself.
        let since = |at: Mono| now.since(at) <= Duration::from_millis(2 * HEDGE_DELAY_MS_MAX);
        let has_witness =
            self.peers.iter().any(|(id, peer)| *id != node && since(peer.answered_at));
        let peer = self.peers.entry(node).or_default();
        // The operations of a message are late together.
        let is_new = |at: Mono| now.since(at) >= Duration::from_micros(BURST_US_MAX);
        if has_witness && peer.overdue_at.is_none_or(is_new) {
            peer.overdue_at = Some(now);
            peer.strike(now);
        }
    }

    /// `node` sent this process a message, so it is alive. A probe then checks at once if it can be
    /// reached. A node that comes back sends a message to all its peers, so it need not wait for
    /// the next probe.
    pub fn on_heard(&mut self, node: NodeId, now: Mono) {
        let Some(outage) = self.peers.get_mut(&node).and_then(|peer| peer.outage.as_mut()) else {
            return;
        };
        if outage.successes == 0 {
            outage.successes = 1;
            outage.probe_at = now;
        }
    }

    /// The peers that must be probed now; also forgets old slowness. A peer is due again only after
    /// its result was reported, or after [`PROBE_TIMEOUT_MS`] without one, which counts as a
    /// failure.
    pub fn due_probes(&mut self, now: Mono, entropy: &mut impl Entropy) -> Vec<NodeId> {
        let timeout = Duration::from_millis(PROBE_TIMEOUT_MS);
        let mut due = Vec::new();
        for (node, peer) in &mut self.peers {
            peer.forget_slowness(now);
            let Some(outage) = &mut peer.outage else { continue };
            if outage.probing.is_some_and(|since| now.since(since) >= timeout) {
                outage.probe_failed(now, entropy);
            }
            if outage.probing.is_none() && outage.probe_at <= now {
                outage.probing = Some(now);
                due.push(*node);
            }
        }
        due
    }

    /// A probe of `node` ended.
    pub fn on_probe(
        &mut self,
        node: NodeId,
        now: Mono,
        ok: bool,
        entropy: &mut impl Entropy,
    ) -> Option<PeerChange> {
        let peer = self.peers.get_mut(&node)?;
        let outage = peer.outage.as_mut()?;
        if !ok {
            outage.probe_failed(now, entropy);
            return None;
        }
        outage.probing = None;
        outage.successes = outage.successes.saturating_add(1);
        outage.backoff = Duration::from_millis(PROBE_BACKOFF_MS_MIN);
        outage.probe_at = now.plus(jittered(outage.backoff, entropy));
        let recovered = outage.successes >= PROBES_TO_RECOVER && peer.recover(now);
        recovered.then_some(PeerChange { node, up: true })
    }

    /// The time of the next call of [`FailureDetector::due_probes`]; `None` if all peers are up and
    /// prompt.
    pub fn next_probe(&self) -> Option<Mono> {
        let timeout = Duration::from_millis(PROBE_TIMEOUT_MS);
        let outages = self.peers.values().filter_map(|peer| peer.outage.as_ref());
        let probes =
            outages.map(|outage| outage.probing.map_or(outage.probe_at, |at| at.plus(timeout)));
        let forget = Duration::from_millis(PEER_SLOW_FORGET_MS);
        let slow = self.peers.values().filter_map(|peer| peer.slow).map(|at| at.plus(forget));
        probes.chain(slow).min()
    }

    /// Forgets the peers for which `keep` is false: those that left the ring.
    pub fn retain(&mut self, keep: impl Fn(NodeId) -> bool) {
        self.peers.retain(|node, _| keep(*node));
    }

    /// The latency from which on a peer is slower than a typical one.
    fn slow_from(&self) -> Option<Duration> {
        self.typical.map(|(latency, _)| latency.saturating_mul(PEER_SLOW_FACTOR))
    }

    /// Takes the lower median, so that one slow peer of two does not count.
    fn update_typical(&mut self, now: Mono) {
        if self.typical.is_some_and(|(_, at)| now.since(at) < TYPICAL_LATENCY_INTERVAL) {
            return;
        }
        let prompt = self.peers.values().filter(|peer| peer.is_routable());
        let mut latencies: Vec<_> = prompt.filter_map(|peer| peer.latency.smoothed()).collect();
        latencies.sort_unstable();
        // A single peer is not compared with itself.
        let median = latencies.get(latencies.len().saturating_sub(1) / 2);
        self.typical = median.filter(|_| latencies.len() > 1).map(|latency| (*latency, now));
    }

    /// True if `latency` exceeds the longest hedge delay and is far above the median of the other
    /// peers.
    fn is_slow(&self, node: NodeId, latency: Duration) -> bool {
        if latency <= Duration::from_millis(HEDGE_DELAY_MS_MAX) {
            return false;
        }
        let mut others: Vec<Duration> = self
            .peers
            .iter()
            .filter(|(other, peer)| **other != node && peer.outage.is_none())
            .filter_map(|(_, peer)| peer.latency.smoothed())
            .collect();
        others.sort_unstable();
        let median = others.get(others.len() / 2);
        median.is_some_and(|median| latency > median.saturating_mul(PEER_SLOW_FACTOR))
    }
}

impl Peer {
    fn is_routable(&self) -> bool {
        self.outage.is_none() && self.slow.is_none()
    }

    fn strike(&mut self, now: Mono) {
        self.prompt_answers = 0;
        self.slow_strikes = self.slow_strikes.saturating_add(1);
        if self.slow_strikes >= PEER_SLOW_STRIKES {
            self.slow = Some(now);
        }
    }

    fn answered_promptly(&mut self) {
        self.slow_strikes = 0;
        self.prompt_answers = self.prompt_answers.saturating_add(1);
        if self.prompt_answers >= PEER_SLOW_STRIKES {
            self.slow = None;
        }
    }

    fn forget_slowness(&mut self, now: Mono) {
        let forget = Duration::from_millis(PEER_SLOW_FORGET_MS);
        if self.slow.is_some_and(|at| now.since(at) >= forget) {
            self.slow = None;
            self.slow_strikes = 0;
        }
    }

    /// Ends the outage, if there is one. An outage by silence does not end if the last one ended
    /// only a short time ago.
    fn recover(&mut self, now: Mono) -> bool {
        let Some(outage) = &self.outage else { return false };
        if outage.by_silence {
            let gap = Duration::from_millis(PEER_RECOVERY_GAP_MS);
            if self.recovered_at.is_some_and(|at| now.since(at) < gap) {
                return false;
            }
            self.recovered_at = Some(now);
        }
        self.outage = None;
        self.failures = 0;
        self.up_since = Some(now);
        true
    }

    /// True if the peer was up when the request was sent, `waited` ago. A request sent into an
    /// outage times out after it, and says nothing new.
    fn was_up(&self, now: Mono, waited: Duration) -> bool {
        self.up_since.is_none_or(|since| now.since(since) >= waited)
    }
}

impl Outage {
    fn probe_failed(&mut self, now: Mono, entropy: &mut impl Entropy) {
        self.probing = None;
        self.successes = 0;
        self.probe_at = now.plus(jittered(self.backoff, entropy));
        let most = Duration::from_millis(PROBE_BACKOFF_MS_MAX);
        self.backoff = self.backoff.saturating_mul(2).min(most);
    }
}

/// Between a half and the whole of `pause`, so that peers do not probe in step.
fn jittered(pause: Duration, entropy: &mut impl Entropy) -> Duration {
    let half = pause / 2;
    let micros = u64::try_from(half.as_micros()).unwrap_or(u64::MAX);
    half + Duration::from_micros(entropy.below(micros.saturating_add(1)))
}

#[cfg(test)]
mod tests;

//! The addresses that a client uses, and the suspect ones among them. A suspect endpoint gets no
//! user requests while another one is left. It is probed in the background, and is trusted again
//! after its first response.
//!
//! Suspicion is local to this client: nobody declares a node dead for others (paper section 4.8.3).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::routing::{NodeLoad, aged_latency};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::limits::{
    CONNECTIONS_MAX, FALLBACK_AFTER, FALLBACK_RETURN_POLL, PROBE_PAUSE_MAX, PROBE_PAUSE_MIN,
};
use crate::transport::outage::Outage;

/// Number of responses that the average latency covers.
const LATENCY_MEMORY: u32 = 8;

#[derive(Debug)]
struct Endpoint {
    base: Arc<str>,
    in_flight: u32,
    /// Moving average of the response time. Zero while there is no response yet.
    latency: Duration,
    answered_at: Instant,
    health: Health,
    /// The next ping, until the endpoint responds.
    probe: Option<Probe>,
    /// Limits the requests in flight.
    slots: Arc<Semaphore>,
}

/// Every state but the first is suspect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Trusted,
    /// A request is overdue. The endpoint may just be slow.
    Silent,
    /// A router that responds, and is not known to serve.
    NotServing,
    Failed,
}

#[derive(Debug, Clone, Copy)]
struct Probe {
    at: Instant,
    /// The pause before it.
    pause: Duration,
}

impl Endpoint {
    fn new(base: Arc<str>) -> Self {
        Self {
            base,
            in_flight: 0,
            latency: Duration::ZERO,
            answered_at: Instant::now(),
            health: Health::Trusted,
            probe: None,
            slots: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
        }
    }

    fn trust(&mut self) {
        if self.health != Health::Trusted {
            tracing::info!(endpoint = %self.base, "endpoint responds again");
        }
        (self.health, self.probe) = (Health::Trusted, None);
    }
}

/// A set of base URLs (`http://host:port`). Small; every operation is a scan.
#[derive(Debug, Default)]
pub(crate) struct Endpoints {
    list: Mutex<Vec<Endpoint>>,
    /// The number of calls that have asked for their order.
    turn: AtomicUsize,
    /// Set for the routers of a client with a fallback.
    pub(crate) role: Option<Role>,
    /// True for routers of which some may serve while others cannot. A single endpoint without a
    /// fallback may be a proxy, which chooses for the client.
    pub(crate) checks_serving: bool,
    /// A refusal to serve counts as a failure here, and as a success for `not_responding`.
    not_serving: Mutex<Outage>,
    not_responding: Mutex<Outage>,
    probe_scheduled: Notify,
    /// Notified when [`Self::serve`] or [`Self::respond`] changes.
    pub(crate) changed: Notify,
}

/// One of the two regions of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    First,
    Fallback,
}

impl Endpoints {
    /// Endpoints that are all trusted.
    pub(crate) fn new(bases: impl IntoIterator<Item = Arc<str>>) -> Self {
        let endpoints = Self::default();
        endpoints.replace(bases);
        endpoints
    }

    /// The same as the routers of a region. Only a client with a fallback has a `role` for them.
    pub(crate) fn of_routers(self, role: Option<Role>) -> Self {
        let checks_serving = role.is_some() || self.list.lock().len() > 1;
        Self { role, checks_serving, ..self }
    }

    /// The base URLs of all endpoints.
    pub(crate) fn bases(&self) -> Vec<Arc<str>> {
        self.list.lock().iter().map(|endpoint| Arc::clone(&endpoint.base)).collect()
    }

    /// All endpoints, in the order in which the next call tries them. The trusted ones take turns,
    /// and the suspect ones come last.
    pub(crate) fn next_order(&self) -> Vec<Arc<str>> {
        self.order(self.turn.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn skip_turns(&self, turns: usize) {
        self.turn.fetch_add(turns, Ordering::Relaxed);
    }

    /// All endpoints in their configured order, the suspect ones last.
    pub(crate) fn fixed_order(&self) -> Vec<Arc<str>> {
        self.order(0)
    }

    fn order(&self, turn: usize) -> Vec<Arc<str>> {
        let list = self.list.lock();
        let mut order = Vec::with_capacity(list.len());
        for health in [Health::Trusted, Health::Silent, Health::NotServing, Health::Failed] {
            let start = order.len();
            let alike = list.iter().filter(|endpoint| endpoint.health == health);
            order.extend(alike.map(|endpoint| Arc::clone(&endpoint.base)));
            let added = &mut order[start..];
            added.rotate_left(turn % added.len().max(1));
        }
        order
    }

    /// The connection slots of `base`. `None` for an unknown address.
    pub(crate) fn slots(&self, base: &str) -> Option<Arc<Semaphore>> {
        self.with(base, |endpoint| Arc::clone(&endpoint.slots))
    }

    pub(crate) fn is_suspect(&self, base: &str) -> bool {
        self.with(base, |endpoint| endpoint.health != Health::Trusted) == Some(true)
    }

    /// The load and state of `base`, for choosing among coordinators. An unknown address is
    /// trusted.
    pub(crate) fn load(&self, base: &str) -> NodeLoad {
        let list = self.list.lock();
        let Some(endpoint) = list.iter().find(|endpoint| &*endpoint.base == base) else {
            return NodeLoad { state: PeerState::Up, slow: false, in_flight: 0, latency_us: 0 };
        };
        NodeLoad {
            state: if endpoint.health == Health::Trusted { PeerState::Up } else { PeerState::Down },
            slow: false,
            in_flight: endpoint.in_flight,
            latency_us: aged_latency(endpoint.latency, endpoint.answered_at.elapsed()),
        }
    }

    /// Notes that a request is sent to `base`. It is in flight until the guard is dropped.
    pub(crate) fn send(self: &Arc<Self>, base: &Arc<str>) -> InFlight {
        self.with(base, |endpoint| endpoint.in_flight += 1);
        InFlight { endpoints: Arc::clone(self), base: Arc::clone(base), sent_at: Instant::now() }
    }

    /// Notes a response. Where serving is checked, only a request that required it restores trust.
    pub(crate) fn answered(&self, base: &str, sent_at: Instant, required_serving: bool) {
        // A router still finishes the requests that it accepted before it noticed an outage.
        let is_recent = self.not_serving.lock().first_refusal_at.is_none_or(|at| sent_at >= at);
        let mut has_changed = self.not_responding.lock().end();
        if !self.checks_serving || (required_serving && is_recent) {
            self.with(base, Endpoint::trust);
            has_changed |= self.not_serving.lock().end();
        } else {
            self.with(base, |endpoint| endpoint.health = endpoint.health.min(Health::NotServing));
        }
        self.notify_if(has_changed);
    }

    /// Notes that `base` refuses to serve.
    pub(crate) fn refused(&self, base: &str, now: Instant) {
        let at = now + if self.serve() { FALLBACK_AFTER } else { FALLBACK_RETURN_POLL };
        self.with(base, |endpoint| {
            if endpoint.health != Health::NotServing {
                tracing::warn!(endpoint = %base, "endpoint is unavailable; avoiding it until it recovers");
            }
            endpoint.health = Health::NotServing;
            endpoint.probe = Some(Probe { at, pause: PROBE_PAUSE_MIN });
        });
        self.probe_scheduled.notify_one();
        self.not_serving.lock().first_refusal_at.get_or_insert(now);
        let are_failing = self.are_failing();
        let has_ended = self.not_responding.lock().end();
        let is_confirmed = self.not_serving.lock().extend(now, now, are_failing);
        self.notify_if(has_ended || is_confirmed);
    }

    /// False if all have failed or refused to serve, over [`FALLBACK_AFTER`].
    pub(crate) fn serve(&self) -> bool {
        !self.not_serving.lock().is_confirmed
    }

    /// False if all have failed, over [`FALLBACK_AFTER`] without any response.
    pub(crate) fn respond(&self) -> bool {
        !self.not_responding.lock().is_confirmed
    }

    pub(crate) fn have_served_within(&self, time: Duration) -> bool {
        self.not_serving.lock().last_success_at.is_some_and(|at| at.elapsed() < time)
    }

    /// True if each has last failed or refused to serve.
    pub(crate) fn are_failing(&self) -> bool {
        self.list.lock().iter().all(|endpoint| endpoint.health >= Health::NotServing)
    }

    /// True if no router is trusted, and some respond without being known to serve.
    pub(crate) fn is_last_resort(&self) -> bool {
        let list = self.list.lock();
        let any = |health| list.iter().any(|endpoint| endpoint.health == health);
        !any(Health::Trusted) && any(Health::NotServing)
    }

    fn notify_if(&self, has_changed: bool) {
        if has_changed {
            self.changed.notify_waiters();
        }
    }

    /// Notes that a request to `base` is overdue.
    pub(crate) fn silent(&self, base: &str, now: Instant) {
        self.suspect(base, Health::Silent, now);
    }

    /// Notes that `base` is unreachable.
    pub(crate) fn failed(&self, base: &str, now: Instant) {
        self.failed_during(base, now, now);
    }

    /// Notes that `base` has been unreachable from `since` until `now`.
    pub(crate) fn failed_during(&self, base: &str, since: Instant, now: Instant) {
        self.suspect(base, Health::Failed, now);
        let are_down = self.list.lock().iter().all(|endpoint| endpoint.health == Health::Failed);
        let are_failing = self.are_failing();
        let mut has_changed = self.not_responding.lock().extend(since, now, are_down);
        has_changed |= self.not_serving.lock().extend(since, now, are_failing);
        self.notify_if(has_changed);
    }

    fn suspect(&self, base: &str, health: Health, now: Instant) {
        let was_trusted = self.with(base, |endpoint| {
            let was_trusted = endpoint.health == Health::Trusted;
            endpoint.health = endpoint.health.max(health);
            endpoint
                .probe
                .get_or_insert(Probe { at: now + PROBE_PAUSE_MIN, pause: PROBE_PAUSE_MIN });
            was_trusted
        });
        if was_trusted == Some(true) {
            tracing::warn!(endpoint = %base, "endpoint is not responding; avoiding it until it recovers");
            self.probe_scheduled.notify_one();
        }
    }

    /// Has every endpoint pinged now, to find out if they are gone. An endpoint that has been
    /// pinged since its last response keeps its schedule.
    pub(crate) fn probe_all(&self, now: Instant) {
        for endpoint in self.list.lock().iter_mut() {
            if endpoint.probe.is_none_or(|probe| probe.pause == PROBE_PAUSE_MIN) {
                endpoint.probe = Some(Probe { at: now, pause: PROBE_PAUSE_MIN });
            }
        }
        self.probe_scheduled.notify_one();
    }

    /// Ends when [`Self::next_probe`] may have become earlier.
    pub(crate) async fn probe_scheduled(&self) {
        self.probe_scheduled.notified().await;
    }

    /// The endpoints whose ping is due. Schedules their next ping.
    pub(crate) fn due(&self, now: Instant) -> Vec<Arc<str>> {
        let mut due = Vec::new();
        for endpoint in self.list.lock().iter_mut() {
            if let Some(probe) = &mut endpoint.probe
                && probe.at <= now
            {
                probe.pause = (probe.pause * 2).min(PROBE_PAUSE_MAX);
                probe.at = now + probe.pause;
                due.push(Arc::clone(&endpoint.base));
            }
        }
        due
    }

    /// Time of the next ping. `None` while all are trusted.
    pub(crate) fn next_probe(&self) -> Option<Instant> {
        self.list.lock().iter().filter_map(|endpoint| Some(endpoint.probe?.at)).min()
    }

    /// Replaces the set with `bases`. Endpoints that stay keep their state.
    pub(crate) fn replace(&self, bases: impl IntoIterator<Item = Arc<str>>) {
        let mut list = self.list.lock();
        let mut former = std::mem::take(&mut *list);
        for base in bases {
            if list.iter().any(|endpoint| endpoint.base == base) {
                continue;
            }
            let endpoint = match former.iter().position(|endpoint| endpoint.base == base) {
                Some(index) => former.swap_remove(index),
                None => Endpoint::new(base),
            };
            list.push(endpoint);
        }
    }

    fn with<T>(&self, base: &str, act: impl FnOnce(&mut Endpoint) -> T) -> Option<T> {
        self.list.lock().iter_mut().find(|endpoint| &*endpoint.base == base).map(act)
    }
}

/// A request in flight.
#[derive(Debug)]
pub(crate) struct InFlight {
    endpoints: Arc<Endpoints>,
    base: Arc<str>,
    sent_at: Instant,
}

impl InFlight {
    /// Notes the response to the request.
    pub(crate) fn answered(&self, required_serving: bool) {
        let took = self.sent_at.elapsed();
        self.endpoints.answered(&self.base, self.sent_at, required_serving);
        self.endpoints.with(&self.base, |endpoint| {
            endpoint.answered_at = Instant::now();
            endpoint.latency = match endpoint.latency {
                Duration::ZERO => took,
                known => (known * (LATENCY_MEMORY - 1) + took) / LATENCY_MEMORY,
            };
        });
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.endpoints.with(&self.base, |endpoint| {
            endpoint.in_flight = endpoint.in_flight.saturating_sub(1);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(names: &[&str]) -> (Endpoints, Vec<Arc<str>>) {
        let bases: Vec<Arc<str>> = names.iter().map(|name| Arc::from(*name)).collect();
        (Endpoints::new(bases.clone()), bases)
    }

    #[test]
    fn trusted_endpoints_take_turns_and_suspects_come_last() {
        let (endpoints, _) = set(&["a", "b", "c", "a"]);
        let order = || endpoints.next_order().concat();
        assert_eq!([order(), order(), order(), order()], ["abc", "bca", "cab", "abc"]);
        assert_eq!([(); 2].map(|()| endpoints.fixed_order().concat()), ["abc", "abc"]);
        endpoints.failed("a", Instant::now());
        assert_eq!(endpoints.fixed_order().concat(), "bca");
        assert_eq!([order(), order()], ["bca", "cba"]);
        endpoints.silent("b", Instant::now());
        assert_eq!(order(), "cba");
        endpoints.answered("a", Instant::now(), false);
        assert_eq!(endpoints.load("a").state, PeerState::Up);
        assert_eq!([order(), order()], ["cab", "acb"]);
    }

    #[test]
    fn probes_back_off_to_a_ceiling_and_stop_with_the_first_answer() {
        let (endpoints, bases) = set(&["a"]);
        let mut now = Instant::now();
        assert_eq!(endpoints.next_probe(), None);
        endpoints.failed(&bases[0], now);
        let mut pauses = Vec::new();
        for _ in 0..8 {
            let at = endpoints.next_probe().unwrap();
            pauses.push(at - now);
            assert_eq!(endpoints.due(now), Vec::<Arc<str>>::new());
            now = at;
            assert_eq!(endpoints.due(now), bases);
        }
        assert_eq!(pauses[0], PROBE_PAUSE_MIN);
        assert!(pauses.windows(2).all(|pair| pair[0] <= pair[1]));
        assert_eq!(pauses[7], PROBE_PAUSE_MAX);
        endpoints.answered("a", Instant::now(), false);
        assert_eq!(endpoints.next_probe(), None);
    }

    #[test]
    fn endpoints_are_gone_only_if_all_have_failed_for_a_while() {
        let (endpoints, _) = set(&["a", "b"]);
        let at = {
            let start = Instant::now();
            move |spans| start + FALLBACK_AFTER * spans
        };
        let is_gone_after = |base, spans| {
            endpoints.failed(base, at(spans));
            !endpoints.respond()
        };
        assert!(!is_gone_after("a", 0) && !is_gone_after("a", 1), "one is left");
        endpoints.answered("b", Instant::now(), false);
        assert!(!is_gone_after("b", 2) && !is_gone_after("a", 2), "one has just answered");
        assert!(is_gone_after("b", 3));
        endpoints.answered("a", Instant::now(), false);
        assert!(endpoints.respond());
        endpoints.silent("a", at(4));
        assert!(!is_gone_after("b", 4) && !is_gone_after("b", 5), "one may just be slow");
    }

    #[test]
    fn requests_are_counted_while_they_are_in_flight() {
        let endpoints = Arc::new(set(&["a", "b"]).0);
        let base: Arc<str> = "a".into();
        let first = endpoints.send(&base);
        let second = endpoints.send(&base);
        assert_eq!(endpoints.load("a").in_flight, 2);
        first.answered(false);
        drop(first);
        drop(second);
        assert_eq!(endpoints.load("a").in_flight, 0);
        assert_eq!(endpoints.load("b").in_flight, 0);
    }

    #[test]
    fn a_new_set_keeps_what_is_known_of_those_that_stay() {
        let (endpoints, bases) = set(&["a", "b"]);
        endpoints.failed("a", Instant::now());
        endpoints.replace([Arc::clone(&bases[0]), "c".into()]);
        assert_eq!(endpoints.load("a").state, PeerState::Down);
        assert_eq!(endpoints.next_order().concat(), "ca");
        endpoints.failed("b", Instant::now());
        assert!(!endpoints.is_suspect("b"), "no longer in the set");
    }
}

//! The router of a simulated client: it performs the effects of the core's [`Race`].
//!
//! Its view of the coordinators is randomized for each event, because the guarantees must hold for
//! any view. Abandoned attempts continue at their coordinators. If a connection breaks, the router
//! may resend the message once, as the peer client does.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::founding::object;
use crate::cluster::network::{Answer, Body, ClientOp, Message};
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World, index_of};
use crate::cluster::writing::write_of;
use crate::mutant::Mutant;
use crate::workloads::client::Task;
use crate::workloads::client::is_harmful_twice;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::limits::{
    ATTEMPTS_MAX, HEDGE_DELAY_MS_MAX, HEDGE_DELAY_MS_MIN, TIMEOUT_MS_DEFAULT,
};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::requests::routing::{
    AttemptCause, AttemptEnd, Coordinators, Race, RaceEffect, RaceEvent, RaceFailure, RaceKind,
    is_proposer,
};
use dynamo_core::requests::write::Proposer;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::{Attempt, PutCommand};
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::messages::operations::Deadlines;

/// Time after which the connection of an attempt without a response breaks.
const ATTEMPT: Duration = Duration::from_millis(700);

#[derive(Debug)]
pub(crate) struct Router {
    /// Index of the node whose agent it follows.
    pub(crate) host: usize,
    ring: Option<Arc<ClusterView>>,
    forward: Option<Forward>,
}

impl Router {
    pub(crate) fn new(host: usize) -> Self {
        Self { host, ring: None, forward: None }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.forward.is_none()
    }

    fn version(&self) -> RingVersion {
        self.ring.as_ref().map(|ring| ring.version()).unwrap_or_default()
    }
}

/// A request on its way.
#[derive(Debug)]
struct Forward {
    /// Of a refusal it keeps the outcome that its coordinator has stated.
    race: Race<Outcome>,
    /// Tells it from other requests.
    number: u64,
    key: Key,
    task: Task,
    began: WallMs,
    proposer: Option<Proposer<Box<CausalContext>>>,
    deadline: Mono,
    /// The attempts that have not ended, by the numbers of their messages.
    running: BTreeMap<u64, Running>,
    timer: Option<Mono>,
    /// The last response of a coordinator.
    answer: Option<Answer>,
}

/// An attempt that has not ended.
#[derive(Debug)]
struct Running {
    node: NodeId,
    ask: ClientOp,
    is_resent: bool,
}

/// A router's view at one moment.
struct Opinion {
    /// One bit for each node.
    down: u64,
    hedge_delay: Duration,
    has_budget: bool,
}

impl Opinion {
    fn drawn(rng: &mut impl Entropy) -> Self {
        let down = if rng.chance(1, 4) { rng.below(u64::MAX) } else { 0 };
        let usual = HEDGE_DELAY_MS_MIN + rng.below(HEDGE_DELAY_MS_MAX - HEDGE_DELAY_MS_MIN + 1);
        let is_slow = rng.chance(1, 12);
        let hedge_delay = Duration::from_millis(if is_slow { 0 } else { usual });
        Self { down, hedge_delay, has_budget: rng.chance(2, 3) }
    }
}

impl Coordinators for Opinion {
    fn state(&self, node: NodeId) -> PeerState {
        if self.down >> index_of(node) & 1 == 1 { PeerState::Down } else { PeerState::Up }
    }

    fn hedge_delay(&self, _: NodeId) -> Duration {
        self.hedge_delay
    }

    fn is_silent(&self, node: NodeId) -> bool {
        self.state(node) == PeerState::Down
    }

    fn may_repeat(&self, _: Mono) -> bool {
        self.has_budget
    }
}

fn kind_of(task: &Task) -> RaceKind {
    let Task::Put(command, _) = task else { return RaceKind::Read };
    let bytes = command.action.length();
    if command.action.is_edit() { RaceKind::Edit(bytes) } else { RaceKind::Write(bytes) }
}

impl World {
    /// Begins the attempts of a client's request.
    pub(crate) fn forward(&mut self, client: usize, key: Key, task: Task) {
        if self.clients[client].router.ring.is_none() || self.rng.chance(1, 3) {
            self.refresh_ring(client);
        }
        let order = self.coordinators(client, key);
        let deadline = self.now.plus(Duration::from_millis(TIMEOUT_MS_DEFAULT));
        let opinion = Opinion::drawn(&mut self.rng);
        let (race, effects) = Race::start(kind_of(&task), order, deadline, &opinion, self.now);
        let (began, running) = (self.wall(self.clients[client].router.host), BTreeMap::new());
        let number = self.number();
        let proposer = self.proposer(client, key, &task);
        let forward = Forward {
            race,
            number,
            key,
            task,
            began,
            proposer,
            deadline,
            running,
            timer: None,
            answer: None,
        };
        self.drive_race(client, forward, effects);
    }

    fn proposer(
        &self,
        client: usize,
        key: Key,
        task: &Task,
    ) -> Option<Proposer<Box<CausalContext>>> {
        let (Task::Put(command, condition), host) = (task, self.clients[client].router.host) else {
            return None;
        };
        if !is_proposer(self.status(host), self.config.reconciliation) {
            return None;
        }
        let attempt = self.attempt_of(command, condition.as_ref(), false);
        let write = write_of(command.clone(), condition.clone(), attempt);
        let subject = write.subject(self.delete_wins(host, key));
        let is_repeated = self.clients[client].is_repeating();
        Some(Proposer::start(subject, is_repeated, self.wall(host), self.now))
    }

    pub(crate) fn race_timer(&mut self, client: usize, due: Mono) {
        let Some(forward) = &mut self.clients[client].router.forward else { return };
        if forward.timer.take_if(|timer| *timer == due).is_some() {
            self.race_event(client, RaceEvent::Timer);
        }
    }

    pub(crate) fn attempt_lost(&mut self, client: usize, request: u64) {
        let Some(forward) = &mut self.clients[client].router.forward else { return };
        let Some(Running { node, mut ask, is_resent }) = forward.running.remove(&request) else {
            return;
        };
        // Only a message on a connection that was used before is resent.
        if is_resent || self.config.breaks == 0 || self.rng.chance(1, 4) {
            let end = AttemptEnd::Lost;
            return self.race_event(client, RaceEvent::Ended { node, end, is_resent });
        }
        if let ClientOp::Put { left_ms, .. } = &mut ask {
            *left_ms = Deadlines::stated_ms(forward.deadline, self.now);
        }
        self.covered("request to a coordinator resent");
        let Some(mut forward) = self.clients[client].router.forward.take() else { return };
        self.send_attempt(client, &mut forward, Running { node, ask, is_resent: true });
        self.clients[client].router.forward = Some(forward);
    }

    pub(crate) fn router_receives(&mut self, client: usize, message: Message) {
        let Body::Answer { request, answer } = message.body else { return };
        let ring = self.clients[client].router.version();
        let Some(forward) = &mut self.clients[client].router.forward else { return };
        let Some(Running { node, is_resent, .. }) = forward.running.remove(&request) else {
            return;
        };
        let end = match answer {
            Answer::Outranked(_) => AttemptEnd::Outranked { is_stored: false },
            Answer::Got { .. } | Answer::Stored { .. } => AttemptEnd::Answered,
            Answer::NotOwner(theirs) => AttemptEnd::NotOwner { has_other_ring: theirs != ring },
            Answer::Unable(outcome) => AttemptEnd::Unable { refusal: outcome, outcome },
            Answer::Refused(outcome) => AttemptEnd::Refused { refusal: outcome, outcome },
            Answer::Unwritable => AttemptEnd::Unwritable(Outcome::NotApplied),
            Answer::Declined => AttemptEnd::Declined,
            Answer::Unreachable => AttemptEnd::NotSent,
        };
        forward.answer = Some(answer);
        let is_final = matches!(end, AttemptEnd::Refused { .. });
        self.note(|| format!("client {client} from node {}: {end:?}", index_of(node)));
        if is_resent && is_final {
            self.covered("resent request refused");
        }
        let is_resent = is_resent && !self.config.is(Mutant::RefusalForgetsFirstCopy);
        self.race_event(client, RaceEvent::Ended { node, end, is_resent });
        if is_final && self.clients[client].router.forward.is_some() {
            self.covered("refusal waited for another attempt");
        }
    }

    fn race_event(&mut self, client: usize, event: RaceEvent<Outcome>) {
        let Some(mut forward) = self.clients[client].router.forward.take() else { return };
        let effects = forward.race.on_event(event, &Opinion::drawn(&mut self.rng), self.now);
        self.drive_race(client, forward, effects);
    }

    fn drive_race(
        &mut self,
        client: usize,
        mut forward: Forward,
        effects: Vec<RaceEffect<Outcome>>,
    ) {
        for effect in effects {
            match effect {
                RaceEffect::Ask { node, cause, is_retry } => {
                    match (cause, &forward.task) {
                        (AttemptCause::Hedge, Task::Get) => self.covered("hedge of a read"),
                        (AttemptCause::Hedge, Task::Put(..)) => self.covered("hedge of a write"),
                        _ if forward.running.is_empty() => {}
                        _ => self.covered("late coordinator replaced"),
                    }
                    self.ask(client, &mut forward, node, is_retry);
                }
                RaceEffect::SecondRound => self.begin_second_round(&mut forward),
                RaceEffect::Overdue(_) => {}
                RaceEffect::HedgeDenied => self.covered("hedge denied"),
                RaceEffect::RefreshRing => {
                    let order = self.newer_order(client, forward.key);
                    self.clients[client].router.forward = Some(forward);
                    return self.race_event(client, RaceEvent::Order(order));
                }
                RaceEffect::Answer { cause, .. } => {
                    if cause == AttemptCause::Hedge {
                        self.covered("hedge won");
                    }
                    let mut answer = forward.answer.expect("one has just come");
                    if let (Answer::Stored { is_hinted, .. }, Some(proposer)) =
                        (&mut answer, &forward.proposer)
                    {
                        *is_hinted = proposer.hinted(u8::from(*is_hinted)) > 0;
                    }
                    return self.client_receives(client, answer);
                }
                RaceEffect::Fail { failure, outcome } => {
                    return self.race_failed(client, &failure, outcome);
                }
            }
        }
        let at = forward.race.timer();
        if forward.timer.replace(at) != Some(at) {
            self.at(at, Event::RaceTimer { client, at });
        }
        self.clients[client].router.forward = Some(forward);
    }

    fn begin_second_round(&mut self, forward: &mut Forward) {
        let (Some(Answer::Outranked(report)), Some(proposer)) =
            (forward.answer.take(), &mut forward.proposer)
        else {
            return self.violate("a second round follows no report".to_owned());
        };
        proposer.on_outranked(report);
        if !forward.running.is_empty() {
            self.covered("second round began beside a running attempt");
        }
        forward.running.clear();
    }

    fn race_failed(&mut self, client: usize, failure: &RaceFailure<Outcome>, mut outcome: Outcome) {
        match failure {
            RaceFailure::Refused(Outcome::NotApplied) if outcome == Outcome::Unknown => {
                self.covered("refusal beside an attempt that may be applied");
                if self.config.is(Mutant::RefusalForgetsAttempts) {
                    outcome = Outcome::NotApplied;
                }
            }
            RaceFailure::Deadline => self.covered("request out of time"),
            _ => {}
        }
        self.client_receives(client, Answer::Refused(outcome));
    }

    /// Sends the request to one coordinator.
    fn ask(&mut self, client: usize, forward: &mut Forward, node: NodeId, is_retry: bool) {
        let key = forward.key;
        let is_retry = is_retry || self.clients[client].is_repeating();
        let ask = match forward.task.clone() {
            Task::Get => ClientOp::Get { key },
            Task::Put(mut command, condition) => {
                let proposer = forward.proposer.as_ref();
                if let Some(found) = proposer.and_then(Proposer::context) {
                    command.context = Some(CausalContext::clone(found));
                }
                let proposal = proposer.map(Proposer::proposal);
                let attempt = Attempt {
                    sent: Some(forward.began),
                    proposal: proposal.filter(|_| !self.config.is(Mutant::AttemptsChooseRanks)),
                    ..self.attempt_of(&command, condition.as_ref(), is_retry)
                };
                let ring = self.clients[client].router.version();
                let timeout_ms = Deadlines::stated_ms(forward.deadline, self.now);
                let left_ms = timeout_ms;
                let proposer = proposal.map(|_| forward.number);
                ClientOp::Put {
                    key,
                    command,
                    condition,
                    ring,
                    attempt,
                    proposer,
                    timeout_ms,
                    left_ms,
                }
            }
        };
        self.send_attempt(client, forward, Running { node, ask, is_resent: false });
    }

    /// What the message of a write says about other attempts.
    fn attempt_of(
        &self,
        command: &PutCommand,
        condition: Option<&Condition>,
        is_retry: bool,
    ) -> Attempt {
        let has_idempotency_key = self.config.has_idempotency_key(command.put_id)
            && !self.config.is(Mutant::RetryAsksNobody);
        let is_stated = command.action.is_edit() || is_harmful_twice(command, condition.is_some());
        let has_idempotency_key = has_idempotency_key && is_stated;
        Attempt { is_retry, has_idempotency_key, ..Attempt::default() }
    }

    fn send_attempt(&mut self, client: usize, forward: &mut Forward, running: Running) {
        let (request, to, ask) = (self.number(), index_of(running.node), running.ask.clone());
        let may_decline = !forward.race.is_last_resort(running.node)
            && self.prefers_current(self.clients[client].router.host);
        forward.running.insert(request, running);
        self.note(|| format!("client {client} to node {to}: {ask:?}"));
        self.send(
            self.nodes.len() + client,
            to,
            Body::ClientOp { request, ask: Box::new(ask), may_decline },
        );
        let lasts = self.connection_breaks().unwrap_or(ATTEMPT);
        self.after(lasts, Event::AttemptLost { client, request });
    }

    /// Takes over the ring of the host's agent.
    fn refresh_ring(&mut self, client: usize) {
        let router = &mut self.clients[client].router;
        router.ring = self.nodes[router.host].agent.view.clone().or(router.ring.take());
    }

    /// The coordinators under a newer ring; none if there is no such ring.
    fn newer_order(&mut self, client: usize, key: Key) -> Vec<NodeId> {
        let before = self.clients[client].router.version();
        self.refresh_ring(client);
        if self.clients[client].router.version() == before {
            return Vec::new();
        }
        self.covered("router refreshed its ring");
        self.coordinators(client, key)
    }

    /// The primaries in random order, then the fallbacks, and then the holders if all owners are new and
    /// could use up the attempts. Sometimes a fallback comes first, as for a router that cannot reach
    /// the primaries.
    fn coordinators(&mut self, client: usize, key: Key) -> Vec<NodeId> {
        let Some(ring) = &self.clients[client].router.ring else { return Vec::new() };
        let sets = ring.replica_sets(object(key));
        let mut primaries = sets.owners.clone();
        for index in (1..primaries.len()).rev() {
            let other = usize::try_from(self.rng.below(index as u64 + 1)).unwrap_or(0);
            primaries.swap(index, other);
        }
        let (primaries, fallbacks) = (primaries.as_slice(), sets.fallbacks.as_slice());
        let mut order =
            if self.rng.chance(1, 12) { [fallbacks, primaries] } else { [primaries, fallbacks] }
                .concat();
        if sets.pending.len() >= ATTEMPTS_MAX.max(sets.owners.len()) {
            order.extend(&sets.holders);
        }
        order
    }
}

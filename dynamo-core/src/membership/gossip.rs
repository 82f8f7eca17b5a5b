//! Gossip (paper section 4.8.1): once a second with a random node, sometimes a seed, the two
//! reconcile what they know. Events in, effects out; the agent performs the effects.
//!
//! Invariants:
//! - a message of another cluster, or of an older incarnation of its sender, changes nothing;
//! - an agent without a cluster joins one only through a seed or a node it already knew, and an
//!   agent with a cluster never joins another;
//! - every message states the cluster version, and an agent takes it only from its own cluster;
//! - a round that fails is forgotten: no node is declared dead (paper section 4.8.3).
//!
//! Not here: sockets, the content of a round ([`super::reconcile`]), and its form on the wire
//! ([`crate::membership::messages::gossip`]).

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::host_addresses::HostAddresses;
use super::judge::Judged;
use super::member::MemberStatus;
use super::reconcile::{compare, digest, give, summary};
use super::state::Stamp;
use super::view::Membership;
use crate::cluster_version::{ClusterVersion, Unsupported};
use crate::entropy::Entropy;
use crate::id::{ClusterId, NodeId};
use crate::limits::{
    GOSSIP_RATE_ALARM_PER_S, GOSSIP_RATE_MAX_PER_S, GOSSIP_ROUNDS_MAX, GOSSIP_SEED_ONE_IN,
    GOSSIP_TIMEOUT_MS,
};
use crate::membership::messages::gossip::{Digest, GossipBody, GossipMessage, Want};
use crate::time::Mono;

/// Time that the rate alarm stays on after the last second that raised it.
const ALARM_HOLD: Duration = Duration::from_secs(60);

/// Attempts to draw a random node before a round is skipped. If only one other node is known, this
/// happens in one round of 256.
const PEER_DRAWS: usize = 8;

/// One round that this agent opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoundId(pub u64);

/// The receiver of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Its membership agent, `host:port`.
    pub address: String,
    /// Its node; `None` for a seed, of which only the address is known.
    pub node: Option<NodeId>,
}

/// A task for the agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GossipEffect {
    /// Send this message, and report the response or the failure.
    Send {
        round: RoundId,
        /// The receiver.
        peer: Peer,
        message: GossipMessage,
    },
    /// Make the accepted parts durable, then apply them.
    Accept(Judged),
    /// Publish [`Gossip::host_addresses`]: a host has responded at another address than before.
    HostFound,
    /// The round is over, because this build cannot join the peer's cluster. Tell the operator.
    Unsupported(Unsupported),
    /// The round is over.
    Done {
        /// True if both sides knew the same.
        equal: bool,
    },
}

/// Something that happened to a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GossipEvent {
    /// A second has passed; these are the seeds by their present addresses.
    Tick {
        /// Addresses of the seeds.
        seeds: Vec<String>,
    },
    /// Gossip a change to this node now, without waiting for its turn.
    Announce(NodeId),
    /// The peer responded.
    Answer {
        round: RoundId,
        /// The response.
        message: Box<GossipMessage>,
    },
    /// No usable response came.
    Failed { round: RoundId },
}

/// A response to a request of a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GossipReply {
    /// The accepted parts: make them durable and apply them before the response goes out.
    pub judged: Judged,
    /// The response.
    pub body: GossipBody,
}

/// Why a message is refused as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum GossipRefusal {
    /// The sender belongs to another cluster.
    #[error("this node belongs to cluster {mine}, the sender to {theirs}")]
    WrongCluster {
        /// This agent's cluster.
        mine: ClusterId,
        /// The sender's.
        theirs: ClusterId,
    },
    /// This agent belongs to no cluster and does not know the sender.
    #[error("this node has not joined a cluster and accepts gossip only from its seeds")]
    Stranger,
    /// Neither agent knows a cluster version at which this build works.
    #[error(transparent)]
    Unsupported(#[from] Unsupported),
    /// A newer process speaks for the sending node.
    #[error("a newer process of the sending node is running (incarnation {})", newer.incarnation.0)]
    StaleIncarnation { newer: Stamp },
    /// The message came from this very process.
    #[error("a node does not gossip with itself")]
    Itself,
    /// The message neither opens nor continues a round.
    #[error("the message is a response, not a request")]
    OutOfTurn,
    /// More requests came than gossip accepts in a second.
    #[error("too many gossip messages per second")]
    Overloaded,
}

#[derive(Debug, Clone)]
struct Round {
    peer: Peer,
    opened: Mono,
}

/// The gossip of one agent.
#[derive(Debug, Clone, Default)]
pub struct Gossip {
    rounds: BTreeMap<RoundId, Round>,
    opened: u64,
    equal_at: Option<Mono>,
    rate: Rate,
    hosts: HostAddresses,
}

/// Requests counted by the second.
#[derive(Debug, Clone, Copy, Default)]
struct Rate {
    second: u64,
    count: u64,
    alarmed_at: Option<Mono>,
}

impl Rate {
    /// Counts a request; false if it exceeds the limit.
    fn admit(&mut self, now: Mono) -> bool {
        let second = now.0 / 1_000_000;
        if second != self.second {
            (self.second, self.count) = (second, 0);
        }
        self.count += 1;
        if self.count > GOSSIP_RATE_ALARM_PER_S {
            self.alarmed_at = Some(now);
        }
        self.count <= GOSSIP_RATE_MAX_PER_S
    }
}

/// The nodes that a change of a bucket is announced to: all other members.
pub fn audience(view: &Membership) -> Vec<NodeId> {
    let members = view.fold().into_iter().flat_map(|fold| fold.members.keys().copied());
    let listens = |node: &NodeId| view.status(*node) != Some(MemberStatus::Removed);
    members.filter(|node| *node != view.me()).filter(listens).collect()
}

impl Gossip {
    /// No rounds yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Advances this agent's own rounds.
    pub fn on_event(
        &mut self,
        view: &Membership,
        event: GossipEvent,
        now: Mono,
        entropy: &mut impl Entropy,
    ) -> Vec<GossipEffect> {
        match event {
            GossipEvent::Tick { seeds } => self.tick(view, &seeds, now, entropy),
            GossipEvent::Announce(node) => {
                // Half of the rounds are left to the ticks.
                let has_room = self.rounds.len() < GOSSIP_ROUNDS_MAX / 2;
                let address = view.agent_address(node).filter(|_| has_room).map(str::to_owned);
                let peer = address.map(|address| Peer { address, node: Some(node) });
                peer.map(|peer| self.open(view, peer, now)).into_iter().collect()
            }
            GossipEvent::Answer { round, message } => self.answer(view, round, *message, now),
            GossipEvent::Failed { round } => {
                self.rounds.remove(&round);
                Vec::new()
            }
        }
    }

    /// Time since both sides of a round last knew the same; `None` if they never did.
    pub fn age(&self, now: Mono) -> Option<Duration> {
        self.equal_at.map(|at| now.since(at))
    }

    /// True if requests recently came faster than a healthy cluster sends them.
    pub fn rate_alarm(&self, now: Mono) -> bool {
        self.rate.alarmed_at.is_some_and(|at| now.since(at) < ALARM_HOLD)
    }

    fn tick(
        &mut self,
        view: &Membership,
        seeds: &[String],
        now: Mono,
        entropy: &mut impl Entropy,
    ) -> Vec<GossipEffect> {
        // Twice the time of both requests: a round without a report by then never gets one.
        let overdue = Duration::from_millis(4 * GOSSIP_TIMEOUT_MS);
        self.rounds.retain(|_, round| now.since(round.opened) < overdue);
        if self.rounds.len() >= GOSSIP_ROUNDS_MAX {
            return Vec::new();
        }
        self.hosts.prune(view);
        let mut peers = Vec::from_iter(choose(view, seeds, entropy));
        // Hosts that do not respond must not hold up the ordinary rounds.
        let free = (GOSSIP_ROUNDS_MAX / 2).saturating_sub(self.rounds.len());
        peers.extend(std::iter::from_fn(|| self.hosts.next(view, now)).take(free));
        peers.into_iter().map(|peer| self.open(view, peer, now)).collect()
    }

    fn open(&mut self, view: &Membership, peer: Peer, now: Mono) -> GossipEffect {
        self.opened += 1;
        let round = RoundId(self.opened);
        self.rounds.insert(round, Round { peer: peer.clone(), opened: now });
        let message = seal(view, GossipBody::Probe(summary(view)));
        GossipEffect::Send { round, peer, message }
    }

    /// Notes the address that an accepted message of `node` came from.
    pub fn heard_from(&mut self, view: &Membership, node: NodeId, ip: IpAddr, now: Mono) {
        self.hosts.hear(view, node, ip, now);
    }

    /// The addresses at which other hosts have responded, by the names of the hosts.
    pub fn host_addresses(&self, view: &Membership) -> BTreeMap<String, IpAddr> {
        self.hosts.by_name(view)
    }

    fn answer(
        &mut self,
        view: &Membership,
        id: RoundId,
        message: GossipMessage,
        now: Mono,
    ) -> Vec<GossipEffect> {
        let Some(round) = self.rounds.remove(&id) else { return Vec::new() };
        match check_sender(view, &message, true) {
            Ok(()) => {}
            Err(GossipRefusal::Unsupported(why)) => return vec![GossipEffect::Unsupported(why)],
            Err(_) => return Vec::new(),
        }
        let found = self.hosts.answered(&round.peer, message.from, now);
        let mut effects = self.proceed(view, id, round, message, now);
        effects.extend(found.then_some(GossipEffect::HostFound));
        effects
    }

    /// The next step of a round, or its end.
    fn proceed(
        &mut self,
        view: &Membership,
        id: RoundId,
        round: Round,
        message: GossipMessage,
        now: Mono,
    ) -> Vec<GossipEffect> {
        let shared = message.cluster == view.cluster();
        let stated = (message.cluster, message.cluster_version);
        match message.body {
            GossipBody::Digest(digest) => {
                let judged = with_version(view, stated, Judged::default());
                let mut effects = Vec::new();
                if !judged.accept.is_empty() {
                    effects.push(GossipEffect::Accept(judged));
                }
                let equal = digest == Digest::default();
                if equal {
                    self.equal_at = Some(now);
                }
                let (delta, want) = compare(view, &digest, shared);
                if delta.is_empty() && want == Want::default() {
                    effects.push(GossipEffect::Done { equal });
                    return effects;
                }
                let peer = round.peer.clone();
                self.rounds.insert(id, round);
                let message = seal(view, GossipBody::Push { delta, want });
                effects.push(GossipEffect::Send { round: id, peer, message });
                effects
            }
            GossipBody::Give(delta) => {
                // The peer was chosen here, as a seed or as a known node.
                let judged = with_version(view, stated, view.judge(delta, true));
                vec![GossipEffect::Accept(judged), GossipEffect::Done { equal: false }]
            }
            GossipBody::Probe(_) | GossipBody::Push { .. } => Vec::new(),
        }
    }

    /// Handles a request of a peer.
    ///
    /// A rejected message has no effect.
    pub fn on_request(
        &mut self,
        view: &Membership,
        message: GossipMessage,
        now: Mono,
    ) -> Result<GossipReply, GossipRefusal> {
        if !self.rate.admit(now) {
            return Err(GossipRefusal::Overloaded);
        }
        let known = view.states().get(message.from).is_some();
        check_sender(view, &message, known)?;
        let shared = message.cluster == view.cluster();
        let stated = (message.cluster, message.cluster_version);
        match message.body {
            GossipBody::Probe(theirs) => {
                let digest = digest(view, &theirs, shared);
                if digest == Digest::default() {
                    self.equal_at = Some(now);
                }
                let judged = with_version(view, stated, Judged::default());
                Ok(GossipReply { judged, body: GossipBody::Digest(digest) })
            }
            GossipBody::Push { delta, want } => {
                let body = GossipBody::Give(give(view, &want));
                let judged = with_version(view, stated, view.judge(delta, known));
                Ok(GossipReply { judged, body })
            }
            GossipBody::Digest(_) | GossipBody::Give(_) => Err(GossipRefusal::OutOfTurn),
        }
    }
}

/// Puts a step into this agent's envelope.
pub fn seal(view: &Membership, body: GossipBody) -> GossipMessage {
    GossipMessage::seal(view.cluster(), view.me(), view.my_state().stamp, body)
        .at_version(view.cluster_version())
}

/// Accepts the cluster version that a message states, if it is higher and belongs to this agent's
/// cluster. An agent without a cluster accepts it together with the founding event.
fn with_version(
    view: &Membership,
    (cluster, version): (Option<ClusterId>, ClusterVersion),
    mut judged: Judged,
) -> Judged {
    let mine = view.cluster().or_else(|| judged.accept.events.first()?.cluster());
    if mine.is_some() && mine == cluster && version > view.cluster_version() {
        judged.accept.cluster_version = Some(version);
    }
    judged
}

/// Checks that this agent may accept a message of this sender.
fn check_sender(
    view: &Membership,
    message: &GossipMessage,
    trusted: bool,
) -> Result<(), GossipRefusal> {
    let said = Stamp { incarnation: message.incarnation, life: message.life, version: 0 };
    let known = view.states().get(message.from).map(|state| state.stamp);
    if let Some(newer) = known.filter(|known| said.is_fenced_by(*known)) {
        return Err(GossipRefusal::StaleIncarnation { newer });
    }
    if message.from == view.me() && !view.my_state().stamp.is_fenced_by(said) {
        return Err(GossipRefusal::Itself);
    }
    match (view.cluster(), message.cluster) {
        (Some(mine), Some(theirs)) if mine != theirs => {
            Err(GossipRefusal::WrongCluster { mine, theirs })
        }
        (None, Some(_)) if !trusted => Err(GossipRefusal::Stranger),
        (_, Some(_)) => Ok(message.cluster_version.max(view.cluster_version()).check_usable()?),
        _ => Ok(()),
    }
}

/// A random node. Now and then, and if no node is known, a seed; while there is no cluster, more
/// often.
fn choose(view: &Membership, seeds: &[String], entropy: &mut impl Entropy) -> Option<Peer> {
    let mine = view.my_state().addresses.membership.as_deref();
    let seeds: Vec<&String> = seeds.iter().filter(|seed| Some(seed.as_str()) != mine).collect();
    let searching = view.fold().is_none() && entropy.chance(1, 2);
    let node = if searching || entropy.chance(1, GOSSIP_SEED_ONE_IN) {
        None
    } else {
        choose_node(view, entropy)
    };
    let seed = || pick(&seeds, entropy).map(|seed| Peer { address: (*seed).clone(), node: None });
    node.or_else(seed).or_else(|| choose_node(view, entropy))
}

/// A random node with a known address, found by a few draws from the states and the members.
/// Members are in both, so they are drawn more often than candidates. Looking at every node each
/// second would be the most expensive part of a round in a large cluster.
fn choose_node(view: &Membership, entropy: &mut impl Entropy) -> Option<Peer> {
    let states = view.states();
    let members = view.fold().map(|fold| &fold.members);
    let drawn_from = states.len() + members.map_or(0, |members| members.len());
    for _ in 0..PEER_DRAWS {
        let index = usize::try_from(entropy.below(drawn_from as u64)).ok()?;
        let node = match index.checked_sub(states.len()) {
            None => states.iter().nth(index).map(|state| state.node),
            Some(index) => members.and_then(|members| members.keys().nth(index).copied()),
        };
        let Some(node) = node.filter(|node| *node != view.me()) else { continue };
        if view.status(node) == Some(MemberStatus::Removed) {
            continue;
        }
        if let Some(address) = view.agent_address(node) {
            return Some(Peer { address: address.to_owned(), node: Some(node) });
        }
    }
    None
}

fn pick<'a, T>(items: &'a [T], entropy: &mut impl Entropy) -> Option<&'a T> {
    let index = usize::try_from(entropy.below(items.len() as u64)).ok()?;
    items.get(index)
}

//! The simulated network: its messages, its links, and their delays, losses and duplicates.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::store::Key;
use crate::cluster::work::{Work, WorkResponse};
use crate::config::SimConfig;
use dynamo_core::cluster_time::Reading;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::gossip::RoundId;
use dynamo_core::membership::messages::gossip::GossipMessage;
use dynamo_core::params::Durability;
use dynamo_core::requests::feed::message::{FeedPage, FeedRequest};
use dynamo_core::requests::listing::message::{NamesPage, NamesRequest};
use dynamo_core::requests::quorum::{Outcome, ReplicaReply};
use dynamo_core::requests::write::Outranked;
use dynamo_core::ring::RingVersion;
use dynamo_core::time::Mono;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Attempt;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::claims::{ClaimReply, ClaimStep};
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::idempotency::cache::AppliedPut;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::digest::{Etag, RecordDigest};

/// A node by its index, or a client by the number of nodes plus its own index.
pub(crate) type Endpoint = usize;

/// A message on the network.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) from: Endpoint,
    pub(crate) body: Body,
}

#[derive(Debug, Clone)]
pub(crate) enum Body {
    /// Node to node, and the reply.
    Request {
        call: u64,
        request: Request,
    },
    Reply {
        call: u64,
        reply: Reply,
        /// The view of the node when it replied. It stands for the owners that a replica reports.
        view: Option<Arc<ClusterView>>,
        claim: ClaimReply,
    },
    /// Nobody listens at the other end.
    Refused {
        call: u64,
    },
    /// Client to coordinator, and the response.
    ClientOp {
        request: u64,
        ask: Box<ClientOp>,
        /// True if the router prefers another coordinator to one that is not current.
        may_decline: bool,
    },
    Answer {
        request: u64,
        answer: Answer,
    },
    /// Agent to agent, and the response: `None` if the message is refused.
    Gossip {
        round: RoundId,
        message: Box<GossipMessage>,
    },
    GossipResponse {
        round: RoundId,
        message: Option<Box<GossipMessage>>,
        /// The times that it states.
        clock: Reading,
        sent: Mono,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Request {
    Read {
        key: Key,
        unless: Option<RecordDigest>,
        /// Also asks if the node remembers this put.
        put: Option<PutId>,
    },
    Merge(Merge),
    /// One of these two, for a conditional write.
    Claiming(ClaimStep, Box<Request>),
    Ping,
    /// A router asks for a page of names.
    Names(NamesRequest),
    Feed(FeedRequest),
    /// A request of a background worker.
    Work(Work),
}

/// A record for a replica.
#[derive(Debug, Clone)]
pub(crate) struct Merge {
    pub(crate) key: Key,
    pub(crate) record: Record,
    pub(crate) hint_for: Option<NodeId>,
    pub(crate) durability: Durability,
    /// Superseded puts of the key that the sender remembers.
    pub(crate) puts: Vec<(PutId, AppliedPut)>,
    /// The ring by which the sender chose the receiver.
    pub(crate) ring: RingVersion,
    /// The latest change of a bucket that the sender knows.
    pub(crate) buckets_changed: Option<u64>,
}

#[derive(Debug, Clone)]
pub(crate) enum Reply {
    Read(ReplicaReply),
    /// The node did not carry out the request.
    Failed,
    /// It is no replica of the record that it was sent.
    NotOwner,
    Merged,
    Pong,
    Names(Box<NamesPage>),
    Feed(Box<FeedPage>),
    /// The result of a read for a poll, with its coordinator's N and time.
    Entry(Record, u8, WallMs),
    Work(WorkResponse),
}

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "few exist at once")]
pub(crate) enum ClientOp {
    Get {
        key: Key,
    },
    /// Waits for something that the client has not seen.
    Watch {
        key: Key,
        seen: Option<CausalContext>,
    },
    Put {
        key: Key,
        command: PutCommand,
        condition: Option<Condition>,
        ring: RingVersion,
        attempt: Attempt,
        /// The number of the request at its router, if that proposes the rank.
        proposer: Option<u64>,
        /// The time that the line of the operation states. It is the same in a resent message.
        timeout_ms: u64,
        /// The time that the head of the message states.
        left_ms: u64,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Answer {
    /// The versions that a read showed, each with its put and bytes (`None` for a tombstone).
    Got {
        versions: Vec<(PutId, Option<String>)>,
        context: Option<CausalContext>,
        etag: Option<Etag>,
        primaries: u8,
        began: Mono,
    },
    Stored {
        context: CausalContext,
        etag: Option<Etag>,
        is_hinted: bool,
        /// True if the context leaves out the tombstone of this delete, so the next put keeps it.
        omits_tombstone: bool,
    },
    /// The first proposal of a write is too low.
    Outranked(Outranked),
    /// The node is no replica of the key under this ring.
    NotOwner(RingVersion),
    /// The node refuses for a reason of its own, so another one may do better.
    Unable(Outcome),
    /// The node has not applied the write, because its disk is stalled.
    Unwritable,
    /// The node has done nothing, because its host is not current.
    Declined,
    /// The request itself is refused.
    Refused(Outcome),
    /// Nobody listens at the other end.
    Unreachable,
}

/// The state of all links.
#[derive(Debug, Default)]
pub(crate) struct Network {
    /// Directed links that carry nothing.
    cut: BTreeSet<(Endpoint, Endpoint)>,
    /// True after the last fault: nothing is lost, doubled or slow any more.
    healed: bool,
}

impl Network {
    pub(crate) fn cut(&mut self, from: Endpoint, to: Endpoint) {
        self.cut.insert((from, to));
    }

    /// True if neither direction between the two is cut.
    pub(crate) fn connects(&self, one: Endpoint, other: Endpoint) -> bool {
        !self.cut.contains(&(one, other)) && !self.cut.contains(&(other, one))
    }

    /// Joins all links.
    pub(crate) fn join(&mut self) {
        self.cut.clear();
    }

    /// Joins all links and makes them perfect.
    pub(crate) fn heal(&mut self) {
        self.join();
        self.healed = true;
    }

    /// The delays after which copies of a message arrive. Empty if the message is lost.
    pub(crate) fn delays(
        &self,
        from: Endpoint,
        to: Endpoint,
        config: &SimConfig,
        rng: &mut impl Entropy,
    ) -> Vec<Duration> {
        let mut delay = || {
            let most = if self.healed { 500 } else { config.delay_us };
            Duration::from_micros(50 + rng.below(most))
        };
        if self.healed {
            return vec![delay()];
        }
        let mut delays = vec![delay()];
        let second = delay();
        if rng.chance(config.doubled, 1_000) {
            delays.push(second);
        }
        if self.cut.contains(&(from, to)) || rng.chance(config.loss, 1_000) {
            delays.clear();
        }
        delays
    }
}

//! The events of a run, and the hash that tells two runs apart.

use xxhash_rust::xxh3::xxh3_64;

use crate::cluster::faults::Fault;
use crate::cluster::network::{Body, Endpoint, Message, Request};
use crate::cluster::store::Ticket;
use dynamo_core::id::PutId;
use dynamo_core::membership::gossip::RoundId;
use dynamo_core::time::Mono;

#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "most events are messages")]
pub(crate) enum Event {
    Deliver { to: Endpoint, message: Message },
    Flushed { node: usize, generation: u64, ticket: Ticket },
    StallEnd { node: usize, generation: u64 },
    Withdrawal { node: usize, generation: u64, write: u64 },
    WritePause { node: usize, generation: u64, write: u64 },
    CallTimeout { node: usize, generation: u64, call: u64 },
    CallBroken { node: usize, generation: u64, call: u64, request: Box<Request> },
    GetTimer { node: usize, generation: u64, op: u64, at: Mono },
    PutTimer { node: usize, generation: u64, op: u64, at: Mono },
    ExchangeTimer { node: usize, generation: u64, exchange: u64 },
    Tick { node: usize, generation: u64 },
    GossipTick { node: usize, generation: u64 },
    GossipTimeout { node: usize, generation: u64, round: RoundId, number: u64 },
    ClientStep { client: usize },
    ClientHedge { client: usize, put: PutId },
    RaceTimer { client: usize, at: Mono },
    AttemptLost { client: usize, request: u64 },
    ListStep { lister: usize },
    ListTimeout { lister: usize, page: u64 },
    WatchStep { watcher: usize },
    WatchLook { watcher: usize, request: u64 },
    PollStep { consumer: usize, call: u64 },
    Fault(Fault),
}

impl Event {
    /// The node and the process life that the event is for; `None` if it is for no process.
    pub(crate) fn process(&self) -> Option<(usize, u64)> {
        match self {
            Self::Flushed { node, generation, .. }
            | Self::StallEnd { node, generation }
            | Self::Withdrawal { node, generation, .. }
            | Self::WritePause { node, generation, .. }
            | Self::CallTimeout { node, generation, .. }
            | Self::CallBroken { node, generation, .. }
            | Self::GetTimer { node, generation, .. }
            | Self::PutTimer { node, generation, .. }
            | Self::ExchangeTimer { node, generation, .. }
            | Self::Tick { node, generation }
            | Self::GossipTick { node, generation }
            | Self::GossipTimeout { node, generation, .. } => Some((*node, *generation)),
            Self::Deliver { .. }
            | Self::ClientStep { .. }
            | Self::ClientHedge { .. }
            | Self::RaceTimer { .. }
            | Self::AttemptLost { .. }
            | Self::ListStep { .. }
            | Self::ListTimeout { .. }
            | Self::WatchStep { .. }
            | Self::WatchLook { .. }
            | Self::PollStep { .. }
            | Self::Fault(_) => None,
        }
    }

    /// The hash of a run after this event; `trace` is the hash before it.
    pub(crate) fn mixed_into(&self, trace: u64, now: Mono) -> u64 {
        let (kind, a, b): (u64, u64, u64) = match self {
            Self::Deliver { to, message } => {
                let (kind, number) = match &message.body {
                    Body::Request { call, .. } => (1, *call),
                    Body::Reply { call, .. } => (2, *call),
                    Body::Refused { call } => (3, *call),
                    Body::ClientOp { request, .. } => (4, *request),
                    Body::Answer { request, .. } => (5, *request),
                    Body::Gossip { round, .. } => (14, round.0),
                    Body::GossipResponse { round, .. } => (15, round.0),
                };
                (kind, (*to * 1_000 + message.from) as u64, number)
            }
            Self::Flushed { node, ticket, .. } => (6, *node as u64, *ticket),
            Self::StallEnd { node, generation } => (27, *node as u64, *generation),
            Self::Withdrawal { node, write, .. } => (28, *node as u64, *write),
            Self::WritePause { node, write, .. } => (32, *node as u64, *write),
            Self::CallTimeout { node, call, .. } => (7, *node as u64, *call),
            Self::CallBroken { node, call, .. } => (25, *node as u64, *call),
            Self::GetTimer { node, op, .. } => (8, *node as u64, *op),
            Self::PutTimer { node, op, .. } => (9, *node as u64, *op),
            Self::ExchangeTimer { node, exchange, .. } => (18, *node as u64, *exchange),
            Self::Tick { node, generation } => (10, *node as u64, *generation),
            Self::ClientStep { client } => (11, *client as u64, 0),
            Self::ClientHedge { client, .. } => (31, *client as u64, 0),
            Self::RaceTimer { client, .. } => (24, *client as u64, 0),
            Self::AttemptLost { client, request } => (12, *client as u64, *request),
            Self::ListStep { lister } => (20, *lister as u64, 0),
            Self::ListTimeout { lister, page } => (21, *lister as u64, *page),
            Self::WatchStep { watcher } => (22, *watcher as u64, 0),
            Self::WatchLook { watcher, request } => (23, *watcher as u64, *request),
            Self::PollStep { consumer, call } => (26, *consumer as u64, *call),
            Self::Fault(fault) => (13, fault.number(), 0),
            Self::GossipTick { node, generation } => (16, *node as u64, *generation),
            Self::GossipTimeout { node, number, .. } => (17, *node as u64, *number),
        };
        xxh3_64([trace, now.0, kind, a, b].map(u64::to_be_bytes).as_flattened())
    }
}

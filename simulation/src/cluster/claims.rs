//! The claims of conditional writes at a simulated replica, and the bugs that concern them.

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::replica::key_claims::KeyClaims;
use dynamo_core::requests::quorum::{GetEvent, PutEvent, ReplicaReply};
use dynamo_core::requests::write::Release;
use dynamo_core::time::Mono;
use dynamo_core::versions::claims::{ClaimId, ClaimReply, ClaimStep, Grant, KeyClaim, Success};
use dynamo_core::versions::clock::hlc::Hlc;

use crate::cluster::founding::object;
use crate::cluster::network::{Body, Endpoint, Message, Reply, Request};
use crate::cluster::node::Purpose;
use crate::cluster::store::Key;
use crate::cluster::world::{Event, World, id_of};
use crate::mutant::Mutant;

#[derive(Debug, Default)]
pub(crate) struct NodeClaims {
    table: KeyClaims,
    /// The calls with a claim step that have no reply yet. A doubled message is here twice.
    calls: Vec<(Endpoint, u64, Pending)>,
    /// The records that [`Mutant::ClaimAfterRead`] has read before the claims of these calls.
    early: Vec<(u64, ReplicaReply)>,
}

#[derive(Debug)]
enum Pending {
    Reply(ClaimReply),
    End(Key, ClaimId),
}

/// `request` with `step`, if there is one.
pub(crate) fn claiming(request: Request, step: Option<ClaimStep>) -> Request {
    match step {
        Some(step) => Request::Claiming(step, Box::new(request)),
        None => request,
    }
}

fn reply_of(is_held: bool) -> ClaimReply {
    ClaimReply { grant: if is_held { Grant::Held } else { Grant::Busy }, ..ClaimReply::default() }
}

impl World {
    pub(crate) fn take_claim(
        &mut self,
        at: usize,
        key: Key,
        claim: KeyClaim,
        put: PutId,
    ) -> ClaimReply {
        let key = object(key).position();
        let is_writable = !self.refuses_writes(at) || self.config.is(Mutant::StalledDiskGrants);
        let now = if self.config.is(Mutant::ClaimNeverLapses) { Mono(0) } else { self.now };
        let reply = self.nodes[at].claims.table.take(key, claim, put, is_writable, now);
        let reply = ClaimReply { success: self.cache(at).success(key, put), ..reply };
        if reply.lapsed != Hlc::default() {
            self.covered("claim lapsed");
        }
        match self.config.mutant {
            Some(Mutant::NoClaims) => ClaimReply { success: reply.success, ..reply_of(true) },
            Some(Mutant::RetryNeedsNoProof) => {
                ClaimReply { success: Some(Success::Exclusive), ..reply }
            }
            Some(Mutant::SuccessForgotten) => ClaimReply { success: None, ..reply },
            _ => reply,
        }
    }

    /// Ends a claim, and returns true if the node says that it has held it.
    pub(crate) fn end_claim(&mut self, at: usize, key: Key, id: ClaimId) -> bool {
        self.nodes[at].claims.table.end(object(key).position(), id)
            || matches!(self.config.mutant, Some(Mutant::NoClaims | Mutant::LostClaimCounts))
    }

    pub(crate) fn release_claim(&mut self, at: usize, key: Key, Release { id, nodes }: Release) {
        if self.config.is(Mutant::ClaimNeverReleased) {
            return;
        }
        self.end_claim(at, key, id);
        for node in nodes.into_iter().filter(|node| *node != id_of(at)) {
            let read = Request::Read { key, unless: None, put: None };
            self.call(at, node, claiming(read, Some(ClaimStep::Release(id))), Purpose::Repair);
        }
    }

    /// Does the first half of a claim step, and serves its request.
    pub(crate) fn serve_claiming(
        &mut self,
        at: usize,
        (from, call): (Endpoint, u64),
        step: ClaimStep,
        request: Request,
    ) {
        let pending = match (&request, step) {
            (&Request::Read { key, put: Some(put), .. }, ClaimStep::Take(claim)) => {
                if self.config.is(Mutant::ClaimAfterRead) {
                    return self.claim_after_read(at, (from, call), (key, put), claim);
                }
                Pending::Reply(self.take_claim(at, key, claim, put))
            }
            (&Request::Read { key, .. }, ClaimStep::Release(id)) => {
                Pending::Reply(reply_of(self.end_claim(at, key, id)))
            }
            (Request::Merge(merge), ClaimStep::End(id)) => {
                if self.config.is(Mutant::ClaimEndsBeforeCommit) {
                    Pending::Reply(reply_of(self.end_claim(at, merge.key, id)))
                } else {
                    Pending::End(merge.key, id)
                }
            }
            _ => return self.violate(format!("{step:?} does not fit its request")),
        };
        self.nodes[at].claims.calls.push((from, call, pending));
        let body = Body::Request { call, request };
        self.node_receives(at, Message { from, body });
    }

    /// The bug of [`Mutant::ClaimAfterRead`]: the request returns to the node a little later.
    fn claim_after_read(
        &mut self,
        at: usize,
        (from, call): (Endpoint, u64),
        (key, put): (Key, PutId),
        claim: KeyClaim,
    ) {
        let early = &mut self.nodes[at].claims.early;
        if let Some(index) = early.iter().position(|(of, _)| *of == call) {
            let (_, record) = early.remove(index);
            let pending = Pending::Reply(self.take_claim(at, key, claim, put));
            self.nodes[at].claims.calls.push((from, call, pending));
            return self.reply(at, from, call, Reply::Read(record));
        }
        let Ok(record) = self.read(at, key, Some(put), None) else { return };
        self.nodes[at].claims.early.push((call, record));
        let read = Request::Read { key, unless: None, put: Some(put) };
        let body = Body::Request { call, request: claiming(read, Some(ClaimStep::Take(claim))) };
        let delay = Duration::from_micros(self.rng.below(20_000));
        self.after(delay, Event::Deliver { to: at, message: Message { from, body } });
    }

    /// Does the second half of the claim step of a call, if it has one.
    pub(crate) fn finish_claiming(
        &mut self,
        at: usize,
        (to, call): (Endpoint, u64),
        reply: &Reply,
    ) -> ClaimReply {
        let calls = &mut self.nodes[at].claims.calls;
        let index = calls.iter().position(|(from, of, _)| (*from, *of) == (to, call));
        match (index.map(|index| calls.remove(index).2), reply) {
            (None, _) => ClaimReply::default(),
            (Some(Pending::Reply(reply)), _) => reply,
            (Some(Pending::End(key, id)), Reply::Merged) => reply_of(self.end_claim(at, key, id)),
            (Some(Pending::End(key, id)), _) => {
                self.nodes[at].claims.table.lapse(object(key).position(), id);
                ClaimReply::default()
            }
        }
    }

    /// Passes on the reply to the claim step of `call`.
    pub(crate) fn report_claim(&mut self, at: usize, call: u64, reply: ClaimReply) {
        let open = self.nodes[at].calls.get(&call).filter(|_| reply != ClaimReply::default());
        let Some((from, purpose)) = open.map(|it| (id_of(it.to), it.purpose)) else { return };
        match purpose {
            Purpose::Get(op) => self.get_event(at, op, GetEvent::Claim { from, reply }),
            Purpose::Put(op) => self.put_event(at, op, PutEvent::Overtaken { from }),
            _ => {}
        }
    }

    /// The bug of [`Mutant::OnlyQuorumClaimed`]: true if `node` is the owner that the node `at` leaves out.
    pub(crate) fn is_left_unclaimed(&self, at: usize, key: Key, node: NodeId) -> bool {
        let others = || self.sets(at, key).owners.iter().filter(|owner| **owner != id_of(at));
        self.config.is(Mutant::OnlyQuorumClaimed) && others().next_back() == Some(&node)
    }
}

//! This replica's [claims](dynamo_core::versions::claims) for conditional writes.

use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::versions::claims::{ClaimId, ClaimReply, ClaimStep, Grant, KeyClaim};
use dynamo_core::versions::messages::replica::{ClaimSteps, ReplicaOp, ReplicaResult};

use crate::node::Node;

/// The claim steps of one message, between the two halves of their work.
#[derive(Default)]
pub(crate) struct MessageClaims {
    /// The replies that are not the default, by the places of their operations.
    replies: Vec<(usize, ClaimReply)>,
    endings: Vec<(usize, KeyHash, ClaimId)>,
}

impl Node {
    /// Claims `key` for an attempt of `put`. The record is read afterwards.
    pub(crate) fn take_claim(&self, key: KeyHash, claim: KeyClaim, put: PutId) -> ClaimReply {
        let is_writable = self.store.state().takes_writes() && !self.space.is_stalled();
        let reply = self.claims.lock().take(key, claim, put, is_writable, self.clock.mono());
        ClaimReply { success: self.store.dedup_cache().success(key, put), ..reply }
    }

    /// Takes and releases the claims of a message, before its `ops` are applied.
    pub(crate) fn begin_claims(&self, ops: &[ReplicaOp], steps: ClaimSteps) -> MessageClaims {
        let mut claims = MessageClaims::default();
        for (place, step) in steps {
            match (ops.get(place), step) {
                (Some(ReplicaOp::Read { object, put: Some(put), .. }), ClaimStep::Take(claim)) => {
                    let reply = self.take_claim(object.position(), claim, *put);
                    claims
                        .replies
                        .extend((reply != ClaimReply::default()).then_some((place, reply)));
                }
                (Some(ReplicaOp::Read { object, .. }), ClaimStep::Release(id)) => {
                    self.claims.lock().end(object.position(), id);
                }
                (Some(ReplicaOp::Merge { object, .. }), ClaimStep::End(id)) => {
                    claims.endings.push((place, object.position(), id));
                }
                _ => claims.replies.push((place, busy())),
            }
        }
        claims
    }

    /// Ends the claims of the merges that have these `results`, and returns the replies to all steps.
    pub(crate) fn end_claims(
        &self,
        MessageClaims { mut replies, endings }: MessageClaims,
        results: &[ReplicaResult],
    ) -> Vec<(usize, ClaimReply)> {
        for (place, key, id) in endings {
            let mut claims = self.claims.lock();
            if results.get(place) != Some(&ReplicaResult::Merged) {
                claims.lapse(key, id);
            } else if !claims.end(key, id) {
                replies.push((place, busy()));
            }
        }
        replies.sort_unstable_by_key(|(place, _)| *place);
        replies
    }
}

fn busy() -> ClaimReply {
    ClaimReply { grant: Grant::Busy, ..ClaimReply::default() }
}

//! The operations of one kind that wait for a message to one peer.

use std::collections::VecDeque;

use dynamo_core::limits::REPLICA_BATCH_MAX;
use dynamo_core::requests::quorum::ReplicaFailure;
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::replica::{ReplicaOp, ReplicaResult};
use service_kit::telemetry::trace;
use tracing::Span;

use super::sender::{Extras, Reply};
use crate::limits::{PEER_BATCH_BYTES_MAX, PEER_GATHER_BYTES, PEER_GATHER_OPS, PEER_REQUESTS_MAX};

pub(super) struct Pending {
    pub(super) op: ReplicaOp,
    pub(super) deadline: Mono,
    pub(super) reply: Reply,
    pub(super) extras: Extras,
    /// The span of the operation in its request's trace, if that is recorded.
    pub(super) span: Option<Span>,
}

impl Pending {
    /// Ends the operation: marks its trace and calls its callback.
    pub(super) fn end(self, result: Result<ReplicaResult, ReplicaFailure>) {
        if let (Some(span), Err(_)) = (&self.span, &result) {
            trace::fail(span);
        }
        (self.reply)(result);
    }
}

#[derive(Default)]
pub(super) struct Lane {
    pub(super) pending: VecDeque<Pending>,
    /// Bytes of the pending operations.
    pub(super) bytes: usize,
    /// Messages of this lane in flight.
    pub(super) in_flight: usize,
}

impl Lane {
    /// True if the pending operations should be sent now. `others` is the number of other messages
    /// in flight.
    pub(super) fn is_due(&self, others: usize) -> bool {
        let much = self.pending.len() >= PEER_GATHER_OPS || self.bytes >= PEER_GATHER_BYTES;
        others == 0 || (much && others < PEER_REQUESTS_MAX)
    }

    /// Takes the next batch, and the operations whose deadline has passed. An empty batch ends the
    /// sender. This is counted under the same lock, so no operation is left without a sender. If a
    /// sender ends and leaves some operations, another sender is running.
    pub(super) fn take(&mut self, now: Mono) -> (Vec<Pending>, Vec<Pending>) {
        let mut batch = Vec::with_capacity(self.pending.len().min(REPLICA_BATCH_MAX));
        let (mut expired, mut bytes) = (Vec::new(), 0usize);
        let due = self.is_due(self.in_flight.saturating_sub(1));
        while let Some(next) = self.pending.front().filter(|_| due) {
            if next.deadline > now {
                bytes = bytes.saturating_add(payload_bytes(&next.op));
                let full = batch.len() >= REPLICA_BATCH_MAX || bytes > PEER_BATCH_BYTES_MAX;
                if full && !batch.is_empty() {
                    break;
                }
            }
            let Some(next) = self.pending.pop_front() else { break };
            self.bytes = self.bytes.saturating_sub(payload_bytes(&next.op));
            if next.deadline > now { &mut batch } else { &mut expired }.push(next);
        }
        if batch.is_empty() {
            self.in_flight = self.in_flight.saturating_sub(1);
        }
        (batch, expired)
    }
}

pub(super) fn payload_bytes(op: &ReplicaOp) -> usize {
    match op {
        ReplicaOp::Merge { object, record, .. } => object.key().len() + record.payload_bytes(),
        ReplicaOp::Read { object, .. } => object.key().len(),
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::key::ObjectKey;

    use super::*;

    fn read(lane: &mut Lane, deadline: Mono) {
        let object = ObjectKey::parse("b", "k").unwrap();
        let op = ReplicaOp::Read { object, unless: None, token: false, put: None };
        lane.bytes += payload_bytes(&op);
        lane.pending.push_back(Pending {
            op,
            deadline,
            reply: Box::new(|_| {}),
            extras: Extras::default(),
            span: None,
        });
    }

    #[test]
    fn second_message_is_sent_only_for_many_or_large_operations() {
        let cases = [
            (1, 0, 0, true),
            (1, 0, 1, false),
            (PEER_GATHER_OPS - 1, 0, 1, false),
            (PEER_GATHER_OPS, 0, 1, true),
            (1, PEER_GATHER_BYTES, 1, true),
            (PEER_GATHER_OPS, PEER_GATHER_BYTES, PEER_REQUESTS_MAX, false),
        ];
        for (ops, more_bytes, others, due) in cases {
            let mut lane = Lane::default();
            (0..ops).for_each(|_| read(&mut lane, Mono(9)));
            lane.bytes += more_bytes;
            assert_eq!(lane.is_due(others), due, "{ops} operations beside {others} messages");
        }
    }

    #[test]
    fn no_operation_is_left_without_a_sender() {
        let mut lane = Lane { in_flight: 2, ..Lane::default() };
        (0..3).for_each(|_| read(&mut lane, Mono(9)));
        // Too few operations for two senders: the first one to return leaves them to the other.
        assert!(lane.take(Mono(0)).0.is_empty());
        assert_eq!((lane.pending.len(), lane.in_flight), (3, 1));
        let (batch, expired) = lane.take(Mono(0));
        assert_eq!((batch.len(), expired.len(), lane.bytes), (3, 0, 0));
        // An expired operation is not sent, and the last sender ends.
        read(&mut lane, Mono(1));
        let (batch, expired) = lane.take(Mono(2));
        assert_eq!((batch.len(), expired.len()), (0, 1));
        assert_eq!((lane.bytes, lane.in_flight), (0, 0));
    }
}

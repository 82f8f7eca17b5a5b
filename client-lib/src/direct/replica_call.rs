//! Calls to one replica: a read, sent as a batch of one in one exchange, and the request to repair
//! a stale replica.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use dynamo_core::id::{NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::params::Quorum;
use dynamo_core::requests::quorum::{OwnersReport, ReplicaFailure, ReplicaReply};
use dynamo_core::versions::messages::coordinate::ReadOptions;
use dynamo_core::versions::messages::coordinate::{COORDINATE_GET_PATH, GetMessage};
use dynamo_core::versions::messages::replica::{
    REPLICA_BATCH_PATH, ReplicaOp, ReplicaResult, Reports, decode_response_with_reports,
    encode_request,
};
use dynamo_core::versions::record::digest::RecordDigest;
use dynamo_core::wire::frame::{FrameError, encode_frame};
use dynamo_core::wire::headers;

use super::peer::Sender;
use super::view::RingView;
use crate::error::Problem;
use crate::trace::Trace;
use crate::transport::call::Caller;
use crate::transport::exchange::{Answer, ExchangeError, Kind};

/// Calls to the replicas of one object, under one view of the ring.
#[derive(Debug, Clone)]
pub(super) struct Replicas {
    pub(super) nodes: Arc<Caller>,
    pub(super) sender: Sender,
    pub(super) view: Arc<ClusterView>,
    pub(super) object: ObjectKey,
    pub(super) is_strict: bool,
    pub(super) trace: Trace,
}

/// The response of a replica to a read.
pub(super) struct ReplicaRead {
    pub(super) reply: ReplicaReply,
    /// The context of its record.
    pub(super) token: Option<String>,
    pub(super) owners: Option<OwnersReport>,
}

impl Replicas {
    /// Reads the replica of `node`.
    pub(super) async fn read(
        &self,
        node: NodeId,
        unless: Option<RecordDigest>,
        put: Option<PutId>,
        remaining: Duration,
    ) -> Result<ReplicaRead, ReplicaFailure> {
        let op = ReplicaOp::Read { object: self.object.clone(), unless, token: true, put };
        let frame = encode_request([&op]).map_err(frame_failed)?;
        let answer = self.exchange(node, REPLICA_BATCH_PATH, frame, remaining).await?;
        let (mut results, Reports { mut owners, .. }) =
            decode_response_with_reports(answer.body, 1).map_err(frame_failed)?;
        let (reply, token) = match results.pop().ok_or(FrameError::Body).map_err(frame_failed)? {
            // Without its context, the reader would overwrite this record blindly.
            ReplicaResult::Record { token: None, .. } => {
                Err(ReplicaFailure::Refused("no_context".to_owned()))
            }
            ReplicaResult::Record { record, token, holds, applied: Some(put), .. } => {
                Ok((ReplicaReply::Applied { record, put, holds }, token))
            }
            ReplicaResult::Record { record, token, holds, .. } => {
                Ok((ReplicaReply::Record { record, holds }, token))
            }
            ReplicaResult::Same { holds } => Ok((ReplicaReply::Same { holds }, None)),
            ReplicaResult::Absent { holds } => Ok((ReplicaReply::Absent { holds }, None)),
            ReplicaResult::Refused { code } => Err(refused(code)),
            ReplicaResult::Merged => Err(ReplicaFailure::Refused("bad_frame".to_owned())),
        }?;
        let owners = owners.pop().map(|owners| OwnersReport::new(node, owners, &self.view));
        Ok(ReplicaRead { reply, token, owners })
    }

    /// Asks `node`, whose replica is stale, to read the object as its coordinator. The node then
    /// repairs its own replica and every other stale one. The request carries no data that the node
    /// would have to trust.
    pub(super) async fn repair(
        &self,
        node: NodeId,
        remaining: Duration,
    ) -> Result<(), ReplicaFailure> {
        // Only a get that needs all replicas asks all of them. If one is down, that get fails. Then
        // any get asks the others.
        let mut end = Ok(());
        for r in [Some(Quorum::All), None] {
            let options = ReadOptions { r, ..ReadOptions::default() };
            let message = GetMessage { values: false, ..GetMessage::new(&self.object, options) };
            let frame = encode_frame(&message, []).map_err(frame_failed)?;
            end = self.exchange(node, COORDINATE_GET_PATH, frame, remaining).await.map(drop);
            if end.is_ok() {
                break;
            }
        }
        end
    }

    /// The response of `node` to a frame, if it is a success.
    async fn exchange(
        &self,
        node: NodeId,
        path: &str,
        frame: Bytes,
        remaining: Duration,
    ) -> Result<Answer, ReplicaFailure> {
        let base = RingView::storage_base(&self.nodes.http, &self.view, node)
            .ok_or(ReplicaFailure::Unreachable)?;
        let mut request = self
            .sender
            .request(path, &self.view, Kind::Read)
            .and_then(|mut request| {
                request.header(headers::RECEIVER, &node.to_string())?;
                if self.is_strict {
                    request.header(headers::REPORT_OWNERS, "1")?;
                }
                Ok(request)
            })
            .map_err(|_| ReplicaFailure::Refused("bad_header".to_owned()))?;
        request.body = frame;
        request.trace = self.trace.clone();
        let in_flight = self.nodes.endpoints.send(&base);
        let answer = match self.nodes.http.exchange_within(&base, &request, remaining).await {
            None => return Err(ReplicaFailure::Timeout),
            Some(Ok(answer)) => answer,
            Some(Err(ExchangeError::TooLarge(_) | ExchangeError::Url(_))) => {
                return Err(ReplicaFailure::Refused("bad_answer".to_owned()));
            }
            Some(Err(ExchangeError::Connect(_) | ExchangeError::Broken(_))) => {
                self.nodes.endpoints.failed(&base, Instant::now());
                return Err(ReplicaFailure::Unreachable);
            }
        };
        in_flight.answered(false);
        if !answer.status.is_success() {
            return Err(refused(Problem::of(&answer).code));
        }
        Ok(answer)
    }
}

fn frame_failed(_: FrameError) -> ReplicaFailure {
    ReplicaFailure::Refused("bad_frame".to_owned())
}

fn refused(code: String) -> ReplicaFailure {
    if code == "overloaded" { ReplicaFailure::Overloaded } else { ReplicaFailure::Refused(code) }
}

//! Turns a coordinator's response into the client's: status, headers and body exactly as the API
//! describes them. Every header is built here, so that nothing of the coordinator's own HTTP
//! response is passed through by accident.
//!
//! | module | builds |
//! |---|---|
//! | [`headers`] | the evidence that every response about an object carries |
//! | [`read`], [`mod@write`] | answers of GET and HEAD; of PUT, POST and DELETE |
//! | [`value`], [`siblings`], [`multipart`] | the representations of one and of several versions |
//! | [`explain`] | what each replica has |
//! | [`refusal`] | problems, redacted |

pub mod explain;
pub mod headers;
pub mod multipart;
pub mod read;
pub mod refusal;
pub mod siblings;
pub mod value;
pub mod write;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::requests::routing::ChoiceReason;
use dynamo_core::versions::messages::coordinate::{
    Evidence, ReplicaView, SiblingView, VersionsView,
};
use service_kit::http::body::ByteReservation;
use std::sync::Arc;
use std::time::Duration;

/// The result of a coordinator, with the values beside the descriptions of the versions.
#[derive(Debug)]
pub struct Coordinated {
    pub versions: VersionsView,
    /// The values of the siblings, in their order; empty if none were asked for.
    pub values: Vec<Bytes>,
    /// The replies that the result is based on.
    pub evidence: Evidence,
    /// The response of each replica, if an explanation was asked for.
    pub replicas: Vec<ReplicaView>,
    pub trip: Trip,
    /// The share of large values in the memory for responses.
    pub memory: Option<Arc<ByteReservation>>,
}

/// The way of one operation to its coordinator and back.
#[derive(Debug, Clone, Copy)]
pub struct Trip {
    /// The coordinator that responded.
    pub coordinator: NodeId,
    /// Reason for the choice of the first coordinator.
    pub reason: ChoiceReason,
    /// Coordinators that it was sent to.
    pub attempts: usize,
    /// Time from the choice of a coordinator to its response.
    pub coordination: Duration,
    /// Time in the router up to the response, coordination included.
    pub total: Duration,
}

impl Coordinated {
    /// The siblings with their values; without values if none were asked for.
    pub fn siblings(&self) -> impl Iterator<Item = (&SiblingView, Option<&Bytes>)> {
        self.versions.siblings.iter().enumerate().map(|(i, view)| (view, self.values.get(i)))
    }

    /// The sibling with this entity tag.
    pub fn tagged(&self, etag: &str) -> Option<usize> {
        self.versions.siblings.iter().position(|sibling| sibling.etag == etag)
    }

    /// The sibling that was accepted last. Among equals it is the one with the greatest tag, so
    /// that every router picks the same one.
    pub fn latest(&self) -> Option<usize> {
        let order =
            |(_, sibling): &(usize, &SiblingView)| (sibling.last_modified, sibling.etag.clone());
        self.versions.siblings.iter().enumerate().max_by_key(order).map(|(index, _)| index)
    }
}

//! Diagnostics on how the cluster served the request.

use dynamo_core::versions::messages::coordinate;
use dynamo_core::wire::headers;
use serde::{Deserialize, Serialize};

use crate::transport::exchange::Answer;

/// Details from the headers of a response. Every field is optional: a response that needed no
/// replicas has no counts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Evidence {
    /// Replies or acknowledgements that counted when the response was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acks: Option<u8>,
    /// Replies or acknowledgements that were needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<u8>,
    /// Primaries among them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primaries: Option<u8>,
    /// Replicas of the object (N).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub n: Option<u8>,
    /// Replicas handed to fallbacks as hints so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hinted: Option<u8>,
    /// The node that coordinated. Absent if this client did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<String>,
    /// The durability of the acknowledged writes: `fsync` or `buffered`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<String>,
    /// The id of the request in the server's log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
}

impl Evidence {
    /// Reads the headers of a response. Missing or unreadable ones are left out: they are only for
    /// information, and must not make a response fail.
    pub(crate) fn of_headers(answer: &Answer) -> Self {
        let pair = |name: &str| {
            let (left, right) = answer.text(name)?.split_once('/')?;
            Some((left.trim().parse().ok()?, right.trim().parse().ok()?))
        };
        let (acks, asked) = pair(headers::ACKS).unzip();
        let (primaries, n) = pair(headers::PRIMARIES).unzip();
        Self {
            acks,
            asked,
            primaries,
            n,
            hinted: answer.text(headers::HINTED).and_then(|text| text.parse().ok()),
            coordinator: answer.text(headers::COORDINATOR).map(str::to_owned),
            durability: answer.text(headers::DURABILITY).map(str::to_owned),
            request_id: answer.text(headers::REQUEST_ID).map(str::to_owned),
        }
    }

    /// Reads the details in a coordinator's frame.
    pub(crate) fn of_frame(evidence: &coordinate::Evidence, request_id: Option<&str>) -> Self {
        Self {
            acks: Some(evidence.acks),
            asked: Some(evidence.asked),
            primaries: Some(evidence.primaries),
            n: Some(evidence.n),
            hinted: Some(evidence.hinted),
            coordinator: Some(evidence.coordinator.to_string()),
            durability: Some(evidence.durability.to_string()),
            request_id: request_id.map(str::to_owned),
        }
    }
}

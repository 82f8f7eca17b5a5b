//! The result of each replica in one request, for responses and refusals.

use crate::id::NodeId;
use crate::ring::Role;
use crate::versions::clock::dot::Dot;
use crate::versions::messages::coordinate::ReplicaView;
use crate::versions::record::Record;
use crate::versions::record::digest::RecordDigest;

/// The reason why a replica failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaFailure {
    /// It could not be reached, or the connection broke.
    Unreachable,
    /// It did not respond in the time given.
    Timeout,
    Overloaded,
    /// It responded with the error of this code.
    Refused(String),
}

impl ReplicaFailure {
    /// The refusal of a node that neither needs nor holds the partition, and whose ring is not behind.
    pub fn not_owner() -> Self {
        Self::Refused("not_owner".to_owned())
    }
}

/// State of one replica at one moment of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reported {
    /// Not asked so far.
    NotAsked,
    /// Asked, without a response so far.
    Waiting,
    /// It has this record.
    Record {
        digest: RecordDigest,
        /// The write events of its siblings.
        dots: Vec<Dot>,
    },
    /// It has nothing under the key.
    Absent {
        /// True if it says that it holds the partition completely.
        holds: bool,
    },
    /// It has stored the write as durably as asked.
    Acked,
    Failed(ReplicaFailure),
}

/// One replica in one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaReport {
    pub node: NodeId,
    /// Its role: a primary, or the fallback for one.
    pub role: Role,
    /// True if it holds the partition, as far as the coordinator knows.
    pub holds: bool,
    /// Its result.
    pub reported: Reported,
}

impl Reported {
    pub(in crate::requests::quorum) fn record(record: &Record) -> Self {
        Self::Record {
            digest: RecordDigest::of(record),
            dots: record.siblings().map(|sibling| sibling.dot).collect(),
        }
    }
}

impl ReplicaReport {
    /// One word for problem documents and for `explain`; the error code if the replica refused.
    pub fn result_text(&self) -> String {
        let word = match &self.reported {
            Reported::NotAsked => "not_asked",
            Reported::Failed(ReplicaFailure::Unreachable) => "unreachable",
            Reported::Waiting => "waiting",
            Reported::Record { .. } => "record",
            Reported::Absent { .. } => "absent",
            Reported::Acked => "acked",
            Reported::Failed(ReplicaFailure::Timeout) => "timeout",
            Reported::Failed(ReplicaFailure::Overloaded) => "overloaded",
            Reported::Failed(ReplicaFailure::Refused(code)) => code,
        };
        word.to_owned()
    }
}

impl From<&ReplicaReport> for ReplicaView {
    fn from(report: &ReplicaReport) -> Self {
        let (digest, siblings) = match &report.reported {
            Reported::Record { digest, dots } => {
                (Some(digest.to_string()), dots.iter().map(Dot::to_string).collect())
            }
            _ => (None, Vec::new()),
        };
        Self {
            node: report.node,
            fallback_for: match report.role {
                Role::Primary => None,
                Role::Fallback { for_node } => Some(for_node),
            },
            result: report.result_text(),
            holds: report.holds,
            digest,
            siblings,
        }
    }
}

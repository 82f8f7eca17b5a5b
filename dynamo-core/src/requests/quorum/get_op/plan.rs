//! The plan of a get.

use crate::entropy::Entropy;
use crate::id::{NodeId, PutId};
use crate::limits::GETS_TO_ALL_ONE_IN;
use crate::params::Reconciliation;
use crate::ring::ReplicaSets;
use crate::time::{Mono, WallMs};
use crate::versions::claims::KeyClaim;

#[derive(Debug, Clone)]
pub struct GetPlan<'a> {
    /// The node that coordinates. It need not be a replica: a client library that coordinates its
    /// own reads passes an id that no node has.
    pub me: NodeId,
    /// Replicas of the object, for the report.
    pub n: u8,
    /// Replies to wait for, from 1 to N.
    pub r: u8,
    /// Replies of primaries that are required; 0 for none.
    pub pr: u8,
    /// True if "absent" may be answered without confirmation.
    pub notfound_ok: bool,
    /// The rule by which concurrent versions are reconciled.
    pub reconciliation: Reconciliation,
    /// True if all replicas are asked from the start, see [`asks_all`].
    pub all: bool,
    /// True if the response waits for every replica within its hedge delay, to report the record of
    /// each.
    pub explain: bool,
    /// Set if the get is the read of a write.
    pub lookup: Option<PutLookup>,
    /// The nodes that take part.
    pub replicas: &'a ReplicaSets,
    /// Deadline of the response.
    pub deadline: Mono,
    /// The time of day, which tells if a value has expired.
    pub wall: WallMs,
}

/// Makes a get also ask the replicas whether they remember a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutLookup {
    pub put: PutId,
    /// True if one replica outside the quorum may be the only one that knows. The get then waits
    /// for all, up to [`crate::limits::LOOKUP_WAIT_MS`], unless one remembers the put.
    pub waits_for_all: bool,
    /// True if the write goes on without its read. The get then ends after that time at the latest, so
    /// that it does not use up the deadline of the write.
    pub is_optional: bool,
    /// Each read takes this claim first. The get asks all replicas, and waits for each within its hedge delay:
    /// otherwise one of only two granters could have a stalled disk.
    pub claim: Option<KeyClaim>,
}

/// Decides if a get asks all replicas though its response does not need them. `is_wanted` is true
/// if too few did so lately to tell how fresh reads are.
pub fn asks_all(is_wanted: bool, entropy: &mut impl Entropy) -> bool {
    is_wanted || entropy.below(GETS_TO_ALL_ONE_IN) == 0
}

//! Where a replica believes a key to be, as it reports in its response to a strict request.

use crate::id::NodeId;
use crate::limits::REPLICAS_MAX;
use crate::wire::frame::FrameError;

/// The nodes of one key in the ring of one replica.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Placement {
    /// Empty if the replica knows no ring.
    pub owners: Vec<NodeId>,
    /// The nodes that hold the key's partition, while an owner does not. Otherwise empty.
    pub holders: Vec<NodeId>,
}

type Lists = Vec<Vec<NodeId>>;

/// The owners and the holders of each key. The second list is empty if no key moves.
pub(super) fn to_wire(placements: Vec<Placement>) -> (Lists, Lists) {
    let is_moving = placements.iter().any(|placement| !placement.holders.is_empty());
    let (owners, holders) = placements.into_iter().map(|it| (it.owners, it.holders)).unzip();
    (owners, if is_moving { holders } else { Vec::new() })
}

pub(super) fn from_wire(owners: Lists, mut holders: Lists) -> Result<Vec<Placement>, FrameError> {
    if holders.is_empty() {
        holders.resize(owners.len(), Vec::new());
    }
    let is_too_long = |list: &Vec<NodeId>| list.len() > REPLICAS_MAX.into();
    if holders.len() != owners.len() || owners.iter().chain(&holders).any(is_too_long) {
        return Err(FrameError::Body);
    }
    Ok(owners
        .into_iter()
        .zip(holders)
        .map(|(owners, holders)| Placement { owners, holders })
        .collect())
}

//! Finds the storage processes that have followed one with a higher incarnation.
//!
//! Peers refuse a process whose incarnation is lower than one that they have seen. But a process on a new disk
//! or a snapshot takes its incarnation from its clock, and that clock, or the one of its predecessor, may have
//! been wrong. Its agent knows which process the host runs, and publishes that in the ring.

use std::collections::BTreeMap;

use super::messages::ring::NodeInfo;
use crate::id::{Incarnation, NodeId, StoreId};

/// The store and the incarnation that the ring has last shown for each node.
#[derive(Debug, Default)]
pub struct Successions(BTreeMap<NodeId, (StoreId, Incarnation)>);

impl Successions {
    /// Takes the entry of a node in a new ring. True if it has another store than before, or a lower
    /// incarnation. The incarnations that its earlier processes have sent then count no longer.
    pub fn has_started_over(&mut self, node: &NodeInfo) -> bool {
        let Some(store) = node.store_id else { return false };
        let before = self.0.insert(node.id, (store, node.incarnation));
        before.is_some_and(|(known, incarnation)| known != store || node.incarnation < incarnation)
    }
}

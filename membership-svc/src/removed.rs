//! Finds out if the node of a data directory was removed from its cluster. This is asked before any
//! process of its host starts, because only then can its directories be replaced by those of a new
//! node.

use std::path::Path;

use dynamo_core::id::NodeId;
use dynamo_core::membership::view::Membership;
use dynamo_core::time::Mono;
use service_kit::disk::state_file::StateFileError;
use service_kit::rng::OsEntropy;
use service_kit::time::Clock;

use crate::store::Store;

/// The node that an agent's directory belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredNode {
    /// Its ID.
    pub id: NodeId,
    /// True if the agent has learned that the node was removed permanently.
    pub is_removed: bool,
}

/// The node of the agent's directory `data_dir`; `None` if the directory is empty.
///
/// # Errors
/// Every error that would stop the agent's own start. Also fails while the agent runs.
pub fn stored_node(data_dir: &Path) -> Result<Option<StoredNode>, StateFileError> {
    let is_new = std::fs::read_dir(data_dir).map_or(true, |mut files| files.next().is_none());
    if is_new {
        return Ok(None);
    }
    // Nothing is changed or set aside before the cluster is upgraded.
    if let Some(view) = Store::peek_below_lowest(data_dir)? {
        return Ok(Some(StoredNode { id: view.me(), is_removed: false }));
    }
    let (_store, identity, everything) =
        Store::open(data_dir, Clock::system().wall(), || NodeId::random(&mut OsEntropy))?;
    let id = identity.node_id;
    // A node without a state of its own in the file has no ring either.
    let me = everything.states.iter().find(|state| state.node == id).cloned();
    let Some(me) = me else { return Ok(Some(StoredNode { id, is_removed: false })) };
    let mut view = Membership::new(me, Mono(0));
    view.apply(everything, Mono(0)).map_err(|_| StateFileError::Damaged("history"))?;
    Ok(Some(StoredNode { id, is_removed: view.is_removed() }))
}

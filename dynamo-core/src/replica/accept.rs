//! What a replica does with a record that another node sends.

use crate::id::NodeId;
use crate::membership::cluster_view::ClusterView;
use crate::params::Reconciliation;
use crate::regions::recovery::must_wait;
use crate::versions::crdt::stored::is_made_by_delete;
use crate::versions::record::Record;

/// The state of the receiving node, for the record's key.
#[derive(Debug, Clone, Copy)]
pub struct Receiver<'a> {
    pub me: NodeId,
    /// `None` until it knows a ring.
    pub view: Option<&'a ClusterView>,
    /// True if it should have the key, or still holds its partition.
    pub is_replica: bool,
    /// True if the sender knows of a change that it lacks ([`ClusterView::is_behind`]).
    pub is_behind: bool,
    /// True if its store may have values that other hosts or regions have deleted.
    pub is_fenced: bool,
    /// True if its disk has room only for deletes.
    pub is_full: bool,
}

/// What to do with an accepted record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accepted {
    /// Merge it into the stored record.
    Merge,
    /// Keep it as a hint for this node.
    Hint(NodeId),
    /// The stored record contains it. Acknowledge it once that is durable.
    Known,
    /// Acknowledge it at once: a delete that found nothing brings only its outcome.
    Empty,
}

/// The reason why a record is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// It is a hint for a node that is unknown or was removed.
    TargetGone,
    /// A deleted value in the fenced store would win over it.
    Fenced,
    /// No reader would ask this node for it.
    NotOwner,
    /// It adds values to a full disk.
    Full,
}

impl Receiver<'_> {
    /// Decides on `incoming`. Only a fenced or full node calls `stored`, for its own record.
    pub fn accept(
        &self,
        incoming: &Record,
        hint_for: Option<NodeId>,
        stored: impl Fn() -> Record,
    ) -> Result<Accepted, Refusal> {
        let hint_for = hint_for.filter(|target| *target != self.me);
        match (self.view, hint_for) {
            (Some(view), Some(target)) if !view.is_present(target) => Err(Refusal::TargetGone),
            (Some(_), None) if self.is_fenced && must_wait(&stored(), incoming) => {
                Err(Refusal::Fenced)
            }
            (Some(_), None) if !self.is_replica && !self.is_behind => Err(Refusal::NotOwner),
            _ if incoming.is_empty() => Ok(Accepted::Empty),
            _ if !self.is_full || !has_values(incoming) => {
                Ok(hint_for.map_or(Accepted::Merge, Accepted::Hint))
            }
            // The retry of a delete sends the whole record, with the values that the delete has left.
            (_, None) if stored().contains(incoming) => Ok(Accepted::Known),
            _ => Err(Refusal::Full),
        }
    }
}

/// True if any sibling was not made by a delete.
pub fn has_values(record: &Record) -> bool {
    record.siblings().any(|sibling| !is_made_by_delete(sibling))
}

/// The record of a hint after another one was added for the same key and target.
pub fn add_to_hint(hint: &Record, added: &Record, rule: Reconciliation) -> Record {
    match rule {
        Reconciliation::Siblings => hint.as_siblings().sync(&added.as_siblings()),
        Reconciliation::Lww => hint.sync(added).last_write(),
    }
}

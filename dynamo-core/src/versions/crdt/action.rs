//! A client's change of a CRDT, with its parameters.

use bytes::Bytes;

use super::CRDT_CONTENT_TYPE;
use super::change::Change;
use crate::time::WallMs;
use crate::versions::record::fingerprint::{Fingerprint, hash_value};

/// The change of a CRDT.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeAction {
    pub change: Change,
    /// The change as the client sent it. It tells a retry from another write with the same id.
    pub json: Bytes,
    /// Without one, the CRDT keeps its expiry.
    pub expires_at: Option<WallMs>,
    /// Bytes that the CRDT may have after a change that adds to it.
    pub bytes_max: usize,
    /// True if a plain JSON value becomes a CRDT first.
    pub converts: bool,
    /// True if the change states the initial value of an absent key, as an import does. Several of
    /// them at once give the value of one.
    pub is_initial: bool,
}

impl ChangeAction {
    /// `change`, which was sent as `json`, without parameters or a size limit.
    pub fn new(change: Change, json: Bytes) -> Self {
        let bytes_max = usize::MAX;
        Self { change, json, expires_at: None, bytes_max, converts: false, is_initial: false }
    }

    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let (exact, json) = (hash_edit(&self.json), self.change.canonical_json());
        Fingerprint { exact, canonical: if json == self.json { exact } else { hash_edit(&json) } }
    }
}

/// The hash of a change, or without JSON of a touch. It differs from a put of the same bytes.
pub(crate) fn hash_edit(json: &[u8]) -> u128 {
    hash_value(json, Some(CRDT_CONTENT_TYPE), &[])
}

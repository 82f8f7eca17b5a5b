//! The versions whose puts a context [names](crate::versions::clock::names).

use std::cmp::Reverse;

use super::stored::is_crdt;
use crate::limits::CONTEXT_NAMES_MAX;
use crate::versions::clock::hlc::Hlc;
use crate::versions::clock::names::{NamedPut, NamedPuts};
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Record, Sibling};

impl NamedPuts {
    /// The names for a reader of `record`.
    pub fn of_record(record: &Record) -> Self {
        if record.siblings().any(is_crdt) {
            return Self::default();
        }
        let mut shown: Vec<&Sibling> = record.siblings().filter(|it| has_name(it)).collect();
        shown.sort_unstable_by_key(|it| Reverse((it.stamp, it.dot)));
        let name = |it: &Sibling| name(it, Fingerprint::of_plain(&it.content));
        Self(shown.into_iter().take(CONTEXT_NAMES_MAX).map(name).collect())
    }

    /// The name for the writer of `own`, whose request had the fingerprint `request`.
    pub(crate) fn of_write(own: Option<&Sibling>, request: Fingerprint) -> Self {
        let own = own.filter(|it| has_name(it) && !is_crdt(it));
        Self(own.map(|it| name(it, request)).into_iter().collect())
    }
}

/// The copy that a touch makes has an id that no client sends.
fn has_name(sibling: &Sibling) -> bool {
    sibling.provenance.is_some() && sibling.touched_at() == Hlc::default()
}

fn name(sibling: &Sibling, content: Fingerprint) -> NamedPut {
    let stamp = sibling.known_stamp();
    NamedPut { stamp, dot: sibling.dot, put: sibling.put_id, content: content.exact }
}

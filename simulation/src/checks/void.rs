//! Checks that of the attempts of a last-write-wins write only the lowest counts. [`super::order`] compares
//! the versions that count. Here, a void one must not be what a reader is shown, or what stays.

use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::hlc::Hlc;
use dynamo_core::versions::record::{Record, Sibling};

use crate::checks::history::{History, PutEntry};
use crate::checks::order::{MadeVersion, follows, has_read};
use crate::cluster::founding::object;
use crate::cluster::store::Key;
use crate::cluster::world::World;

impl PutEntry {
    /// True if `made`, one of its versions, is void under cluster version 8.
    #[must_use]
    pub fn is_void(&self, made: &MadeVersion) -> bool {
        let is_lower = |other: &MadeVersion| {
            let provenance = other.version().provenance.as_ref();
            other.version().stamp < made.version().stamp
                && provenance.is_some_and(|it| !it.is_hinted)
        };
        !made.is_derived() && self.versions.iter().any(is_lower)
    }
}

/// Checks that `record` shows no void version over a write that has followed its put, and was acknowledged by
/// `began`. If the quorums are `strict`, fallbacks are no excuse. Only the writes that are `is_known` count.
///
/// # Errors
/// A void version that counts.
pub fn check_shown(
    history: &History,
    (key, record): (Key, &Record),
    began: Mono,
    strict: bool,
    is_known: impl Fn(&PutEntry) -> bool,
) -> Result<(), String> {
    for shown in record.siblings() {
        let Some(put) = history.puts.get(&shown.put_id) else { continue };
        let made = put.versions.iter().find(|made| made.version().dot == shown.dot);
        let Some(void) = made.filter(|made| put.is_void(made)) else { continue };
        let is_undone = |(id, later): &(&PutId, &PutEntry)| {
            **id != shown.put_id
                && later.key == key
                && later.ended <= began
                && is_known(later)
                && (strict || !later.is_hinted)
                && (follows(later, put, strict) || has_read(later, put))
                && later.is_undone_by(void)
        };
        if let Some((id, _)) = history.promised().find(is_undone) {
            let winner = shown.put_id;
            return Err(format!(
                "void attempt: key {key} shows {winner}, which put {id} has followed"
            ));
        }
    }
    Ok(())
}

impl World {
    /// Runs [`check_shown`] if the run promises an order.
    pub(crate) fn check_void(&mut self, key: Key, record: &Record, began: Mono) {
        if self.config.orders_its_writes() {
            self.demand(check_shown(
                &self.history,
                (key, record),
                began,
                self.config.strict,
                |_| true,
            ));
        }
    }

    /// The same for the record of the node `at`, if it knows the lower attempt and has received the write.
    pub(crate) fn check_stored_void(&mut self, at: usize, key: Key, record: &Record) {
        let puts = self.nodes[at].memory.of(object(key).position());
        let has_lower = |shown: &Sibling| {
            puts.versions(shown.put_id)
                .any(|it| it.stamp != Hlc::default() && it.stamp < shown.stamp)
        };
        if self.config.hedges && self.config.orders_its_writes() && record.siblings().all(has_lower)
        {
            let is_known = |put: &PutEntry| {
                put.versions.iter().all(|made| record.clock().covers(&made.version().dot))
            };
            self.demand(check_shown(
                &self.history,
                (key, record),
                self.now,
                self.config.strict,
                is_known,
            ));
        }
    }
}

//! Checks that a listing has each key that lives throughout exactly once, and no deleted key.

use std::collections::{BTreeMap, BTreeSet};

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::Mono;

use crate::checks::history::{History, PutEnd, PutEntry};
use crate::cluster::store::Key;

/// A listing that has come to its end.
#[derive(Debug, Clone)]
pub struct Listed {
    pub began: Mono,
    /// The keys of which every holder had a record when it began, and whether all had a value.
    pub present: BTreeMap<Key, bool>,
    /// True if it must see the writes that have reached their primaries.
    pub is_fresh: bool,
    pub keys: BTreeSet<Key>,
}

/// # Errors
/// A key that is missing, or deleted.
pub fn check_listed(
    history: &History,
    listed: &Listed,
    rule: Reconciliation,
) -> Result<(), String> {
    for (key, has_value) in &listed.present {
        let may_hide = |put: &PutEntry| {
            let is_delete = put.key == *key && put.body.is_none() && put.minted > 0;
            is_delete && (!has_value || put.last_minted >= listed.began)
        };
        if !listed.keys.contains(key) && !history.puts.values().any(may_hide) {
            return Err(format!("listing: key {key} lives throughout, and is not listed"));
        }
    }
    for (id, delete) in history.promised() {
        let is_due = listed.is_fresh
            && delete.body.is_none()
            && delete.ended < listed.began
            && delete.has_reached_primaries();
        if is_due && listed.keys.contains(&delete.key) && is_final(history, delete, rule) {
            return Err(format!("deleted key listed: key {}, which put {id} deleted", delete.key));
        }
    }
    Ok(())
}

/// True if `delete` supersedes every value that its key has ever had.
fn is_final(history: &History, delete: &PutEntry, rule: Reconciliation) -> bool {
    let mut past = BTreeSet::new();
    let mut open: Vec<&PutId> = delete.seen.iter().collect();
    while let Some(id) = open.pop() {
        if past.insert(id) {
            open.extend(history.puts.get(id).into_iter().flat_map(|put| &put.seen));
        }
    }
    let is_value = |put: &PutEntry| {
        put.key == delete.key && put.body.is_some() && put.end != Some(PutEnd::Fail)
    };
    history.puts.iter().filter(|(_, put)| is_value(put)).all(|(id, put)| match rule {
        // A context covers only one version of a put that has several.
        Reconciliation::Siblings => past.contains(id) && put.minted <= 1,
        Reconciliation::Lww => put.stamps.1 < delete.stamps.0,
    })
}

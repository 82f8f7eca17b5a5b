//! Moves hints from one target to others.
//!
//! A hint keeps its age, so it expires as before, and sync points still wait for it. A move to one
//! target needs no room, so neither the cap nor a full disk can block a replacement.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::params::Reconciliation;
use dynamo_core::replica::accept::add_to_hint;

use super::accounts::Accounts;
use super::form::{Hint, hint_key};
use super::jobs::{Change, Rows, read, remove};
use super::{HintStore, StoredHint};
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::readers::Urgency;
use crate::engine::writer::JobOptions;

/// A hint with its new targets.
#[derive(Debug, Clone)]
pub struct Redirect {
    pub stored: StoredHint,
    pub to: Vec<NodeId>,
    pub reconciliation: Reconciliation,
}

impl HintStore {
    /// Moves hints away from `target` in one transaction, and returns their number. A hint stays if
    /// it has changed since it was read, or if its further copies would exceed the cap.
    pub async fn redirect(
        &self,
        target: NodeId,
        mut redirects: Vec<Redirect>,
    ) -> Result<usize, StoreError> {
        let (mut total, caps) = (self.accounts.total(), self.accounts.caps);
        redirects.retain(|Redirect { stored, to, .. }| {
            let copies = to.len().saturating_sub(1) as u64;
            total.hints += copies;
            total.bytes += copies * stored.bytes;
            copies == 0 || (total.hints <= caps.hints && total.bytes <= caps.bytes)
        });
        if redirects.is_empty() {
            return Ok(0);
        }
        let (mut options, mut places) = (JobOptions::BUFFERED, Vec::new());
        for Redirect { stored, to, .. } in &redirects {
            options.adds_values |= to.len() > 1;
            options.bytes += to.len() * usize::try_from(stored.bytes).unwrap_or_default();
            places.extend(to.iter().map(|node| (&stored.object, *node)));
        }
        self.preload_write(Urgency::Background, places).await;
        let _moving = self.moving.write().await;
        let (accounts, to_update) = (Arc::clone(&self.accounts), Arc::clone(&self.accounts));
        let moved = self.writer.run_then(
            options,
            move |tables| {
                let each = redirects.iter().map(|hint| hint.apply(target, &accounts, tables));
                each.collect::<Result<Vec<_>, _>>()
            },
            move |changes| {
                for (node, before, after) in changes.iter().flatten().flatten() {
                    to_update.change(*node, *before, *after);
                }
            },
        );
        Ok(moved.await?.iter().filter(|changes| !changes.is_empty()).count())
    }
}

impl Redirect {
    /// Returns the changes of the accounts. The removal is the last, so that they never omit a hint.
    fn apply(
        &self,
        from: NodeId,
        accounts: &Accounts,
        tables: &mut dyn Tables,
    ) -> Result<Vec<Change>, EngineError> {
        let (StoredHint { object, hint, .. }, mut changes) = (&self.stored, Vec::new());
        let (_, original) = read(&hint_key(object, from), tables)?;
        let Some(original) = original.filter(|entry| entry.generation == hint.generation) else {
            return Ok(changes);
        };
        for target in &self.to {
            let key = hint_key(object, *target);
            let (known, entry) = read(&key, tables)?;
            let mut hint = Hint { generation: accounts.next_generation(), ..hint.clone() };
            if let Some(known) = known {
                let records = hint.record.into_iter().chain(known.record);
                hint.record = records.reduce(|a, b| add_to_hint(&a, &b, self.reconciliation));
                hint.reference |= known.reference;
                hint.kept_at = hint.kept_at.min(known.kept_at);
            }
            let rows = Rows::new(key, &hint, entry.unwrap_or(original).born.min(original.born));
            rows.write(tables)?;
            changes.push((*target, entry.map_or(0, |entry| entry.bytes), rows.entry.bytes));
        }
        remove(from, &[(object.clone(), hint.generation)], tables)?;
        changes.push((from, original.bytes, 0));
        Ok(changes)
    }
}

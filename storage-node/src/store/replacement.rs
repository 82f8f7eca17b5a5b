//! The replacement policy of the main file. If the file is damaged, the store forgets all it knew
//! of it. It begins empty, with a new identity and a new epoch.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dynamo_core::id::StoreId;
use dynamo_core::versions::record::codec::decode_record;
use service_kit::rng::OsEntropy;

use super::meta;
use super::names::BuildJob;
use super::seal::seal_open;
use super::shared::StoreShared;
use super::tables::RECORDS;
use super::tree::jobs::TreeChange;
use crate::engine::Engine;
use crate::engine::error::EngineError;
use crate::engine::writer::{JobOptions, ReplacementPolicy, SuspectedDamage, WriteJob, job};
use crate::limits::UNREADABLE_RECORDS_MAX;
use crate::node_file::NodeFile;

/// Replaces the main file if it is damaged.
pub(super) struct RecordsReplacement {
    shared: Arc<StoreShared>,
    /// The identity of the new store, until it is written into the file.
    next: Option<StoreId>,
}

impl RecordsReplacement {
    pub(super) fn new(shared: Arc<StoreShared>) -> Self {
        Self { shared, next: None }
    }

    fn are_too_many_unreadable(&self) -> bool {
        self.shared.corrupt.len() >= UNREADABLE_RECORDS_MAX
    }

    fn next(&mut self) -> StoreId {
        *self.next.get_or_insert_with(|| StoreId::random(&mut OsEntropy))
    }
}

impl ReplacementPolicy for RecordsReplacement {
    fn doubts(&mut self) -> Option<SuspectedDamage> {
        if self.shared.outdated.swap(false, Ordering::AcqRel) {
            return Some(SuspectedDamage::Outdated);
        }
        if self.shared.damaged.swap(false, Ordering::AcqRel) {
            return Some(SuspectedDamage::Structure);
        }
        if self.shared.vanished.swap(false, Ordering::AcqRel) {
            return Some(SuspectedDamage::Vanished);
        }
        self.are_too_many_unreadable().then_some(SuspectedDamage::Records)
    }

    fn confirm(&mut self, engine: &dyn Engine) -> Result<(), EngineError> {
        self.shared.epochs.make_up(|node| seal_open(engine, node))?;
        if !self.are_too_many_unreadable() {
            return Ok(());
        }
        // Records that were damaged only in memory are readable now.
        let corrupt = &self.shared.corrupt;
        corrupt.review(|key| match engine.get(RECORDS, key) {
            Ok(Some(stored)) => decode_record(key, stored).is_ok(),
            Ok(None) => true,
            Err(_) => false,
        });
        self.shared.show_corrupt();
        if self.are_too_many_unreadable() {
            let what = format!("{} records are unreadable", corrupt.len());
            return Err(EngineError::Damaged(what));
        }
        Ok(())
    }

    fn forget(&mut self) {
        let shared = &self.shared;
        // From here on, facts about the old file are void.
        shared.life.fetch_add(1, Ordering::AcqRel);
        shared.corrupt.clear();
        shared.show_corrupt();
        shared.dedup_cache().clear();
    }

    fn name(&mut self) -> Result<(), EngineError> {
        let store = self.next();
        let written = self.shared.epochs.renew(store);
        written.map_err(|error| EngineError::Io(error.to_string()))
    }

    fn stamp(&mut self, engine: &dyn Engine) -> Result<(), EngineError> {
        let node = NodeFile { store_id: self.next(), ..self.shared.epochs.file() };
        meta::stamp(engine, &node)?;
        self.next = None;
        // Reads may have found more damage before the old file was closed.
        self.shared.damaged.store(false, Ordering::Release);
        self.shared.vanished.store(false, Ordering::Release);
        Ok(())
    }

    fn first_jobs(&mut self) -> Vec<Box<dyn WriteJob>> {
        // The tree and the key index of an empty store are complete at once.
        let shared = Arc::clone(&self.shared);
        let tree =
            job(JobOptions::DURABLE, move |tables| TreeChange::Reset.apply(&shared, tables), drop);
        vec![tree, Box::new(BuildJob::new(Arc::clone(&self.shared)))]
    }
}

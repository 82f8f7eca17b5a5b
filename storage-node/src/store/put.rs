//! A client put at its coordinator. It reads, decides and writes in one transaction of the writer,
//! so that nothing else changes the key in between.

use std::sync::{Arc, OnceLock};

use dynamo_core::id::KeyHash;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::SIBLINGS_WARN;
use dynamo_core::params::Durability;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::minting::{Epochs, apply_put};
use dynamo_core::versions::apply::put::{Minted, PutRefusal};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;
use dynamo_core::versions::record::codec::encode_record;

use super::shared::{Derived, StoreShared};
use super::tables::RECORDS;
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::WriteJob;

/// A put to apply.
#[derive(Debug, Clone)]
pub struct PutRequest {
    pub object: ObjectKey,
    /// The change to apply.
    pub command: PutCommand,
    /// The point at which to acknowledge the put.
    pub durability: Durability,
    /// The time after which no caller waits for the result.
    pub deadline: Option<Mono>,
    /// Set if the caller may take the put back.
    pub withdrawal: Option<Withdrawal>,
}

/// Decides whether a queued put is withdrawn or applied. Whoever comes first wins: the caller or
/// the writer.
#[derive(Debug, Clone, Default)]
pub struct Withdrawal {
    is_withdrawn: Arc<OnceLock<bool>>,
}

impl Withdrawal {
    /// Returns true if the put will never be applied, and false if the writer has begun it.
    pub fn withdraw(&self) -> bool {
        *self.is_withdrawn.get_or_init(|| true)
    }

    /// Returns true if the writer may apply the put.
    fn begin(&self) -> bool {
        !self.is_withdrawn.get_or_init(|| false)
    }
}

/// The reason why a put was not applied here.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PutError {
    /// The protocol refuses it; nothing was changed.
    #[error(transparent)]
    Refused(#[from] PutRefusal),
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Progress reports of a put: `Minted` at most once, then `Done` exactly once.
#[derive(Debug)]
pub enum PutProgress {
    /// The dot is minted, and the delta may be sent to the other replicas. It is not durable yet. A
    /// crash from here on ends the epoch, so the dot is never reused.
    Minted(Box<Minted>),
    /// The put has the requested durability, or has failed.
    Done(Result<(), PutError>),
}

/// Receives the progress of one put. Called on the writer thread: it must not block.
pub type PutListener = Box<dyn FnMut(PutProgress) + Send>;

/// A put on its way through the writer.
pub(crate) struct PutJob {
    shared: Arc<StoreShared>,
    request: PutRequest,
    listener: PutListener,
    refused: Option<PutError>,
    /// The new version, until the listener has it.
    minted: Option<Box<Minted>>,
    /// The dot to remove from the deduplication cache if the commit fails.
    remembered: Option<Dot>,
    /// True if another region waits for the put.
    is_in_outbox: bool,
}

impl PutJob {
    pub(crate) fn new(
        shared: Arc<StoreShared>,
        request: PutRequest,
        listener: PutListener,
    ) -> Self {
        Self {
            shared,
            request,
            listener,
            refused: None,
            minted: None,
            remembered: None,
            is_in_outbox: false,
        }
    }

    fn decide(&mut self, local: &Record) -> Result<Minted, PutError> {
        if !self.request.withdrawal.as_ref().is_none_or(Withdrawal::begin) {
            return Err(StoreError::Unavailable.into());
        }
        let (mut shared, PutRequest { object, command, .. }) = (&*self.shared, &self.request);
        let (mut cache, now) = (shared.dedup_cache(), (shared.clock.mono(), shared.clock.wall()));
        let minted = apply_put((object.position(), local), command, &mut shared, &mut cache, now)?;
        self.remembered = (!minted.replayed).then_some(minted.dot);
        Ok(minted)
    }

    fn note_siblings(&self, before: &Record, after: &Record) {
        if after.sibling_count() >= SIBLINGS_WARN && before.sibling_count() < SIBLINGS_WARN {
            self.shared.metrics.siblings_warned.inc();
            tracing::warn!(
                position = ?self.request.object.position(),
                bucket = %self.request.object.bucket(),
                siblings = after.sibling_count(),
                "a key has many siblings; its writers should read and put with the context"
            );
        }
    }
}

impl Epochs for &StoreShared {
    type Error = PutError;

    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, PutError> {
        self.epochs.mint(mint).map_err(|_| StoreError::Unavailable.into())
    }

    fn on_loss(&mut self, seen: u64, shown: Option<&Dvv>) {
        self.epochs.end_for_missing_dot(seen, shown, "a context shows a lost write of this node");
    }
}

impl WriteJob for PutJob {
    fn bytes(&self) -> usize {
        self.request.command.action.length()
    }

    fn is_durable(&self) -> bool {
        self.request.durability == Durability::Fsync
    }

    fn adds_values(&self) -> bool {
        self.request.command.action != Action::Delete
    }

    fn keys(&self) -> Vec<KeyHash> {
        vec![self.request.object.position()]
    }

    fn deadline(&self) -> Option<Mono> {
        self.request.deadline
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let key = self.request.object.storage_key();
        let stored = tables.get(RECORDS, &key)?;
        let stored = match stored.map(|bytes| self.shared.decode(&key, bytes)).transpose() {
            Ok(stored) => stored,
            Err(error) => {
                self.refused = Some(error.into());
                return Ok(());
            }
        };
        if self.shared.corrupt.has_fragment(&key) {
            self.refused = Some(StoreError::Corrupt.into());
            return Ok(());
        }
        let before = stored.as_ref().map(Derived::of);
        let local = stored.unwrap_or_default();
        match self.decide(&local) {
            Err(error) => self.refused = Some(error),
            Ok(minted) => {
                if !minted.replayed {
                    tables.put_owned(RECORDS, &key, encode_record(&key, &minted.record))?;
                    let (object, after) = (&self.request.object, Derived::of(&minted.record));
                    self.shared.record_changed(object, &key, before, Some(after), tables)?;
                    self.shared.note_in_feed((object, &minted.record), tables)?;
                    self.note_siblings(&local, &minted.record);
                }
                // A repetition too: the coordinator of the first attempt may be gone.
                let object = (&self.request.object, &key[..]);
                self.is_in_outbox = self.shared.note_for_regions(object, &minted.record, tables)?;
                self.minted = Some(Box::new(minted));
            }
        }
        Ok(())
    }

    fn applied(&mut self) {
        if let Some(minted) = self.minted.take() {
            (self.listener)(PutProgress::Minted(minted));
        }
    }

    fn finish(mut self: Box<Self>, committed: Result<(), StoreError>) {
        if let Some(dot) = self.remembered.filter(|_| committed.is_err()) {
            let (put, key) = (self.request.command.put_id, self.request.object.position());
            self.shared.dedup_cache().remove(put, key, dot);
        }
        if committed.is_ok() && self.remembered.is_some() {
            self.shared.watchers.wake(self.request.object.position());
        }
        if self.is_in_outbox {
            self.shared.outbox.written.notify_waiters();
        }
        let result = match self.refused.take() {
            Some(refused) => Err(refused),
            None => committed.map_err(PutError::Store),
        };
        (self.listener)(PutProgress::Done(result));
    }
}

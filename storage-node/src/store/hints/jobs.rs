//! The jobs that keep and remove hints, on the writer thread of their file.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Durability;
use dynamo_core::replica::accept::add_to_hint;
use dynamo_core::time::Mono;
use dynamo_core::versions::record::Record;
use tokio::sync::oneshot;

use super::accounts::Accounts;
use super::form::{
    Hint, HintEntry, decode_entry, decode_hint, encode_entry, encode_hint, hint_key, index_key,
};
use super::{BY_TARGET, HINTS, HintTotal, KeepRequest, KeepWhat};
use crate::engine::Tables;
use crate::engine::error::{EngineError, StoreError};
use crate::engine::writer::WriteJob;

/// A change of the accounts: target, bytes before, and bytes after.
pub(super) type Change = (NodeId, u64, u64);

/// Keeps hints.
pub(crate) struct KeepJob {
    accounts: Arc<Accounts>,
    hints: Vec<KeepRequest>,
    durability: Durability,
    deadline: Option<Mono>,
    reply: oneshot::Sender<Vec<Result<(), StoreError>>>,
    results: Vec<Result<(), StoreError>>,
    changes: Vec<Change>,
}

impl KeepJob {
    pub(crate) fn new(
        accounts: Arc<Accounts>,
        hints: Vec<KeepRequest>,
        durability: Durability,
        deadline: Option<Mono>,
        reply: oneshot::Sender<Vec<Result<(), StoreError>>>,
    ) -> Self {
        let (results, changes) = (Vec::new(), Vec::new());
        Self { accounts, hints, durability, deadline, reply, results, changes }
    }

    /// Keeps one hint; `None` if the file is full.
    fn keep(
        accounts: &Accounts,
        staged: HintTotal,
        request: &KeepRequest,
        tables: &mut dyn Tables,
    ) -> Result<Option<Change>, EngineError> {
        let key = hint_key(&request.object, request.target);
        let (known, entry) = read(&key, tables)?;
        let known_bytes = entry.map_or(0, |entry| entry.bytes);
        let hint = joined(known, request, accounts);
        let rows = Rows::new(key, &hint, entry.map_or(hint.generation, |entry| entry.born));
        let bytes = rows.entry.bytes;
        let total = accounts.total();
        let full = total.hints + staged.hints >= accounts.caps.hints && known_bytes == 0
            || total.bytes + staged.bytes + bytes > accounts.caps.bytes + known_bytes;
        if full {
            return Ok(None);
        }
        rows.write(tables)?;
        Ok(Some((request.target, known_bytes, bytes)))
    }
}

/// The hint with this key, and its index row. An unreadable one counts as absent, and is replaced:
/// the replicas that acknowledged the write still have its data.
pub(super) fn read(
    key: &[u8],
    tables: &mut dyn Tables,
) -> Result<(Option<Hint>, Option<HintEntry>), EngineError> {
    let hint = tables.get(HINTS, key)?.and_then(|stored| decode_hint(key, stored).ok());
    let entry = tables.get(BY_TARGET, &index_key(key))?;
    Ok((hint, entry.and_then(|stored| decode_entry(&stored).ok())))
}

/// The two rows of a hint.
pub(super) struct Rows {
    key: Vec<u8>,
    value: Bytes,
    pub(super) entry: HintEntry,
}

impl Rows {
    pub(super) fn new(key: Vec<u8>, hint: &Hint, born: u64) -> Self {
        let value = encode_hint(&key, hint);
        let bytes = (2 * key.len() + value.len()) as u64;
        let entry = HintEntry { kept_at: hint.kept_at, born, generation: hint.generation, bytes };
        Self { key, value, entry }
    }

    pub(super) fn write(&self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        tables.put(HINTS, &self.key, &self.value)?;
        tables.put(BY_TARGET, &index_key(&self.key), &encode_entry(&self.entry))
    }
}

/// The known hint, joined with a new request.
fn joined(known: Option<Hint>, request: &KeepRequest, accounts: &Accounts) -> Hint {
    let mut hint = known.unwrap_or_else(|| Hint {
        record: None,
        reference: false,
        kept_at: accounts.clock.wall(),
        generation: 0,
    });
    hint.generation = accounts.next_generation();
    match &request.what {
        KeepWhat::Reference => hint.reference = true,
        KeepWhat::Record(record) => {
            let known = hint.record.take().unwrap_or_default();
            hint.record = Some(add_to_hint(&known, record, request.reconciliation));
        }
    }
    hint
}

impl WriteJob for KeepJob {
    fn bytes(&self) -> usize {
        let of = |request: &KeepRequest| match &request.what {
            KeepWhat::Record(record) => Record::payload_bytes(record),
            KeepWhat::Reference => 0,
        };
        self.hints.iter().map(of).sum()
    }

    fn is_durable(&self) -> bool {
        self.durability == Durability::Fsync
    }

    fn adds_values(&self) -> bool {
        self.hints.iter().any(KeepRequest::adds_values)
    }

    fn deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn apply(&mut self, tables: &mut dyn Tables) -> Result<(), EngineError> {
        let mut staged = HintTotal::default();
        for request in &self.hints {
            let change = Self::keep(&self.accounts, staged, request, tables)?;
            self.results.push(change.map(|_| ()).ok_or(StoreError::HintsFull));
            if let Some((target, before, after)) = change {
                staged.hints += u64::from(before == 0);
                staged.bytes += after.saturating_sub(before);
                self.changes.push((target, before, after));
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>, committed: Result<(), StoreError>) {
        let metrics = &self.accounts.metrics;
        let results = match committed {
            Err(error) => vec![Err(error); self.hints.len()],
            Ok(()) => {
                for (target, before, after) in self.changes {
                    self.accounts.change(target, before, after);
                }
                let kept = self.results.iter().filter(|result| result.is_ok()).count();
                metrics.stored.inc_by(kept as u64);
                metrics.dropped_full.inc_by((self.results.len() - kept) as u64);
                self.results
            }
        };
        if self.reply.send(results).is_err() {
            tracing::trace!("the caller stopped waiting for hints to be stored");
        }
    }
}

/// Removes hints, each only if it still has the given generation. Returns the size of each removed one.
pub(super) fn remove(
    target: NodeId,
    hints: &[(ObjectKey, u64)],
    tables: &mut dyn Tables,
) -> Result<Vec<u64>, EngineError> {
    let mut sizes = Vec::new();
    for (object, generation) in hints {
        let key = hint_key(object, target);
        let index = index_key(&key);
        let entry = tables.get(BY_TARGET, &index)?.map(|stored| decode_entry(&stored));
        let Some(Ok(entry)) = entry else { continue };
        if entry.generation != *generation {
            continue;
        }
        tables.remove(HINTS, &key)?;
        tables.remove(BY_TARGET, &index)?;
        sizes.push(entry.bytes);
    }
    Ok(sizes)
}

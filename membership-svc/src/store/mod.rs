//! The agent's file: a redb database with identity, history, registers and last known states.
//!
//! Every value is JSON behind a CRC32C. The file carries a format number and its node. A file of a
//! newer version, or of another node, is refused and left unchanged. A damaged file is set [`aside`]:
//! the node keeps the identity that [`node_file`] repeats, and gossip brings back the rest.
//!
//! Invariant: when [`Store::persist`] returns, its delta survives a crash.

mod aside;
mod node_file;

use std::path::{Path, PathBuf};

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{Incarnation, NodeId};
use dynamo_core::limits::WEIGHT_DEFAULT;
use dynamo_core::membership::history::{Event, History, Outline};
use dynamo_core::membership::member::Addresses;
use dynamo_core::membership::registers::{BucketEntry, StagedEntry};
use dynamo_core::membership::state::{NodeState, Stamp};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::cold_upgrade;
use dynamo_core::time::{Mono, WallMs};
use parking_lot::{Mutex, MutexGuard};
use redb::{ReadTransaction, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};
use service_kit::disk::state_file::{
    self, IDENTITY_KEY, META, StateFile, StateFileError, seal_json, unseal_json,
};

use self::node_file::NodeFile;

/// The format of the file. Format 1 lacks the cluster version.
const FORMAT: u32 = 2;

/// Name of the database in the data directory.
const DATABASE_FILE: &str = "membership.redb";

/// Bytes of page cache. The whole content is a few megabytes at most.
const CACHE_BYTES: usize = 4 * 1024 * 1024;

const EVENTS: TableDefinition<'_, (u64, u128), &[u8]> = TableDefinition::new("events");
const BUCKETS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("buckets");
const STATES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("states");
/// The states once more, with the holdings of buckets, which the first releases did not update. A row
/// therefore counts only if it agrees with that in [`STATES`].
const WHOLE_STATES: TableDefinition<'_, u128, &[u8]> = TableDefinition::new("whole_states");

/// Exists only from the first API key on.
const API_KEYS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("api_keys");

const STAGED_KEY: &str = "staged";
const CLUSTER_VERSION_KEY: &str = "cluster_version";

/// Identity of this agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// Format of the file.
    pub format: u32,
    /// The node. Its id is created at the first start.
    pub node_id: NodeId,
    /// Incarnation of the latest start.
    pub incarnation: Incarnation,
}

/// The open file.
#[derive(Debug)]
pub struct Store {
    file: StateFile,
    directory: PathBuf,
    /// Content of `node.json`.
    named: Mutex<NodeFile>,
    /// Identity that must be written before anything else: the disk was full when this process
    /// started.
    unsaved: Mutex<Option<Identity>>,
}

/// Content of a file that was read as a whole.
struct StoredState {
    identity: Option<Identity>,
    everything: Delta,
    outline: Option<Outline>,
}

impl Store {
    /// Opens or creates the file, begins a new incarnation of the node and reads everything back.
    /// `mint` creates the id of a node whose directory is empty.
    ///
    /// The new incarnation is the clock's time in seconds, or the last incarnation plus one if that
    /// is larger. The clock matters after a start on a full disk: its incarnation was not saved,
    /// and this one must still be newer.
    ///
    /// Fails with [`StateFileError`]. A foreign or newer directory is left unchanged. One damaged or
    /// missing file is not an error.
    pub fn open(
        directory: &Path,
        now: WallMs,
        mint: impl FnOnce() -> NodeId,
    ) -> Result<(Self, Identity, Delta), StateFileError> {
        let named = NodeFile::read(directory)?;
        let if_damaged = aside::if_damaged(directory, named.is_some())?;
        let read = |file: &StateFile| read(file, directory);
        let (file, mut found, damage) =
            state_file::open(directory, DATABASE_FILE, CACHE_BYTES, if_damaged, read)?;
        let (node_id, lived) = match (found.identity, &named) {
            (Some(known), Some(named)) if known.node_id != named.node_id => {
                let reason = format!(
                    "node.json belongs to node {}, but the membership file to {}",
                    named.node_id, known.node_id
                );
                return Err(StateFileError::foreign(directory, reason));
            }
            (Some(known), named) => {
                let named = named.as_ref().map(|named| named.incarnation);
                (known.node_id, known.incarnation.max(named.unwrap_or_default()).0)
            }
            (None, Some(named)) => {
                let why = damage.as_deref().unwrap_or("it is missing");
                let node = named.node_id;
                tracing::error!(
                    %node,
                    why,
                    "the membership file is lost; its history is fetched from the other nodes"
                );
                // The database is written first, so it may have had one incarnation more.
                (node, named.incarnation.0 + 1)
            }
            (None, None) => {
                let node = mint();
                if let Some(why) = damage {
                    tracing::error!(
                        %node,
                        why,
                        "the identity of this host is lost; it starts as a new node"
                    );
                }
                (node, 0)
            }
        };
        let incarnation = Incarnation((lived + 1).max(now.0 / 1000));
        let identity = Identity { format: FORMAT, node_id, incarnation };
        let noted = named.as_ref().map(|named| named.cluster_version);
        let version = found.everything.cluster_version.max(noted).unwrap_or_default();
        found.everything.cluster_version = Some(version).filter(|version| !version.is_first());
        let mut outline = named.and_then(|named| named.history);
        if let Some(known) = found.outline {
            outline = Some(joined(known, outline));
        }
        let mut named = NodeFile::new(node_id, identity.incarnation, outline);
        named.raise(version);
        let named = Mutex::new(named);
        let (directory, unsaved) = (directory.to_owned(), Mutex::default());
        let store = Self { file, directory, named, unsaved };
        match store.write_identity(&identity) {
            Err(error) if error.is_full() => {
                // The node must serve even if the disk is full.
                *store.unsaved.lock() = Some(identity);
                Ok((store, identity, found.everything))
            }
            written => written.map(|()| (store, identity, found.everything)),
        }
    }

    /// What the agent knows, if its cluster needs a [`cold_upgrade`]. Changes no file. A lost or damaged
    /// file gives `None`: such an agent accepts gossip only from an upgraded cluster.
    ///
    /// Fails for a foreign or newer directory, and if `node.json` cannot be read.
    pub fn peek_below_lowest(directory: &Path) -> Result<Option<Membership>, StateFileError> {
        let noted = NodeFile::read(directory)?.map(|named| named.cluster_version);
        if noted.is_some_and(|version| version > ClusterVersion::LOWEST) {
            return Ok(None);
        }
        let path = directory.join(DATABASE_FILE);
        let found = state_file::read_aside(&path, CACHE_BYTES, |file| read(file, directory));
        let Ok(StoredState { identity: Some(identity), everything, .. }) = found else {
            return Ok(None);
        };
        // The file may lack this node's state, and only the history matters here.
        let me = NodeState {
            node: identity.node_id,
            stamp: Stamp { incarnation: identity.incarnation, life: 0, version: 0 },
            name: "this-host".to_owned(),
            zone: None,
            weight: WEIGHT_DEFAULT,
            addresses: Addresses::default(),
            store: None,
        };
        let mut view = Membership::new(me, Mono(0));
        view.apply(everything, Mono(0)).map_err(|_| StateFileError::Damaged("history"))?;
        Ok(Some(view).filter(cold_upgrade::is_needed))
    }

    /// Summary of the history when it was last known. It has more events than were read back if the
    /// file was lost.
    pub fn outline(&self) -> Option<Outline> {
        self.named().history.clone()
    }

    /// Makes a delta durable, fsync included.
    ///
    /// # Errors
    /// The database cannot write the delta. Then nothing of it is stored, or all of it may be if
    /// the error [is in doubt](StateFileError::is_in_doubt).
    pub fn persist(&self, delta: &Delta) -> Result<(), StateFileError> {
        self.save_identity()?;
        let identity = {
            let named = self.named();
            Identity { format: FORMAT, node_id: named.node_id, incarnation: named.incarnation }
        };
        self.file.write(|transaction| {
            let mut events = transaction.open_table(EVENTS)?;
            for event in &delta.events {
                let key = (event.id.lamport, event.id.issuer.0);
                events.insert(key, seal_json(event).as_slice())?;
            }
            let mut meta = transaction.open_table(META)?;
            if let Some(version) = delta.cluster_version {
                insert_identity(&mut meta, &identity, version)?;
            }
            if let Some(staged) = &delta.staged {
                meta.insert(STAGED_KEY, seal_json(staged).as_slice())?;
            }
            let mut buckets = transaction.open_table(BUCKETS)?;
            for (name, entry) in &delta.buckets {
                buckets.insert(name.as_str(), seal_json(entry).as_slice())?;
            }
            for (digest, fact) in &delta.api_keys.0 {
                let mut keys = transaction.open_table(API_KEYS)?;
                keys.insert(digest.as_str(), seal_json(fact).as_slice())?;
            }
            let mut states = transaction.open_table(STATES)?;
            let mut whole = transaction.open_table(WHOLE_STATES)?;
            for state in &delta.states {
                whole.insert(state.node.0, seal_json(state).as_slice())?;
                states.insert(state.node.0, seal_json(&state.without_buckets()).as_slice())?;
            }
            Ok(())
        })?;
        if !delta.events.is_empty() || delta.cluster_version.is_some() {
            let mut named = self.named();
            named.raise(delta.cluster_version.unwrap_or_default());
            named.note(&delta.events);
            // The note is needed only if the file is lost as well. The next write repeats it.
            if let Err(error) = named.write(&self.directory) {
                tracing::warn!(%error, "node.json could not be updated");
            }
        }
        Ok(())
    }

    /// Reads back all that the file has, except for the states of nodes.
    ///
    /// Fails if the file cannot be opened again after a failure, or cannot be read.
    pub fn decisions(&self) -> Result<Delta, StateFileError> {
        Ok(Delta { states: Vec::new(), ..self.file.read(read_everything)? })
    }

    /// Deletes the states of forgotten nodes.
    pub fn forget(&self, keep: &dyn Fn(NodeId) -> bool) -> Result<(), StateFileError> {
        self.file.write(|transaction| {
            let mut states = transaction.open_table(STATES)?;
            transaction.open_table(WHOLE_STATES)?.retain(|node, _| keep(NodeId(node)))?;
            Ok(states.retain(|node, _| keep(NodeId(node)))?)
        })
    }

    /// Records that another process of this node used `incarnation`, so that the next start is
    /// newer.
    pub fn outlive(&self, incarnation: Incarnation) -> Result<(), StateFileError> {
        let node_id = {
            let mut named = self.named();
            if named.incarnation >= incarnation {
                return Ok(());
            }
            named.incarnation = incarnation;
            named.node_id
        };
        self.write_identity(&Identity { format: FORMAT, node_id, incarnation })
    }

    fn write_identity(&self, identity: &Identity) -> Result<(), StateFileError> {
        let version = self.named().cluster_version;
        self.file.write(|transaction| {
            insert_identity(&mut transaction.open_table(META)?, identity, version)?;
            // All tables exist from the first commit on.
            transaction.open_table(EVENTS)?;
            transaction.open_table(BUCKETS)?;
            transaction.open_table(STATES)?;
            Ok(())
        })?;
        self.named().write(&self.directory)
    }

    fn save_identity(&self) -> Result<(), StateFileError> {
        let mut unsaved = self.unsaved.lock();
        if let Some(identity) = unsaved.as_ref() {
            self.write_identity(identity)?;
            *unsaved = None;
        }
        Ok(())
    }

    fn named(&self) -> MutexGuard<'_, NodeFile> {
        self.named.lock()
    }
}

/// Writes the identity, and the cluster version with it.
fn insert_identity(
    meta: &mut redb::Table<'_, &'static str, &'static [u8]>,
    identity: &Identity,
    version: ClusterVersion,
) -> Result<(), redb::StorageError> {
    meta.insert(CLUSTER_VERSION_KEY, seal_json(&version).as_slice())?;
    meta.insert(IDENTITY_KEY, seal_json(identity).as_slice()).map(drop)
}

fn read(file: &StateFile, directory: &Path) -> Result<StoredState, StateFileError> {
    let identity: Option<Identity> = state_file::identity(file, FORMAT, directory)?;
    let everything =
        if identity.is_some() { file.read(read_everything)? } else { Delta::default() };
    node_file::check_supported(everything.cluster_version.unwrap_or_default(), directory)?;
    let mut history = History::new();
    for event in &everything.events {
        history.insert(event.clone()).map_err(|_| StateFileError::Damaged("history"))?;
    }
    Ok(StoredState { identity, everything, outline: history.outline() })
}

fn read_everything(transaction: &ReadTransaction) -> Result<Delta, StateFileError> {
    let mut delta = Delta::default();
    let events = transaction.open_table(EVENTS)?;
    for row in events.iter()? {
        let (_, value) = row?;
        delta.events.push(unseal_json::<Event>(value.value(), "event")?);
    }
    let meta = transaction.open_table(META)?;
    if let Some(staged) = meta.get(STAGED_KEY)? {
        delta.staged = Some(unseal_json::<StagedEntry>(staged.value(), "staged changes")?);
    }
    if let Some(version) = meta.get(CLUSTER_VERSION_KEY)? {
        delta.cluster_version = Some(unseal_json(version.value(), "cluster version")?);
    }
    let buckets = transaction.open_table(BUCKETS)?;
    for row in buckets.iter()? {
        let (name, value) = row?;
        let entry = unseal_json::<BucketEntry>(value.value(), "bucket")?;
        delta.buckets.insert(name.value().to_owned(), entry);
    }
    match transaction.open_table(API_KEYS) {
        Err(redb::TableError::TableDoesNotExist(_)) => {}
        keys => {
            for row in keys?.iter()? {
                let (digest, fact) = row?;
                let fact = unseal_json(fact.value(), "API key")?;
                delta.api_keys.0.insert(digest.value().to_owned(), fact);
            }
        }
    }
    let states = transaction.open_table(STATES)?;
    let whole = transaction.open_table(WHOLE_STATES).ok();
    for row in states.iter()? {
        let (node, value) = row?;
        let state = unseal_json::<NodeState>(value.value(), "node state")?;
        let row = whole.as_ref().map(|whole| whole.get(node.value())).transpose()?.flatten();
        let whole = row.and_then(|row| unseal_json::<NodeState>(row.value(), "node state").ok());
        delta.states.push(whole.filter(|whole| whole.without_buckets() == state).unwrap_or(state));
    }
    Ok(delta)
}

/// Combines both outlines. The file may have gone back in time, or `node.json` may not have been
/// written.
fn joined(mut known: Outline, noted: Option<Outline>) -> Outline {
    let noted = noted.filter(|noted| noted.cluster == known.cluster);
    for (issuer, last) in noted.into_iter().flat_map(|noted| noted.events) {
        let known = known.events.entry(issuer).or_default();
        *known = last.max(*known);
    }
    known
}

#[cfg(test)]
mod tests;

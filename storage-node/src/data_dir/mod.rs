//! Opens a data directory. Checks its owner, finds out if its store was closed cleanly, and
//! replaces files that cannot be read.
//!
//! Invariants:
//! - Nothing is written before the directory is known to belong to this node.
//! - `node.json` says "not clean" before anything is served.
//! - A store that is not the one named in `node.json` gets a new name. So the node never claims to
//!   hold the data of another store.
//!
//! If `node.json` is damaged or missing, the records are kept: they have a copy that names their
//! owner. The last epoch is then unknown, so the next one is chosen so high that it cannot have
//! been used.
//!
//! A start fails if an operator must act first: the directory belongs to another node, another
//! cluster or a newer build, or it is in use. A damaged `node.json` or hint file is set aside.
//! Damaged records are only reported, be they cut short, unreadable, written by another program, or
//! an older state: [`crate::last_copy`] decides on them. A failing volume is no damage, see
//! [`service_kit::disk::damage`].

use std::path::{Path, PathBuf};
use std::sync::Arc;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::{Incarnation, NodeId, StoreId};
use dynamo_core::repair::transfer::Inventory;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::actor::{Actor, forgotten_epoch};
use prometheus::Gauge;
use service_kit::disk::damage::{Examined, Symptom, examine};
use service_kit::disk::suspect::Mark;
use service_kit::disk::synced_file::drop_cached_pages;

use crate::config::StoreSettings;
use crate::engine::Engine;
use crate::engine::aside::{set_aside, sync_dir};
use crate::engine::space::is_full;
use crate::epoch::StartupWrites;
use crate::node_file::{
    NODE_FILE_FORMAT, NodeFile, NodeFileError, examine_node_file, node_file_path, write_node_file,
};
use crate::store::hints::{HINTS_FILE, HintFile, open_hints};
use crate::store::seal::{Identity, identify, seal_open};
use crate::store::{EngineError, EngineKind, RECORDS_FILE, meta, open_records};

/// Reasons why a data directory is not used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Its `node.json` does not belong to this node. Nothing was changed.
    #[error(transparent)]
    NodeFile(#[from] NodeFileError),
    /// Its files are not those that `node.json` names. Nothing was changed.
    #[error("{path}: {reason}")]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The mismatch.
        reason: String,
    },
    /// A file cannot be opened.
    #[error("{path}: {source}")]
    Engine {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: EngineError,
    },
    /// The records may be damaged. They are as they were.
    #[error("{path}: {source}")]
    Records {
        /// The main file.
        path: PathBuf,
        symptom: Symptom,
        /// The reason.
        source: EngineError,
    },
    /// A damaged file could not be set aside.
    #[error("{path} is damaged and could not be set aside: {source}")]
    SetAside {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: std::io::Error,
    },
}

impl OpenError {
    /// True if an operator must act first and no restart helps.
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::NodeFile(error) => {
                !matches!(error, NodeFileError::Io { .. } | NodeFileError::Damaged { .. })
            }
            Self::Foreign { .. } => true,
            Self::Engine { source, .. } => matches!(source, EngineError::Format(_)),
            Self::Records { .. } | Self::SetAside { .. } => false,
        }
    }
}

/// An open data directory.
#[derive(Debug)]
pub struct OpenedDir {
    /// The present `node.json`: not clean, with a new incarnation.
    pub file: NodeFile,
    /// Tells which files could not be written because the disk is full.
    pub beginning: StartupWrites,
    /// The actor that mints dots.
    pub actor: Actor,
    /// The main file.
    pub records: Arc<dyn Engine>,
    pub hints: HintFile,
    /// The state of each partition in the store. `None` if the store has never held any.
    pub inventory: Option<Inventory>,
}

/// The main file with its stored facts.
#[derive(Debug)]
struct Records {
    engine: Arc<dyn Engine>,
    /// Identity of the store. `None` if the file is empty.
    identity: Option<Identity>,
    /// The copy of `node.json`. `None` also in files of earlier builds.
    node: Option<NodeFile>,
    inventory: Option<Inventory>,
}

/// Opens `data_dir` for node `me`. Blocks. `checked` shows the progress of a check of the records.
pub fn open_data_dir(
    data_dir: &Path,
    me: NodeId,
    settings: &StoreSettings,
    now: WallMs,
    entropy: &mut impl Entropy,
    checked: Option<&Gauge>,
) -> Result<OpenedDir, OpenError> {
    // A sync may have failed while `node.json` still says "clean". The next attempt must not trust it.
    open_files(data_dir, me, settings, now, entropy, checked)
        .inspect_err(|_| drop_all_cached_pages(data_dir))
}

fn open_files(
    data_dir: &Path,
    me: NodeId,
    settings: &StoreSettings,
    now: WallMs,
    entropy: &mut impl Entropy,
    checked: Option<&Gauge>,
) -> Result<OpenedDir, OpenError> {
    let kind = settings.engine;
    let path = data_dir.join(RECORDS_FILE);
    let known = known_node(data_dir, me, now)?;
    if known.is_none_or(|file| !file.clean) {
        // The last process may have ended while its syncs were failing.
        drop_all_cached_pages(data_dir);
    }
    let records = open_main_file(settings, data_dir, checked, known.as_ref())
        .map_err(|source| records_error(&path, source))?;
    let before = match known {
        Some(file) => file,
        None => recover_node_file(&records, me, &path, now, entropy)?,
    };
    verify_store_identity(&records, &before, &path)?;
    let hints_path = data_dir.join(HINTS_FILE);
    let hints = open_or_set_aside(&hints_path, now, || open_hints(kind, data_dir))?;

    let named = records.identity.map(|identity| identity.store);
    let store_id = named.unwrap_or_else(|| StoreId::random(entropy));
    // Peers reject a lower incarnation than they have seen, and a snapshot or a new disk has one.
    let incarnation = Incarnation((before.incarnation.0 + 1).max(now.0 / 1_000));
    let error = |source| {
        records.engine.abandon();
        first_commit_error(&path, source)
    };
    let clean = before.clean && named.is_some() && before.is_checked();
    let actor = Actor::started(me, before.epoch, now);
    let epoch = actor.id().epoch;
    let file = NodeFile { store_id, epoch, clean: false, incarnation, ..before }
        .at_version(before.cluster_version);
    let beginning = match named {
        Some(_) => begin(records.engine.as_ref(), data_dir, &file).map_err(error)?,
        None => {
            write_node_file(data_dir, &file)?;
            StartupWrites::All
        }
    };
    if named.is_none() {
        meta::stamp(records.engine.as_ref(), &file).map_err(error)?;
        let synced = sync_dir(data_dir);
        synced.map_err(|e| error(EngineError::Io(e.to_string())))?;
    }
    if kind == EngineKind::Memory {
        tracing::warn!("the memory engine loses all data at a restart");
    }
    tracing::info!(store = %store_id, epoch, incarnation = incarnation.0, clean, "data opened");
    let Records { engine, inventory, .. } = records;
    Ok(OpenedDir { file, beginning, actor, records: engine, hints, inventory })
}

/// The first commit reads pages that the opening does not. Damage in them marks the file as suspect,
/// since every later start would otherwise fail in the same way.
fn first_commit_error(path: &Path, source: EngineError) -> OpenError {
    if source.symptom().is_some()
        && let Err(error) = Mark::of(path).make()
    {
        tracing::warn!(%error, "a file could not be marked as suspect");
    }
    records_error(path, source)
}

fn records_error(path: &Path, source: EngineError) -> OpenError {
    let path = path.to_owned();
    match source.symptom() {
        Some(symptom) => OpenError::Records { path, symptom, source },
        None => OpenError::Engine { path, source },
    }
}

fn drop_all_cached_pages(data_dir: &Path) {
    let files = std::fs::read_dir(data_dir).into_iter().flatten().flatten();
    files.for_each(|file| drop_cached_pages(&file.path()));
}

/// Seals the records for the incarnation in `file`, then writes `file`. On a full disk it writes as
/// much as it can, because the data can still be read.
fn begin(
    engine: &dyn Engine,
    data_dir: &Path,
    file: &NodeFile,
) -> Result<StartupWrites, EngineError> {
    let beginning = match seal_open(engine, file) {
        Err(EngineError::Full(_)) => StartupWrites::None,
        sealed => {
            sealed?;
            match write_node_file(data_dir, file) {
                Ok(()) => return Ok(StartupWrites::All),
                Err(NodeFileError::Io { source, .. }) if is_full(&source) => {
                    StartupWrites::SealOnly
                }
                Err(error) => return Err(EngineError::Io(error.to_string())),
            }
        }
    };
    tracing::warn!("the disk is full: the store is read-only until space is freed");
    Ok(beginning)
}

/// Reads `node.json`. `None` if it is missing or damaged.
fn known_node(data_dir: &Path, me: NodeId, now: WallMs) -> Result<Option<NodeFile>, OpenError> {
    let read = match examine_node_file(data_dir)? {
        Examined::Intact(read) => read,
        Examined::Damaged(why) => {
            put_aside(&node_file_path(data_dir), now, &why)?;
            None
        }
    };
    let Some(mut file) = read else { return Ok(None) };
    file.check_node(data_dir, me)?;
    if !file.is_checked() {
        file.epoch = forgotten_epoch(now, file.epoch);
    }
    Ok(Some(file))
}

/// Restores the content of `node.json` from its copy in the records.
fn recover_node_file(
    found: &Records,
    me: NodeId,
    path: &Path,
    now: WallMs,
    entropy: &mut impl Entropy,
) -> Result<NodeFile, OpenError> {
    if let Some(node) = found.node {
        if node.node_id != me {
            let reason = format!("has the records of node {}, not {me}", node.node_id);
            return Err(OpenError::Foreign { path: path.to_owned(), reason });
        }
        tracing::error!("node.json is lost; the records are kept, and a new epoch begins");
        let epoch = forgotten_epoch(now, node.epoch);
        return Ok(NodeFile { epoch, clean: false, ..node });
    }
    // A new directory may replace a lost one of the same node.
    Ok(NodeFile {
        format: NODE_FILE_FORMAT,
        cluster_id: None,
        node_id: me,
        store_id: StoreId::random(entropy),
        epoch: forgotten_epoch(now, 0),
        clean: false,
        incarnation: Incarnation(0),
        cluster_version: ClusterVersion::FIRST,
    })
}

/// Opens the main file. `known` is the content of `node.json`.
fn open_main_file(
    settings: &StoreSettings,
    data_dir: &Path,
    checked: Option<&Gauge>,
    known: Option<&NodeFile>,
) -> Result<Records, EngineError> {
    let engine = open_records(settings, data_dir, checked, &|engine| check_facts(engine, known))?;
    let identity = identify(engine.as_ref())?;
    let node = meta::stored_node(engine.as_ref())?;
    let inventory = meta::stored_inventory(engine.as_ref())?;
    Ok(Records { engine, identity, node, inventory })
}

/// A store counts as damaged if its facts cannot be read, or if it is older than `known`.
fn check_facts(engine: &dyn Engine, known: Option<&NodeFile>) -> Result<(), EngineError> {
    let Some(Identity { store, seal }) = identify(engine)? else { return Ok(()) };
    meta::stored_inventory(engine)?;
    let copy = meta::stored_node(engine)?;
    match (known, seal) {
        (Some(file), Some(seal)) if store == file.store_id => {
            seal.fits(file).map(drop).map_err(EngineError::Damaged)
        }
        // They may belong to any node.
        (None, _) if copy.is_none() => Err(EngineError::Damaged(
            "node.json is lost, and the records do not identify their node".to_owned(),
        )),
        _ => Ok(()),
    }
}

fn verify_store_identity(found: &Records, before: &NodeFile, path: &Path) -> Result<(), OpenError> {
    match found.identity {
        Some(Identity { store, .. }) if store != before.store_id => {
            let reason = format!("is store {store}, and node.json names store {}", before.store_id);
            return Err(OpenError::Foreign { path: path.to_owned(), reason });
        }
        None if before.incarnation.0 > 0 => {
            tracing::error!(store = %before.store_id, "the store is missing; starting empty");
        }
        _ => {}
    }
    Ok(())
}

/// Opens a file. If it is too damaged to read, it is set aside and an empty one takes its place.
fn open_or_set_aside<T>(
    path: &Path,
    now: WallMs,
    open: impl Fn() -> Result<T, EngineError>,
) -> Result<T, OpenError> {
    let error = |source| OpenError::Engine { path: path.to_owned(), source };
    match examine(path, &open, EngineError::symptom).map_err(error)? {
        Examined::Intact(file) => Ok(file),
        Examined::Damaged(why) => {
            put_aside(path, now, &why)?;
            open().map_err(error)
        }
    }
}

pub(crate) fn put_aside(path: &Path, now: WallMs, why: &str) -> Result<(), OpenError> {
    let moved = set_aside(path, now, why);
    moved.map_err(|source| OpenError::SetAside { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests;

//! Tests of the whole store: against a model, with crashes, failing disks and flipped bits.

mod candidates;
mod cold;
mod crash;
mod expiries;
mod faults;
mod feed;
mod hints;
mod logged;
mod model;
mod quarantine;
mod rebuild;
mod reopening;
mod rot;
mod saved_puts;
mod space;
mod tree;
mod vanished;
mod views;

use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};

use bytes::Bytes;
use dynamo_core::id::{Incarnation, NodeId, PutId, StoreId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Durability;
use dynamo_core::time::Mono;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::record::{Content, Record, Value};
use prometheus::Registry;
use service_kit::time::Clock;
use test_support::wait;

use super::Store;
use super::put::{PutError, PutProgress, PutRequest};
use crate::engine::Engine;
use crate::engine::files::TABLES;
use crate::engine::space::Space;
use crate::engine::test_disk::Boundless;
use crate::engine::writer::Location;
use crate::epoch::EpochKeeper;
use crate::metrics::Metrics;
use crate::node_file::{NODE_FILE_FORMAT, NodeFile, write_node_file};

pub(super) const ME: NodeId = NodeId(1);

pub(super) fn object(key: &str) -> ObjectKey {
    ObjectKey::parse("b", key).unwrap()
}

pub(super) fn context(record: &Record) -> CausalContext {
    CausalContext {
        clock: record.clock().clone(),
        stamp: record.latest_stamp(),
        fastest: None,
        seen: None,
        totals: None,
        omitted: Vec::new(),
        names: Default::default(),
        retried: None,
        generation: Default::default(),
    }
}

/// The values of a record, sorted.
pub(super) fn texts(record: &Record) -> Vec<String> {
    let mut texts: Vec<String> = record
        .siblings()
        .filter_map(|sibling| match &sibling.content {
            Content::Value(value) => Some(String::from_utf8(value.bytes.to_vec()).unwrap()),
            Content::Tombstone => None,
        })
        .collect();
    texts.sort();
    texts
}

/// A location with unlimited space, on which files cannot be set aside.
pub(crate) fn no_home(metrics: &Metrics) -> Location {
    let space = Space::new(Box::new(Boundless), metrics.space.clone(), Mono(0));
    Location { place: Arc::new(Boundless), space: Arc::new(space), custody: None }
}

/// A store whose actor is persisted in `dir`.
pub(super) fn store(engine: Arc<dyn Engine>, dir: &Path, actor: Actor) -> (Store, Metrics) {
    store_at(engine, dir, actor, no_home)
}

/// As [`store`], with a given location.
pub(super) fn store_at(
    engine: Arc<dyn Engine>,
    dir: &Path,
    actor: Actor,
    home: impl FnOnce(&Metrics) -> Location,
) -> (Store, Metrics) {
    store_on(Clock::system(), engine, dir, actor, home)
}

/// As [`store_at`], with a given clock.
pub(super) fn store_on(
    clock: Clock,
    engine: Arc<dyn Engine>,
    dir: &Path,
    actor: Actor,
    home: impl FnOnce(&Metrics) -> Location,
) -> (Store, Metrics) {
    let file = NodeFile {
        format: NODE_FILE_FORMAT,
        cluster_version: Default::default(),
        cluster_id: None,
        node_id: ME,
        store_id: StoreId(5),
        epoch: actor.id().epoch,
        clean: false,
        incarnation: Incarnation(1),
    };
    write_node_file(dir, &file).unwrap();
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let epochs = Arc::new(EpochKeeper::new(dir, actor, file, metrics.epochs.clone()));
    let (records, per_file) = (metrics.store.clone(), metrics.records_file.clone());
    let home = home(&metrics);
    let store = Store::start(engine, home, clock, epochs, records, per_file).unwrap();
    (store, metrics)
}

/// A put of `text`.
pub(super) fn command(id: u128, text: &str, context: Option<CausalContext>) -> PutCommand {
    PutCommand {
        context,
        ..PutCommand::new(
            PutId(id),
            Content::Value(Value {
                bytes: Bytes::copy_from_slice(text.as_bytes()),
                ..Value::default()
            }),
        )
    }
}

/// Puts a value and waits for the result.
pub(super) fn put(
    store: &Store,
    key: &str,
    command: PutCommand,
    durability: Durability,
) -> Result<Minted, PutError> {
    let (sender, receiver) = mpsc::channel();
    let minted = Arc::new(Mutex::new(None));
    let told = Arc::clone(&minted);
    let listener = Box::new(move |progress| match progress {
        PutProgress::Minted(minted) => *told.lock().unwrap() = Some(*minted),
        PutProgress::Done(result) => sender.send(result).unwrap(),
    });
    let request =
        PutRequest { object: object(key), command, durability, deadline: None, withdrawal: None };
    store.put(request, listener);
    receiver.recv_timeout(wait::LIMIT).unwrap()?;
    let minted = minted.lock().unwrap().take();
    Ok(minted.expect("a put is minted before it is done"))
}

pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

/// The tables of the main file, for engines made by hand.
pub(super) const MAIN_TABLES: &[&str] = TABLES;

//! The clients of all regions, and what their responses promise.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::crdt::stored::joined;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Value;

use super::NODES;
use super::cluster::{LWW_BUCKET, Region};
use super::world::World;
use crate::values::change_action;

const SIBLINGS_BUCKET: &str = "notes";
const COUNTER_BUCKET: &str = "counters";

/// Keys of each bucket. The last ones are written seldom, so that their deletes get old.
const KEYS: usize = 12;

fn objects() -> impl Iterator<Item = ObjectKey> {
    let buckets = [LWW_BUCKET, SIBLINGS_BUCKET, COUNTER_BUCKET].into_iter();
    buckets.flat_map(|bucket| (0..KEYS).map(move |key| object(bucket, key)))
}

fn object(bucket: &str, key: usize) -> ObjectKey {
    ObjectKey::parse(bucket, &key.to_string()).expect("a valid name")
}

/// The acknowledged writes.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    writes: u128,
    /// The puts that no client has replaced or deleted, and those that one has.
    standing: BTreeMap<ObjectKey, BTreeSet<PutId>>,
    replaced: BTreeSet<PutId>,
    counts: BTreeMap<ObjectKey, u64>,
    /// The last write of each key by the clock, which all regions share; `None` for a delete.
    last: BTreeMap<ObjectKey, Option<PutId>>,
}

impl Ledger {
    /// Checks the records of a region at the end of a run.
    pub(super) fn check(&self, region: &Region, now: WallMs) -> Result<(), String> {
        for object in objects() {
            let record = region.replicas(&object).swap_remove(0);
            let visible: BTreeSet<PutId> = record.visible(now).iter().map(|s| s.put_id).collect();
            if visible.iter().any(|put| self.replaced.contains(put)) {
                return Err(format!("a replaced or deleted value of {object:?} is back"));
            }
            let is_right = match object.bucket().as_str() {
                SIBLINGS_BUCKET => {
                    visible == self.standing.get(&object).cloned().unwrap_or_default()
                }
                LWW_BUCKET => visible.first() == self.last.get(&object).and_then(Option::as_ref),
                _ => {
                    let count =
                        self.counts.get(&object).map(|count| Bytes::from(count.to_string()));
                    joined(&record).map(|state| state.to_json()) == count
                }
            };
            if !is_right {
                return Err(format!("{object:?} is not what its clients have written: {record:?}"));
            }
        }
        Ok(())
    }

    /// A client reads a key in `region`, and then puts, deletes or increments it.
    pub(super) fn client_writes(&mut self, world: &mut World, region: usize) {
        // No two writes have the same time, so that the last one is known.
        world.now = WallMs(world.now.0 + 1);
        let bucket = [LWW_BUCKET, SIBLINGS_BUCKET, COUNTER_BUCKET][world.below(3)];
        let among = 1 + world.below(KEYS);
        let (object, router) = (object(bucket, world.below(among)), world.below(NODES));
        let wants_delete = world.below(2) == 0;
        let (now, region) = (world.now, &mut world.regions[region]);
        let request = region.request((router, &object), &mut world.random, now);
        let mut request = request.expect("all hosts are up");
        let seen = request.get().expect("one silent node leaves a quorum").record;
        let is_delete = wants_delete && !seen.visible(now).is_empty();
        self.writes += 1;
        let id = PutId(self.writes);
        let value = Value { bytes: id.0.to_string().into(), ..Value::default() };
        let (action, context) = match bucket {
            COUNTER_BUCKET => (change_action(r#"{"increment":1}"#, None), None),
            _ if is_delete => (Action::Delete, read_context(&seen, None)),
            _ => (Action::Put(value), read_context(&seen, None)),
        };
        let write = Write {
            id,
            action,
            context,
            condition: None,
            attempt: Attempt::default(),
            session: Default::default(),
        };
        request.write(write).expect("one silent node leaves a quorum");

        if bucket == COUNTER_BUCKET {
            *self.counts.entry(object).or_default() += 1;
            return;
        }
        let standing = self.standing.entry(object.clone()).or_default();
        for sibling in seen.visible(now) {
            standing.remove(&sibling.put_id);
            self.replaced.insert(sibling.put_id);
        }
        let put = (!is_delete).then_some(id);
        standing.extend(put);
        self.last.insert(object, put);
    }
}

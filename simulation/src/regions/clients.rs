//! The clients of all regions, and what their answers promise.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::regions::outbox::{Row, destinations};
use dynamo_core::time::WallMs;
use dynamo_core::versions::client_view::read_context;
use dynamo_core::versions::clock::record::{Content, Record, Value};
use dynamo_core::versions::edit::{ChangeEdit, Edit};
use dynamo_core::versions::replica::{PutCommand, coordinate_put};
use dynamo_core::versions::state::STATE_CONTENT_TYPE;
use dynamo_core::versions::state::change::Change;
use dynamo_core::versions::state::stored::joined;

use super::World;
use super::cluster::{NODES, Region};

pub(super) const LWW_BUCKET: &str = "sessions";
const SIBLINGS_BUCKET: &str = "notes";
const COUNTER_BUCKET: &str = "counters";

/// Keys of each bucket. The last ones are written seldom, so that their deletes get old.
const KEYS: usize = 12;

pub(super) fn objects() -> impl Iterator<Item = ObjectKey> {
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
}

impl World {
    /// A client reads a key in `region`, and then puts, deletes or increments it.
    pub(super) fn client_writes(&mut self, region: usize) {
        // No two writes have the same time, so that the last one is known.
        self.now = WallMs(self.now.0 + 1);
        let bucket = [LWW_BUCKET, SIBLINGS_BUCKET, COUNTER_BUCKET][self.below(3)];
        let among = 1 + self.below(KEYS);
        let object = object(bucket, self.below(among));
        let (coordinator, skipped) = (self.below(3), self.below(2 * NODES));
        let wants_delete = self.below(2) == 0 && bucket != COUNTER_BUCKET;
        let (now, ledger, region) = (self.now, &mut self.ledger, &mut self.regions[region]);
        let coordinator = region.owners(&object)[coordinator];
        for record in region.replicas(&object) {
            region.merge(coordinator, &object, &record, now);
        }
        let seen = region.nodes[coordinator].record(&object);
        let is_delete = wants_delete && !seen.visible(now).is_empty();
        ledger.writes += 1;
        let command = command(region, (&object, &seen), PutId(ledger.writes), is_delete);
        let node = &mut region.nodes[coordinator];
        let Ok(minted) = coordinate_put(&seen, &command, &mut node.actor, now) else {
            return node.end_epoch();
        };
        for other in destinations(&region.view, object.bucket()) {
            let key = (other, object.clone());
            let row = Row::of_write(&minted.record, now).after(node.outbox.get(&key).copied());
            node.outbox.insert(key, row);
        }
        node.records.insert(object.clone(), (minted.record.clone(), now));
        region.merge_at_quorum((&object, &minted.record), skipped, now);

        if bucket == COUNTER_BUCKET {
            *ledger.counts.entry(object).or_default() += 1;
            return;
        }
        let standing = ledger.standing.entry(object.clone()).or_default();
        for sibling in seen.visible(now) {
            standing.remove(&sibling.put_id);
            ledger.replaced.insert(sibling.put_id);
        }
        let put = (!is_delete).then_some(command.put_id);
        standing.extend(put);
        ledger.last.insert(object, put);
    }
}

fn command(
    region: &Region,
    (object, seen): (&ObjectKey, &Record),
    put_id: PutId,
    is_delete: bool,
) -> PutCommand {
    let is_counter = object.bucket().as_str() == COUNTER_BUCKET;
    let increment = ChangeEdit {
        change: Change::Counter(1),
        bytes_max: usize::MAX,
        is_repeated: false,
        has_asked: true,
        converts: false,
    };
    let value = Value {
        bytes: put_id.0.to_string().into(),
        content_type: is_counter.then(|| STATE_CONTENT_TYPE.to_owned()),
        meta: Vec::new(),
        expires_at: None,
    };
    PutCommand {
        put_id,
        context: read_context(seen, None).filter(|_| !is_counter),
        content: if is_delete { Content::Tombstone } else { Content::Value(value) },
        edit: is_counter.then(|| Edit::Change(Box::new(increment))),
        reconciliation: region.view.bucket(object.bucket()).reconciliation,
        after: None,
    }
}

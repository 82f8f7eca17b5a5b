//! The clients of all regions, and what their responses promise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::SHARE_INCREMENTS_MAX;
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::put::Minted;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::crdt::stored::joined;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Value;

use super::NODES;
use super::cluster::{LWW_BUCKET, Region};
use super::node::SKEW;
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
    /// The last-write-wins writes of each key that may be its last.
    last: BTreeMap<ObjectKey, Vec<LastWrite>>,
    /// The increments that two regions have taken.
    duplicates: Vec<Duplicate>,
}

#[derive(Debug)]
struct LastWrite {
    /// `None` for a delete.
    put: Option<PutId>,
    dot: Dot,
    region: usize,
    at: WallMs,
}

#[derive(Debug)]
struct Duplicate {
    object: ObjectKey,
    dots: [Dot; 2],
    /// Increments by coordinators that knew only one of the two. With so many as a counter
    /// remembers, it may count twice.
    apart: usize,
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
                LWW_BUCKET => self.last.get(&object).map_or(visible.is_empty(), |last| {
                    last.iter().any(|write| write.put.as_ref() == visible.first())
                }),
                _ => {
                    let json = joined(&record).map(|state| state.to_json());
                    let count = json.map_or(Some(0), |json| serde_json::from_slice(&json).ok());
                    let least = self.counts.get(&object).copied().unwrap_or(0);
                    let is_forgotten = |duplicate: &&Duplicate| {
                        duplicate.object == object && duplicate.apart >= SHARE_INCREMENTS_MAX
                    };
                    let most = least + self.duplicates.iter().filter(is_forgotten).count() as u64;
                    count.is_some_and(|count| (least..=most).contains(&count))
                }
            };
            if !is_right {
                return Err(format!("{object:?} is not what its clients have written: {record:?}"));
            }
        }
        Ok(())
    }

    /// A client reads a key in `region`, and then puts, deletes or increments it. With
    /// `may_fail_over`, its retry may go to another region.
    pub(super) fn client_writes(&mut self, world: &mut World, region: usize, may_fail_over: bool) {
        let bucket = [LWW_BUCKET, SIBLINGS_BUCKET, COUNTER_BUCKET][world.below(3)];
        let among = 1 + world.below(KEYS);
        let (object, router) = (object(bucket, world.below(among)), world.below(NODES));
        let wants_delete = world.below(2) == 0;
        let now = world.now;
        let request = world.regions[region].request((router, &object), &mut world.random, now);
        let read = request.expect("all hosts are up").get();
        let seen = read.expect("one silent node leaves a quorum").record;
        let is_delete = wants_delete && !seen.visible(now).is_empty();
        self.writes += 1;
        let id = PutId(self.writes);
        let value = Value { bytes: id.0.to_string().into(), ..Value::default() };
        let (action, context) = match bucket {
            COUNTER_BUCKET => (change_action(r#"{"increment":1}"#, None), None),
            _ if is_delete => (Action::Delete, read_context(&seen, None)),
            _ => (Action::Put(value), read_context(&seen, None)),
        };
        let attempt = Attempt { has_idempotency_key: id.0.is_multiple_of(2), ..Attempt::default() };
        let session = Default::default();
        let mut write = Write { id, action, context, condition: None, attempt, session };
        let first = self.send(world, region, &object, write.clone());
        if world.below(4) == 0 {
            // The response is lost. A duplicate of a put with siblings would need its own ledger.
            let may_fail_over = may_fail_over && bucket != SIBLINGS_BUCKET;
            let other = if may_fail_over { world.below(world.regions.len()) } else { region };
            (0..world.below(8)).for_each(|_| world.work_anywhere());
            write.attempt.is_retry = true;
            let retry = self.send(world, other, &object, write);
            assert!(
                retry.replayed || other != region,
                "a retry at an overlapping quorum is replayed"
            );
            world.covered.insert(if retry.replayed {
                "retry replayed"
            } else {
                "retry made a duplicate in another region"
            });
            if bucket == COUNTER_BUCKET && !retry.replayed {
                let (object, dots) = (object.clone(), [first.dot, retry.dot]);
                self.duplicates.push(Duplicate { object, dots, apart: 0 });
            }
        }

        if bucket == COUNTER_BUCKET {
            *self.counts.entry(object).or_default() += 1;
            return;
        }
        for sibling in seen.visible(now) {
            self.standing.entry(object.clone()).or_default().remove(&sibling.put_id);
            if !self.may_win_elsewhere(&object, sibling.put_id, seen.clock()) {
                self.replaced.insert(sibling.put_id);
            }
        }
        self.standing.entry(object).or_default().extend((!is_delete).then_some(id));
    }

    /// True if another region has just applied an attempt of the last-write-wins `put` that was not
    /// `seen`. Its clock may be ahead: the limit `retry-applied-twice`.
    fn may_win_elsewhere(&self, object: &ObjectKey, put: PutId, seen: &Dvv) -> bool {
        let mut last = self.last.get(object).into_iter().flatten();
        object.bucket().as_str() == LWW_BUCKET
            && last.any(|write| write.put == Some(put) && !seen.covers(&write.dot))
    }

    /// Sends one attempt to any router of `region`.
    fn send(
        &mut self,
        world: &mut World,
        region: usize,
        object: &ObjectKey,
        write: Write,
    ) -> Arc<Minted> {
        let (put, router) =
            ((write.action != Action::Delete).then_some(write.id), world.below(NODES));
        let now = world.now;
        let request = world.regions[region].request((router, object), &mut world.random, now);
        let written = request.expect("all hosts are up").write(write);
        let minted = written.expect("one silent node leaves a quorum").minted;
        if minted.replayed {
            return minted;
        }
        for duplicate in self.duplicates.iter_mut().filter(|it| it.object == *object) {
            let [one, other] = duplicate.dots.map(|dot| minted.record.clock().covers(&dot));
            duplicate.apart += usize::from(one != other);
        }
        // Within a region the later write wins whatever the clocks show.
        let last = self.last.entry(object.clone()).or_default();
        last.retain(|earlier| earlier.region != region && now.since(earlier.at) <= SKEW);
        last.push(LastWrite { put, dot: minted.dot, region, at: now });
        minted
    }
}

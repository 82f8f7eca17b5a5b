//! Put ids under cluster version 8: their names in contexts, their retention, and their reuse.

use std::time::Duration;

use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{CONTEXT_NAMES_MAX, PUT_ID_MEMORY_S};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::minting::{Epochs, apply_put};
use dynamo_core::versions::apply::put::{Minted, PutRefusal};
use dynamo_core::versions::client_view::write_context;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys};
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::messages::replica::RecentPuts;
use dynamo_core::versions::record::Record;
use simulation::values::{node, put};

use super::golden::check;

const START: WallMs = WallMs(1_700_000_000_000);
const KEY: KeyHash = KeyHash(5);
const WINDOW: u64 = PUT_ID_MEMORY_S;

fn time(second: u64) -> (Mono, WallMs) {
    let passed = Duration::from_secs(second);
    (Mono(0).plus(passed), START.plus(passed))
}

struct OneEpoch(Actor);

impl Epochs for OneEpoch {
    type Error = PutRefusal;

    fn with_actor<T>(&mut self, mint: impl FnOnce(&mut Actor) -> T) -> Result<T, PutRefusal> {
        Ok(mint(&mut self.0))
    }

    fn on_loss(&mut self, _: u64, _: Option<&Dvv>) {
        unreachable!("nothing is lost");
    }
}

/// A replica of one key, in a cluster where nothing settles.
struct Replica {
    epochs: OneEpoch,
    record: Record,
    cache: DedupCache,
}

impl Replica {
    fn new(number: u128) -> Self {
        let mut cache = DedupCache::default();
        cache.follow(WallMs(0), Mono(0), START);
        cache.list_changes();
        Self { epochs: OneEpoch(Actor::resumed(node(number), 1)), record: Record::default(), cache }
    }

    fn put(&mut self, second: u64, id: u128, context: Option<CausalContext>) -> Minted {
        let command = PutCommand { key: KEY, ..put(id, context) };
        let local = (KEY, &self.record);
        let minted = apply_put(local, &command, &mut self.epochs, &mut self.cache, time(second));
        let minted = minted.expect("a legal put");
        self.record = minted.record.clone();
        minted
    }

    fn read(&self) -> Option<CausalContext> {
        read_context(&self.record, None)
    }
}

fn object() -> ObjectKey {
    ObjectKey::parse("b", "k").expect("a key")
}

fn keys() -> ContextKeys {
    ContextKeys::derive([&b"secret"[..]]).expect("a secret")
}

fn token(replica: &Replica) -> String {
    keys().encode(&object(), &replica.read().expect("a value")).expect("short")
}

#[test]
fn names_and_stamps_match_their_files() {
    let mut replica = Replica::new(1);
    replica.put(0, 1, None);
    let second = replica.put(1, 2, None);
    check("context_names_v1.txt", &format!("{}\n", token(&replica)));
    assert_eq!(keys().decode(&object(), &token(&replica)).ok(), replica.read());

    let puts = RecentPuts(vec![(PutId(2), second.applied())]);
    let json = serde_json::to_string(&puts).expect("JSON");
    check("recent_puts_stamped_v1.json", &format!("{json}\n"));
    assert_eq!(serde_json::from_str::<RecentPuts>(&json).ok(), Some(puts));
}

#[test]
fn joined_tokens_name_the_latest_puts() {
    let mut replicas = [Replica::new(1), Replica::new(2)];
    let count = 4 * CONTEXT_NAMES_MAX;
    for id in 0..count {
        replicas[id % 2].put(id as u64, id as u128, None);
    }
    let header = [0, 1, 0].map(|at| token(&replicas[at])).join(".");
    let names = keys().decode(&object(), &header).expect("valid").names;
    let named = names.ids().iter().map(|name| name.put.0 as usize);
    assert!(named.eq((0..count).rev().take(CONTEXT_NAMES_MAX)));
}

#[test]
fn a_write_saves_and_forwards_the_put_that_it_has_read() {
    let mut writer = Replica::new(1);
    let first = writer.put(0, 1, None);
    let id = (PutId(1), first.applied());
    for context in [writer.read(), Some(write_context(None, &first, node(1)))] {
        let mut other = Replica::new(2);
        assert_eq!(other.put(1, 2, context).forwarded_ids(PutId(2)), [id]);
        let saved: Vec<PutId> = other.cache.unsaved().iter().map(|change| change.put).collect();
        assert_eq!(saved, [PutId(1), PutId(2)]);
        let retry = other.put(2, 1, None);
        assert!(retry.replayed);
        assert_eq!(retry.forwarded_ids(PutId(1)), [id]);
    }
}

#[test]
fn a_name_does_not_renew_an_old_id() {
    let mut writer = Replica::new(1);
    writer.put(0, 1, None);
    let mut other = Replica::new(2);
    other.put(WINDOW, 2, writer.read());
    assert!(!other.put(WINDOW + 1, 1, None).replayed);
    assert!(other.put(WINDOW + 2, 1, None).replayed, "the new write has its own ten minutes");
}

#[test]
fn an_id_is_kept_until_its_window_has_settled() {
    let mut replica = Replica::new(1);
    replica.put(0, 1, None);
    replica.put(0, 2, replica.read());
    let (now, wall) = time(10 * WINDOW);
    for (settled, kept) in [(0, 1), (WINDOW, 1), (WINDOW + 1, 0)] {
        replica.cache.follow(time(settled).1, now, wall);
        let puts = replica.cache.of(KEY);
        assert_eq!(puts.superseded(&replica.record).len(), kept);
        assert_eq!(puts.versions(PutId(1)).count(), 0, "no attempt and no look-up finds it");
    }
    assert_eq!(replica.cache.bytes(), 0);
}

#[test]
fn a_delete_that_found_nothing_counts_again_after_its_window() {
    let Replica { mut cache, .. } = Replica::new(1);
    let outcome = AppliedPut::nothing_to_delete();
    cache.insert(PutId(1), KEY, outcome, Mono(0));
    let (later, _) = time(WINDOW + 1);
    cache.expire(later);
    assert_eq!(cache.of(KEY).superseded(&Record::default()), [], "it has no stamp to pass on");
    cache.insert(PutId(1), KEY, outcome, later);
    assert!(cache.of(KEY).versions(PutId(1)).eq([outcome]));
}

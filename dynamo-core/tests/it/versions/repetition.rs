//! The time for which a put id counts, and deletes that found nothing.

use std::convert::Infallible;
use std::time::Duration;

use dynamo_core::id::{KeyHash, PutId};
use dynamo_core::limits::PUT_ID_MEMORY_S;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::blind_delete::context_to_delete;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::{Minted, coordinate_put_in};
use dynamo_core::versions::client_view::put_view;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::idempotency::cache::{AppliedPut, DedupCache};
use dynamo_core::versions::record::{Content, Record};
use simulation::values::{context_of, node, put};

const START: WallMs = WallMs(1_700_000_000_000);
const KEY: KeyHash = KeyHash(5);

/// A replica of one key, on a node that does nothing else.
#[derive(Default)]
struct Replica {
    record: Record,
    memory: DedupCache,
}

impl Replica {
    fn apply(&mut self, second: u64, command: &PutCommand) -> Minted {
        let passed = Duration::from_secs(second);
        self.memory.expire(Mono(0).plus(passed));
        let (mut actor, puts) = (Actor::resumed(node(0), 1), self.memory.of(KEY));
        let now = START.plus(passed);
        let minted =
            coordinate_put_in(&self.record, command, &mut actor, puts, now).expect("legal");
        self.memory.learn(KEY, &minted.delta, &[], Mono(0).plus(passed));
        self.record = minted.record.clone();
        minted
    }
}

fn delete(id: u128, seen: &Record) -> PutCommand {
    PutCommand { action: Content::Tombstone.into(), ..put(id, Some(context_of(seen))) }
}

fn answer_of(minted: &Minted) -> (Option<String>, Option<String>) {
    let token = |_: &_| Ok::<_, Infallible>("context".to_owned());
    let (versions, _) = put_view(minted, None, START, false, node(0), token).unwrap();
    (versions.context, versions.etag)
}

#[test]
fn a_quiet_replica_forgets_a_name_in_time() {
    let mut replica = Replica::default();
    replica.apply(0, &put(1, None));
    replica.apply(0, &put(2, Some(context_of(&replica.record))));
    let repeated = replica.apply(PUT_ID_MEMORY_S, &put(1, None));
    assert!(repeated.replayed);
    assert_eq!(answer_of(&repeated).1, None, "the tag of the later value is not the client's");
    assert!(!replica.apply(PUT_ID_MEMORY_S + 1, &put(1, None)).replayed);
    assert!(replica.apply(9 * PUT_ID_MEMORY_S, &put(2, None)).replayed, "its value is there");
}

#[test]
fn an_old_tombstone_does_not_keep_its_name() {
    let mut replica = Replica::default();
    replica.apply(0, &delete(1, &Record::default()));
    replica.apply(0, &put(2, None));
    assert!(replica.apply(PUT_ID_MEMORY_S, &delete(1, &replica.record)).replayed);
    // A repair shows the tombstone once more.
    let later = Mono(0).plus(Duration::from_secs(2 * PUT_ID_MEMORY_S));
    replica.memory.expire(later);
    replica.memory.learn(KEY, &replica.record, &[], later);
    replica.apply(2 * PUT_ID_MEMORY_S, &delete(1, &replica.record));
    assert!(replica.record.is_deleted(START));
}

#[test]
fn a_delete_that_found_nothing_spares_later_values() {
    let mut replica = Replica::default();
    replica.memory.insert(PutId(1), KEY, AppliedPut::nothing_to_delete(), Mono(0));
    let later = replica.apply(1, &put(2, None)).record;
    let repeated = replica.apply(2, &delete(1, &later));
    assert_eq!(replica.record, later);
    assert_eq!(repeated.forwarded_ids(PutId(1)), [(PutId(1), AppliedPut::nothing_to_delete())]);
    assert_eq!(answer_of(&repeated), (None, None));
}

#[test]
fn a_tombstone_is_written_unless_the_coordinator_has_the_key_as_dead() {
    let (mut replica, absent) = (Replica::default(), Record::default());
    let alive = replica.apply(0, &put(1, None)).record;
    let dead = replica.apply(0, &delete(2, &alive)).record;
    let cases = [
        (&absent, &absent, false),
        (&dead, &dead, false),
        (&alive, &alive, true),
        (&dead, &alive, true),
    ];
    for (seen, local, is_written) in cases {
        assert_eq!(context_to_delete(seen, local).is_some(), is_written);
    }
}

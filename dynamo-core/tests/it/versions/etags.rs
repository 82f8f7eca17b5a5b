//! An entity tag belongs to one key, and a stored version never gets another one.

use std::collections::BTreeSet;

use dynamo_core::id::{ActorId, NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::client_view::{is_tag_of, version_set_etag};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::idempotency::cache::PutsOf;
use dynamo_core::versions::messages::record::{RecordDto, record_from_wire, record_to_wire};
use dynamo_core::versions::record::codec::{decode_record, encode_record};
use dynamo_core::versions::record::digest::Etag;
use dynamo_core::versions::record::{Record, Value};
use dynamo_core::wire::frame::{decode_frame, encode_frame};
use simulation::values::without_provenance;

const NOW: WallMs = WallMs(1_790_000_000_000);

fn object(bucket: &str, number: u32) -> ObjectKey {
    ObjectKey::parse(bucket, &format!("customer-{number}")).expect("a legal name")
}

fn put() -> Action {
    Action::Put(Value::default())
}

fn increment() -> Action {
    let json = r#"{"increment":1}"#;
    ChangeAction::new(Change::parse(json.as_bytes()).expect("a change"), json.into()).into()
}

/// The record after one host has applied `actions` to a new key.
fn written(object: &ObjectKey, actions: &[Action]) -> Record {
    let mut actor = Actor::resumed(NodeId(1), 1);
    let apply = |record: Record, (id, action): (u128, &Action)| {
        let command = PutCommand {
            key: object.position(),
            has_read: true,
            reconciliation: Reconciliation::Lww,
            ..PutCommand::new(PutId(id), action.clone())
        };
        coordinate_put(&record, &command, &mut actor, NOW).expect("a valid write").record
    };
    (1..).zip(actions).fold(Record::default(), apply)
}

fn etag(record: &Record) -> Etag {
    version_set_etag(record, NOW).expect("a value")
}

#[test]
fn equal_writes_to_different_keys_get_different_tags() {
    let touch = Action::Touch { expires_at: None };
    for actions in [vec![put()], vec![increment()], vec![put(), touch]] {
        let objects = (0..50).flat_map(|number| ["a", "b"].map(|bucket| object(bucket, number)));
        let records: Vec<Record> = objects.map(|object| written(&object, &actions)).collect();
        let tags: BTreeSet<Etag> = records.iter().map(etag).collect();
        assert_eq!(tags.len(), records.len(), "{actions:?}");
        let matches =
            |record: &&Record| is_tag_of(etag(&records[0]), record, PutsOf::default(), NOW);
        assert_eq!(records.iter().filter(matches).count(), 1);
    }
}

#[test]
fn a_version_keeps_its_tag_on_disk_and_in_messages() {
    let object = object("carts", 1);
    let new = written(&object, &[put()]);
    for record in [without_provenance(&new), new] {
        for key in [object.storage_key(), b"the key of a hint for it".to_vec(), Vec::new()] {
            assert_eq!(decode_record(&key, encode_record(&key, &record)).as_ref(), Ok(&record));
        }
        let (dto, values) = record_to_wire(&record);
        let (dto, mut parts) =
            decode_frame::<RecordDto>(encode_frame(&dto, &values).unwrap()).unwrap();
        assert_eq!(record_from_wire(dto, &mut parts).unwrap(), record);
    }
}

#[test]
fn a_marker_keeps_the_tag_of_an_earlier_version_but_needs_version_8() {
    let old = without_provenance(&written(&object("carts", 1), &[put()]));
    let mut clock = old.clock().clone();
    clock.retire(ActorId { node: NodeId(2), epoch: 5 }, NOW);
    let marked = Record::new(clock, old.siblings().cloned());
    assert_eq!(etag(&marked), etag(&old));
    assert!(marked.needs_version8() && !old.needs_version8());
}

#[test]
fn the_key_in_a_tag_takes_no_space_on_disk_and_needs_version_8() {
    let object = object("carts", 1);
    let record = written(&object, &[put()]);
    let [old, new] =
        [without_provenance(&record), record].map(|it| encode_record(&object.storage_key(), &it));
    assert_eq!((old[0], new[0]), (1, 3));
    assert_eq!(old.len(), new.len());
}

//! Small numbered values, for tests in which the content does not matter.

use bytes::Bytes;

use dynamo_core::id::{ActorId, NodeId, PutId};
use dynamo_core::limits::VALUE_BYTES_MAX;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::Action;
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::names::NamedPuts;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::record::{Content, Record, Sibling, Value};

/// The `number`-th node of a test.
#[must_use]
pub fn node(number: u128) -> NodeId {
    NodeId(0xa000 + number)
}

/// The value whose bytes are `text`.
#[must_use]
pub fn text(text: &str) -> Content {
    Content::Value(Value { bytes: Bytes::copy_from_slice(text.as_bytes()), ..Value::default() })
}

/// The text of a value that [`text`] made, without a padding of zeros; `None` for a tombstone.
#[must_use]
pub fn text_of(content: &Content) -> Option<String> {
    match content {
        Content::Value(value) => {
            let text = value.bytes.split(|byte| *byte == 0).next().unwrap_or_default();
            Some(String::from_utf8_lossy(text).into_owned())
        }
        Content::Tombstone => None,
    }
}

/// The `id`-th put of a test: it writes its own number, in a bucket that keeps siblings.
#[must_use]
pub fn put(id: u128, context: Option<CausalContext>) -> PutCommand {
    PutCommand { context, ..PutCommand::new(PutId(id), text(&id.to_string())) }
}

/// The change that a client has sent as `json`.
pub fn change_action(json: &str, expires_at: Option<WallMs>) -> Action {
    Action::Change(Box::new(ChangeAction {
        change: Change::parse(json.as_bytes()).expect("clients send well-formed changes"),
        json: Bytes::copy_from_slice(json.as_bytes()),
        expires_at,
        bytes_max: VALUE_BYTES_MAX,
        is_initial: false,
        converts: false,
    }))
}

/// The context of a client that was shown all of `record`.
#[must_use]
pub fn context_of(record: &Record) -> CausalContext {
    CausalContext {
        clock: record.clock().clone(),
        stamp: record.latest_stamp(),
        generation: record.generation(),
        fastest: None,
        seen: None,
        totals: None,
        omitted: Vec::new(),
        retried: record.retried(),
        names: NamedPuts::of_record(record),
    }
}

/// `record` as the releases before 0.10.0 stored it.
#[must_use]
pub fn without_provenance(record: &Record) -> Record {
    let versions = record.siblings().map(|it| Sibling { provenance: None, ..it.clone() });
    Record::new(record.clock().clone(), versions)
}

/// `record` without the clock entry of `actor`, as the releases before 0.10.0 shortened it.
#[must_use]
pub fn truncated(record: &Record, actor: ActorId) -> Record {
    Record::new(record.clock().part(|other| other != actor), record.siblings().cloned())
}

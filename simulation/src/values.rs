//! Small numbered values, for tests in which the content does not matter.

use bytes::Bytes;

use dynamo_core::id::{NodeId, PutId};
use dynamo_core::limits::VALUE_BYTES_MAX;
use dynamo_core::params::Reconciliation;
use dynamo_core::requests::write::{Action, ChangeAction};
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::clock::record::{Content, Record, Value};
use dynamo_core::versions::replica::PutCommand;
use dynamo_core::versions::state::change::Change;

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
    PutCommand {
        put_id: PutId(id),
        context,
        content: text(&id.to_string()),
        reconciliation: Reconciliation::Siblings,
        after: None,
        edit: None,
        format: Default::default(),
        deletes: Default::default(),
    }
}

/// The change that a client has sent as `json`.
pub(crate) fn change_action(json: &str, expires_at: Option<WallMs>) -> Action {
    Action::Change(Box::new(ChangeAction {
        change: Change::parse(json.as_bytes()).expect("clients send well-formed changes"),
        json: Bytes::copy_from_slice(json.as_bytes()),
        expires_at,
        bytes_max: VALUE_BYTES_MAX,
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
    }
}

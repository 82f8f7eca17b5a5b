//! Turns a client's write into the command of its first put.

use bytes::Bytes;

use super::{Action, Attempt, ChangeAction, Write, WritePlan};
use crate::time::WallMs;
use crate::versions::clock::record::{Content, Value};
use crate::versions::edit::{ChangeEdit, Edit};
use crate::versions::generation::DeleteRule;
use crate::versions::messages::coordinate::Condition;
use crate::versions::replica::PutCommand;
use crate::versions::state::STATE_CONTENT_TYPE;

/// The command of `write`, and its condition.
pub(super) fn of(write: Write, plan: &WritePlan) -> (PutCommand, Option<Condition>) {
    let Write { id: put_id, action, context, condition, attempt, session: hints } = write;
    let WritePlan { reconciliation, format, delete_wins: wins, .. } = *plan;
    let (content, edit) = content_of(action, attempt, condition.as_ref());
    let deletes = DeleteRule { wins, hints, sent: attempt.sent, ..DeleteRule::default() };
    let after = None;
    (
        PutCommand { put_id, context, content, edit, reconciliation, after, format, deletes },
        condition,
    )
}

/// An action as replicas apply it. The content of a change or touch has the expiry to set, and gives
/// the write its fingerprint. With its reserved type, it differs from a put of the same bytes.
fn content_of(
    action: Action,
    Attempt { is_repeated, is_named, .. }: Attempt,
    condition: Option<&Condition>,
) -> (Content, Option<Edit>) {
    let of_edit = |bytes: Bytes, expires_at: Option<WallMs>| {
        let content_type = Some(STATE_CONTENT_TYPE.to_owned());
        Content::Value(Value { bytes, content_type, meta: Vec::new(), expires_at })
    };
    match action {
        Action::Put(value) => (Content::Value(value), None),
        Action::Delete => (Content::Tombstone, None),
        Action::Touch { expires_at } => (of_edit(Bytes::new(), expires_at), Some(Edit::Touch)),
        Action::Change(action) => {
            let ChangeAction { change, json, expires_at, bytes_max, converts } = *action;
            let (has_asked, is_initial) =
                (false, converts && condition == Some(&Condition::Absent));
            let edit = ChangeEdit {
                change,
                bytes_max,
                is_repeated,
                is_named,
                has_asked,
                converts,
                is_initial,
            };
            (of_edit(json, expires_at), Some(Edit::Change(Box::new(edit))))
        }
    }
}

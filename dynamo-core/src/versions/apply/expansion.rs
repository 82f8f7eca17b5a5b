//! Writes with a [shortened](crate::versions::clock::shortened) context.

use crate::versions::apply::command::{Action, PutCommand};
use crate::versions::crdt::EditRefusal;
use crate::versions::crdt::visible::read_context;
use crate::versions::record::Record;

/// The command with as much of its context as `local` can fill in; `None` if nothing is left out.
pub(super) fn expanded(local: &Record, command: &PutCommand) -> Option<PutCommand> {
    let context = command.context.as_ref().filter(|context| !context.omitted.is_empty())?;
    let seen = read_context(local, None).and_then(|own| own.seen);
    let context = context.expanded(local.clock(), seen.as_deref());
    Some(PutCommand { context: Some(context), ..command.clone() })
}

/// Refuses a removal from a CRDT that would leave entries which its client has seen.
pub(super) fn check_removal(command: &PutCommand) -> Result<(), EditRefusal> {
    let removes = || match &command.action {
        Action::Change(action) => action.change.takes_seen_entries(),
        Action::Delete => true,
        Action::Put(_) | Action::Touch { .. } => false,
    };
    let is_partial = command.context.as_ref().is_some_and(|context| !context.has_all_entries());
    if is_partial && removes() { Err(EditRefusal::PartlySeen) } else { Ok(()) }
}

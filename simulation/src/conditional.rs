//! Conditional puts: the coordinator reads from a quorum, checks the condition, and then puts.

use crate::founding::object;
use crate::network::Answer;
use crate::node::{Requester, Resume};
use crate::retrying::is_blind_delete;
use crate::store::Key;
use crate::world::World;
use dynamo_core::requests::quorum::{GetOutcome, Outcome};
use dynamo_core::time::Mono;
use dynamo_core::versions::clock::record::Content;
use dynamo_core::versions::conditions::check_condition;
use dynamo_core::versions::edit::may_hide_state;
use dynamo_core::versions::messages::coordinate::Condition;
use dynamo_core::versions::replica::PutCommand;

/// A put that waits until its coordinator has read the key.
#[derive(Debug)]
pub(super) struct WaitingPut {
    pub(super) command: PutCommand,
    /// `None` for a delete without a context, a change or a touch.
    pub(super) condition: Option<Condition>,
    pub(super) stand_in: bool,
    pub(super) deadline: Mono,
}

impl World {
    /// Starts a put. The coordinator reads first if the effect depends on that.
    pub(super) fn begin_put(
        &mut self,
        at: usize,
        asker: Requester,
        (key, command, condition): (Key, PutCommand, Option<Condition>),
        stand_in: bool,
        deadline: Mono,
    ) {
        let (local, context) = (self.nodes[at].store.peek(key), command.context.as_ref());
        let is_state_delete = self.config.edits() && command.content == Content::Tombstone;
        if is_state_delete && context.is_some_and(|c| may_hide_state(&local, c, self.wall(at))) {
            let terms = (stand_in, deadline, Resume::Write);
            return self.catch_up(at, asker, (key, command, None), terms);
        }
        let reads_first =
            command.edit.as_ref().is_some_and(|edit| edit.reads_first(context, || local.clone()));
        if condition.is_none() && !is_blind_delete(&command) && !reads_first {
            return self.start_put(at, asker, (key, command), stand_in, deadline);
        }
        let put = WaitingPut { command, condition, stand_in, deadline };
        self.start_get(at, asker, key, deadline, Some(put));
    }

    /// Continues a put after the coordinator has read `seen`.
    pub(super) fn put_if(
        &mut self,
        at: usize,
        asker: Requester,
        key: Key,
        put: WaitingPut,
        read: &GetOutcome,
    ) {
        if put.command.edit.is_some() {
            return self.edit_seen(at, asker, key, put, read);
        }
        let seen = &read.record;
        let WaitingPut { command, condition: Some(condition), stand_in, deadline } = put else {
            return self.delete_seen(at, asker, key, put, seen);
        };
        let puts = self.nodes[at].memory.of(object(key).position());
        let now = self.wall(at);
        if check_condition(&condition, seen, command.put_id, puts, now).is_err() {
            self.covered("condition failed");
            return self.answer(at, asker, Answer::Refused(Outcome::NotApplied));
        }
        self.covered("condition held");
        self.start_put(at, asker, (key, command), stand_in, deadline);
    }
}

//! Changes and touches: the clients that send them, and the record of their versions.
//!
//! Each key has one [`Role`]. Expiries lie beyond the end of the run. Only in [`SimConfig::starting`]
//! can a wrong clock be past them.

mod causes;

use bytes::Bytes;

pub(crate) use self::causes::Version;
use crate::checks::edits::{Edit as Entry, Effect, FIRST_SESSION, Role, names_in};
use crate::checks::history::PutEnd;
use crate::cluster::store::Key;
use crate::cluster::world::World;
use crate::config::{SimConfig, Workload};
use crate::mutant::Mutant;
use crate::values::{node, put, text, text_of};
use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt, PutCommand};
use dynamo_core::versions::apply::edit::to_touch;
use dynamo_core::versions::apply::put::{Minted, coordinate_put};
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::crdt::action::ChangeAction;
use dynamo_core::versions::crdt::change::Change;
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::record::{Record, Sibling};

/// Ten days: clocks differ by two at most.
pub(crate) const TTL_MS: u64 = 864_000_000;

/// Keys of a run in which each session has its own, so that no later login hides that it is back.
const KEYS_OF_SESSIONS: usize = FIRST_SESSION + 12;

/// Of the ten requests that a client draws from, the first that is a touch, and a login.
const TOUCH: u64 = 3;
const LOGIN: u64 = 8;

/// Behaviours that the runs of [`SimConfig::editing`] must reach.
pub(crate) const EDITING_MUST_COVER: &[&str] = &[
    "a clock jumped",
    "change asked the other replicas",
    "crash",
    "disk replaced",
    "edit read first",
    "field dropped",
    "increment taken by two coordinators",
    "login found a logout that its coordinator had missed",
    "partition gained",
    "plain value touched",
    "put replayed",
    "removal saw one of two attempts",
    "share with a sum",
    "state deleted",
    "state touched",
    "states joined",
    "touch during a logout",
];

impl SimConfig {
    /// The run of a seed in which clients change and touch objects, under any fault.
    #[must_use]
    pub fn editing(seed: u64) -> Self {
        let run = if seed.is_multiple_of(3) { Self::moving(seed) } else { Self::of(seed) };
        let is_lww = seed.is_multiple_of(2);
        Self {
            workload: Workload::Editing,
            reconciliation: if is_lww { Reconciliation::Lww } else { Reconciliation::Siblings },
            keys: match (seed % 5, seed % 8) {
                // A counter alone gets more increments than its shares list.
                (0, _) => 1,
                (_, 2 | 3) => KEYS_OF_SESSIONS,
                _ => FIRST_SESSION + 1,
            },
            requests: 40,
            conditions: false,
            ..run
        }
    }

    /// Such a run with plain sessions, each with a key of its own.
    pub(crate) fn sessions(seed: u64) -> Self {
        Self { keys: KEYS_OF_SESSIONS, reconciliation: Reconciliation::Lww, ..Self::editing(seed) }
    }

    /// In half of the runs with plain sessions, these have the property `delete_wins`.
    pub(crate) fn delete_wins(&self, key: Key) -> bool {
        self.edits()
            && key >= FIRST_SESSION
            && self.reconciliation == Reconciliation::Lww
            && (self.seed / 8).is_multiple_of(2)
    }

    pub(crate) fn edits(&self) -> bool {
        self.workload == Workload::Editing
    }

    pub(crate) fn has_crdts(&self) -> bool {
        matches!(self.workload, Workload::Editing | Workload::AllWrites | Workload::Racing)
    }
}

/// The value that a reader gets: that of the joined states, or a plain one.
fn value_of(record: &Record, now: WallMs) -> Option<String> {
    let state = joined(record).filter(|state| state.is_live(now));
    let json = state.map(|state| String::from_utf8_lossy(&state.to_json()).into_owned());
    let plain = record.siblings().find(|sibling| !is_crdt(sibling) && sibling.is_live(now));
    json.or_else(|| text_of(&plain?.content))
}

pub(crate) fn change(id: PutId, json: &str) -> PutCommand {
    let change = Change::parse(json.as_bytes()).expect("clients send well-formed changes");
    PutCommand::new(id, ChangeAction::new(change, Bytes::from(json.to_owned())))
}

fn is_delete(effect: &Effect) -> bool {
    matches!(effect, Effect::Delete { .. })
}

impl World {
    /// The value of a key, as the clients and the checks take it.
    pub(crate) fn value_at(&self, at: usize, key: Key, record: &Record) -> Option<String> {
        let value = value_of(record, self.wall(at))?;
        let is_cart = self.config.edits() && Role::of(key) == Role::Cart;
        Some(if is_cart { self.cart.counted(&value) } else { value })
    }

    /// The ends of the writes of `key` with such an effect, without refusals. `None` is under way.
    fn ends(&self, key: Key, is_meant: fn(&Effect) -> bool) -> Vec<Option<PutEnd>> {
        let edits = self.history.edits.iter().filter(|(_, edit)| is_meant(&edit.effect));
        let puts = edits.map(|(id, _)| &self.history.puts[id]).filter(|put| put.key == key);
        puts.map(|put| put.end).filter(|end| *end != Some(PutEnd::Fail)).collect()
    }

    /// The key for a client that has drawn `key`. All use one session until its logout has ended.
    pub(crate) fn key_in_use(&self, key: Key) -> Key {
        if !self.config.edits() || key < FIRST_SESSION {
            return key;
        }
        let is_open = |key: &Key| self.ends(*key, is_delete).iter().all(Option::is_none);
        (FIRST_SESSION..self.config.keys).find(is_open).unwrap_or(key)
    }

    /// Draws the number of the next request. A session with a key of its own has one login, and all
    /// others touch it during its logout.
    fn draw_request(&mut self, key: Key, has_read: bool) -> u64 {
        let drawn = self.rng.below(10);
        if Role::of(key) != Role::Session || self.config.keys != KEYS_OF_SESSIONS {
            return drawn;
        }
        if self.ends(key, |effect| *effect == Effect::Login).is_empty() {
            LOGIN
        } else if self.ends(key, is_delete).contains(&None) {
            self.covered("touch during a logout");
            TOUCH
        } else if has_read {
            TOUCH + drawn % (LOGIN - TOUCH)
        } else {
            0
        }
    }

    /// The next write of a client whose last read gave `value` and `context`; `None` for a read.
    pub(crate) fn next_edit(
        &mut self,
        host: usize,
        key: Key,
        value: Option<&str>,
        context: Option<CausalContext>,
    ) -> Option<PutCommand> {
        let id = PutId(u128::from(self.number()));
        let mut shown = names_in(value);
        let role = Role::of(key);
        // A removal without a context may take any earlier increment of a cart, and so hides a lost
        // one. Most runs therefore have no such removals.
        let needs_context = role == Role::Cart && self.config.seed % 7 > 1;
        let context = context.filter(|_| needs_context || !self.rng.chance(1, 4));
        let has_context = context.is_some();
        let (effect, mut command) = match (role, self.draw_request(key, !shown.is_empty())) {
            (Role::Counter, 0) | (Role::Set | Role::Cart | Role::Session, 0..TOUCH) => return None,
            (_, TOUCH) | (Role::Session, TOUCH..6) => {
                let expires_at = self.short_expiry().or(Some(WallMs(self.wall(host).0 + TTL_MS)));
                (Effect::Touch, PutCommand::new(id, Action::Touch { expires_at }))
            }
            (Role::Counter, _) => {
                let amount = 1 + self.rng.below(9);
                (Effect::Increment(amount), change(id, &format!(r#"{{"increment":{amount}}}"#)))
            }
            (Role::Set, 4 | 5) if !shown.is_empty() => {
                shown.truncate(1);
                let command = change(id, &format!(r#"{{"remove":["{}"]}}"#, shown[0].0));
                (Effect::Remove { shown, has_context }, PutCommand { context, ..command })
            }
            (Role::Cart, 4 | 5) if (has_context || !needs_context) && !shown.is_empty() => {
                self.covered("field dropped");
                let command = change(id, &self.cart.drop_field(&mut shown));
                (Effect::Remove { shown, has_context }, PutCommand { context, ..command })
            }
            (Role::Cart, 6) if needs_context && !has_context => return None,
            (Role::Set | Role::Cart, 6) | (Role::Session, 6..LOGIN) => {
                let command = PutCommand { action: Action::Delete, ..put(id.0, context) };
                (Effect::Delete { shown, has_context }, command)
            }
            (Role::Set, _) => (Effect::Add, change(id, &format!(r#"{{"add":["{}"]}}"#, id.0))),
            (Role::Cart, _) => (Effect::Add, change(id, &self.cart.increment(id))),
            (Role::Session, _) if self.config.reconciliation == Reconciliation::Lww => (
                Effect::Login,
                PutCommand { action: text(&id.0.to_string()).into(), ..put(id.0, None) },
            ),
            (Role::Session, _) => (Effect::Login, change(id, &format!(r#"{{"set":{}}}"#, id.0))),
        };
        if let Action::Change(change) = &mut command.action {
            change.expires_at = self.short_expiry();
        }
        command.reconciliation = self.config.reconciliation;
        self.history.edits.insert(id, Entry::new(effect));
        Some(command)
    }

    pub(crate) fn note_version(
        &mut self,
        key: Key,
        command: &PutCommand,
        local: &Record,
        minted: &Minted,
    ) {
        let Some(sibling) = minted.delta.sibling(&minted.dot) else { return };
        match (&command.action, is_crdt(sibling)) {
            (Action::Touch { .. }, true) => self.covered("state touched"),
            (Action::Touch { .. }, false) => self.covered("plain value touched"),
            (Action::Delete, true) => self.covered("state deleted"),
            _ => {}
        }
        if local.siblings().filter(|sibling| is_crdt(sibling)).count() > 1 {
            self.covered("states joined");
        }
        if let Some(entry) = self.history.edits.get_mut(&command.put_id) {
            entry.rank = entry.rank.max(Some((sibling.generation, sibling.stamp)));
        }
        let at = self.nodes.iter().position(|node| node.id == minted.dot.actor.node);
        self.versions.push(Version {
            key,
            put: command.put_id,
            effect: self.history.edits[&command.put_id].effect.clone(),
            dot: minted.dot,
            at: self.wall(at.expect("a node has minted it")),
            known: local.clock().clone(),
            context: command.context.clone(),
            is_crdt: is_crdt(sibling),
            is_retry: command.attempt.is_retry,
            replicated: command.replicated.as_deref().cloned(),
            settled: command.settled,
        });
    }

    /// The put that [`Mutant::TouchWithNewStamp`] makes of the touch of a plain value.
    pub(crate) fn restamped(
        &self,
        at: usize,
        local: &Record,
        touch: &PutCommand,
    ) -> Option<PutCommand> {
        if !self.config.is(Mutant::TouchWithNewStamp)
            || !matches!(touch.action, Action::Touch { .. })
        {
            return None;
        }
        let value = to_touch(local, touch.reconciliation, self.wall(at)).ok()??;
        let attempt = Attempt { proposal: None, ..touch.attempt };
        Some(PutCommand { action: value.content.into(), attempt, ..touch.clone() })
    }
}

/// The merge of [`Mutant::GreaterSumWins`].
pub(crate) fn greater_sum(merged: Record, now: WallMs) -> Record {
    let alone = |sibling: &Sibling| Record::new(merged.clock().clone(), [sibling.clone()]);
    let sum = |record: &Record| value_of(record, now)?.parse::<u64>().ok();
    merged.siblings().map(alone).max_by_key(sum).unwrap_or(merged)
}

/// The merge of [`Mutant::JoinUnderOldDot`]. Only a write gives the bytes of a join: here a touch.
pub(crate) fn joined_under_old_dot(merged: Record, now: WallMs) -> Record {
    let touch = PutCommand::new(PutId(0), Action::Touch { expires_at: None });
    let join = coordinate_put(&merged, &touch, &mut Actor::restarted(node(99), 0), now).ok();
    let content = join.and_then(|join| Some(join.delta.sibling(&join.dot)?.content.clone()));
    let second = merged.siblings().nth(1).cloned();
    match second.zip(content) {
        Some((old, content)) => Record::new(merged.clock().clone(), [Sibling { content, ..old }]),
        None => merged,
    }
}

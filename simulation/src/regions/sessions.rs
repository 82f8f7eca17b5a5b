//! Sessions whose users roam between two regions, amid cut links and network partitions.
//!
//! A user saves, renews and ends a session at any host that still shows it. Hosts shed expired values as
//! storage nodes do. Whenever all replicas agree, they must show what the acknowledged writes promise:
//! - the content of the last save, and nothing after a logout;
//! - an expiry that is not earlier than that of the last write, so that no renewed session ends;
//! - no later expiry than a write since the last save has asked for.

use std::collections::BTreeSet;
use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TOUCH_SKIP_PART_OF_TTL;
use dynamo_core::requests::quorum::Outcome;
use dynamo_core::requests::write::Write;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, Attempt};
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::apply::shed::{
    KEPT_BYTES_MAX, SHED_DELAY, awaited_time, next_shed, settled_for_shedding, shed,
};
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::{Content, Record, Value};

use super::cluster::{LOGIN_BUCKET, LWW_BUCKET};
use super::world::World;
use super::{FOREVER, GRACE, NODES};

/// Sessions that are in use at one time.
const USERS: usize = 4;

/// The faults of a run, each followed by a time without any.
const FAULTS: usize = 6;

const TTL: Duration = Duration::from_secs(40);

/// The least time between two writes of one user. It exceeds the skew, so their order is certain.
const THINKING: Duration = Duration::from_secs(2);

/// Behaviours that every batch of runs must reach.
pub const MUST_COVER: &[&str] = &[
    "expired value shed",
    "expired value waited",
    "logout",
    "session alive only by a stale touch",
    "touch skipped",
];

/// A bug that the checks must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionMutant {
    /// A replica keeps only the last write.
    DropsStaleTouches,
    /// A replica keeps the touch instead of the save that it has missed.
    TouchUndoesSave,
    /// A replica sheds an expired value whose write has not settled.
    ShedsUnsettled,
}

/// Runs one seed. Returns the behaviours that it has reached.
pub fn run(seed: u64, mutant: Option<SessionMutant>) -> Result<BTreeSet<&'static str>, String> {
    let world = World::new(seed, (2, NODES), GRACE);
    let mut run = Run { world, mutant, sessions: Vec::new(), writes: 0 };
    for _ in 0..FAULTS {
        run.live_through_fault();
        run.come_to_rest()?;
        run.check()?;
    }
    Ok(run.world.covered)
}

/// The reference for one session: what its acknowledged writes promise.
#[derive(Debug)]
struct Session {
    object: ObjectKey,
    /// The last save; `None` after a logout.
    saved: Option<Value>,
    earliest_end: WallMs,
    latest_end: WallMs,
    last_write: WallMs,
    /// True if a touch came after the last save.
    is_renewed: bool,
}

struct Run {
    world: World,
    mutant: Option<SessionMutant>,
    /// The last [`USERS`] are in use.
    sessions: Vec<Session>,
    writes: u128,
}

/// The faults, and the work of the hosts.
impl Run {
    fn live_through_fault(&mut self) {
        (0..USERS).for_each(|_| self.log_in());
        self.live(TTL / 4);
        let length = Duration::from_secs(self.world.random.below(4 * TTL.as_secs()));
        let kind = self.world.below(3);
        if kind > 0 {
            self.world.cut(0, 1, length);
        }
        if kind < 2 {
            let split = self.world.below(2);
            for node in &mut self.world.regions[split].nodes {
                node.side = self.world.random.chance(1, 2);
            }
        }
        self.live(length);
        let nodes = self.world.regions.iter_mut().flat_map(|region| &mut region.nodes);
        nodes.for_each(|node| node.side = false);
    }

    fn live(&mut self, length: Duration) {
        let end = self.world.now.plus(length);
        while self.world.now < end {
            self.step();
            if self.world.random.chance(1, 12) {
                self.use_session();
            }
        }
    }

    fn step(&mut self) {
        let world = &mut self.world;
        world.now = WallMs(world.now.0 + world.random.below(100));
        let (region, node) = world.any_host();
        match world.below(20) {
            0 => world.regions[region].repair(world.now),
            1..=4 => self.tidy(region, node),
            _ => world.work_anywhere(),
        }
    }

    /// Sheds what is due at a node.
    fn tidy(&mut self, region: usize, node: usize) {
        let until = WallMs(self.world.now.0 - SHED_DELAY.as_millis() as u64);
        let region = &mut self.world.regions[region];
        let is_hasty = self.mutant == Some(SessionMutant::ShedsUnsettled);
        for (object, stored) in &mut region.nodes[node].disk.records {
            stored.record = mutated(std::mem::take(&mut stored.record), self.mutant);
            if next_shed(&stored.record).is_none_or(|due| due > until) {
                continue;
            }
            let time = region.view.settled_time(object.bucket());
            let reconciliation = region.view.bucket(object.bucket()).reconciliation;
            let settled = settled_for_shedding(time, reconciliation, is_hasty);
            if awaited_time(&stored.record, until, settled, false).is_some() {
                self.world.covered.insert("expired value waited");
            } else {
                self.world.covered.insert("expired value shed");
                stored.record = shed(&stored.record, until);
            }
        }
    }

    fn come_to_rest(&mut self) -> Result<(), String> {
        let mut result = Ok(());
        for _ in 0..200 {
            (0..20).for_each(|_| self.step());
            // A removal that a fault has interrupted needs a comparison.
            self.world.forget_comparisons();
            self.world.finish_work();
            for region in 0..self.world.regions.len() {
                self.world.regions[region].repair(self.world.now);
                (0..NODES).for_each(|node| self.tidy(region, node));
            }
            result = self.world.check_at_rest(FOREVER);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

fn mutated(record: Record, mutant: Option<SessionMutant>) -> Record {
    let keeps_touch = match mutant {
        _ if !record.siblings().any(|it| record.is_stale_touch(it)) => return record,
        Some(SessionMutant::DropsStaleTouches) => false,
        Some(SessionMutant::TouchUndoesSave) => true,
        Some(SessionMutant::ShedsUnsettled) | None => return record,
    };
    let kept = record.siblings().filter(|it| record.is_stale_touch(it) == keeps_touch);
    Record::new(record.clock().clone(), kept.cloned())
}

/// The users, and the check of their sessions.
impl Run {
    fn log_in(&mut self) {
        let bucket = [LWW_BUCKET, LOGIN_BUCKET][self.world.below(2)];
        let object = ObjectKey::parse(bucket, &self.writes.to_string()).expect("a valid name");
        let now = self.world.now;
        self.sessions.push(Session {
            object,
            saved: None,
            earliest_end: now,
            latest_end: now,
            last_write: now,
            is_renewed: false,
        });
        let host = self.world.any_host();
        let save = self.save(TTL);
        self.write(self.sessions.len() - 1, host, save, &Record::default());
    }

    fn save(&self, ttl: Duration) -> Action {
        let bytes = format!("{:1$}", self.writes, KEPT_BYTES_MAX + 1).into();
        Action::Put(Value { bytes, expires_at: Some(self.world.now.plus(ttl)), ..Value::default() })
    }

    fn use_session(&mut self) {
        let index = self.sessions.len() - 1 - self.world.below(USERS.min(self.sessions.len()));
        let (session, now) = (&self.sessions[index], self.world.now);
        if now.since(session.last_write) < THINKING {
            return;
        }
        let (region, router) = self.world.any_host();
        let target = (router, &session.object);
        let request = self.world.regions[region].request(target, &mut self.world.random, now);
        let read = request.and_then(|mut request| request.get().ok());
        let Some(seen) = read.map(|read| read.record).filter(|it| !it.visible(now).is_empty())
        else {
            return;
        };
        // Only the other bucket skips touches, which assumes that all writes have one TTL.
        let varies = session.object.bucket().as_str() == LOGIN_BUCKET;
        let ttl = if varies { TTL / 2 * (1 + self.world.below(3) as u32) } else { TTL };
        let action = match self.world.below(40) {
            // After a logout, another device may still renew the session.
            0 if session.saved.is_some() => Action::Delete,
            1..=3 if session.saved.is_some() => self.save(ttl),
            _ => Action::Touch { expires_at: Some(now.plus(ttl)) },
        };
        self.write(index, (region, router), action, &seen);
    }

    fn write(&mut self, index: usize, host: (usize, usize), action: Action, seen: &Record) {
        self.writes += 1;
        let write = Write {
            id: PutId(self.writes),
            context: read_context(seen, None).filter(|_| !action.is_edit()),
            action: action.clone(),
            condition: None,
            attempt: Attempt::default(),
            session: SessionHints { is_renewal: true, ..SessionHints::default() },
        };
        let (session, world) = (&mut self.sessions[index], &mut self.world);
        let target = (host.1, &session.object);
        let request = world.regions[host.0].request(target, &mut world.random, world.now);
        match request.map(|mut request| request.write(write)) {
            Some(Ok(written)) => {
                world.covered.extend(written.is_skipped.then_some("touch skipped"));
                session.note(action, written.is_skipped, world.now);
            }
            // Nothing is promised about this session any more.
            Some(Err(failure)) if failure.outcome() == Outcome::Unknown => {
                self.sessions.remove(index);
                self.log_in();
            }
            _ => {}
        }
    }

    fn check(&mut self) -> Result<(), String> {
        let now = self.world.now;
        for session in &self.sessions {
            let record = self.world.regions[0].replicas(&session.object).swap_remove(0);
            let broken = |what| Err(format!("{what}: {session:?} is {record:?} at {now:?}"));
            let value = record.visible(now).pop();
            let end = value.and_then(|value| record.expiry_of(value)).unwrap_or(now);
            match (&session.saved, value) {
                (None, Some(_)) => return broken("a logout was undone"),
                (None, None) => self.world.covered.extend(["logout"]),
                (Some(saved), Some(value))
                    if !value.content.is_same_object(&Content::Value(saved.clone())) =>
                {
                    return broken("a save was undone");
                }
                _ if end > session.latest_end.max(now) => {
                    return broken("a session lasts too long");
                }
                _ if end >= session.earliest_end => {
                    let is_extended = value.is_some_and(|value| !value.is_live(now));
                    let reached = is_extended.then_some("session alive only by a stale touch");
                    self.world.covered.extend(reached);
                }
                _ => return broken("a session ends early"),
            }
        }
        Ok(())
    }
}

impl Session {
    fn note(&mut self, action: Action, is_skipped: bool, now: WallMs) {
        self.last_write = now;
        self.is_renewed = action.is_edit();
        match action {
            Action::Put(value) => {
                self.earliest_end = value.expires_at.unwrap_or(now);
                self.latest_end = self.earliest_end;
                self.saved = Some(value);
            }
            Action::Touch { expires_at: Some(end) } => {
                let allowed =
                    if is_skipped { TTL / TOUCH_SKIP_PART_OF_TTL } else { Duration::ZERO };
                self.earliest_end = WallMs(end.0 - allowed.as_millis() as u64);
                self.latest_end = self.latest_end.max(end);
            }
            _ => self.saved = None,
        }
    }
}

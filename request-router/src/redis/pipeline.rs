//! The commands of one connection between their arrival and their reply.
//!
//! Invariants: replies leave in the order of their commands. A command begins only after all earlier
//! ones on its keys have ended. One without keys, or with more than two, runs alone.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use service_kit::http::body::ByteReservation;

use super::Redis;
use super::failure::Failure;
use super::reply::{Reply, Version};
use super::run::{self, Permit};
use super::session::{Job, Task};
use super::table::Name;
use crate::limits::{
    REDIS_PARALLEL_MAX, REDIS_PIPELINE_BYTES_MAX, REDIS_PIPELINE_MAX, REDIS_SMALL_REPLY_BYTES,
};
use crate::metrics::OperationKind;

/// A command that has run, with its number in the connection.
pub(super) type Ended<'r> = (usize, Job<'r>, Result<Reply, Failure>);

/// A command as it arrived.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) name: Name,
    pub(super) version: Version,
    /// The memory that it takes, and its shares of budgets. Those of its reply are added.
    pub(super) bytes: usize,
    pub(super) memory: Vec<ByteReservation>,
}

struct Entry<'r> {
    arrival: Arrival,
    /// Hashes of its first and last key; `None` if it runs alone.
    keys: Option<[u64; 2]>,
    stage: Stage<'r>,
}

enum Stage<'r> {
    Waiting(Job<'r>),
    /// A read whose reply had no room to wait. It is done again when it is the first.
    Deferred(Job<'r>),
    Running,
    Done(Reply),
}

pub(super) struct Pipeline<'r> {
    redis: &'r Redis,
    entries: VecDeque<Entry<'r>>,
    /// Number of the first entry.
    first: usize,
    /// Entries that are waiting or deferred.
    waiting: usize,
    command_bytes: usize,
    reply_bytes: usize,
    running: FuturesUnordered<BoxFuture<'r, Ended<'r>>>,
}

impl<'r> Pipeline<'r> {
    pub(super) fn new(redis: &'r Redis) -> Self {
        Self {
            redis,
            entries: VecDeque::new(),
            first: 0,
            waiting: 0,
            command_bytes: 0,
            reply_bytes: 0,
            running: FuturesUnordered::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// True if it takes another command.
    pub(super) fn has_room(&self) -> bool {
        self.entries.len() < REDIS_PIPELINE_MAX && self.command_bytes < REDIS_PIPELINE_BYTES_MAX
    }

    pub(super) fn push(&mut self, arrival: Arrival, task: Result<Task<'r>, Failure>) {
        self.command_bytes += arrival.bytes;
        let result = match task {
            Ok(Task::Run(job)) => {
                self.waiting += 1;
                let keys = key_hashes(&job);
                self.entries.push_back(Entry { arrival, keys, stage: Stage::Waiting(job) });
                return;
            }
            Ok(Task::Reply(reply)) => Ok(reply),
            Err(failure) => Err(failure),
        };
        self.entries.push_back(Entry { arrival, keys: None, stage: Stage::Running });
        self.conclude(self.entries.len() - 1, result);
    }

    /// Begins the commands that may run now.
    pub(super) fn begin(&mut self) {
        let mut taken: Vec<u64> = Vec::new();
        for index in 0..self.entries.len() {
            if self.waiting == 0 || self.running.len() == REDIS_PARALLEL_MAX {
                return;
            }
            let entry = &self.entries[index];
            let keys = entry.keys;
            let is_free =
                keys.map_or(taken.is_empty(), |keys| keys.iter().all(|key| !taken.contains(key)));
            let is_due = match entry.stage {
                Stage::Done(_) => continue,
                Stage::Running => false,
                Stage::Waiting(_) | Stage::Deferred(_) if index == 0 => true,
                Stage::Waiting(_) => is_free && self.reply_bytes < REDIS_PIPELINE_BYTES_MAX,
                Stage::Deferred(_) => false,
            };
            if is_due && !self.start(index) {
                return;
            }
            match (&self.entries[index].stage, keys) {
                (Stage::Done(_), _) => {}
                _ if self.waiting == 0 => return,
                (_, Some(keys)) => taken.extend(keys),
                (_, None) => return,
            }
        }
    }

    /// Runs or refuses an entry. False if it has to wait for the slot of a running one.
    fn start(&mut self, index: usize) -> bool {
        let (redis, may_wait) = (self.redis, self.is_running());
        let entry = &mut self.entries[index];
        let (Stage::Waiting(job) | Stage::Deferred(job)) = &entry.stage else { return true };
        let Some(permit) = Permit::ask(redis, job, may_wait).transpose() else { return false };
        let (Stage::Waiting(job) | Stage::Deferred(job)) =
            std::mem::replace(&mut entry.stage, Stage::Running)
        else {
            return true;
        };
        self.waiting -= 1;
        match permit {
            Ok(permit) => {
                let number = self.first + index;
                self.running.push(Box::pin(async move {
                    let result = run::run(redis, &job, &permit).await;
                    drop(permit);
                    (number, job, result)
                }));
            }
            Err(failure) => self.conclude(index, Err(failure)),
        }
        true
    }

    /// Waits for the end of a running command. Safe to cancel.
    pub(super) async fn next(&mut self) -> Option<Ended<'r>> {
        self.running.next().await
    }

    /// Keeps the result of a command until its turn.
    pub(super) fn end(&mut self, (number, job, mut result): Ended<'r>) {
        let (index, app) = (number - self.first, &self.redis.app);
        let bytes = result.as_ref().map_or(0, Reply::size);
        // One value may wait in each connection, as over HTTP.
        let free = if index == 0 { 2 * REDIS_PIPELINE_BYTES_MAX } else { REDIS_SMALL_REPLY_BYTES };
        if bytes > free {
            let entry = &mut self.entries[index];
            match app.read_ahead.reserve(bytes) {
                Ok(room) => entry.arrival.memory.push(room),
                Err(_) if job.command.kind() != OperationKind::Get => {}
                Err(problem) if index == 0 => result = Err(problem.into()),
                Err(_) => {
                    entry.stage = Stage::Deferred(job);
                    self.waiting += 1;
                    return;
                }
            }
        }
        match &job.folded {
            Some(folded) => self.conclude(index, folded.reply(result)),
            None => self.conclude(index, result),
        }
    }

    fn conclude(&mut self, index: usize, result: Result<Reply, Failure>) {
        let entry = &mut self.entries[index];
        let reply = self.redis.conclude(entry.arrival.name, result);
        self.reply_bytes += reply.size();
        entry.stage = Stage::Done(reply);
    }

    /// Writes the next reply, if it is ready. Returns its shares of budgets.
    pub(super) fn take_reply(&mut self, out: &mut Vec<u8>) -> Option<Vec<ByteReservation>> {
        let entry = self.entries.pop_front_if(|entry| matches!(entry.stage, Stage::Done(_)))?;
        if let Stage::Done(reply) = &entry.stage {
            reply.encode(entry.arrival.version, out);
            self.reply_bytes -= reply.size();
        }
        self.first += 1;
        self.command_bytes -= entry.arrival.bytes;
        Some(entry.arrival.memory)
    }
}

/// Two keys with one hash only wait for each other. The database is left out: two numbers may
/// stand for one bucket.
fn key_hashes(job: &Job<'_>) -> Option<[u64; 2]> {
    let mut hashes = job.command.keys().map(|key| {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        hasher.finish()
    });
    let first = hashes.next()?;
    let last = hashes.next().unwrap_or(first);
    hashes.next().is_none().then_some([first, last])
}

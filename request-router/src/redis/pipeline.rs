//! The commands of one connection between their arrival and their reply.
//!
//! Invariants: replies leave in the order of their commands. A command begins only after all earlier
//! ones on its keys have ended. One without keys, or with more than two, runs alone.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use service_kit::http::body::ByteReservation;
use service_kit::telemetry::trace;

use super::Redis;
use super::failure::Failure;
use super::info::info;
use super::permit::Permit;
use super::reply::{Reply, Version};
use super::run;
use super::session::{Job, Task};
use super::table::Name;
use crate::limits::{
    REDIS_ABANDON_WAIT_MIN, REDIS_PARALLEL_MAX, REDIS_PIPELINE_BYTES_MAX, REDIS_PIPELINE_MAX,
    REDIS_SMALL_REPLY_BYTES,
};
use crate::metrics::OperationKind;
use crate::outcomes::{Measurement, Protocol};

/// A command that has run, with its number in the connection. `INFO` has no job.
pub(super) type Ended<'r> = (usize, Option<Job<'r>>, Result<Reply, Failure>);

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
    /// `None` once it is recorded, and for a command that needs no data.
    measurement: Option<Measurement>,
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
    source: IpAddr,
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
    pub(super) fn new(redis: &'r Redis, source: IpAddr) -> Self {
        Self {
            redis,
            source,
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
        let measure = |kind| self.redis.app.outcomes.begin(Protocol::Redis, kind);
        let result = match task {
            Ok(Task::Run(job)) => {
                self.waiting += 1;
                let keys = key_hashes(&job);
                let measurement = Some(measure(job.command.kind()));
                let stage = Stage::Waiting(job);
                self.entries.push_back(Entry { arrival, keys, stage, measurement });
                return;
            }
            Ok(Task::Info(caller, asked)) => {
                let number = self.first + self.entries.len();
                let reply = info(self.redis, caller, asked);
                self.running.push(Box::pin(async move { (number, None, Ok(reply.await)) }));
                let stage = Stage::Running;
                self.entries.push_back(Entry { arrival, keys: None, stage, measurement: None });
                return;
            }
            Ok(Task::Reply(reply)) => Ok(reply),
            Err(failure) => Err(failure),
        };
        // Without memory for its value, a command fails before it is parsed.
        let has_failed = result.as_ref().is_err_and(Failure::is_server_error);
        let measurement = has_failed.then(|| measure(OperationKind::Put));
        self.entries.push_back(Entry { arrival, keys: None, stage: Stage::Running, measurement });
        self.conclude(self.entries.len() - 1, result);
    }

    /// Counts the open commands as abandoned, if the client has waited before it ended its input.
    pub(super) fn note_departure(&mut self) {
        let oldest = self.entries.iter().find_map(|entry| entry.measurement.as_ref()?.began);
        let now = self.redis.app.clock.mono();
        if oldest.is_some_and(|began| now.since(began) >= REDIS_ABANDON_WAIT_MIN) {
            self.entries.iter_mut().for_each(|entry| entry.measurement = None);
        }
    }

    /// Begins the commands that may run now.
    pub(super) fn begin(&mut self) {
        let mut taken: Vec<u64> = Vec::new();
        for index in 0..self.entries.len() {
            if self.waiting == 0 || self.running.len() >= REDIS_PARALLEL_MAX {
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
                let (number, Arrival { name, bytes, .. }) = (self.first + index, &entry.arrival);
                let ((span, parent), bytes) = (trace::command_span(name.as_str()).unzip(), *bytes);
                self.running.push(Box::pin(async move {
                    let result = run::run(redis, &job, &permit, parent.as_ref()).await;
                    drop(permit);
                    if let Some(span) = span {
                        let bytes = bytes.max(result.as_ref().map_or(0, Reply::size));
                        trace::describe(&span, job.database.bucket.as_str(), bytes);
                        if result.as_ref().is_err_and(Failure::is_server_error) {
                            trace::fail(&span);
                        }
                    }
                    (number, Some(job), result)
                }));
            }
            Err(failure) => self.conclude_job(index, &job, Err(failure)),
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
        let Some(job) = job else { return self.conclude(index, result) };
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
        self.conclude_job(index, &job, result);
    }

    fn conclude_job(&mut self, index: usize, job: &Job<'_>, result: Result<Reply, Failure>) {
        match &job.folded {
            // phpredis waits for a reply to each command, also after an error.
            Some(folded) if result.is_err() && self.redis.app.config.redis.distinct_errors => {
                let error = self.record(index, result);
                self.set_reply(index, folded.repeat(error));
            }
            Some(folded) => {
                // The failure may become an element of the reply.
                let name = self.entries[index].arrival.name;
                let result =
                    result.map_err(|failure| self.redis.report(name, self.source, failure));
                self.conclude(index, folded.reply(result));
            }
            None => self.conclude(index, result),
        }
    }

    fn conclude(&mut self, index: usize, result: Result<Reply, Failure>) {
        let reply = self.record(index, result);
        self.set_reply(index, reply);
    }

    /// Counts the result of an entry, and makes it a reply.
    fn record(&mut self, index: usize, result: Result<Reply, Failure>) -> Reply {
        let entry = &mut self.entries[index];
        if let Some(measurement) = entry.measurement.take() {
            measurement.end(result.as_ref().is_err_and(Failure::is_server_error));
        }
        let name = entry.arrival.name;
        let result = result.map_err(|failure| self.redis.report(name, self.source, failure));
        self.redis.conclude(name, result)
    }

    fn set_reply(&mut self, index: usize, reply: Reply) {
        self.reply_bytes += reply.size();
        self.entries[index].stage = Stage::Done(reply);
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

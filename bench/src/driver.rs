//! The loops: clients on connections, an optional schedule, a clock that starts after the warm-up.
//!
//! An operation counts if it was due while the run measured, however late its response is. At the
//! end the run waits for open responses, but no longer than the timeout. The timeout and the
//! latency both count from when the operation was due.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::connection::{Connection, Reply};
use crate::direct;
use crate::options::Options;
use crate::processes::usage;
use crate::report::{Report, Tally};
use crate::tls::Tls;
use crate::workload::{Operation, Workload};

/// Pause after a failed request, so that the generator does not spin if a server is dead.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

/// Clients that write the keys before the run.
const PRELOAD_CLIENTS: u32 = 32;

/// Reason for which a run failed.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// A connection failed.
    #[error("connection: {0}")]
    Connection(String),
    /// There was no response in time.
    #[error("no response within {0:?}")]
    Timeout(Duration),
    /// The file of the CA cannot be used.
    #[error("--ca: {0}")]
    Ca(String),
    /// None of the server processes exists.
    #[error("--pids: no process {0}")]
    NoProcess(u32),
    /// Writing the keys before the run failed.
    #[error("preload: {0}")]
    Preload(String),
    /// A client of the generator ended abnormally.
    #[error("a client ended abnormally: {0}")]
    Client(#[from] tokio::task::JoinError),
}

impl BenchError {
    pub(crate) fn connection(error: impl std::fmt::Display) -> Self {
        Self::Connection(error.to_string())
    }
}

/// State shared by the clients of a run.
struct RunState {
    options: Options,
    tls: Option<Tls>,
    /// The last known context of each key, by key number. `None`: read the key before the next put.
    contexts: Vec<Mutex<Option<String>>>,
    start: Instant,
    measure_from: Instant,
    end: Instant,
    scheduled: AtomicU64,
}

/// Runs the benchmark that `options` describe.
///
/// [`BenchError`] if the CA cannot be used or keys cannot be written before the run. Failures
/// during the run are part of the report.
pub async fn run(options: Options) -> Result<Report, BenchError> {
    if let Some(pid) = options.pids.first().filter(|_| usage(&options.pids).processes == 0) {
        return Err(BenchError::NoProcess(*pid));
    }
    let contexts = (0..options.keys).map(|_| Mutex::new(None)).collect();
    let now = Instant::now();
    let tls = options.ca.as_deref().map(Tls::new).transpose()?;
    let mut shared = RunState {
        options,
        tls,
        contexts,
        start: now,
        measure_from: now,
        end: now,
        scheduled: AtomicU64::new(0),
    };
    if !shared.options.no_preload {
        shared = preload(shared).await?;
    }
    shared.start = Instant::now();
    shared.measure_from = shared.start + shared.options.warmup;
    shared.end = shared.measure_from + shared.options.duration;
    let shared = Arc::new(shared);

    let mut clients = JoinSet::new();
    for client in 0..shared.options.clients {
        clients.spawn(client_loop(Arc::clone(&shared), u64::from(client)));
    }
    tokio::time::sleep_until(shared.measure_from.into()).await;
    let before = usage(&shared.options.pids);
    let began = Instant::now();
    tokio::time::sleep_until(shared.end.into()).await;
    let after = usage(&shared.options.pids);
    let elapsed = began.elapsed();
    let mut total = Tally::default();
    while let Some(tally) = clients.join_next().await {
        total.add(&tally?);
    }
    Ok(Report::new(&shared.options, &total, elapsed, before, after))
}

/// Writes every key once.
async fn preload(shared: RunState) -> Result<RunState, BenchError> {
    let shared = Arc::new(shared);
    let mut writers = JoinSet::new();
    for writer in 0..PRELOAD_CLIENTS {
        let shared = Arc::clone(&shared);
        writers.spawn(async move {
            let mut client = Client::new(&shared, u64::from(writer) + (1 << 32));
            for key in (writer..shared.options.keys).step_by(PRELOAD_CLIENTS as usize) {
                let deadline = Instant::now() + shared.options.timeout;
                let reply =
                    client.perform(&shared, Operation::ReadModifyWrite, key, deadline).await?;
                if !reply.status.is_success() {
                    return Err(refused(key, &reply));
                }
            }
            Ok(())
        });
    }
    while let Some(done) = writers.join_next().await {
        done??;
    }
    Arc::into_inner(shared).ok_or_else(|| BenchError::Preload("a writer is left".to_owned()))
}

/// The error for a key that could not be written before the run, with the server's reason if there
/// is one.
fn refused(key: u32, reply: &Reply) -> BenchError {
    #[derive(Deserialize)]
    struct Problem {
        code: String,
        detail: String,
    }
    let reason = match serde_json::from_slice(&reply.body) {
        Ok(Problem { code, detail }) => format!(", {code}: {detail}"),
        Err(_) => String::new(),
    };
    BenchError::Preload(format!("key {key}: {}{reason}", reply.status))
}

/// One client until the end of the run.
async fn client_loop(shared: Arc<RunState>, number: u64) -> Tally {
    let mut client = Client::new(&shared, number);
    let mut tally = Tally::default();
    loop {
        let due = match shared.options.rate {
            None => Instant::now(),
            Some(rate) => {
                let turn = shared.scheduled.fetch_add(1, Ordering::Relaxed);
                let due =
                    shared.start + Duration::from_secs_f64(turn as f64 / f64::from(rate.max(1)));
                tokio::time::sleep_until(due.into()).await;
                due
            }
        };
        if due >= shared.end {
            return tally;
        }
        let (operation, key) = client.workload.next_operation();
        let deadline = due + shared.options.timeout;
        let outcome = client.perform(&shared, operation, key, deadline).await;
        let done = Instant::now();
        let answered = matches!(&outcome, Ok(reply) if is_answer(operation, reply.status));
        if answered && (shared.measure_from..=shared.end).contains(&done) {
            tally.finished += 1;
        }
        if due >= shared.measure_from {
            count(&mut tally, operation, &outcome, done - due);
        }
        if matches!(outcome, Err(BenchError::Connection(_))) {
            tokio::time::sleep(FAILURE_PAUSE).await;
        }
    }
}

/// Counts the outcome of an operation that was due while the run measured.
fn count(
    tally: &mut Tally,
    operation: Operation,
    outcome: &Result<Reply, BenchError>,
    latency: Duration,
) {
    match outcome {
        Ok(reply) if is_answer(operation, reply.status) => {
            tally.record(operation, latency);
            tally.with_siblings += u64::from(reply.siblings > 1);
            if operation == Operation::Read {
                let hit = reply.status != StatusCode::NOT_FOUND;
                tally.hits += u64::from(hit);
                tally.misses += u64::from(!hit);
            }
        }
        Ok(reply) => tally.fail(reply.status.as_u16()),
        Err(BenchError::Timeout(_)) => {
            tally.record(operation, latency);
            tally.timeouts += 1;
            tally.fail(0);
        }
        Err(_) => tally.fail(0),
    }
}

fn is_answer(operation: Operation, status: StatusCode) -> bool {
    status.is_success()
        || status == StatusCode::MULTIPLE_CHOICES
        || (operation == Operation::Read && status == StatusCode::NOT_FOUND)
}

/// One client: a connection and a stream of operations.
struct Client {
    connection: Connection,
    workload: Workload,
}

impl Client {
    fn new(shared: &RunState, number: u64) -> Self {
        let targets = &shared.options.targets;
        let target = &targets[number as usize % targets.len()];
        Self {
            connection: Connection::new(
                target,
                shared.options.api_key.as_deref(),
                shared.tls.clone(),
            ),
            workload: Workload::new(&shared.options, number),
        }
    }

    /// Performs one operation, or gives up at `deadline`. If that has passed already, nothing is
    /// sent.
    async fn perform(
        &mut self,
        shared: &RunState,
        operation: Operation,
        key: u32,
        deadline: Instant,
    ) -> Result<Reply, BenchError> {
        let timeout = BenchError::Timeout(shared.options.timeout);
        if Instant::now() >= deadline {
            return Err(timeout);
        }
        let attempt = self.attempt(shared, operation, key);
        tokio::time::timeout_at(deadline.into(), attempt).await.unwrap_or(Err(timeout))
    }

    async fn attempt(
        &mut self,
        shared: &RunState,
        operation: Operation,
        key: u32,
    ) -> Result<Reply, BenchError> {
        match operation {
            Operation::Read => self.get(shared, key).await,
            Operation::ReadModifyWrite => self.read_then_put(shared, key).await,
            Operation::Update => {
                let known = shared.contexts[key as usize].lock().await.clone();
                match known {
                    Some(context) => self.put(shared, key, Some(&context)).await,
                    None => self.read_then_put(shared, key).await,
                }
            }
        }
    }

    async fn read_then_put(&mut self, shared: &RunState, key: u32) -> Result<Reply, BenchError> {
        let read = self.get(shared, key).await?;
        self.put(shared, key, read.context.as_deref()).await
    }

    async fn get(&mut self, shared: &RunState, key: u32) -> Result<Reply, BenchError> {
        if let Some(client) = &shared.options.direct {
            return direct::get(client.bucket(&shared.options.bucket).get(name(key))).await;
        }
        let path = path(&shared.options.bucket, key, &shared.options.read_query);
        self.connection.call(Method::GET, &path, None, Bytes::new()).await
    }

    async fn put(
        &mut self,
        shared: &RunState,
        key: u32,
        context: Option<&str>,
    ) -> Result<Reply, BenchError> {
        let Options { bucket, write_query, .. } = &shared.options;
        let value = self.workload.value();
        let reply = match &shared.options.direct {
            Some(client) => {
                direct::put(client.bucket(bucket).put(name(key), value), context).await?
            }
            None => {
                self.connection
                    .call(Method::PUT, &path(bucket, key, write_query), context, value)
                    .await?
            }
        };
        // After a race the context of one writer does not cover the other, so read before writing.
        let next = reply.context.clone().filter(|_| reply.siblings <= 1);
        *shared.contexts[key as usize].lock().await = next;
        Ok(reply)
    }
}

fn name(key: u32) -> String {
    format!("key-{key:09}")
}

fn path(bucket: &str, key: u32, query: &str) -> String {
    let separator = if query.is_empty() { "" } else { "?" };
    format!("/v1/kv/{bucket}/{}{separator}{query}", name(key))
}

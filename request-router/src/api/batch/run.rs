//! Does the items of a batch, several at once, and writes their lines in the order of the items.
//!
//! Invariants: a client that does not read takes nothing that other requests need. All writes are
//! done before the first line is sent, so the memory of the body is free by then. A get begins only
//! if the client takes the lines of earlier ones. Large values that are read before their turn have
//! memory of their own; without room there, they are read again in their turn. Each item is checked
//! and counted as a single request. Dropping a batch ends its items.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use service_kit::auth::api_keys::Admitted;
use service_kit::http::admission::Slot;
use service_kit::http::body::ByteReservation;
use service_kit::http::error::{ErrorCode, Outcome, Problem, is_behind_retrying_proxy};
use tokio::task::{JoinError, JoinSet};

use super::answer;
use crate::answer::read::absent;
use crate::api::call::{Call, Head};
use crate::api::kv::write::InFlight;
use crate::limits::{BATCH_PARALLEL_MAX, BATCH_SMALL_LINE_BYTES, BATCH_WAITING_BYTES_MAX};
use crate::metrics::OperationKind;
use crate::operations::{Get, Operation, Origin};
use crate::outcomes::{Measurement, Protocol};
use crate::refused::Refused;
use crate::state::App;

/// A finished line, and its share of the memory for reading ahead.
struct Line {
    text: Vec<u8>,
    memory: Option<ByteReservation>,
}

/// An item that has not begun.
struct Waiting {
    /// The place of its line in the response.
    index: usize,
    item: Operation,
    /// True for a get whose value was dropped for lack of room.
    is_retry: bool,
}

/// The result of running an item.
enum Progress {
    Written(Line),
    Read(Line),
    /// The get has to be repeated in its turn.
    NoRoom(Get),
}

/// A batch that is being done.
pub(super) struct Batch {
    shared: Arc<BatchContext>,
    /// The writes, then the gets by their place.
    waiting: VecDeque<Waiting>,
    /// True once an item has begun or was refused.
    has_begun: bool,
    running: JoinSet<(usize, Progress)>,
    /// The lines of the next chunk, and their bytes.
    chunk: Vec<Vec<u8>>,
    chunk_bytes: usize,
    /// Number of lines that were sent, or are in that chunk.
    sent: usize,
    /// The places of all other lines.
    lines: VecDeque<Option<Line>>,
    /// Bytes of the finished ones.
    bytes: usize,
    /// Number of writes without a line.
    writes_left: usize,
    /// The memory of the values of the writes, until these are done.
    body: Option<InFlight<App>>,
}

/// The parts that all items share.
struct BatchContext {
    app: App,
    head: Head,
    timeout: Duration,
}

/// The result of asking for admission.
enum Entry {
    /// With its slots in the router and in its API key.
    Now((Option<Slot>, Option<Admitted>)),
    /// The router or the key permits no more at once. One of the running items will free a slot.
    Later,
}

impl Waiting {
    fn is_write(&self) -> bool {
        self.item.kind() != OperationKind::Get
    }
}

impl Batch {
    /// Begins a batch. `timeout` is for all of it, from the arrival of the request.
    pub(super) fn new(
        app: App,
        head: Head,
        timeout: Duration,
        items: Vec<Operation>,
        body: InFlight<App>,
    ) -> Self {
        let lines = items.iter().map(|_| None).collect();
        let (mut waiting, gets): (VecDeque<_>, VecDeque<_>) = (items.into_iter().enumerate())
            .map(|(index, item)| Waiting { index, item, is_retry: false })
            .partition(Waiting::is_write);
        let writes_left = waiting.len();
        waiting.extend(gets);
        Self {
            shared: Arc::new(BatchContext { app, head, timeout }),
            waiting,
            has_begun: false,
            running: JoinSet::new(),
            chunk: Vec::new(),
            chunk_bytes: 0,
            sent: 0,
            lines,
            bytes: 0,
            writes_left,
            body: Some(body),
        }
    }

    /// True once all lines were taken.
    pub(super) fn is_done(&self) -> bool {
        self.lines.is_empty() && self.chunk.is_empty()
    }

    /// The next lines, once they have `bytes` or include the last one. Each chunk costs the router and
    /// the client a system call.
    pub(super) fn poll_chunk(&mut self, cx: &mut Context<'_>, bytes: usize) -> Poll<Bytes> {
        loop {
            while let Poll::Ready(Some(ended)) = self.running.poll_join_next(cx) {
                self.keep(ended);
            }
            let was_idle = self.running.is_empty();
            self.begin_more();
            let has_grown = self.fill_chunk(bytes);
            if self.chunk_bytes >= bytes || self.lines.is_empty() {
                return Poll::Ready(self.take_chunk());
            }
            if has_grown {
                // Another item has its turn now.
                continue;
            }
            if self.running.is_empty() {
                self.fill_gaps();
            } else if !was_idle {
                return Poll::Pending;
            }
            // The set was empty, so it does not know yet whom its new items wake.
        }
    }

    /// Begins items while there is room.
    fn begin_more(&mut self) {
        while self.running.len() < BATCH_PARALLEL_MAX {
            let Some(next) = self.waiting.front() else { return };
            let (is_write, has_turn) = (next.is_write(), next.index == self.sent);
            let may_read_ahead = !next.is_retry && self.bytes < BATCH_WAITING_BYTES_MAX;
            if !(is_write || has_turn || may_read_ahead) {
                return;
            }
            let is_counted = !self.has_begun || next.is_retry;
            let admitted = match self.shared.admit(&next.item, is_counted, !self.running.is_empty())
            {
                Ok(Entry::Later) => return,
                Ok(Entry::Now(slot)) => Ok(slot),
                Err(problem) => Err(problem),
            };
            let Some(Waiting { index, item, .. }) = self.waiting.pop_front() else { return };
            self.has_begun = true;
            let measurement = self.shared.measure(&item);
            match admitted {
                Ok(slot) => {
                    let shared = Arc::clone(&self.shared);
                    let work = async move {
                        let progress = shared.run(item, has_turn, measurement).await;
                        drop(slot);
                        (index, progress)
                    };
                    // Boxed, because a task is copied several times until it runs.
                    self.running.spawn(Box::pin(work));
                }
                Err(problem) => {
                    measurement.end(problem.status().is_server_error());
                    self.writes_left -= usize::from(is_write);
                    self.place(index, self.shared.refused(problem.into(), is_write));
                }
            }
        }
    }

    /// Takes the result of an item.
    fn keep(&mut self, ended: Result<(usize, Progress), JoinError>) {
        match ended {
            Ok((index, Progress::Written(line))) => {
                self.writes_left -= 1;
                self.place(index, line);
            }
            Ok((index, Progress::Read(line))) => self.place(index, line),
            Ok((index, Progress::NoRoom(get))) => {
                // All writes have begun, so only gets wait.
                let at = self.waiting.partition_point(|other| other.index < index);
                self.waiting
                    .insert(at, Waiting { index, item: Operation::Get(get), is_retry: true });
            }
            Err(error) => tracing::error!(%error, "an item of a batch failed unexpectedly"),
        }
    }

    /// Puts a finished line in its place.
    fn place(&mut self, index: usize, line: Line) {
        self.bytes += line.text.len();
        if let Some(place) = self.lines.get_mut(index - self.sent) {
            *place = Some(line);
        }
    }

    /// Answers the items that have ended without a line. Call it only if none is running.
    fn fill_gaps(&mut self) {
        self.writes_left = 0;
        for index in self.sent..self.sent + self.lines.len() {
            let is_waiting = self.waiting.iter().any(|waiting| waiting.index == index);
            if !is_waiting && self.lines[index - self.sent].is_none() {
                let problem = Problem::new(ErrorCode::Internal, "the server failed unexpectedly");
                self.place(index, self.shared.refused(problem.into(), true));
            }
        }
    }

    /// Adds the finished lines that are next to the chunk, once all writes are done. False if there are none.
    fn fill_chunk(&mut self, bytes: usize) -> bool {
        if self.writes_left > 0 {
            return false;
        }
        self.body = None;
        let sent = self.sent;
        while self.chunk_bytes < bytes
            && let Some(Some(line)) = self.lines.pop_front_if(|line| line.is_some())
        {
            self.sent += 1;
            self.bytes -= line.text.len();
            self.chunk_bytes += line.text.len();
            self.chunk.push(line.text);
            drop(line.memory);
        }
        self.sent > sent
    }

    /// The chunk as one piece. A lone line may be large, and is not copied.
    fn take_chunk(&mut self) -> Bytes {
        self.chunk_bytes = 0;
        let mut lines = std::mem::take(&mut self.chunk);
        if lines.len() > 1 { lines.concat() } else { lines.pop().unwrap_or_default() }.into()
    }
}

impl Drop for Batch {
    /// Counts the items that have not begun as abandoned.
    fn drop(&mut self) {
        for waiting in &self.waiting {
            let mut abandoned = self.shared.measure(&waiting.item);
            abandoned.began = Some(self.shared.call().started());
        }
    }
}

impl BatchContext {
    fn measure(&self, item: &Operation) -> Measurement {
        let measurement = self.app.outcomes.begin(Protocol::Batch, item.kind());
        measurement.with_headers(self.call().headers())
    }

    fn call(&self) -> Call<'_> {
        Call::of(&self.app, &self.head)
    }

    /// Checks and counts an item as the single request would be. The batch itself was counted as
    /// its first item, and a repeated get was counted before.
    fn admit(&self, item: &Operation, is_counted: bool, may_wait: bool) -> Result<Entry, Problem> {
        let call = self.call();
        if call.left(self.timeout).is_zero() {
            let detail = "the time of the batch was over before this item began";
            return Err(
                Problem::new(ErrorCode::DeadlineExceeded, detail).outcome(Outcome::NotApplied)
            );
        }
        call.permit_again(item.scope(), item.object().bucket())?;
        // A lone item has the slot of the batch.
        let of_router = match may_wait.then(|| self.app.admission.requests.take_free()) {
            Some(None) => return Ok(Entry::Later),
            slot => slot.flatten(),
        };
        let keyed = self.app.keys.as_ref().zip(call.principal());
        let slot = match keyed {
            Some((keys, who)) => match keys.slot(who) {
                None if may_wait => return Ok(Entry::Later),
                None => return Err(keys.no_slot()),
                slot => slot,
            },
            None => None,
        };
        if !is_counted {
            call.count_item()?;
        }
        Ok(Entry::Now((of_router, slot)))
    }

    /// Does one item. `has_turn` if its line is the next to be sent.
    async fn run(&self, item: Operation, has_turn: bool, mut measurement: Measurement) -> Progress {
        let (operation, began) = (item.kind(), self.app.clock.mono());
        let again = match &item {
            Operation::Get(get) if !has_turn => Some(get.clone()),
            _ => None,
        };
        let is_get = operation == OperationKind::Get;
        let call = self.call();
        let origin = Origin { started: began, ..call.origin() };
        let text = self.app.run(item, origin).await.and_then(|found| {
            match (is_get, found.versions.siblings.is_empty()) {
                (true, true) => Err(absent(&found)),
                (true, false) => Ok(answer::read(&found)?),
                (false, _) => Ok(answer::written(&found)?),
            }
        });
        let mut memory = None;
        if let (Ok(text), Some(again)) = (&text, again)
            && text.len() > BATCH_SMALL_LINE_BYTES
        {
            let Ok(room) = self.app.read_ahead.reserve(text.len()) else {
                measurement.cancel();
                return Progress::NoRoom(again);
            };
            memory = Some(room);
        }
        let status =
            text.as_ref().map_or_else(|refused| refused.problem.status(), |_| StatusCode::OK);
        let took = self.app.clock.mono().since(began);
        self.app.metrics.batch.answered(operation, took, status);
        measurement.end(status.is_server_error());
        let line = text
            .map_or_else(|refused| self.refused(refused, !is_get), |text| Line { text, memory });
        if is_get { Progress::Read(line) } else { Progress::Written(line) }
    }

    /// The line of an item that was refused.
    fn refused(&self, refused: Refused, may_write: bool) -> Line {
        self.app.metrics.refused(&refused.problem);
        let mut problem = self.call().problem(refused).for_client();
        if may_write && is_behind_retrying_proxy(self.call().headers()) {
            problem = problem.behind_retrying_proxy();
        }
        Line { text: answer::refused(&problem), memory: None }
    }
}

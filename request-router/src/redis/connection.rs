//! Reads the commands of one connection, writes their replies, and ends it.
//!
//! Invariants: a command that was admitted runs to its end, even if its client has left. One that
//! still waits is then refused. While the pipeline is full, input is read only if the client takes
//! no replies, and only into the backlog.

use std::io;
use std::net::IpAddr;
use std::pin::pin;

use bytes::BytesMut;
use dynamo_core::time::Mono;
use service_kit::http::accept::{Endpoint, OpenConnection, Stream};
use service_kit::http::body::ByteReservation;
use service_kit::limits::LAST_REQUEST_GRACE;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use super::Redis;
use super::backlog::Backlog;
use super::failure::Failure;
use super::memory::CommandMemory;
use super::pipeline::{Arrival, Pipeline};
use super::session::Session;
use super::table::Name;
use super::wire::{self, Input, Parser};
use crate::limits::{
    REDIS_BACKLOG_TIMEOUT, REDIS_CHECK_INTERVAL, REDIS_DEPARTURE_GRACE, REDIS_SMALL_COMMAND_BYTES,
    REDIS_SMALL_REPLY_BYTES, REDIS_STALL_TIMEOUT, REDIS_STRANGER_TIMEOUT,
};

/// Bytes that are read at once.
const READ_BYTES: usize = 8 * 1024;

/// Runs one connection to its end.
pub(super) async fn serve(
    redis: &Redis,
    stream: Box<dyn Stream>,
    source: IpAddr,
    dialed: Endpoint,
) {
    let _open = OpenConnection::enter(&redis.app.metrics.redis.connections);
    let (mut reader, mut writer) = tokio::io::split(stream);
    let mut connection = Connection::new(redis, source, dialed);
    let mut stop = pin!(redis.dismissal(source));
    let mut check = pin!(sleep(REDIS_CHECK_INTERVAL));
    // Its time runs from its first poll.
    let mut grace = pin!(async { sleep(REDIS_DEPARTURE_GRACE).await });
    loop {
        connection.advance();
        let is_blocked = connection.memory.is_waiting();
        let Connection {
            session,
            pipeline,
            input,
            backlog,
            dropped,
            output,
            is_reading,
            memory,
            ..
        } = &mut connection;
        if session.is_over && pipeline.is_empty() && !output.is_pending {
            break;
        }
        let is_open = *is_reading && !session.is_over;
        let is_leaving = (!*is_reading || output.is_lost) && !session.client_gone.is_requested();
        let wants_input = is_open && ((pipeline.has_room() && !is_blocked) || dropped.is_some());
        let reads_ahead = is_open && output.is_pending && !session.is_stranger();
        if wants_input && input.capacity() - input.len() < READ_BYTES / 2 {
            input.reserve(READ_BYTES);
        }
        let read = async {
            if wants_input { reader.read_buf(input).await } else { backlog.read(&mut reader).await }
        };
        tokio::select! {
            biased;
            () = &mut stop, if *is_reading => {
                *is_reading = false;
                backlog.clear();
                if let Some((arrival, task)) = session.farewell().filter(|_| pipeline.has_room()) {
                    pipeline.push(arrival, Ok(task));
                }
            }
            () = &mut check => {
                connection.check();
                check.as_mut().reset(Instant::now() + REDIS_CHECK_INTERVAL);
            }
            () = &mut grace, if is_leaving => session.client_gone.request(),
            Some((arrival, task)) = session.event(), if pipeline.has_room() => {
                pipeline.push(arrival, Ok(task));
            }
            () = memory.wait(), if is_blocked => {}
            // Before the writer, so that replies which are ready together share a write.
            Some(ended) = pipeline.next(), if pipeline.is_running() => pipeline.end(ended),
            written = output.write(&mut writer), if output.is_pending => {
                connection.output_since = None;
                if let Err(error) = written {
                    tracing::debug!(%error, "a Redis client has left before its replies");
                    connection.pipeline.note_departure();
                    connection.output.give_up();
                }
            }
            // After the writer, so that the backlog grows only while a write is blocked.
            read = read, if wants_input || reads_ahead => connection.note_read(read.unwrap_or(0)),
        }
    }
    close(reader.unsplit(writer)).await;
}

/// A socket that is closed with unread bytes is reset, which can take the last replies with it.
async fn close(mut stream: Box<dyn Stream>) {
    let close = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    timeout(LAST_REQUEST_GRACE, close).await.ok();
}

struct Connection<'r> {
    redis: &'r Redis,
    session: Session<'r>,
    pipeline: Pipeline<'r>,
    parser: Parser,
    input: BytesMut,
    /// The bytes that follow `input`.
    backlog: Backlog<'r>,
    /// Once the backlog has overflowed: the number of dropped commands that have no reply yet.
    dropped: Option<usize>,
    /// False once no further bytes are read. The commands in `input` still run.
    is_reading: bool,
    memory: CommandMemory<'r>,
    /// A command that has arrived, and waits for its memory.
    unpaid: Option<Input>,
    output: Output,
    opened: Mono,
    /// The first check that found the present command incomplete, and the present replies untaken.
    input_since: Option<Mono>,
    output_since: Option<Mono>,
}

impl<'r> Connection<'r> {
    fn new(redis: &'r Redis, source: IpAddr, dialed: Endpoint) -> Self {
        Self {
            redis,
            session: Session::new(redis, source, dialed),
            pipeline: Pipeline::new(redis, source),
            parser: Parser::default(),
            input: BytesMut::new(),
            backlog: Backlog::new(&redis.app),
            dropped: None,
            is_reading: true,
            memory: CommandMemory::new(&redis.app.budget),
            unpaid: None,
            output: Output::default(),
            opened: redis.app.clock.mono(),
            input_since: None,
            output_since: None,
        }
    }

    /// Notes the result of a read: 0 at the end of the input, or after an error.
    fn note_read(&mut self, bytes: usize) {
        if bytes == 0 {
            self.is_reading = false;
            self.pipeline.note_departure();
            // The grace period may have passed during the pause.
            if self.redis.app.pauses.is_recovering(self.redis.app.clock.mono()) {
                self.session.client_gone.request();
            }
        } else if bytes >= REDIS_SMALL_COMMAND_BYTES {
            // The client is still sending its pipeline, and has not stalled.
            self.output_since = None;
        }
    }

    /// Does all that needs no waiting.
    fn advance(&mut self) {
        loop {
            match self.dropped {
                Some(dropped) => self.refuse_rest(dropped),
                None => {
                    while !self.session.is_over && self.pipeline.has_room() && self.take_command() {
                    }
                }
            }
            self.pipeline.begin();
            if !self.output.fill(&mut self.pipeline) {
                return;
            }
        }
    }

    fn parse(&mut self) -> Result<Option<Input>, wire::Malformed> {
        if let Some(command) = self.unpaid.take() {
            return Ok(Some(command));
        }
        loop {
            let parsed = self.parser.next(&mut self.input, &self.session.limits())?;
            if parsed.is_some() || !self.backlog.refill(&mut self.input) {
                return Ok(parsed);
            }
        }
    }

    /// Drops all further commands, so that the client can finish its write, and gives each an error.
    /// A `SELECT` or `EXEC` may have been among them, so the connection ends. That waits for the next
    /// check, as the socket can still hold commands when the last error is written.
    fn refuse_rest(&mut self, mut dropped: usize) {
        while !self.session.is_over {
            match self.parse() {
                Ok(Some(_)) => dropped += 1,
                Ok(None) => break,
                Err(_) => self.session.is_over = true,
            }
        }
        while dropped > 0 && self.pipeline.has_room() && !self.output.is_lost {
            let (name, version) = (Name::Unknown, self.session.version);
            let arrival = Arrival { name, version, bytes: 0, memory: Vec::new() };
            self.pipeline.push(arrival, Err(self.backlog.refusal()));
            dropped -= 1;
        }
        self.dropped = Some(dropped);
        self.session.is_over |= !self.is_reading && self.pipeline.is_empty();
    }

    /// Moves one command from the input to the pipeline; false if none is complete, or has its memory.
    fn take_command(&mut self) -> bool {
        if self.memory.is_waiting() {
            return false;
        }
        let (mut name, mut bytes) = (Name::Unknown, 0);
        let words = match self.parse() {
            Ok(Some(Input::Command(words))) => {
                (name, bytes) = (Name::of(&words[0]), wire::size(&words));
                let reserved = self.memory.grow(bytes);
                if self.memory.is_waiting() {
                    self.unpaid = Some(Input::Command(words));
                    return false;
                }
                reserved.map(|()| words)
            }
            Ok(Some(Input::TooLarge)) => Err(self.session.too_large()),
            Ok(None) => {
                let Err(failure) = self.memory.grow(self.parser.announced()) else {
                    self.session.is_over = !self.is_reading;
                    return false;
                };
                self.parser.skip();
                Err(failure)
            }
            Err(malformed) => {
                self.session.is_over = true;
                Err(Failure::refused(malformed))
            }
        };
        if bytes > READ_BYTES {
            // Otherwise the large buffer would serve all further commands.
            self.input = BytesMut::from(&self.input[..]);
        }
        let mut memory = self.memory.take();
        self.input_since = None;
        let task = words.and_then(|words| self.session.take(name, words, &mut memory));
        if let Err(failure) = &task {
            self.session.refused(failure);
            memory.clear();
        }
        self.pipeline.push(Arrival { name, version: self.session.version, bytes, memory }, task);
        true
    }

    /// Ends a connection that has stalled, or that has no valid API key.
    fn check(&mut self) {
        let now = self.redis.app.clock.mono();
        let has_stalled = |since: &mut Option<Mono>, is_waiting: bool| {
            *since = is_waiting.then(|| since.unwrap_or(now));
            since.is_some_and(|since| now.since(since) >= REDIS_STALL_TIMEOUT)
        };
        let is_arriving = self.parser.is_inside() || !self.input.is_empty();
        if has_stalled(&mut self.input_since, is_arriving && self.pipeline.has_room()) {
            self.session.is_over = true;
        }
        if has_stalled(&mut self.output_since, self.output.is_pending) {
            self.session.is_over = true;
            self.output.give_up();
        }
        self.session.is_over |= self.dropped == Some(0) && self.pipeline.is_empty() && !is_arriving;
        let is_blocked =
            self.output_since.is_some_and(|since| now.since(since) >= REDIS_BACKLOG_TIMEOUT);
        if is_blocked && self.backlog.is_full && self.dropped.is_none() {
            tracing::warn!(
                "a Redis pipeline is too long for limits.body_bytes: its rest is refused"
            );
            self.dropped = Some(0);
        }
        let is_new = self.session.is_stranger() && now.since(self.opened) < REDIS_STRANGER_TIMEOUT;
        if !is_new && self.session.check_key().is_err() {
            self.session.is_over = true;
        }
    }
}

/// Replies on their way to the client.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    written: usize,
    memory: Vec<ByteReservation>,
    /// True until all bytes are written and flushed.
    is_pending: bool,
    /// True if replies are no longer being read.
    is_lost: bool,
}

impl Output {
    /// Takes replies that are ready, as far as there is room. False if it took none.
    fn fill(&mut self, pipeline: &mut Pipeline<'_>) -> bool {
        let mut has_taken = false;
        while self.bytes.len() < REDIS_SMALL_REPLY_BYTES
            && let Some(memory) = pipeline.take_reply(&mut self.bytes)
        {
            self.memory.extend(memory);
            (has_taken, self.is_pending) = (true, true);
            if self.is_lost {
                self.give_up();
            }
        }
        has_taken
    }

    /// Writes some bytes, and flushes behind the last. Safe to cancel.
    async fn write(&mut self, writer: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        if self.written < self.bytes.len() {
            match writer.write(&self.bytes[self.written..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.written += count,
            }
        }
        if self.written == self.bytes.len() {
            writer.flush().await?;
            self.bytes.clear();
            self.bytes.shrink_to(2 * REDIS_SMALL_REPLY_BYTES);
            self.memory.clear();
            (self.written, self.is_pending) = (0, false);
        }
        Ok(())
    }

    fn give_up(&mut self) {
        *self = Self { is_lost: true, ..Self::default() };
    }
}

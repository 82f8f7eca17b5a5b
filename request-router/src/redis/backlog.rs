//! Input that is buffered while a client does not read its replies. Most blocking clients send a
//! whole pipeline before they read. If the router stopped reading, each side would wait for the other.

use std::collections::VecDeque;
use std::io;

use bytes::{BufMut, BytesMut};
use service_kit::http::body::{ByteBudget, ByteReservation};
use tokio::io::{AsyncRead, AsyncReadExt};

use super::failure::Failure;
use crate::limits::REDIS_BACKLOG_DIVISOR;
use crate::state::App;

/// Bytes that are reserved and released at once.
const CHUNK_BYTES: usize = 64 * 1024;

pub(super) struct Backlog<'r> {
    budget: &'r ByteBudget,
    bytes_max: usize,
    chunks: VecDeque<(Vec<u8>, ByteReservation)>,
    /// True if the last read found no room.
    pub(super) is_full: bool,
}

impl<'r> Backlog<'r> {
    pub(super) fn new(app: &'r App) -> Self {
        let bytes_max = app.config.limits.body_bytes / REDIS_BACKLOG_DIVISOR;
        Self { budget: &app.read_ahead, bytes_max, chunks: VecDeque::new(), is_full: false }
    }

    /// Reads some bytes. Never returns if there is no room for them. Safe to cancel.
    pub(super) async fn read(
        &mut self,
        reader: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<usize> {
        if self.chunks.back().is_none_or(|(chunk, _)| chunk.len() == CHUNK_BYTES)
            && self.chunks.len() * CHUNK_BYTES < self.bytes_max
            && let Ok(memory) = self.budget.reserve(CHUNK_BYTES)
        {
            self.chunks.push_back((Vec::with_capacity(CHUNK_BYTES), memory));
        }
        let last = self.chunks.back_mut().filter(|(chunk, _)| chunk.len() < CHUNK_BYTES);
        self.is_full = last.is_none();
        let Some((chunk, _)) = last else { return std::future::pending().await };
        let room = CHUNK_BYTES - chunk.len();
        reader.read_buf(&mut chunk.limit(room)).await
    }

    /// Moves the oldest bytes to `input`. False if there are none.
    pub(super) fn refill(&mut self, input: &mut BytesMut) -> bool {
        self.is_full = false;
        self.chunks.pop_front().map(|(chunk, _)| input.extend_from_slice(&chunk)).is_some()
    }

    pub(super) fn clear(&mut self) {
        self.chunks.clear();
    }

    /// The reply to each command that is dropped because the backlog stayed full.
    pub(super) fn refusal(&self) -> Failure {
        Failure::unsupported(format_args!(
            "the pipeline is too long, and this command was not run: send it in parts, or raise \
             limits.body_bytes (up to {} bytes are buffered while replies are unread)",
            self.bytes_max
        ))
    }
}

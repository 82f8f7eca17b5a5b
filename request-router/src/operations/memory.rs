//! The memory budget for the values of responses.
//!
//! The size of a value is not known before it arrives. So a read tells its coordinator how many
//! bytes it has reserved, and a larger value is left out. The read then waits for the memory, and
//! asks again. A write cannot be repeated, so it waits for what recent writes have returned.
//!
//! Invariants: a small value never waits, and a medium one never for a large one. No operation holds
//! a reservation while it waits for one. A page of entries does, but it then ends at a timeout.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use prometheus::IntCounter;
use service_kit::http::body::{ByteBudget, ByteReservation};

use super::Get;
use crate::answer::Coordinated;
use crate::limits::{MEDIUM_RESPONSE_BYTES, SMALL_RESPONSE_BYTES};

/// While most of the memory is free, a read reserves this part of the excess. So an unexpectedly
/// large value usually needs one attempt.
const SPARE_DIVISOR: usize = 8;

/// The part of the memory that is kept for medium values.
const MEDIUM_DIVISOR: usize = 4;

/// The size of recent responses falls by this part with each smaller one.
const DECAY_DIVISOR: usize = 16;

/// The memory of all responses.
#[derive(Debug)]
pub(crate) struct ResponseMemory {
    budget: ByteBudget,
    medium: ByteBudget,
    /// The largest of the recent responses to reads, and to writes.
    read_bytes: AtomicUsize,
    written_bytes: AtomicUsize,
    waits: IntCounter,
}

/// The memory of one response that has not arrived yet.
#[derive(Debug)]
pub(crate) struct Room {
    /// Bytes of values that fit.
    pub(crate) bytes: usize,
    reservation: Option<ByteReservation>,
}

impl Room {
    /// Room for a small value, which needs no reservation.
    pub(crate) const SMALL: Self = Self { bytes: SMALL_RESPONSE_BYTES, reservation: None };

    /// The size of the values that `found` lacks because they did not fit.
    pub(crate) fn lacks(&self, get: &Get, found: &Coordinated) -> Option<usize> {
        let bytes = found.versions.siblings.iter().map(|sibling| sibling.len).sum();
        (get.values && !found.versions.values && bytes > self.bytes).then_some(bytes)
    }
}

impl ResponseMemory {
    pub(crate) fn new(bytes: usize, waits: IntCounter) -> Self {
        let (read_bytes, written_bytes) = Default::default();
        let medium = bytes / MEDIUM_DIVISOR;
        Self {
            budget: ByteBudget::new(bytes - medium),
            medium: ByteBudget::new(medium),
            read_bytes,
            written_bytes,
            waits,
        }
    }

    /// The room that a read can have at once.
    pub(crate) fn for_read(&self) -> Room {
        let (free, usual) = (self.budget.free(), 2 * self.read_bytes.load(Ordering::Relaxed));
        let bytes =
            (free.saturating_sub(self.budget.in_use()) / SPARE_DIVISOR).max(usual.min(free / 2));
        let reservation = (bytes > SMALL_RESPONSE_BYTES).then(|| self.budget.reserve(bytes).ok());
        reservation.flatten().map_or(Room::SMALL, |held| Room { bytes, reservation: Some(held) })
    }

    /// Memory for a further entry of a page. Pages leave a quarter free for single values.
    pub(crate) fn for_entry(&self, bytes: usize) -> Option<ByteReservation> {
        let has_room = 3 * self.budget.free().saturating_sub(bytes) >= self.budget.in_use() + bytes;
        has_room.then(|| self.budget.reserve(bytes).ok()).flatten()
    }

    /// The size of the values that recent writes have returned.
    pub(crate) fn written_bytes(&self) -> usize {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Waits for room for values of `bytes`, which may still grow a little.
    ///
    /// `None` after `most`.
    pub(crate) async fn wait(&self, bytes: usize, most: Option<Duration>) -> Option<Room> {
        if bytes <= SMALL_RESPONSE_BYTES {
            return Some(Room::SMALL);
        }
        let budget = if bytes <= MEDIUM_RESPONSE_BYTES { &self.medium } else { &self.budget };
        let bytes = bytes + bytes / 4;
        if bytes > budget.free() {
            self.waits.inc();
        }
        let wait = tokio::time::timeout(most.unwrap_or(Duration::MAX), budget.wait(bytes));
        Some(Room { bytes, reservation: Some(wait.await.ok()?) })
    }

    /// Gives `found` the part of `room` that its values take. A write ignores the room:
    /// what exceeds it is counted if it fits.
    pub(crate) fn settle(&self, room: Room, found: &mut Coordinated, is_write: bool) {
        let bytes: usize = found.values.iter().map(Bytes::len).sum();
        let recent = if is_write { &self.written_bytes } else { &self.read_bytes };
        let before = recent.load(Ordering::Relaxed);
        if bytes.max(before) > SMALL_RESPONSE_BYTES {
            recent.store(bytes.max(before - before / DECAY_DIVISOR), Ordering::Relaxed);
        }
        if bytes > SMALL_RESPONSE_BYTES {
            let grown = (bytes > room.bytes).then(|| self.budget.reserve(bytes).ok()).flatten();
            found.memory = grown.or(room.reservation).map(|held| Arc::new(held.shrunk_to(bytes)));
        }
    }
}

/// Keeps the memory of `found` reserved until the body of its `response` has been sent.
pub(crate) fn holding(response: Response, found: &Coordinated) -> Response {
    match found.memory.clone() {
        Some(memory) => response.map(|body| Body::new(Reserved { inner: body, memory })),
        None => response,
    }
}

/// A body, or a part of it, with its reservation.
struct Reserved<T> {
    inner: T,
    memory: Arc<ByteReservation>,
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.inner
    }
}

impl HttpBody for Reserved<Body> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        // hyper drops the body before it has written the last part.
        let memory = Arc::clone(&self.memory);
        let hold = |inner| Bytes::from_owner(Reserved { inner, memory });
        Pin::new(&mut self.inner).poll_frame(cx).map_ok(|frame| frame.map_data(hold))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_responses_that_stall_hold_up_no_medium_one() {
        let memory = ResponseMemory::new(4 << 20, IntCounter::new("waits", "help").unwrap());
        let _stalled = memory.wait(8 << 20, None).await.unwrap();
        let at_once = Some(Duration::ZERO);
        assert!(memory.wait(MEDIUM_RESPONSE_BYTES + 1, at_once).await.is_none());
        assert!(memory.wait(MEDIUM_RESPONSE_BYTES, at_once).await.is_some());
    }
}

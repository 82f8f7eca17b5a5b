//! Frames in and out of a connection. Both directions belong to one task: a side that only wrote
//! while the other only wrote would wait forever.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::io::poll_read_buf;

use super::frame::{Frame, LastHeaders, decode, encode};
use crate::limits::PIPE_UNWRITTEN_BYTES;

/// Room for one read.
const READ_BYTES: usize = 16 * 1024;

/// A connection that carries frames.
pub(super) struct Wire<S> {
    io: S,
    input: BytesMut,
    last: LastHeaders,
    output: BytesMut,
    /// True if something was written since the last flush.
    is_unflushed: bool,
    /// True if anything moved since the last [`Self::take_activity`].
    moved: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// `first` are the bytes that were read behind the opening.
    pub(super) fn new(io: S, first: &Bytes) -> Self {
        let input = BytesMut::from(&**first);
        Self {
            io,
            input,
            last: LastHeaders::default(),
            output: BytesMut::new(),
            is_unflushed: false,
            moved: true,
        }
    }

    /// Adds a frame to those that the next write sends.
    pub(super) fn push(&mut self, frame: &Frame) {
        encode(frame, &mut self.output);
    }

    /// As [`Self::push`], for a frame whose head is encoded already.
    pub(super) fn push_encoded(&mut self, head: &[u8], body: &[u8]) {
        self.output.extend_from_slice(head);
        self.output.extend_from_slice(body);
    }

    /// True if more frames may be added now.
    pub(super) fn has_room(&self) -> bool {
        self.output.len() < PIPE_UNWRITTEN_BYTES
    }

    /// True if anything has arrived or left since the last call.
    pub(super) fn take_activity(&mut self) -> bool {
        std::mem::take(&mut self.moved)
    }

    /// True if frames wait for the other side to read.
    pub(super) fn is_blocked(&self) -> bool {
        !self.output.is_empty()
    }

    /// Writes all frames that were added.
    pub(super) fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            let written = ready!(Pin::new(&mut self.io).poll_write(cx, &self.output))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if written == self.output.len() {
                // The next frames reuse memory that is in the processor's cache.
                self.output.clear();
            } else {
                self.output.advance(written);
            }
            (self.is_unflushed, self.moved) = (true, true);
        }
        if self.is_unflushed {
            ready!(Pin::new(&mut self.io).poll_flush(cx))?;
            self.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }

    /// The next frame; `None` at the end of the connection.
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Frame>>> {
        loop {
            if let Some(frame) =
                decode(&mut self.input, &mut self.last).map_err(io::Error::other)?
            {
                self.moved = true;
                return Poll::Ready(Ok(Some(frame)));
            }
            self.input.reserve(READ_BYTES);
            if ready!(poll_read_buf(Pin::new(&mut self.io), cx, &mut self.input))? == 0 {
                return Poll::Ready(Ok(None));
            }
        }
    }

    /// Says that nothing more will be written.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

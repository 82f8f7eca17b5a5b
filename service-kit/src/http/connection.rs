//! The stream of one accepted connection, below hyper. It notes the traffic in
//! [`Activity`], and corrects the way in which hyper ends a connection:
//! - hyper answers a malformed head with an empty body; [`super::refusal`] replaces that response;
//! - the kernel resets a connection that is closed while the client is still sending, and the
//!   refusal is lost; here the rest is read and dropped for a moment first.
//!
//! Not here: the rules for refusing requests ([`super::strict`]), and the accept loop.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::activity::Activity;
use super::refusal::{full_refusal, is_bare_refusal};

/// Bytes of a refused client that are read and dropped in one read.
const DROPPED_AT_ONCE: usize = 16 * 1024;

/// The body of a response. It notes when hyper has taken all of it.
pub(super) struct ResponseBody {
    body: Body,
    activity: Arc<Activity>,
}

impl ResponseBody {
    pub(super) fn new(body: Body, activity: Arc<Activity>) -> Self {
        Self { body, activity }
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.activity.answer_taken();
    }
}

/// The stream of an accepted connection.
#[derive(Debug)]
pub(super) struct ConnectionIo<S> {
    stream: S,
    activity: Arc<Activity>,
    /// The problem that replaces an empty response of hyper, and the number of bytes written.
    replacement: Option<(Vec<u8>, usize)>,
}

impl<S> ConnectionIo<S> {
    pub(super) fn new(stream: S, activity: Arc<Activity>) -> Self {
        Self { stream, activity, replacement: None }
    }

    /// The stream of a connection that does not speak HTTP any more.
    pub(super) fn into_stream(self) -> S {
        self.stream
    }

    /// Only if none of our responses is being written can a write come from hyper itself: a body
    /// may contain text that looks like a response of hyper.
    fn is_refusal_of_hyper(&self, bytes: &[u8]) -> bool {
        self.activity.is_answered() && is_bare_refusal(bytes)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ConnectionIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        if buf.filled().len() > before {
            self.activity.received();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ConnectionIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        if self.replacement.is_some() || self.is_refusal_of_hyper(buf) {
            return self.poll_replacement(cx, buf);
        }
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.activity.wrote(written.is_pending());
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[std::io::IoSlice<'_>],
    ) -> Poll<std::io::Result<usize>> {
        let head: &[u8] = bufs.iter().find(|b| !b.is_empty()).map_or(&[], |b| b);
        if self.replacement.is_some() || self.is_refusal_of_hyper(head) {
            return self.poll_replacement(cx, head);
        }
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.activity.wrote(written.is_pending());
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.activity.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        if !self.activity.lingers() {
            return Poll::Ready(Ok(()));
        }
        self.activity.closes();
        let mut scratch = [0u8; DROPPED_AT_ONCE];
        loop {
            let mut buf = ReadBuf::new(&mut scratch);
            // The task of the connection ends this if it takes too long.
            let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buf));
            // An error means that the client is gone, which ends the waiting too.
            if read.is_err() || buf.filled().is_empty() {
                break;
            }
            self.activity.dropped();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> ConnectionIo<S> {
    /// Writes the problem in place of `bare`. When all of it is written, `bare` counts as written.
    fn poll_replacement(
        &mut self,
        cx: &mut Context<'_>,
        bare: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        let (answer, written) = self.replacement.get_or_insert_with(|| (full_refusal(bare), 0));
        while let Some(rest) = answer.get(*written..)
            && !rest.is_empty()
        {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(std::io::ErrorKind::WriteZero.into())),
                more => *written += more,
            }
        }
        self.replacement = None;
        self.activity.refused_and_closed();
        Poll::Ready(Ok(bare.len()))
    }
}

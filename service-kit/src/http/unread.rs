//! Request bodies that a handler leaves unread, usually because it has refused the request.
//!
//! hyper closes such a connection without notice. The client's next request would fail, and the reset
//! can overtake the response.
//!
//! Invariant: either a body is read to its end before the response is sent, or the response has
//! `Connection: close`.
//!
//! Not here: dropping what the client sends after such a response ([`super::connection`]).

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONNECTION, EXPECT, HeaderValue};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::limits::{IGNORED_BODY_BYTES_MAX, UNREAD_BODY_WAIT};

/// The body of a request as its handler gets it. When it is dropped, it returns its unread part.
struct LentBody {
    /// `None` after the end of the body.
    open: Option<(Incoming, oneshot::Sender<Incoming>)>,
}

/// Receives the part of a body that its handler has not read.
pub(super) struct Unread {
    rest: oneshot::Receiver<Incoming>,
    /// The client sends the body only on request.
    expects_continue: bool,
}

/// The body for the handler of a request with these headers. An empty one leaves nothing unread.
pub(super) fn lend(headers: &HeaderMap, incoming: Incoming) -> (Body, Option<Unread>) {
    if incoming.is_end_stream() {
        return (Body::empty(), None);
    }
    let (sender, rest) = oneshot::channel();
    let body = Body::new(LentBody { open: Some((incoming, sender)) });
    (body, Some(Unread { rest, expects_continue: headers.contains_key(EXPECT) }))
}

impl Unread {
    /// Reads a small rest, so that the connection stays usable. Otherwise announces its end in the
    /// headers of the `response`, and returns false.
    pub(super) async fn finish(mut self, response: &mut HeaderMap) -> bool {
        let is_read = match self.rest.try_recv() {
            Err(TryRecvError::Closed) => true,
            Err(TryRecvError::Empty) => false,
            Ok(_) if self.expects_continue || response.contains_key(CONNECTION) => false,
            // Boxed because it is rare: inline it would enlarge every request's future.
            Ok(rest) => {
                Box::pin(tokio::time::timeout(UNREAD_BODY_WAIT, skip(rest))).await == Ok(true)
            }
        };
        if !is_read {
            response.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        is_read
    }
}

/// Drops the rest of a body. False if it is too large for that, or broken.
async fn skip(mut rest: Incoming) -> bool {
    let mut skipped = 0;
    while rest.size_hint().lower().saturating_add(skipped) <= IGNORED_BODY_BYTES_MAX as u64 {
        match rest.frame().await {
            Some(Ok(frame)) => skipped += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(_)) => return false,
            None => return true,
        }
    }
    false
}

impl hyper::body::Body for LentBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some((incoming, _)) = &mut self.open else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *incoming).poll_frame(cx));
        if frame.is_none() || incoming.is_end_stream() {
            self.open = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.open.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        self.open.as_ref().map_or(SizeHint::with_exact(0), |(incoming, _)| incoming.size_hint())
    }
}

impl Drop for LentBody {
    fn drop(&mut self) {
        if let Some((incoming, sender)) = self.open.take() {
            // After the response nobody receives it.
            drop(sender.send(incoming));
        }
    }
}

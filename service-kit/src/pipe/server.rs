//! The side that responds.

use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::frame::{self, Frame};
use super::wire::Wire;
use crate::limits::{PIPE_ANSWERS_WAITING_MAX, PIPE_BODY_BYTES_MAX, PIPE_REQUESTS_MAX};
use crate::shutdown::Shutdown;

/// Handles the requests of a connection.
pub(crate) trait Answer: Send + Sync + 'static {
    /// Handles one request. It cannot fail: every error becomes a response.
    fn answer(&self, request: Request<Bytes>) -> impl Future<Output = Response> + Send;

    /// The refusal of a request beyond the limit.
    fn refuse(&self) -> Response;
}

/// Handles the requests of a pipe until its other side ends it, or is silent for `idle_max` without
/// waiting for a response. After the request to stop it takes no new ones.
pub(crate) async fn serve<S, A>(
    (io, first): (S, Bytes),
    way: Arc<A>,
    shutdown: &Shutdown,
    idle_max: Duration,
) where
    S: AsyncRead + AsyncWrite + Unpin,
    A: Answer,
{
    let (sender, answers) = mpsc::channel(PIPE_ANSWERS_WAITING_MAX);
    let mut work =
        Work { wire: Wire::new(io, &first), way, sender, answers, running: HashMap::new() };
    let mut stop = pin!(shutdown.requested());
    let mut is_stopping = false;
    let mut look = pin!(tokio::time::sleep(idle_max));
    loop {
        tokio::select! {
            biased;
            ended = poll_fn(|cx| work.poll(cx)) => {
                if let Err(error) = ended {
                    tracing::debug!(%error, "a pipe of a peer ended");
                }
                return;
            }
            () = &mut stop, if !is_stopping => {
                is_stopping = true;
                work.wire.push(&Frame::Closing);
            }
            () = &mut look => {
                let is_idle = work.running.is_empty() || work.wire.is_blocked();
                if !work.wire.take_activity() && is_idle {
                    return;
                }
                look.as_mut().reset(tokio::time::Instant::now() + idle_max);
            }
        }
    }
}

struct Work<S, A> {
    wire: Wire<S>,
    way: Arc<A>,
    sender: mpsc::Sender<Frame>,
    answers: mpsc::Receiver<Frame>,
    /// Requests without a whole response.
    running: HashMap<u32, AbortHandle>,
}

/// The requests of a caller who is gone end with it.
impl<S, A> Drop for Work<S, A> {
    fn drop(&mut self) {
        self.running.values().for_each(AbortHandle::abort);
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, A: Answer> Work<S, A> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while let Poll::Ready(frame) = self.wire.poll_frame(cx)? {
                let Some(frame) = frame else { return Poll::Ready(Ok(())) };
                self.hear(frame);
            }
            while self.wire.has_room()
                && let Poll::Ready(Some(frame)) = self.answers.poll_recv(cx)
            {
                if let Frame::Answer { id, is_whole: true, .. }
                | Frame::More { id, is_last: true, .. }
                | Frame::Dropped { id } = &frame
                {
                    self.running.remove(id);
                }
                self.wire.push(&frame);
            }
            let was_full = !self.wire.has_room();
            let written = self.wire.poll_write(cx)?;
            if !(was_full && written.is_ready()) {
                return Poll::Pending;
            }
        }
    }

    fn hear(&mut self, frame: Frame) {
        match frame {
            Frame::Request { id, request } => self.begin(id, request),
            Frame::Dropped { id } => {
                if let Some(request) = self.running.remove(&id) {
                    request.abort();
                }
            }
            // Only the responding side sends these.
            Frame::Answer { .. } | Frame::More { .. } | Frame::Closing => {}
        }
    }

    fn begin(&mut self, id: u32, request: Request<Bytes>) {
        let is_full = self.running.len() >= PIPE_REQUESTS_MAX;
        let (way, sender) = (Arc::clone(&self.way), self.sender.clone());
        // Boxed, because a task is copied several times until it runs.
        let request = tokio::spawn(Box::pin(async move {
            let answer = if is_full { way.refuse() } else { way.answer(request).await };
            if !send(id, answer, &sender).await {
                // Fails if the pipe has ended, and the request with it.
                sender.send(Frame::Dropped { id }).await.ok();
            }
        }));
        self.running.insert(id, request.abort_handle());
    }
}

/// Sends a response in frames, so that a large one does not hold up the others. False if its end
/// cannot be sent.
async fn send(id: u32, answer: Response, frames: &mpsc::Sender<Frame>) -> bool {
    let (parts, mut body) = answer.into_parts();
    let length = body.size_hint().exact();
    let mut head = Some(Response::from_parts(parts, Bytes::new()));
    if let Some(answer) = head.take_if(|answer| !frame::fits(answer.headers())) {
        tracing::error!(status = answer.status().as_u16(), "the head of a response is too large");
        return false;
    }
    let mut sent = 0;
    loop {
        let part = match next(&mut body).await {
            Ok(part) => part,
            Err(error) => {
                tracing::debug!(%error, "an response was interrupted");
                return false;
            }
        };
        let is_end = part.is_none();
        let has_no_more = body.is_end_stream();
        let mut rest = part.unwrap_or_default();
        loop {
            let part = rest.split_to(rest.len().min(PIPE_BODY_BYTES_MAX));
            sent += part.len() as u64;
            let is_last = is_end || (rest.is_empty() && (has_no_more || length == Some(sent)));
            let frame = match head.take() {
                Some(answer) => {
                    Frame::Answer { id, answer: answer.map(|_| part), is_whole: is_last }
                }
                None => Frame::More { id, part, is_last },
            };
            if frames.send(frame).await.is_err() || is_last {
                return true;
            }
            if rest.is_empty() {
                break;
            }
        }
    }
}

/// The next bytes of a body; `None` at its end.
async fn next(body: &mut Body) -> Result<Option<Bytes>, axum::Error> {
    loop {
        match body.frame().await {
            None => return Ok(None),
            Some(frame) => {
                // There are no trailers.
                if let Ok(data) = frame?.into_data() {
                    return Ok(Some(data));
                }
            }
        }
    }
}

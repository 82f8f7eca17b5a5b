//! The side that asks.

use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use dynamo_core::time::Mono;
use http::{HeaderMap, Method, Request, Response};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};

use super::frame::{self, Frame};
use super::wire::Wire;
use crate::limits::PIPE_BODY_BYTES_MAX;
use crate::time::Clock;

/// Takes the body of a successful response in parts, as they arrive. It must not block.
pub trait BodySink: Send + Sync {
    fn receive(&self, part: Bytes);

    /// True once it has got a part. Then the request cannot be sent again.
    fn has_begun(&self) -> bool;

    /// The request is sent again. The first may have had an effect, whatever the parts say.
    fn note_resent(&self);
}

/// A request that got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PipeError {
    /// The pipe had ended before; certainly not sent.
    Ended,
    /// The pipe ended meanwhile.
    Lost,
    /// The response is larger than the cap.
    TooLarge,
}

/// True if the request may go through a pipe. A large one would hold up the others.
pub(crate) fn fits(method: &Method, headers: &HeaderMap, body: &Bytes) -> bool {
    frame::METHODS.contains(method) && body.len() <= PIPE_BODY_BYTES_MAX && frame::fits(headers)
}

type Reply = oneshot::Sender<Result<Response<Bytes>, PipeError>>;

enum Order {
    Ask { id: u32, head: BytesMut, body: Bytes, reply: Reply, sink: Option<Arc<dyn BodySink>> },
    Drop { id: u32 },
}

/// An open pipe. It ends when this is dropped and every response has come.
#[derive(Debug)]
pub(crate) struct Pipe {
    orders: mpsc::UnboundedSender<Order>,
    next: AtomicU32,
    opened: Mono,
    /// Time of the first request since data was last received; 0 for none.
    asked_at: Arc<AtomicU64>,
    silence_max: Duration,
}

/// Bounds of a pipe.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PipeLimits {
    pub(crate) answer_bytes_max: usize,
    /// Time without any response after which the other side counts as silent.
    pub(crate) silence_max: Duration,
}

impl Pipe {
    /// Begins to exchange frames over a connection that was opened as a pipe. `first` are the bytes
    /// that came behind the opening.
    pub(crate) fn start<S>(io: S, first: &Bytes, limits: PipeLimits, clock: &Clock) -> Self
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (orders, taken) = mpsc::unbounded_channel();
        let asked_at = Arc::new(AtomicU64::new(0));
        let mut work = Work {
            wire: Wire::new(io, first),
            orders: taken,
            waiting: HashMap::new(),
            answer_bytes_max: limits.answer_bytes_max,
            asked_at: Arc::clone(&asked_at),
            is_closing: false,
        };
        tokio::spawn(async move {
            if let Err(error) = poll_fn(|cx| work.poll(cx)).await {
                tracing::debug!(%error, "a pipe to a peer ended");
            }
        });
        let (next, silence_max) = (AtomicU32::new(0), limits.silence_max);
        Self { orders, next, opened: clock.mono(), asked_at, silence_max }
    }

    /// Time at which it was opened.
    pub(crate) fn opened(&self) -> Mono {
        self.opened
    }

    /// True if a request may be sent now: the pipe is open, and the other side is not silent.
    pub(crate) fn is_usable(&self, now: Mono) -> bool {
        let asked_at = self.asked_at.load(Ordering::Relaxed);
        let is_silent = asked_at != 0 && now.since(Mono(asked_at)) > self.silence_max;
        !self.orders.is_closed() && !is_silent
    }

    /// Sends a request that [`fits`], and waits for its response.
    pub(crate) async fn ask<B>(
        &self,
        request: &Request<B>,
        body: Bytes,
        sink: Option<Arc<dyn BodySink>>,
        now: Mono,
    ) -> Result<Response<Bytes>, PipeError> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (reply, answer) = oneshot::channel();
        let head = frame::request_head(id, request, body.len());
        let order = Order::Ask { id, head, body, reply, sink };
        self.orders.send(order).map_err(|_| PipeError::Ended)?;
        // Fails if another request is waiting already.
        let at = now.0.max(1);
        self.asked_at.compare_exchange(0, at, Ordering::Relaxed, Ordering::Relaxed).ok();
        let mut interest = Interest { pipe: self, id, is_over: false };
        let answer = answer.await;
        interest.is_over = true;
        answer.unwrap_or(Err(PipeError::Lost))
    }
}

/// Tells the other side if nobody waits for a response any more.
struct Interest<'a> {
    pipe: &'a Pipe,
    id: u32,
    is_over: bool,
}

impl Drop for Interest<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            // Fails if the pipe has ended, and the request with it.
            self.pipe.orders.send(Order::Drop { id: self.id }).ok();
        }
    }
}

/// A request whose response has not come as a whole.
struct Waiting {
    reply: Reply,
    sink: Option<Arc<dyn BodySink>>,
    begun: Option<(Response<Bytes>, BytesMut)>,
}

struct Work<S> {
    wire: Wire<S>,
    orders: mpsc::UnboundedReceiver<Order>,
    waiting: HashMap<u32, Waiting>,
    answer_bytes_max: usize,
    asked_at: Arc<AtomicU64>,
    /// True if the other side wants no more requests, or nobody has any.
    is_closing: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Work<S> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while self.wire.has_room() {
                match self.orders.poll_recv(cx) {
                    Poll::Ready(Some(order)) => self.take(order),
                    Poll::Ready(None) => {
                        self.is_closing = true;
                        break;
                    }
                    Poll::Pending => break,
                }
            }
            let was_full = !self.wire.has_room();
            let written = self.wire.poll_write(cx)?;
            while let Poll::Ready(frame) = self.wire.poll_frame(cx)? {
                let Some(frame) = frame else { return Poll::Ready(Ok(())) };
                if matches!(frame, Frame::Closing) {
                    // The end of the orders shows only when they are polled again.
                    cx.waker().wake_by_ref();
                }
                self.hear(frame);
            }
            if self.is_closing && self.waiting.is_empty() && written.is_ready() {
                return self.wire.poll_end(cx);
            }
            if !(was_full && written.is_ready()) {
                return Poll::Pending;
            }
        }
    }

    fn take(&mut self, order: Order) {
        match order {
            Order::Ask { id, head, body, reply, sink } => {
                self.wire.push_encoded(&head, &body);
                self.waiting.insert(id, Waiting { reply, sink, begun: None });
            }
            Order::Drop { id } => {
                if self.waiting.remove(&id).is_some() {
                    self.wire.push(&Frame::Dropped { id });
                }
            }
        }
    }

    fn hear(&mut self, frame: Frame) {
        self.asked_at.store(0, Ordering::Relaxed);
        match frame {
            Frame::Answer { id, mut answer, is_whole } => {
                let Some(waiting) = self.waiting.get_mut(&id) else { return };
                if !answer.status().is_success() {
                    waiting.sink = None;
                }
                if let Some(sink) = &waiting.sink {
                    sink.receive(std::mem::take(answer.body_mut()));
                }
                if is_whole {
                    return self.answer(id, Ok(answer));
                }
                let part = BytesMut::from(std::mem::take(answer.body_mut()));
                waiting.begun = Some((answer, part));
            }
            Frame::More { id, part, is_last } => self.more(id, part, is_last),
            Frame::Closing => {
                // Requests that were ordered before are still sent, and answered.
                self.orders.close();
            }
            Frame::Dropped { id } => self.answer(id, Err(PipeError::Lost)),
            // Only the asking side sends requests.
            Frame::Request { .. } => {}
        }
    }

    fn more(&mut self, id: u32, part: Bytes, is_last: bool) {
        let Some(Waiting { sink, begun, .. }) = self.waiting.get_mut(&id) else { return };
        let Some((_, body)) = begun else { return };
        if let Some(sink) = sink {
            sink.receive(part);
        } else if body.len() + part.len() <= self.answer_bytes_max {
            body.extend_from_slice(&part);
        } else {
            self.answer(id, Err(PipeError::TooLarge));
            return self.wire.push(&Frame::Dropped { id });
        }
        if let Some((answer, body)) = begun.take_if(|_| is_last) {
            self.answer(id, Ok(answer.map(|_| body.freeze())));
        }
    }

    fn answer(&mut self, id: u32, answer: Result<Response<Bytes>, PipeError>) {
        if let Some(waiting) = self.waiting.remove(&id) {
            // Fails if the caller has just gone.
            waiting.reply.send(answer).ok();
        }
    }
}

//! Sends the operations that arrive together to their coordinator in one message, and hands each
//! its response as soon as that comes.
//!
//! Invariants: no operation waits for an earlier message, so there is no queue. Every operation gets
//! one reply. A message is given up once nobody waits for any of its responses.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use dynamo_core::limits::OPERATIONS_MAX;
use dynamo_core::time::Mono;
use dynamo_core::versions::messages::coordinate::{GetResponse, PutResponse};
use dynamo_core::versions::messages::operations::{
    COORDINATE_OPERATIONS_PATH, OPERATIONS_CONTENT_TYPE, OperationLine, OperationResult, Refusal,
    ResponseReader, encode_line,
};
use dynamo_core::wire::frame::FrameError;
use http::{HeaderValue, StatusCode};
use parking_lot::Mutex;
use prometheus::Histogram;
use service_kit::limits::PIPE_BODY_BYTES_MAX;
use service_kit::peer::{BodySink, NotSentReason, PeerClient, PeerError, PeerResponse};
use service_kit::time::Clock;
use tokio::sync::oneshot;

use super::{Answer, Receiver, Reply, request};
use crate::ring_view::RingView;

/// Room for a line before its buffer has to grow.
const LINE_BYTES_USUAL: usize = 384;

type ReplySender = oneshot::Sender<Reply>;

/// The messages of one router to all coordinators.
pub struct Messages {
    peers: PeerClient,
    clock: Clock,
    sizes: Histogram,
    /// The messages that operations may still join, oldest first. Each has a task that is about to
    /// send one.
    open: Mutex<VecDeque<Message>>,
    /// Number of messages that are open or under way.
    count: AtomicUsize,
}

impl std::fmt::Debug for Messages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Messages").field("count", &self.count).finish_non_exhaustive()
    }
}

struct Message {
    to: Receiver,
    ring: Arc<RingView>,
    body: Vec<u8>,
    replies: Vec<ReplySender>,
    /// The latest deadline of its operations.
    deadline: Mono,
    /// True if one of them [fails over](service_kit::peer::PeerRequest::fails_over).
    fails_over: bool,
    /// Each operation holds a clone while it waits.
    interest: Arc<oneshot::Sender<()>>,
    /// Ends when the last clone is dropped.
    abandoned: oneshot::Receiver<()>,
}

impl Message {
    fn has_room_for(&self, bytes: usize) -> bool {
        self.replies.len() < OPERATIONS_MAX && self.body.len() + bytes <= PIPE_BODY_BYTES_MAX
    }
}

impl Messages {
    /// `sizes` gets the number of operations of each message.
    pub fn new(peers: PeerClient, clock: Clock, sizes: Histogram) -> Arc<Self> {
        Arc::new(Self { peers, clock, sizes, open: Mutex::default(), count: AtomicUsize::new(0) })
    }

    /// Sends one attempt to a node that has an address in `ring`.
    pub(super) async fn send(
        self: &Arc<Self>,
        to: Receiver,
        ring: &Arc<RingView>,
        line: &OperationLine<'_>,
        value: &Bytes,
        deadline: Mono,
        fails_over: bool,
    ) -> Reply {
        let mut encoded = Vec::with_capacity(LINE_BYTES_USUAL + value.len());
        if let Err(error) = encode_line(line, [value], &mut encoded) {
            return Reply::Failed(PeerError::NotSent(NotSentReason::Invalid(error.to_string())));
        }
        let (reply, replied) = oneshot::channel();
        let _interest = self.join(to, ring, encoded, reply, deadline, fails_over);
        replied.await.unwrap_or_else(|_| {
            Reply::Failed(PeerError::Unknown("the response lacks this operation".to_owned()))
        })
    }

    /// Adds an operation to the open message for its receiver, or opens one.
    fn join(
        self: &Arc<Self>,
        to: Receiver,
        ring: &Arc<RingView>,
        encoded: Vec<u8>,
        reply: ReplySender,
        deadline: Mono,
        fails_over: bool,
    ) -> Arc<oneshot::Sender<()>> {
        let mut open = self.open.lock();
        let last = open.iter_mut().rev().find(|message| message.to == to);
        if let Some(message) = last
            && Arc::ptr_eq(&message.ring, ring)
            && message.has_room_for(encoded.len())
        {
            message.body.extend_from_slice(&encoded);
            message.replies.push(reply);
            message.deadline = message.deadline.max(deadline);
            message.fails_over |= fails_over;
            return Arc::clone(&message.interest);
        }
        let (interest, abandoned) = oneshot::channel();
        let (interest, ring, replies) = (Arc::new(interest), Arc::clone(ring), vec![reply]);
        let held = Arc::clone(&interest);
        open.push_back(Message {
            to,
            ring,
            body: encoded,
            replies,
            deadline,
            fails_over,
            interest,
            abandoned,
        });
        drop(open);
        let is_busy = self.count.fetch_add(1, Ordering::Relaxed) > 0;
        let messages = Arc::clone(self);
        tokio::spawn(async move {
            if is_busy {
                // Other requests that are ready run first, and join the message.
                tokio::task::yield_now().await;
            }
            let oldest = messages.open.lock().pop_front();
            if let Some(message) = oldest {
                // Boxed to keep the task small: it is copied several times until it runs.
                Box::pin(messages.deliver(message)).await;
            }
            messages.count.fetch_sub(1, Ordering::Relaxed);
        });
        held
    }

    async fn deliver(&self, message: Message) {
        let Message { to, ring, body, replies, deadline, fails_over, interest, abandoned } =
            message;
        if Arc::into_inner(interest).is_some() {
            // Its operations were given up meanwhile.
            return;
        }
        self.sizes.observe(replies.len() as f64);
        let address = ring.view.node(to.node).and_then(|info| info.addresses.storage.as_deref());
        let (address, timeout) = (address.unwrap_or_default(), self.clock.remaining(deadline));
        let body = (const { HeaderValue::from_static(OPERATIONS_CONTENT_TYPE) }, body.into());
        let mut request = request((to, address), COORDINATE_OPERATIONS_PATH, &ring, body, timeout);
        request.fails_over = fails_over;
        let replies = replies.into_iter().map(Some).collect();
        let answers =
            Arc::new(Answers(Mutex::new(Waiting { replies, reader: None, is_resent: false })));
        let mut call = self.peers.call_into(request, Arc::clone(&answers) as _);
        let end = tokio::select! {
            biased;
            end = &mut call => end,
            _ = abandoned => {
                if answers.0.lock().replies.iter().any(Option::is_some) {
                    return;
                }
                // All have their responses. The connection serves again once the body has ended.
                call.await
            }
        };
        let mut waiting = answers.0.lock();
        match end {
            Ok(response) if response.status.is_success() => waiting.replies.clear(),
            Ok(response) => waiting.end_all(|| Reply::refused(response.clone())),
            Err(error) => waiting.end_all(|| Reply::Failed(error.clone())),
        }
    }
}

/// Takes the body of the response to one message.
struct Answers(Mutex<Waiting>);

struct Waiting {
    /// By the place of their operations; `None` once it has its reply.
    replies: Vec<Option<ReplySender>>,
    /// `None` before the first part.
    reader: Option<ResponseReader>,
    is_resent: bool,
}

impl BodySink for Answers {
    fn receive(&self, part: Bytes) {
        let mut waiting = self.0.lock();
        if let Err(error) = waiting.receive(part) {
            waiting.end_all(|| Reply::Failed(PeerError::BadResponse(error.to_string())));
        }
    }

    fn has_begun(&self) -> bool {
        self.0.lock().reader.is_some()
    }

    fn note_resent(&self) {
        self.0.lock().is_resent = true;
    }
}

impl Waiting {
    fn receive(&mut self, part: Bytes) -> Result<(), FrameError> {
        if self.replies.is_empty() {
            return Ok(());
        }
        let reader = self.reader.get_or_insert_default();
        reader.push(part);
        while let Some((line, values)) = reader.take()? {
            let reply = self.replies.get_mut(line.index).and_then(Option::take);
            // Fails if the operation has had another response, or its client is gone.
            reply.ok_or(FrameError::Body)?.send(reply_of(line.result, values, self.is_resent)).ok();
        }
        Ok(())
    }

    /// Gives all operations that still wait the same reply.
    fn end_all(&mut self, reply: impl Fn() -> Reply) {
        for waiting in self.replies.drain(..).flatten() {
            waiting.send(reply()).ok();
        }
    }
}

fn reply_of(result: OperationResult, values: Vec<Bytes>, is_resent: bool) -> Reply {
    match result {
        OperationResult::Got(GetResponse { versions, evidence, replicas }) => {
            Reply::Answered(Answer { versions, values, evidence, replicas })
        }
        OperationResult::Written(PutResponse { versions, evidence, .. }) => {
            Reply::Answered(Answer { versions, values, evidence, replicas: Vec::new() })
        }
        OperationResult::Outranked(report) => Reply::Outranked { report, is_resent },
        OperationResult::Refused(Refusal { status, headers, problem }) => {
            let headers = headers.into_iter();
            Reply::refused(PeerResponse {
                status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
                headers: headers
                    .filter_map(|(name, value)| Some((name.parse().ok()?, value.parse().ok()?)))
                    .collect(),
                body: problem.to_string().into(),
                is_resent,
            })
        }
    }
}

//! One connection to a peer, and a message over it.
//!
//! Invariant: a message over a connection that ends fails at once. The HTTP library alone does not
//! guarantee this. If a message is handed over while the task of the connection ends, it can stay
//! in the channel between the two, which nobody reads any more. Its caller would then wait until
//! the deadline of the call. The channel is emptied when its last sender is dropped. So the task
//! drops the sender when it ends, and the message comes back, provably unsent.
//!
//! Not here: the choice and the lifetime of connections ([`super::pool`]), and the meaning of a
//! failure ([`super::PeerClient`]).

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use dynamo_core::time::Mono;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use parking_lot::Mutex;

/// A message to a peer.
pub(super) type Message = Request<Full<Bytes>>;

/// The channel to the task of the connection; `None` once that task has ended.
type Sender = Mutex<Option<SendRequest<Full<Bytes>>>>;

/// A connection to a peer.
pub(super) struct Connection {
    sender: Arc<Sender>,
    /// Time at which it was opened.
    pub(super) opened: Mono,
}

/// A message that got no response.
pub(super) struct SendFailure {
    /// The message, if it was not sent.
    pub(super) unsent: Option<Box<Message>>,
    /// The error; `None` if the connection had ended before.
    pub(super) error: Option<hyper::Error>,
}

impl Connection {
    /// Starts HTTP over `stream`.
    pub(super) async fn start<S>(stream: S, opened: Mono) -> Result<Self, hyper::Error>
    where
        S: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
    {
        let (sender, connection) = http1::handshake(stream).await?;
        let sender = Arc::new(Mutex::new(Some(sender)));
        let task = Arc::downgrade(&sender);
        // Ends when the sender is dropped or the peer closes.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection to a peer ended");
            }
            if let Some(sender) = task.upgrade() {
                drop(sender.lock().take());
            }
        });
        Ok(Self { sender, opened })
    }

    /// True if the connection is known to have ended.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.lock().as_ref().is_none_or(SendRequest::is_closed)
    }

    /// Waits until the previous response is read to its end. True if the connection is still open.
    pub(super) async fn is_ready(&self) -> bool {
        poll_fn(|cx| match self.sender.lock().as_mut() {
            Some(sender) => sender.poll_ready(cx).map(|ready| ready.is_ok()),
            None => Poll::Ready(false),
        })
        .await
    }

    /// Sends a message and waits for the head of its response.
    ///
    /// # Errors
    /// [`SendFailure`] if there is no response.
    pub(super) fn send(
        &self,
        message: Box<Message>,
    ) -> impl Future<Output = Result<Response<Incoming>, SendFailure>> + use<> {
        let handed_over = match self.sender.lock().as_mut() {
            Some(sender) => Ok(sender.try_send_request(*message)),
            None => Err(SendFailure { unsent: Some(message), error: None }),
        };
        async {
            handed_over?.await.map_err(|mut failed| {
                let unsent = failed.take_message().map(Box::new);
                SendFailure { unsent, error: Some(failed.into_error()) }
            })
        }
    }
}

//! Watching an object for changes.
//!
//! There is no log of events. Each poll sends the context of the last state, and the cluster
//! responds as soon as it has anything that this context does not cover. So nothing is missed while
//! a connection is lost, but several changes may be coalesced.

use std::fmt;
use std::pin::Pin;
use std::task::{Context as Wakeup, Poll};

use dynamo_core::key::{NameError, ObjectKey};
use dynamo_core::params::Quorum;
use dynamo_core::wire::headers;
use futures_core::Stream;
use http::{Method, StatusCode};

use crate::client::Client;
use crate::context::Context;
use crate::error::Error;
use crate::kv::get::{Call, GetResult};
use crate::kv::query::Query;
use crate::kv::routed::{get_result, object_path};
use crate::limits::WATCH_POLL;
use crate::transport::exchange::{DeadlineHeader, Kind, Pace, Request};

/// The states of one object: first the present one, then each new one. Take them with
/// [`Watch::next`], or use it as a [`Stream`].
///
/// An expiry counts as a change, as does an older value after a restore. The watch retries through
/// host failures, lost connections and temporary unavailability, and logs them as `tracing`
/// warnings.
#[must_use = "a watch does nothing until it is polled"]
pub struct Watch {
    client: Client,
    object: Result<ObjectKey, NameError>,
    r: Option<Quorum>,
    known: Known,
    waiting: Option<Call<'static, GetResult>>,
}

/// The versions that the watcher has seen.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Known {
    /// Nothing yet: the present state comes first.
    Nothing,
    /// The state of this context. Without one, the object had never been written.
    State(Option<Context>),
    /// A failure that will not pass.
    Failure,
}

impl Watch {
    pub(crate) fn new(client: Client, object: Result<ObjectKey, NameError>) -> Self {
        Self { client, object, r: None, known: Known::Nothing, waiting: None }
    }

    /// Replies to wait for whenever the object is read (R). The default is the bucket's setting.
    pub fn r(mut self, r: impl Into<Quorum>) -> Self {
        self.r = Some(r.into());
        self
    }

    /// Skips the current value if this context, for example from an earlier get, covers it.
    pub fn after(mut self, context: Context) -> Self {
        self.known = Known::State(Some(context));
        self
    }

    /// The next state. The first is the present one, which has no versions if the object does not
    /// exist. Each further call waits until there is something new. It may be dropped at any time
    /// without losing a state.
    ///
    /// The first call returns the errors of a get. Later calls return only permanent errors, such
    /// as a missing permission. The call after an error begins with the present state again.
    pub async fn next(&mut self) -> Result<GetResult, Error> {
        if self.known == Known::Failure {
            self.known = Known::Nothing;
        }
        std::future::poll_fn(|wakeup| self.poll_state(wakeup)).await
    }

    fn poll_state(&mut self, wakeup: &mut Wakeup<'_>) -> Poll<Result<GetResult, Error>> {
        let waiting = self.waiting.get_or_insert_with(|| {
            let request = request(&self.object, self.r, &self.known);
            let client = self.client.clone();
            let object = self.object.clone();
            match self.known {
                Known::State(_) => {
                    Box::pin(async move { change(&client, &object?, request?).await })
                }
                _ => Box::pin(async move { present(&client, &object?, request?).await }),
            }
        });
        let Poll::Ready(result) = waiting.as_mut().poll(wakeup) else { return Poll::Pending };
        self.waiting = None;
        self.known = match &result {
            Ok(state) => Known::State(state.context.clone()),
            Err(_) => Known::Failure,
        };
        Poll::Ready(result)
    }
}

/// The request for the present state, or for a change of the state that is known.
fn request(
    object: &Result<ObjectKey, NameError>,
    r: Option<Quorum>,
    known: &Known,
) -> Result<Request, Error> {
    let path = object_path(object.as_ref().map_err(|error| *error)?)?;
    let mut query = Query::default();
    query.add("r", r);
    let is_watch = matches!(known, Known::State(_));
    query.add("watch", is_watch.then_some(true));
    let mut request = Request::new(Method::GET, query.behind(path), Kind::Read);
    request.deadline = DeadlineHeader::Client;
    request.pace = if is_watch { Pace::Watch } else { Pace::Single };
    if let Known::State(Some(context)) = known {
        request.header(headers::CONTEXT, context.token())?;
    }
    Ok(request)
}

async fn present(
    client: &Client,
    object: &ObjectKey,
    mut request: Request,
) -> Result<GetResult, Error> {
    let span = client.start_span("watch", Some(object.bucket()));
    request.trace = span.trace();
    span.end(client.call(&request, client.timeout_or(None)?, get_result).await)
}

/// Polls until the state has changed. A poll that fails is repeated at another host, after a pause
/// that grows with the number of failures.
async fn change(
    client: &Client,
    object: &ObjectKey,
    mut request: Request,
) -> Result<GetResult, Error> {
    let mut failures = 0;
    loop {
        // Otherwise watches that have moved to a router together would stay in step.
        let poll = client.jittered(WATCH_POLL);
        let span = client.start_span("watch", Some(object.bucket()));
        request.trace = span.trace();
        let polled = match client.call(&request, poll, |answer| Ok(answer.clone())).await {
            Ok(answer) if answer.status == StatusCode::NOT_MODIFIED => {
                failures = 0;
                if let Some(context) = answer.text(headers::CONTEXT) {
                    request.header(headers::CONTEXT, context)?;
                }
                continue;
            }
            Ok(answer) => get_result(&answer),
            Err(error) => Err(error),
        };
        match span.end(polled) {
            Err(error) if error.retryable() => {
                client.warnings().report("watch", object.bucket(), &error);
                tokio::time::sleep(error.retry_after()).await;
                client.pause(failures).await;
                failures += 1;
            }
            done => return done,
        }
    }
}

/// Ends after an error.
impl Stream for Watch {
    type Item = Result<GetResult, Error>;

    fn poll_next(self: Pin<&mut Self>, wakeup: &mut Wakeup<'_>) -> Poll<Option<Self::Item>> {
        let watch = self.get_mut();
        if watch.known == Known::Failure {
            return Poll::Ready(None);
        }
        watch.poll_state(wakeup).map(Some)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch")
            .field("object", &self.object)
            .field("known", &self.known)
            .finish_non_exhaustive()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use socket2::{SockFilter, SockRef};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A firewall forgets the connection of a watch. The client connects again; it does not wait
    /// for the end of the poll.
    #[tokio::test]
    #[ignore = "slow: `just test-full`"]
    async fn a_forgotten_connection_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::builder()
            .endpoints([format!("http://{}", listener.local_addr().unwrap())])
            .build()
            .unwrap();
        let known = Known::State(None);
        let poll = request(&ObjectKey::parse("b", "k"), None, &known).unwrap();
        let router = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            stream.write_all(b"HTTP/1.1").await.unwrap();
            // The program "return 0" drops every packet, but some kernels require root for it.
            // A socket on a missing interface is silent too, until the client's probe gets a reset.
            let socket = SockRef::from(&stream);
            socket
                .attach_filter(&[SockFilter::new(6, 0, 0, 0)])
                .or_else(|_| socket.bind_device_by_index_v4(std::num::NonZero::new(1 << 30)))
                .unwrap();
            listener.accept().await.unwrap()
        };
        tokio::select! {
            _ = router => {}
            polled = client.call(&poll, WATCH_POLL, get_result) => panic!("{polled:?}"),
        }
    }
}

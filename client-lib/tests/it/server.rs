//! An HTTP server that plays a script, for tests of the client.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use atoll_client::Client;
use atoll_client::limits::TIMEOUT_MAX;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, Method, Response, StatusCode, Uri};

/// A request that the server received.
#[derive(Debug, Clone)]
pub(crate) struct Seen {
    /// The client's end of the connection.
    pub(crate) from: SocketAddr,
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Seen {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

/// The server's reaction to the next request.
#[derive(Debug, Clone)]
pub(crate) enum Reaction {
    /// An error with a JSON body and no headers is sent as a problem document.
    Answer(u16, &'static [(&'static str, &'static str)], &'static str),
    /// Accept the request and do not answer.
    Silence,
}

#[derive(Default)]
struct Script {
    steps: VecDeque<Reaction>,
    seen: Vec<Seen>,
    refuses_probes: bool,
}

/// A server that plays a script. After its end it repeats the last step. Probes of the client are
/// answered and not counted.
#[derive(Clone)]
pub(crate) struct Server {
    script: Arc<Mutex<Script>>,
    address: SocketAddr,
}

impl Server {
    pub(crate) async fn start(steps: impl IntoIterator<Item = Reaction>) -> Self {
        let script = Script { steps: steps.into_iter().collect(), ..Script::default() };
        let script = Arc::new(Mutex::new(script));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let app = Router::new().fallback(play).with_state(Arc::clone(&script));
        let app = app.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self { script, address }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Replaces the rest of the script.
    pub(crate) fn play(&self, steps: impl IntoIterator<Item = Reaction>) {
        self.script.lock().unwrap().steps = steps.into_iter().collect();
    }

    /// Answers probes like a proxy that reaches no router.
    pub(crate) fn refuse_probes(&self, refuses: bool) {
        self.script.lock().unwrap().refuses_probes = refuses;
    }

    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.script.lock().unwrap().seen.clone()
    }
}

async fn play(
    State(script): State<Arc<Mutex<Script>>>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    if uri.path() == "/v1/ping" {
        let status = if script.lock().unwrap().refuses_probes { 502 } else { 200 };
        return Response::builder().status(status).body(Body::empty()).unwrap();
    }
    let step = {
        let mut script = script.lock().unwrap();
        script.seen.push(Seen { from, method, uri, headers, body });
        let step = script.steps.front().unwrap().clone();
        if script.steps.len() > 1 {
            script.steps.pop_front();
        }
        step
    };
    match step {
        Reaction::Silence => std::future::pending().await,
        Reaction::Answer(status, headers, body) => {
            let mut response = Response::builder().status(StatusCode::from_u16(status).unwrap());
            if status >= 400 && body.starts_with('{') && headers.is_empty() {
                response = response.header("content-type", "application/problem+json");
            }
            for (name, value) in headers {
                response = response.header(*name, *value);
            }
            response.body(Body::from(body)).unwrap()
        }
    }
}

/// An address without a listener. Its port stays bound, so that no other test's server gets it.
pub(crate) async fn nobody() -> String {
    let socket = Box::leak(Box::new(tokio::net::TcpSocket::new_v4().unwrap()));
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    format!("http://{}", socket.local_addr().unwrap())
}

/// With the longest timeout, the hedge delay outlasts a stall of the machine.
pub(crate) fn client(endpoints: &[String]) -> Client {
    Client::builder()
        .endpoints(endpoints.iter().cloned())
        .start_at_first_endpoint()
        .timeout(TIMEOUT_MAX)
        .build()
        .unwrap()
}

/// The deadline of waits. It is that of `test-support`, which a published crate cannot use.
pub(crate) const LIMIT: Duration = Duration::from_secs(90);

/// Asks `probe` until it returns true, and panics at the deadline with `what` in the message.
pub(crate) async fn eventually(what: &str, mut probe: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !probe().await {
        assert!(start.elapsed() < LIMIT, "still waiting after {LIMIT:?} until {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

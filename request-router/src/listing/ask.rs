//! The requests for one page of a listing or a feed to the storage nodes, all at once.

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::feed::message::{FEED_PAGE_PATH, FeedPage, FeedRequest};
use dynamo_core::requests::listing::message::{NAMES_PAGE_PATH, NamesPage, NamesRequest};
use dynamo_core::requests::listing::page::NoPage;
use dynamo_core::time::Mono;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use serde::Serialize;
use service_kit::http::body::ByteReservation;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::http::request_id::X_REQUEST_ID;
use service_kit::peer::{PeerRequest, PeerResponse};
use service_kit::telemetry::hosts::host_name;
use service_kit::telemetry::trace::TRACEPARENT;
use tokio::task::JoinSet;

use crate::limits::{LIST_DOWN_NODE_TIMEOUT, LIST_LINGER};
use crate::operations::Origin;
use crate::ring_view::RingView;
use crate::state::App;

/// A request for a node's part of a page.
pub(crate) trait PageRequest: Serialize + Send + Sync + 'static {
    const PATH: &str;
    type Page: Send;

    fn decode(&self, body: Bytes) -> Result<Self::Page, String>;
}

impl PageRequest for NamesRequest {
    const PATH: &str = NAMES_PAGE_PATH;
    type Page = NamesPage;

    fn decode(&self, body: Bytes) -> Result<NamesPage, String> {
        NamesPage::decode(body, self.reverse).map_err(|error| error.to_string())
    }
}

impl PageRequest for FeedRequest {
    const PATH: &str = FEED_PAGE_PATH;
    type Page = FeedPage;

    fn decode(&self, body: Bytes) -> Result<FeedPage, String> {
        serde_json::from_slice(&body).map_err(|error| error.to_string())
    }
}

/// The page of a node, and the memory that it takes.
type Answer<P> = Result<(P, ByteReservation), NoPage>;

/// The requests of one page.
pub(crate) struct Asked<'c, R: PageRequest> {
    app: &'c App,
    origin: Origin<'c>,
    until: Mono,
    /// Those without a response.
    calls: JoinSet<(NodeId, Answer<R::Page>)>,
    /// Memory of the pages, until they are joined.
    held: Vec<ByteReservation>,
}

impl<'c, R: PageRequest> Asked<'c, R> {
    pub(crate) fn new(app: &'c App, origin: Origin<'c>, until: Mono) -> Self {
        Self { app, origin, until, calls: JoinSet::new(), held: Vec::new() }
    }

    /// Sends each node its request.
    pub(crate) fn send(&mut self, ring: &RingView, requests: Vec<(NodeId, R)>) {
        for (node, request) in requests {
            let address = ring.view.node(node).and_then(|info| info.addresses.storage.clone());
            let (app, headers, until) = (self.app.clone(), self.headers(), self.until);
            self.calls.spawn(async move {
                (node, ask(&app, node, address, headers, request, until).await)
            });
        }
    }

    /// The next response; `None` if none can come.
    pub(crate) async fn next(&mut self) -> Option<(NodeId, Result<R::Page, NoPage>)> {
        loop {
            match self.calls.join_next().await? {
                Ok((node, Ok((page, reservation)))) => {
                    self.held.push(reservation);
                    return Some((node, Ok(page)));
                }
                Ok((node, Err(why))) => return Some((node, Err(why))),
                Err(error) => tracing::error!(%error, "a request for a page has failed"),
            }
        }
    }

    /// Leaves the slower nodes a moment to respond. A call that is dropped closes its connection,
    /// and the next page would have to open another one.
    pub(crate) fn let_finish(&mut self) {
        let mut calls = std::mem::take(&mut self.calls);
        if !calls.is_empty() {
            tokio::spawn(async move {
                let all = async { while calls.join_next().await.is_some() {} };
                if tokio::time::timeout(LIST_LINGER, all).await.is_err() {
                    tracing::debug!("a node was too late for a page of a listing");
                }
            });
        }
    }

    fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::with_capacity(16);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(id) = self.origin.id {
            headers.insert(X_REQUEST_ID, id.to_header());
        }
        if let Some(trace) = self.origin.trace {
            headers.insert(TRACEPARENT, trace.clone());
        }
        headers
    }
}

async fn ask<R: PageRequest>(
    app: &App,
    node: NodeId,
    address: Option<String>,
    headers: HeaderMap,
    asked: R,
    until: Mono,
) -> Answer<R::Page> {
    let (address, body) = address.zip(serde_json::to_vec(&asked).ok()).ok_or(NoPage::Silent)?;
    let left = app.clock.remaining(until);
    let is_down = app.balance.state(node) == PeerState::Down;
    let timeout = if is_down { left.min(LIST_DOWN_NODE_TIMEOUT) } else { left };
    let request = PeerRequest::idempotent(Method::POST, &address, R::PATH, timeout)
        .to(node)
        .with(headers, body.into());
    let response = app.peers.call(request).await.map_err(|error| {
        tracing::debug!(%node, %error, "a node did not return its keys");
        NoPage::Silent
    })?;
    let PeerResponse { body, .. } = response.into_success().map_err(|problem| refusal(&problem))?;
    let reservation = app.budget.reserve(body.len()).map_err(|_| NoPage::Overloaded)?;
    let page = asked.decode(body).map_err(|error| {
        tracing::warn!(host = host_name(node), %node, %error, "a page of names cannot be read");
        NoPage::Silent
    })?;
    Ok((page, reservation))
}

fn refusal(problem: &Problem) -> NoPage {
    match problem.code() {
        ErrorCode::NotReady => NoPage::NotReady,
        ErrorCode::Overloaded => NoPage::Overloaded,
        code => {
            tracing::warn!(code = code.as_str(), "a node refused to give its names");
            NoPage::Silent
        }
    }
}

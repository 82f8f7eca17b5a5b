//! The questions of one page to the storage nodes, all at once.

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::listing::message::{NAMES_PAGE_PATH, NamesPage, NamesRequest};
use dynamo_core::requests::listing::page::{NoPage, PageOp};
use dynamo_core::time::Mono;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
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

/// The page of a node, and the memory that it takes.
type Answer = Result<(NamesPage, ByteReservation), NoPage>;

/// The questions of one page.
pub(super) struct Asked<'c> {
    app: &'c App,
    origin: Origin<'c>,
    until: Mono,
    /// Those without a response.
    calls: JoinSet<(NodeId, Answer)>,
    /// Memory of the pages, until they are joined.
    held: Vec<ByteReservation>,
}

impl<'c> Asked<'c> {
    pub(super) fn new(app: &'c App, origin: Origin<'c>, until: Mono) -> Self {
        Self { app, origin, until, calls: JoinSet::new(), held: Vec::new() }
    }

    /// Asks each node its question.
    pub(super) fn send(
        &mut self,
        op: &mut PageOp,
        ring: &RingView,
        questions: Vec<(NodeId, NamesRequest)>,
    ) {
        for (node, request) in questions {
            let info = ring.view.node(node);
            let address = info.and_then(|info| info.addresses.storage.clone());
            let (Some(address), Ok(body)) = (address, serde_json::to_vec(&request)) else {
                op.on_failure(node, NoPage::Silent);
                continue;
            };
            let (app, headers, until) = (self.app.clone(), self.headers(), self.until);
            self.calls.spawn(async move {
                (node, ask(&app, node, &address, headers, body.into(), until).await)
            });
        }
    }

    /// Waits for the next response, and gives up if none can come.
    pub(super) async fn next(&mut self, op: &mut PageOp) {
        match self.calls.join_next().await {
            Some(Ok((node, Ok((page, reservation))))) => {
                self.held.push(reservation);
                op.on_page(node, page);
            }
            Some(Ok((node, Err(why)))) => op.on_failure(node, why),
            Some(Err(error)) => tracing::error!(%error, "a question about names has failed"),
            None => op.on_deadline(),
        }
    }

    /// Leaves the slower nodes a moment to respond. A call that is dropped closes its connection,
    /// and the next page would have to open another one.
    pub(super) fn let_finish(self) {
        let mut calls = self.calls;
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

async fn ask(
    app: &App,
    node: NodeId,
    address: &str,
    headers: HeaderMap,
    body: Bytes,
    until: Mono,
) -> Answer {
    let left = app.clock.remaining(until);
    let is_down = app.balance.state(node) == PeerState::Down;
    let timeout = if is_down { left.min(LIST_DOWN_NODE_TIMEOUT) } else { left };
    let request = PeerRequest::idempotent(Method::POST, address, NAMES_PAGE_PATH, timeout)
        .to(node)
        .with(headers, body);
    let response = app.peers.call(request).await.map_err(|error| {
        tracing::debug!(%node, %error, "a node did not return its keys");
        NoPage::Silent
    })?;
    let PeerResponse { body, .. } = response.into_success().map_err(|problem| refusal(&problem))?;
    let reservation = app.budget.reserve(body.len()).map_err(|_| NoPage::Overloaded)?;
    let page = NamesPage::decode(body).map_err(|error| {
        tracing::warn!(host = host_name(node), %node, %error, "a page of names cannot be read");
        NoPage::Silent
    })?;
    Ok((page, reservation))
}

fn refusal(problem: &Problem) -> NoPage {
    match problem.code() {
        ErrorCode::UnknownRoute | ErrorCode::NotFound | ErrorCode::NotImplemented => {
            NoPage::OldRelease
        }
        ErrorCode::NotReady => NoPage::NotReady,
        ErrorCode::Overloaded => NoPage::Overloaded,
        code => {
            tracing::warn!(code = code.as_str(), "a node refused to give its names");
            NoPage::Silent
        }
    }
}

//! Sends an operator's request to all hosts. The number of parallel calls and their time are
//! limited, and simultaneous requests for hints share one round. The result lists
//! nodes that did not respond.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::{Addresses, NodeInfo};
use dynamo_core::operators::messages::operations::NodeReport;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderValue, Method};
use serde::de::DeserializeOwned;
use service_kit::http::error::ErrorCode;
use service_kit::peer::PeerRequest;
use service_kit::telemetry::hosts::host_name;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::limits::{FAN_OUT_PARALLEL_MAX, FAN_OUT_TIMEOUT, WORKER_TIMEOUT};
use crate::node_reply::{Answers, NodeReply, NodeResponse};
use crate::ring_view::RingView;
use crate::state::App;

/// The process of each host that is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Process {
    /// The storage node.
    Storage,
    /// The anti-entropy worker.
    Worker,
    /// The membership agent.
    Membership,
    /// The router, at its client port.
    Router,
}

impl Process {
    fn address(self, addresses: &Addresses) -> Option<&str> {
        match self {
            Self::Storage => addresses.storage.as_deref(),
            Self::Worker => addresses.worker.as_deref(),
            Self::Router => addresses.router.as_deref(),
            Self::Membership => addresses.membership.as_deref(),
        }
    }
}

/// One request to a process of every host.
#[derive(Debug, Clone)]
pub struct HostRequest {
    /// The process that is asked.
    pub process: Process,
    pub method: Method,
    pub path: String,
    /// The body, JSON or empty.
    pub body: Bytes,
    /// Time for each response.
    pub timeout: Duration,
}

impl HostRequest {
    /// A request without a body to the storage nodes.
    pub fn storage(method: Method, path: impl Into<String>) -> Self {
        let (process, timeout) = (Process::Storage, FAN_OUT_TIMEOUT);
        Self { process, method, path: path.into(), body: Bytes::new(), timeout }
    }

    /// A request without a body to the workers.
    pub fn workers(method: Method, path: impl Into<String>) -> Self {
        let (process, timeout) = (Process::Worker, WORKER_TIMEOUT);
        Self { process, method, path: path.into(), body: Bytes::new(), timeout }
    }

    /// The same with a body, which is JSON.
    pub fn with_body(self, body: Bytes) -> Self {
        Self { body, ..self }
    }
}

/// Parses the documents in the responses. An unexpected document counts as a refusal.
pub fn reports<T: DeserializeOwned>(answers: Vec<NodeReply>) -> Vec<NodeReport<T>> {
    answers
        .into_iter()
        .map(|NodeReply { node, name, said }| {
            let reachable = !matches!(said, NodeResponse::Unreachable);
            let (refused, report) = match said {
                NodeResponse::Ok(json) => match serde_json::from_value(json) {
                    Ok(report) => (None, Some(report)),
                    Err(error) => {
                        tracing::warn!(host = host_name(node), %node, %error, "a response is not the expected document");
                        (Some(ErrorCode::ProtocolVersion.as_str().to_owned()), None)
                    }
                },
                NodeResponse::Error(problem) => (Some(problem.code().as_str().to_owned()), None),
                NodeResponse::Unreachable => (None, None),
            };
            NodeReport { node, name, reachable, refused, report }
        })
        .collect()
}

impl App {
    /// Asks every node that may hold data for its hints. Simultaneous callers share one round.
    pub async fn ask_for_hints(&self, ring: &Arc<RingView>) -> Answers {
        let question = HostRequest::storage(Method::GET, "/v1/hints");
        self.hints.join(&self.clock, self.ask_all(ring, question)).await
    }

    /// Asks a process of every node that may hold data; the responses come in the order of the
    /// nodes.
    pub async fn ask_all(&self, ring: &Arc<RingView>, question: HostRequest) -> Vec<NodeReply> {
        let nodes = ring.view.nodes().filter(|node| node.status.may_hold());
        self.ask_each(nodes.map(|node| (node, question.clone()))).await
    }

    /// Asks each of these nodes its request; the responses come in the order of the requests.
    pub async fn ask_each<'a>(
        &self,
        questions: impl Iterator<Item = (&'a NodeInfo, HostRequest)>,
    ) -> Vec<NodeReply> {
        self.ask_each_as(None, questions).await
    }

    /// True if other routers can be reached, and a client's key would not be sent in plaintext by a
    /// router that has a certificate.
    pub fn can_ask_routers(&self) -> bool {
        let tls = &self.config.tls;
        tls.cert_file.is_none() || (tls.ca_file.is_some() && !(tls.optional && self.keys.is_some()))
    }

    /// Like [`Self::ask_each`], with a client's `Authorization` header.
    pub async fn ask_each_as<'a>(
        &self,
        authorization: Option<&HeaderValue>,
        questions: impl Iterator<Item = (&'a NodeInfo, HostRequest)>,
    ) -> Vec<NodeReply> {
        let slots = Arc::new(Semaphore::new(FAN_OUT_PARALLEL_MAX));
        let mut calls = JoinSet::new();
        let mut nodes = Vec::new();
        for (info, question) in questions {
            nodes.push((info.id, info.name.clone()));
            let Some(address) = question.process.address(&info.addresses).map(str::to_owned) else {
                continue;
            };
            let (app, slots, node) = (self.clone(), Arc::clone(&slots), info.id);
            let headers =
                HeaderMap::from_iter(authorization.map(|key| (AUTHORIZATION, key.clone())));
            calls.spawn(async move {
                // Nobody closes the semaphore.
                let _slot = slots.acquire().await;
                (node, app.ask(node, &address, &question, headers).await)
            });
        }
        let mut said: HashMap<NodeId, NodeResponse> = calls.join_all().await.into_iter().collect();
        let answer = |(node, name)| NodeReply {
            node,
            name,
            said: said.remove(&node).unwrap_or(NodeResponse::Unreachable),
        };
        nodes.into_iter().map(answer).collect()
    }

    async fn ask(
        &self,
        node: NodeId,
        address: &str,
        question: &HostRequest,
        headers: HeaderMap,
    ) -> NodeResponse {
        let HostRequest { method, path, body, timeout, .. } = question;
        let request = PeerRequest::idempotent(method.clone(), address, path, *timeout).to(node);
        let request = PeerRequest { headers, ..request }.json(body.clone());
        let response = match self.peers.call(request).await {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!(address, %error, "a node did not respond");
                return NodeResponse::Unreachable;
            }
        };
        match response.into_success() {
            Err(problem) => NodeResponse::Error(problem),
            Ok(response) => match serde_json::from_slice(&response.body) {
                Ok(json) => NodeResponse::Ok(json),
                Err(error) => {
                    tracing::warn!(address, %error, "a node's response is not JSON");
                    NodeResponse::Unreachable
                }
            },
        }
    }
}

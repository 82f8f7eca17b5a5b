//! A client that talks to a chosen coordinator, as a router does.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use dynamo_core::entropy::SplitMix;
use dynamo_core::id::{Incarnation, NodeId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::TIMEOUT_MS_MAX;
use dynamo_core::operators::messages::hosts::HintsDocument;
use dynamo_core::operators::messages::peers::{PEERS_PATH, PeerMark, PeersDocument};
use dynamo_core::params::{Durability, Quorum, WriteQuorum};
use dynamo_core::ring::RingVersion;
use dynamo_core::time::WallMs;
use dynamo_core::versions::messages::coordinate::{
    COORDINATE_GET_PATH, COORDINATE_PUT_PATH, Condition, ContentDto, GetMessage, GetResponse,
    PutMessage, PutResponse,
};
use dynamo_core::versions::messages::replica::{
    REPLICA_BATCH_PATH, ReplicaOp, ReplicaResult, decode_response, encode_request,
};
use dynamo_core::versions::record::Record;
use dynamo_core::wire::frame::{FRAME_CONTENT_TYPE, decode_frame, encode_frame};
use dynamo_core::wire::headers::{BACKGROUND, REPEATED, RING_VERSION, SENT};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use prometheus::Registry;
use serde::de::DeserializeOwned;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::peer::{
    PeerClient, PeerConfig, PeerIdentity, PeerMetrics, PeerRequest, PeerResponse, ProcessRole,
};
use service_kit::time::Clock;
use test_support::agent::CLUSTER;
use test_support::wait::{LIMIT, eventually};

use crate::cluster::{Cluster, node};

/// The result of a get.
#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) answer: GetResponse,
    pub(crate) values: Vec<Bytes>,
}

impl Read {
    /// The values as text, sorted.
    pub(crate) fn texts(&self) -> Vec<String> {
        let mut texts: Vec<_> =
            self.values.iter().map(|v| String::from_utf8(v.to_vec()).unwrap()).collect();
        texts.sort();
        texts
    }

    pub(crate) fn context(&self) -> Option<String> {
        self.answer.versions.context.clone()
    }
}

/// Options of a request.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ask {
    pub(crate) r: Option<Quorum>,
    pub(crate) w: Option<WriteQuorum>,
    pub(crate) pw: Option<Quorum>,
    pub(crate) notfound_ok: Option<bool>,
    pub(crate) explain: bool,
    pub(crate) context: Option<String>,
    pub(crate) put_id: Option<PutId>,
    pub(crate) durability: Option<Durability>,
    pub(crate) return_body: bool,
    pub(crate) condition: Option<Condition>,
    /// The longest by default, so that a stalled machine fails no request.
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) kept_expires_at: Option<WallMs>,
    pub(crate) ring: Option<RingVersion>,
    /// Mark the request as a repeated attempt.
    pub(crate) repeated: bool,
    /// Age of the request, according to its header.
    pub(crate) sent_ago: Option<Duration>,
}

/// Options with the write quorum `count`.
pub(crate) fn w(count: u8) -> Ask {
    Ask { w: Some(WriteQuorum::Of(Quorum::Count(count))), ..Ask::default() }
}

/// Options with the read quorum `count`.
pub(crate) fn r(count: u8) -> Ask {
    Ask { r: Some(Quorum::Count(count)), ..Ask::default() }
}

/// Options with this context.
pub(crate) fn with(context: Option<String>) -> Ask {
    Ask { context, ..Ask::default() }
}

/// Settings of a client that a stalled machine does not keep from connecting.
pub(crate) fn patient() -> PeerConfig {
    PeerConfig { connect_timeout: LIMIT, ..PeerConfig::default() }
}

pub(crate) struct Client {
    peer: PeerClient,
    entropy: std::cell::RefCell<SplitMix>,
}

impl Client {
    pub(crate) fn new(seed: u64) -> Self {
        Self::of(NodeId(0xff00 + u128::from(seed)), ProcessRole::Router, seed)
    }

    /// A client in the role of a node's background worker.
    pub(crate) fn worker(node: NodeId) -> Self {
        Self::of(node, ProcessRole::Worker, 1)
    }

    pub(crate) fn of(node: NodeId, role: ProcessRole, seed: u64) -> Self {
        let identity = PeerIdentity::new(node, Incarnation(1), role, Some(CLUSTER));
        let metrics = PeerMetrics::register(&Registry::new()).unwrap();
        let peer = PeerClient::new(patient(), identity, Clock::system(), metrics);
        Self { peer, entropy: SplitMix::new(seed).into() }
    }

    pub(crate) async fn call(
        &self,
        to: SocketAddr,
        method: Method,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        timeout_ms: u64,
    ) -> Result<PeerResponse, Problem> {
        let request = PeerRequest {
            address: &to.to_string(),
            receiver: None,
            method,
            path,
            headers,
            body,
            timeout: Duration::from_millis(timeout_ms),
            idempotent: true,
            fails_over: false,
        };
        let answer = self.peer.call(request).await;
        answer.map_err(|error| Problem::new(ErrorCode::Internal, error.to_string()))?.into_success()
    }

    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        to: SocketAddr,
        path: &str,
    ) -> Result<T, Problem> {
        let answer = self
            .call(to, Method::GET, path, HeaderMap::new(), Bytes::new(), TIMEOUT_MS_MAX)
            .await?;
        Ok(serde_json::from_slice(&answer.body).unwrap())
    }

    /// Sends JSON and returns the body of the answer.
    pub(crate) async fn post(
        &self,
        to: SocketAddr,
        path: &str,
        request: &impl serde::Serialize,
        background: Option<&str>,
    ) -> Result<Bytes, Problem> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if let Some(kind) = background {
            headers.insert(dynamo_core::wire::headers::BACKGROUND, kind.parse().unwrap());
        }
        let body = Bytes::from(serde_json::to_vec(request).unwrap());
        Ok(self.call(to, Method::POST, path, headers, body, TIMEOUT_MS_MAX).await?.body)
    }

    /// The same, for an answer in JSON.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        to: SocketAddr,
        path: &str,
        request: &impl serde::Serialize,
    ) -> Result<T, Problem> {
        let body = self.post(to, path, request, None).await?;
        Ok(serde_json::from_slice(&body).unwrap())
    }

    async fn frame(
        &self,
        to: SocketAddr,
        path: &str,
        body: Bytes,
        ask: &Ask,
    ) -> Result<PeerResponse, Problem> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(FRAME_CONTENT_TYPE));
        if let Some(ring) = ask.ring {
            headers.insert(RING_VERSION, ring.to_string().parse().unwrap());
        }
        if ask.repeated {
            headers.insert(REPEATED, HeaderValue::from_static("true"));
        }
        if let Some(ago) = ask.sent_ago {
            let ago = u64::try_from(ago.as_millis()).unwrap();
            headers.insert(SENT, HeaderValue::from(Clock::system().wall().0 - ago));
        }
        self.call(to, Method::POST, path, headers, body, ask.timeout_ms.unwrap_or(TIMEOUT_MS_MAX))
            .await
    }

    pub(crate) async fn get(&self, to: SocketAddr, key: &str, ask: Ask) -> Result<Read, Problem> {
        let message = GetMessage {
            bucket: "b".to_owned(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            r: ask.r,
            pr: None,
            notfound_ok: ask.notfound_ok,
            values: true,
            explain: ask.explain,
            as_change: false,
            bytes_max: None,
            entries: None,
        };
        let body = encode_frame(&message, &[]).unwrap();
        let answer = self.frame(to, COORDINATE_GET_PATH, body, &ask).await?;
        let (answer, mut parts) = decode_frame::<GetResponse>(answer.body).unwrap();
        let siblings = answer.versions.siblings.iter();
        let values = siblings.map(|sibling| parts.take(sibling.len).unwrap()).collect();
        parts.finish().unwrap();
        Ok(Read { answer, values })
    }

    pub(crate) async fn put(
        &self,
        to: SocketAddr,
        key: &str,
        value: &str,
        ask: Ask,
    ) -> Result<PutResponse, Problem> {
        let value = Bytes::copy_from_slice(value.as_bytes());
        let content = ContentDto::Value {
            len: value.len(),
            content_type: Some("text/plain".to_owned()),
            meta: vec![("of".to_owned(), "test".to_owned())],
            expires_at: None,
            kept_expires_at: ask.kept_expires_at,
        };
        self.write(to, key, content, vec![value], ask).await
    }

    pub(crate) async fn delete(
        &self,
        to: SocketAddr,
        key: &str,
        ask: Ask,
    ) -> Result<PutResponse, Problem> {
        self.write(to, key, ContentDto::Tombstone, Vec::new(), ask).await
    }

    async fn write(
        &self,
        to: SocketAddr,
        key: &str,
        content: ContentDto,
        values: Vec<Bytes>,
        ask: Ask,
    ) -> Result<PutResponse, Problem> {
        let fresh = PutId::random(&mut *self.entropy.borrow_mut());
        let message = PutMessage {
            bucket: "b".to_owned(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            put_id: ask.put_id.unwrap_or(fresh),
            context: ask.context.clone(),
            content,
            w: ask.w,
            pw: ask.pw,
            durability: ask.durability,
            return_body: ask.return_body,
            condition: ask.condition.clone(),
            session: Default::default(),
        };
        let body = encode_frame(&message, &values).unwrap();
        let answer = self.frame(to, COORDINATE_PUT_PATH, body, &ask).await?;
        Ok(decode_frame::<PutResponse>(answer.body).unwrap().0)
    }

    /// Sends a merge as a coordinator with this ring does, and returns the result.
    pub(crate) async fn merge(
        &self,
        to: SocketAddr,
        key: &str,
        hint_for: Option<NodeId>,
        ring: RingVersion,
    ) -> ReplicaResult {
        self.merge_record(to, key, Record::default(), hint_for, ring).await
    }

    /// Like [`Self::merge`], with a record to merge.
    pub(crate) async fn merge_record(
        &self,
        to: SocketAddr,
        key: &str,
        record: Record,
        hint_for: Option<NodeId>,
        ring: RingVersion,
    ) -> ReplicaResult {
        let op = ReplicaOp::Merge {
            object: ObjectKey::parse("b", key).unwrap(),
            record,
            hint_for,
            durability: Durability::Fsync,
            puts: Vec::new(),
        };
        let body = encode_request([&op]).unwrap();
        let ask = Ask { ring: Some(ring), ..Ask::default() };
        let answer = self.frame(to, REPLICA_BATCH_PATH, body, &ask).await.unwrap();
        decode_response(answer.body, 1).unwrap().remove(0)
    }

    /// Reads one node's own replica, as a coordinator or as background work does.
    pub(crate) async fn read_replica(
        &self,
        to: SocketAddr,
        key: &str,
        background: Option<&'static str>,
    ) -> ReplicaResult {
        let object = ObjectKey::parse("b", key).unwrap();
        let body =
            encode_request([&ReplicaOp::Read { object, unless: None, token: false, put: None }]);
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(FRAME_CONTENT_TYPE));
        if let Some(kind) = background {
            headers.insert(BACKGROUND, HeaderValue::from_static(kind));
        }
        let answer = self
            .call(to, Method::POST, REPLICA_BATCH_PATH, headers, body.unwrap(), TIMEOUT_MS_MAX)
            .await;
        decode_response(answer.unwrap().body, 1).unwrap().remove(0)
    }

    /// Sends a merge without an identity, and returns the status.
    pub(crate) async fn replica_write_without_identity(&self, to: SocketAddr, key: &str) -> u16 {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let op = ReplicaOp::Merge {
            object: ObjectKey::parse("b", key).unwrap(),
            record: dynamo_core::versions::record::Record::default(),
            hint_for: None,
            durability: Durability::Fsync,
            puts: Vec::new(),
        };
        let body = encode_request([&op]).unwrap();
        let head = format!(
            "POST {REPLICA_BATCH_PATH} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Content-Type: {FRAME_CONTENT_TYPE}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let mut stream = tokio::net::TcpStream::connect(to).await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// The values of one node's own replica, sorted.
    pub(crate) async fn replica(&self, to: SocketAddr, key: &str) -> Vec<String> {
        let object = ObjectKey::parse("b", key).unwrap();
        let op = ReplicaOp::Read { object, unless: None, token: false, put: None };
        let body = encode_request([&op]).unwrap();
        let answer = self.frame(to, REPLICA_BATCH_PATH, body, &Ask::default()).await.unwrap();
        let mut results = decode_response(answer.body, 1).unwrap();
        let ReplicaResult::Record { record, .. } = results.remove(0) else { return Vec::new() };
        let mut texts: Vec<String> = record
            .visible(Clock::system().wall())
            .into_iter()
            .map(|sibling| match &sibling.content {
                dynamo_core::versions::record::Content::Value(value) => {
                    String::from_utf8(value.bytes.to_vec()).unwrap()
                }
                dynamo_core::versions::record::Content::Tombstone => unreachable!("visible"),
            })
            .collect();
        texts.sort();
        texts
    }

    /// Waits until a node's own replica has exactly these values.
    pub(crate) async fn until_replica(&self, to: SocketAddr, key: &str, expected: &[&str]) {
        let what = format!("{key} at {to} is {:.80}", expected.join(", "));
        eventually(&what, async || self.replica(to, key).await == expected).await;
    }

    /// Reads at node `at` until it sees `peer` in this state.
    pub(crate) async fn until_seen(
        &self,
        cluster: &Cluster,
        at: usize,
        peer: usize,
        state: PeerMark,
    ) {
        let (to, key) = (cluster.address(at), cluster.key_of(peer));
        eventually(&format!("node {at} sees node {peer} as {state:?}"), async || {
            drop(self.get(to, &key, Ask { explain: true, ..r(1) }).await);
            let seen: PeersDocument = self.json(to, PEERS_PATH).await.unwrap();
            seen.peers.iter().any(|it| it.node == node(peer) && it.state == state)
        })
        .await;
    }

    /// Kills node `id`, and waits until the others know. Their writes then give its place to the
    /// first fallback at once, before a replica that is late can take that.
    pub(crate) async fn kill_known(&self, cluster: &mut Cluster, id: usize) {
        cluster.kill(id).await;
        for at in (1..=cluster.nodes.len()).filter(|at| cluster.nodes[at - 1].is_some()) {
            self.until_seen(cluster, at, id, PeerMark::Down).await;
        }
    }

    /// The number of hints at one node for the nodes that `is_meant` accepts.
    pub(crate) async fn hints(&self, to: SocketAddr, is_meant: impl Fn(NodeId) -> bool) -> u64 {
        let document: HintsDocument = self.json(to, "/v1/hints").await.unwrap();
        assert_eq!(document.hints, document.targets.iter().map(|it| it.hints).sum::<u64>());
        document.targets.iter().filter(|it| is_meant(it.node)).map(|it| it.hints).sum()
    }
}

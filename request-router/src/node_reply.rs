//! The responses of all nodes to one question of an operator ([`crate::fan_out`]).

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::time::Mono;
use service_kit::http::error::{ErrorCode, Problem};
use service_kit::time::Clock;
use tokio::sync::Mutex;

#[derive(Debug, Clone)]
pub struct NodeReply {
    pub node: NodeId,
    pub name: String,
    pub said: NodeResponse,
}

/// The result of one call of a fan-out.
#[derive(Debug, Clone)]
pub enum NodeResponse {
    /// Its JSON response.
    Ok(serde_json::Value),
    Error(Problem),
    /// It did not respond.
    Unreachable,
}

impl NodeReply {
    /// True if the process of the node answered, and can take part in the cluster. A release that
    /// does not support the cluster version refuses every message.
    pub fn is_reachable(&self) -> bool {
        match &self.said {
            NodeResponse::Ok(_) => true,
            NodeResponse::Error(problem) => problem.code() != ErrorCode::ProtocolVersion,
            NodeResponse::Unreachable => false,
        }
    }

    /// The number in the field `name` of its response.
    pub fn number(&self, name: &str) -> Option<u64> {
        match &self.said {
            NodeResponse::Ok(json) => json.get(name)?.as_u64(),
            _ => None,
        }
    }
}

/// The responses of all nodes to one question, as of a moment.
pub type Answers = Arc<Vec<NodeReply>>;

/// The last round of one question to all nodes, and the time at which it began.
#[derive(Debug)]
pub struct SharedRound<T = NodeReply> {
    last: Mutex<Option<(Mono, Arc<Vec<T>>)>>,
}

impl<T> Default for SharedRound<T> {
    fn default() -> Self {
        Self { last: Mutex::default() }
    }
}

impl<T> SharedRound<T> {
    /// The responses of one round, which `ask` gets. Simultaneous callers share a round, so a crowd
    /// costs no more than one. A round that began before this call is not reused, so that the
    /// responses are never outdated.
    pub async fn join(&self, clock: &Clock, ask: impl Future<Output = Vec<T>>) -> Arc<Vec<T>> {
        let asked_at = clock.mono();
        let mut last = self.last.lock().await;
        if let Some((began_at, answers)) = &*last
            && *began_at > asked_at
        {
            return Arc::clone(answers);
        }
        let began_at = clock.mono();
        let answers = Arc::new(ask.await);
        *last = Some((began_at, Arc::clone(&answers)));
        answers
    }
}

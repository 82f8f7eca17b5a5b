//! Both sides of a callback, by which a member checks that it can reach a new host.
//!
//! Not here: what the responses mean ([`dynamo_core::membership::auto_join::check_callback`]).

use std::time::Duration;

use dynamo_core::entropy::Entropy;
use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::{ClusterView, NodeInfo};
use dynamo_core::membership::messages::membership::{
    CALLBACK_PATH, CallbackDocument, CallbackRequest, NODE_PATH,
};
use dynamo_core::operators::messages::hosts::HOST_PATH;
use http::Method;
use serde::de::IgnoredAny;
use service_kit::peer::{PeerClient, PeerRequest};
use service_kit::rng::OsEntropy;

use crate::agent::Agent;
use crate::peers::{JOIN_TIMEOUT, get};

/// Time for the response of a member, which includes that for its own calls.
const CALLBACK_TIMEOUT: Duration = JOIN_TIMEOUT.saturating_mul(2);

/// Asks the members in random order, until one has tried to call `me`.
pub(crate) async fn request(
    view: &ClusterView,
    client: &PeerClient,
    me: NodeId,
) -> Option<CallbackDocument> {
    let mut members = Vec::from_iter(view.members());
    members.sort_by_cached_key(|_| OsEntropy.next_u64());
    for member in members {
        if let Some(tried) = ask(member, client, me).await {
            return Some(tried);
        }
    }
    None
}

async fn ask(member: &NodeInfo, client: &PeerClient, node: NodeId) -> Option<CallbackDocument> {
    let address = member.addresses.membership.as_deref()?;
    let body = serde_json::to_vec(&CallbackRequest { node }).ok()?;
    let request = PeerRequest::idempotent(Method::POST, address, CALLBACK_PATH, CALLBACK_TIMEOUT);
    let response = client.call(request.to(member.id).json(body.into())).await.ok()?;
    serde_json::from_slice(&response.into_success().ok()?.body).ok()
}

/// Calls `node` over new connections and by a new look-up of its name, as any other process would.
pub(crate) async fn perform(agent: &Agent, client: &PeerClient, node: NodeId) -> CallbackDocument {
    let addresses = agent.view().states().get(node).map(|state| state.addresses.clone());
    let Some(addresses) = addresses else { return CallbackDocument::UnknownNode };
    let client = &client.for_long_polls(1);
    let call = |address: Option<String>, path| async move {
        let address = address.unwrap_or_default();
        client.doubt_host(&address);
        let request = PeerRequest::get(&address, path, JOIN_TIMEOUT).to(node);
        let error = get::<IgnoredAny>(client, request).await.err()?;
        Some(CallbackDocument::Failed { address, error })
    };
    let (storage, membership) =
        tokio::join!(call(addresses.storage, HOST_PATH), call(addresses.membership, NODE_PATH));
    storage.or(membership).unwrap_or(CallbackDocument::Reached)
}

//! Commits a plan. If the plan bootstraps a cluster, first asks the other founders for their release.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::limits::GOSSIP_TIMEOUT_MS;
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::messages::upgrade::VERSION_PATH;
use dynamo_core::operators::upgrade::{Reply, admit_founders, co_founders};
use http::{Method, StatusCode};
use service_kit::peer::{PeerClient, PeerRequest};
use tokio::task::JoinSet;

use crate::agent::{Agent, ChangeError};

/// Commits the delta that `decide` returns. Calls it twice if there is no cluster yet.
pub(crate) async fn commit<E>(
    agent: &Arc<Agent>,
    client: &PeerClient,
    decide: impl Fn(&Membership) -> Result<Delta, E>,
) -> Result<(), ChangeError<E>> {
    let mut asking = JoinSet::new();
    if agent.view().cluster().is_none() {
        let draft = decide(&agent.view()).map_err(ChangeError::Refused)?;
        asking.extend(co_founders(&draft).map(|address| ask(client.clone(), address.to_owned())));
    }
    let replies = asking.join_all().await;
    agent.change(|view| Ok(Some(admit_founders(decide(view)?, &replies)))).await.map(drop)
}

async fn ask(client: PeerClient, address: String) -> Reply {
    let timeout = Duration::from_millis(GOSSIP_TIMEOUT_MS);
    match client.call(PeerRequest::idempotent(Method::GET, &address, VERSION_PATH, timeout)).await {
        Ok(response) if response.status == StatusCode::NOT_FOUND => {
            tracing::warn!(
                peer = address,
                "a founder runs an older release: upgrade it, then run `atoll upgrade finalize`"
            );
            Reply::Older
        }
        Ok(response) => {
            serde_json::from_slice(&response.body).map_or(Reply::Unreachable, Reply::Version)
        }
        Err(_) => Reply::Unreachable,
    }
}

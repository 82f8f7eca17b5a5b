//! The credentials of links, for routers and for the worker of this host.

use axum::Extension;
use axum::extract::State;
use dynamo_core::regions::linking::{Unsealed, VaultRequest};
use service_kit::http::error::Problem;
use service_kit::http::json::{JsonResponse, StrictJson};
use service_kit::peer::gate::PeerContext;

use super::{Api, only_nodes};

/// `POST /v1/links`.
pub async fn vault(
    State(Api { node, .. }): State<Api>,
    Extension(peer): Extension<PeerContext>,
    StrictJson(request): StrictJson<VaultRequest>,
) -> Result<JsonResponse<Unsealed>, Problem> {
    only_nodes(&peer)?;
    let mut unsealed = node.vault.handle(request).await?;
    if peer.sender.is_none_or(|sender| sender.node != node.me) {
        unsealed.links.clear();
    }
    Ok(JsonResponse(unsealed))
}

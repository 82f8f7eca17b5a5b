//! What goes with each handshake: the credentials of the link, context keys, bucket properties, and
//! the comparison of API keys. Records keep flowing if any of it fails.

use std::collections::BTreeSet;

use dynamo_core::limits::{BUCKET_OFFER_MAX, UNLIKE_BUCKETS_MAX};
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::shared_buckets::{Adoption, Offer};
use dynamo_core::regions::far::mesh;
use dynamo_core::regions::linking::{
    AgentLinks, AgentRequest, LINK_BUCKETS_PATH, LINK_CONFIG_PATH, LINKS_BUCKETS_PATH, LINKS_PATH,
    RegionConfig, Unsealed, VaultRequest,
};
use dynamo_core::regions::messages::{Caller, HandshakeResponse};
use dynamo_core::regions::mismatch;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::{Region, Regions};
use crate::limits::REGION_HANDSHAKE_TIMEOUT;

impl Regions {
    /// Chooses the credentials: those of `atoll region link`, else those in this host's settings,
    /// else those that another host has shared from its settings.
    pub(super) async fn load_access(
        &self,
        view: &ClusterView,
        region: &Region,
    ) -> Result<(), String> {
        let mut stored = None;
        if let Some(cluster) = self.linked(view, region)
            && view.links_revision().is_some()
        {
            match self.ask_vault(VaultRequest::Read).await {
                Ok(mut unsealed) => stored = unsealed.links.remove(&cluster),
                Err(_) if region.far().is_some() => return Ok(()),
                Err(why) if region.settings.is_none() && region.routers.access().is_none() => {
                    return Err(why);
                }
                Err(_) if region.settings.is_none() => return Ok(()),
                Err(_) => {}
            }
        }
        let stored = stored.unwrap_or_default();
        match (stored.access, &region.settings) {
            (Some(access), settings) if stored.by_command || settings.is_none() => {
                region.routers.set(access)
            }
            // Files that are being replaced do not take down a link that works.
            (_, Some(settings)) => {
                (settings.access().and_then(|access| region.routers.set(access)))
                    .or_else(|why| region.far().map(drop).ok_or(why))
            }
            _ if stored.is_unreadable => {
                Err("its credentials are encrypted with a cluster secret \
                that this host does not have; restore the secret, or run `atoll region link` again"
                    .to_owned())
            }
            _ => Err("the region is not configured; add it, or run `atoll region link`".to_owned()),
        }
    }

    pub(super) async fn configure(
        &self,
        view: &ClusterView,
        region: &Region,
        hello: &HandshakeResponse,
    ) {
        let (shared, exchanged) =
            tokio::join!(self.share_settings(region, hello), self.exchange(view, region, hello));
        let (mut progress, failure) = (region.progress.lock(), exchanged.and(shared).err());
        if let Some(why) = failure.as_ref().filter(|_| progress.config_failure != failure) {
            tracing::warn!(region.name, why, "properties and keys were not exchanged");
        }
        progress.config_failure = failure;
        let held_back = mismatch::names(&mismatch::held_back(view, hello));
        let unlike = mismatch::names(&mismatch::unlike(view, hello));
        progress.without_quorum.clone_from(&hello.without_quorum);
        let unlike: Vec<_> =
            unlike.union(&progress.conflicts).take(UNLIKE_BUCKETS_MAX).cloned().collect();
        if progress.unlike != unlike && !unlike.is_empty() {
            tracing::info!(region.name, ?unlike, "buckets have different properties there");
        }
        progress.unlike = unlike;
        progress.held_back = held_back.into_iter().take(UNLIKE_BUCKETS_MAX).collect();
    }

    /// Stores settings that have just worked, for hosts that lack them. Only once, as hosts with
    /// different settings would overwrite each other for ever.
    async fn share_settings(
        &self,
        region: &Region,
        hello: &HandshakeResponse,
    ) -> Result<(), String> {
        if let Some(access) = region.routers.access()
            && region.settings.is_some()
            && region.progress.lock().shared.as_ref() != Some(&access)
        {
            self.ask_vault(VaultRequest::Share(hello.cluster, access.clone())).await?;
            region.progress.lock().shared = Some(access);
        }
        Ok(())
    }

    async fn exchange(
        &self,
        view: &ClusterView,
        region: &Region,
        hello: &HandshakeResponse,
    ) -> Result<(), String> {
        let caller = Caller { from: view.cluster(), to: hello.cluster, mesh: mesh(view) };
        let there = region.routers.json(LINK_CONFIG_PATH, Some(caller), &()).await;
        let there: RegionConfig = there.map_err(|error| error.to_string())?;
        let here: AgentLinks =
            self.ask_agent((Method::POST, LINKS_PATH), &AgentRequest::Read).await?;
        {
            let mut progress = region.progress.lock();
            progress.revoked_only_here = here.api_keys.still_valid_at(&there.api_keys);
            progress.revoked_only_there = there.api_keys.still_valid_at(&here.api_keys);
        }
        let accepted = self.accept_contexts(region, caller, &there).await;
        let is_due = here.buckets != there.buckets;
        let conflicts =
            if is_due { self.offer_buckets(region, caller).await? } else { BTreeSet::new() };
        region.progress.lock().conflicts = conflicts;
        accepted
    }

    async fn accept_contexts(
        &self,
        region: &Region,
        caller: Caller,
        there: &RegionConfig,
    ) -> Result<(), String> {
        let signing = there.context_keys.first().ok_or("no storage node responds there")?;
        let accept = VaultRequest::Accept(caller.to, there.context_keys.clone());
        let stored = self.ask_vault(accept).await.map(drop);
        let Unsealed { context_keys, links } = self.ask_vault(VaultRequest::Read).await?;
        let mut accepted = links.values().flat_map(|link| &link.context_keys).chain(&context_keys);
        region.progress.lock().secrets_differ = !accepted.any(|key| key == signing);
        stored
    }

    /// Sends the properties of all buckets. Returns the buckets that keep others there.
    async fn offer_buckets(
        &self,
        region: &Region,
        caller: Caller,
    ) -> Result<BTreeSet<String>, String> {
        let offer: Offer = self.ask_agent((Method::GET, LINKS_BUCKETS_PATH), &()).await?;
        let mut conflicts = BTreeSet::new();
        for part in Vec::from_iter(offer.buckets).chunks(BUCKET_OFFER_MAX) {
            let part = Offer { buckets: part.iter().cloned().collect(), ..offer };
            let adoption = region.routers.json(LINK_BUCKETS_PATH, Some(caller), &part).await;
            let adoption: Adoption = adoption.map_err(|error| error.to_string())?;
            conflicts.extend(adoption.conflicts);
        }
        Ok(conflicts)
    }

    async fn ask_vault(&self, request: VaultRequest) -> Result<Unsealed, String> {
        let stores = self.runner.stores.in_foreground();
        let call = timeout(
            REGION_HANDSHAKE_TIMEOUT,
            stores.post(stores.caller().me(), LINKS_PATH, &request),
        );
        let response = call.await.map_err(|_| "the storage node of this host does not respond")?;
        response.map_err(|error| format!("the storage node of this host: {error}"))
    }

    pub(super) async fn ask_agent<T: DeserializeOwned>(
        &self,
        route: (Method, &str),
        body: &impl Serialize,
    ) -> Result<T, String> {
        let response = self.client.json(&self.agent, route, body, REGION_HANDSHAKE_TIMEOUT).await;
        response.map_err(|problem| problem.detail().to_owned())
    }
}

//! All uses of the cluster secret: the keys of contexts, and the encryption of the
//! [credentials of links](dynamo_core::membership::credentials), which the agent stores.
//!
//! Invariant: the secret never leaves this process, and decrypted credentials never reach a disk.

mod seal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use dynamo_core::id::ClusterId;
use dynamo_core::limits::LINK_REFRESH;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::credentials::{Credential, Slot, Stored, Update};
use dynamo_core::regions::linking::{
    AgentLinks, AgentRequest, LINKS_PATH, Unsealed, UnsealedLink, VaultRequest,
};
use dynamo_core::versions::clock::context::{ContextKey, ContextKeys};
use http::Method;
use serde::Serialize;
use service_kit::config::Secret;
use service_kit::http::error::Problem;
use service_kit::peer::PeerClient;
use tokio::sync::{Mutex, watch};

use self::seal::Sealer;
use crate::limits::VAULT_TIMEOUT;

pub struct Vault {
    sealer: Sealer,
    own_keys: Vec<ContextKey>,
    contexts: ArcSwap<ContextKeys>,
    /// Held during a request, so that an older response of the agent never replaces a newer one.
    turn: Mutex<()>,
    /// The address of this host's agent.
    agent: String,
    client: PeerClient,
}

impl std::fmt::Debug for Vault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Vault").finish_non_exhaustive()
    }
}

impl Vault {
    /// `None` without a secret. `agent` is the address of this host's agent.
    pub fn new(secrets: &[Secret], agent: String, client: PeerClient) -> Option<Self> {
        let secrets = secrets.iter().map(Secret::expose);
        let own_keys: Vec<_> = secrets.clone().map(ContextKey::derive).collect();
        let contexts = ArcSwap::from_pointee(ContextKeys::new(own_keys.clone())?);
        Some(Self {
            sealer: Sealer::new(secrets),
            own_keys,
            contexts,
            turn: Mutex::new(()),
            agent,
            client,
        })
    }

    /// The keys that sign contexts, and verify those of this region and of linked ones.
    pub fn contexts(&self) -> Guard<Arc<ContextKeys>> {
        self.contexts.load()
    }

    /// The fingerprints of this node's secrets, the signing one first.
    pub fn fingerprints(&self) -> Vec<String> {
        self.own_keys.iter().map(ContextKey::fingerprint).collect()
    }

    /// Reads the credentials whenever a ring shows that they have changed.
    pub async fn follow(&self, mut rings: watch::Receiver<Option<Arc<ClusterView>>>) {
        let mut known = None;
        loop {
            let revision = rings.borrow_and_update().as_ref().and_then(|v| v.links_revision());
            if revision != known
                && let Err(error) = self.handle(VaultRequest::Read).await
            {
                tracing::debug!(%error, "the credentials of links cannot be read");
                tokio::time::sleep(LINK_REFRESH).await;
                continue;
            }
            known = revision;
            if rings.changed().await.is_err() {
                return;
            }
        }
    }

    /// Performs a request, and returns the credentials as they are afterwards.
    ///
    /// # Errors
    /// The refusal of the agent; `not_ready` if it does not respond.
    pub async fn handle(&self, request: VaultRequest) -> Result<Unsealed, Problem> {
        let _turn = self.turn.lock().await;
        let mut stored = self.ask(AgentRequest::Read).await?;
        if let Some(update) = self.update(request, &stored) {
            stored = self.ask(update).await?;
        }
        let links = self.unseal(&stored);
        let foreign = links.values().flat_map(|link| &link.context_keys);
        if let Some(keys) = ContextKeys::new(self.own_keys.iter().chain(foreign).copied()) {
            self.contexts.store(Arc::new(keys));
        }
        for Stored { cluster, slot, stamp, credential } in stored {
            if let Some(values) = self.sealer.reseal(&slot.register(cluster), &credential.values) {
                let credential = Credential { values, ..credential };
                let update = Update::Replace { slot, seen: Some(stamp), credential };
                self.ask(AgentRequest::Update(cluster, update)).await?;
                tracing::info!(%cluster, ?slot, "link credentials now use the current cluster secret");
            }
        }
        Ok(Unsealed { context_keys: self.own_keys.clone(), links })
    }

    fn update(&self, request: VaultRequest, stored: &[Stored]) -> Option<AgentRequest> {
        let (cluster, slot, plain) = match request {
            VaultRequest::Read => return None,
            VaultRequest::Link { name, cluster, access } => {
                let access = self.sealer.seal(&Slot::Access.register(cluster), &json(&access));
                return Some(AgentRequest::Update(cluster, Update::Link { name, access }));
            }
            VaultRequest::Share(cluster, access) => (cluster, Slot::Access, json(&access)),
            VaultRequest::Accept(cluster, keys) => {
                (cluster, Slot::Contexts, json(&BTreeSet::from_iter(keys)))
            }
        };
        let known = stored.iter().find(|known| (known.cluster, known.slot) == (cluster, slot));
        if known
            .is_some_and(|of| of.credential.by_command || self.open(of).as_ref() == Some(&plain))
        {
            return None;
        }
        let values = self.sealer.seal(&slot.register(cluster), &plain);
        let (credential, seen) =
            (Credential { values, by_command: false }, known.map(|of| of.stamp));
        Some(AgentRequest::Update(cluster, Update::Replace { slot, seen, credential }))
    }

    fn open(&self, stored: &Stored) -> Option<Vec<u8>> {
        self.sealer.open(&stored.slot.register(stored.cluster), &stored.credential.values)
    }

    fn unseal(&self, stored: &[Stored]) -> BTreeMap<ClusterId, UnsealedLink> {
        let mut links = BTreeMap::<ClusterId, UnsealedLink>::new();
        for stored in stored {
            let link = links.entry(stored.cluster).or_default();
            let plain = self.open(stored).unwrap_or_default();
            match stored.slot {
                Slot::Grants => {}
                Slot::Access => {
                    link.access = serde_json::from_slice(&plain).ok();
                    link.is_unreadable = link.access.is_none();
                    link.by_command = stored.credential.by_command;
                }
                Slot::Contexts => {
                    link.context_keys = serde_json::from_slice(&plain).unwrap_or_default();
                }
            }
        }
        links
    }

    async fn ask(&self, request: AgentRequest) -> Result<Vec<Stored>, Problem> {
        let links =
            self.client.json(&self.agent, (Method::POST, LINKS_PATH), &request, VAULT_TIMEOUT);
        links.await.map(|links: AgentLinks| links.stored)
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("strings and numbers are always JSON")
}

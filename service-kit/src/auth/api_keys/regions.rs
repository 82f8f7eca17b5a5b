//! API keys and other regions: the keys that `atoll region link` has issued, which are in no file,
//! and the summary by which two regions compare their key files.

use std::sync::Arc;

use dynamo_core::regions::linking::KeyStates;

use super::{ApiKeys, Principal};
use crate::auth::api_key::{KeyDigest, KeyId};
use crate::auth::scope::Scope;

impl ApiKeys {
    /// Replaces the keys of links. They have the scope `replicate`.
    pub fn set_link_keys(&self, digests: Vec<KeyDigest>) {
        *self.0.link_keys.lock() = digests;
    }

    pub(super) fn verify_link_key(&self, presented: &KeyDigest) -> Option<Arc<Principal>> {
        let is_known = self.0.link_keys.lock().iter().any(|digest| presented.matches(digest));
        is_known.then(|| {
            let (id, scopes) = (KeyId::of_links(), vec![Scope::Replicate]);
            Arc::new(Principal { id, scopes, buckets: Vec::new(), rate: None, at_once: None })
        })
    }

    /// The keys of the file that are valid, and those that are revoked. Keys that the cluster has created
    /// are in no other region.
    pub fn states(&self) -> KeyStates {
        let (mut states, now) = (KeyStates::default(), self.0.clock.wall());
        let cluster = self.0.cluster.load_full();
        for (id, (_, entry)) in &self.0.file.current().keys {
            for version in &entry.versions {
                let by_cluster = cluster.as_ref().is_some_and(|it| it.has_revoked(&version.sha256));
                if by_cluster || version.revoked_at.is_some() {
                    states.revoked.insert(version.sha256.fingerprint(), id.to_string());
                } else if version.is_active(now) {
                    states.valid.insert(version.sha256.fingerprint(), id.to_string());
                }
            }
        }
        states
    }
}

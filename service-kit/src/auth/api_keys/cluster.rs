//! The keys that belong to the cluster. They come with each ring, and are in force before it.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::Arc;

use dynamo_core::membership::api_keys::{Grant, KeyFact, KeyFacts, KeyState};
use dynamo_core::membership::messages::ring::RingKeys;
use dynamo_core::operators::api_keys::list;
use dynamo_core::operators::messages::api_keys::{ApiKey, ApiKeySource, ApiKeyStatus};
use dynamo_core::time::WallMs;

use super::{ApiKeys, Denial, Principal};
use crate::auth::api_key::{KeyDigest, KeyId};
use crate::auth::key_file::{KeyEntry, KeyVersion};
use crate::expiry::Expiry;

/// The facts, and the same prepared for requests.
pub(super) struct ClusterKeys {
    facts: KeyFacts,
    by_digest: HashMap<[u8; 32], Key>,
}

enum Key {
    Created { principal: Arc<Principal>, expires: Option<WallMs> },
    Revoked,
}

impl ClusterKeys {
    fn new(facts: KeyFacts) -> Self {
        let prepare = |(digest, fact): (&String, &KeyFact)| {
            let key = match &fact.state {
                KeyState::Revoked(_) => Key::Revoked,
                KeyState::Created(grant) => {
                    let entry = KeyEntry::of_grant(fact.id.parse().ok()?, grant).ok()?;
                    let principal = Arc::new(Principal::of(&entry));
                    Key::Created { principal, expires: grant.expires_at_ms }
                }
            };
            Some((KeyDigest::from_hex(digest)?.bytes(), key))
        };
        Self { by_digest: facts.0.iter().filter_map(prepare).collect(), facts }
    }

    /// `None` if the cluster knows nothing of this key. The time of the lookup depends only on a
    /// digest, which a caller cannot choose.
    pub(super) fn verify(
        &self,
        presented: &KeyDigest,
        now: WallMs,
    ) -> Option<Result<Arc<Principal>, Denial>> {
        Some(match self.by_digest.get(&presented.bytes())? {
            Key::Revoked => Err(Denial::Revoked),
            Key::Created { expires: Some(end), .. } if *end <= now => Err(Denial::Expired),
            Key::Created { principal, .. } => Ok(Arc::clone(principal)),
        })
    }

    pub(super) fn has_revoked(&self, digest: &KeyDigest) -> bool {
        matches!(self.by_digest.get(&digest.bytes()), Some(Key::Revoked))
    }
}

impl KeyEntry {
    /// An entry without versions.
    ///
    /// Fails if a key file could not have these permissions.
    pub fn of_grant(id: KeyId, grant: &Grant) -> Result<Self, String> {
        let entry = Self {
            id,
            scopes: grant.scopes.iter().map(|scope| scope.parse()).collect::<Result<_, _>>()?,
            buckets: grant.buckets.iter().map(|text| text.parse()).collect::<Result<_, _>>()?,
            requests_per_s: grant.requests_per_s,
            requests_at_once: grant.requests_at_once,
            versions: Vec::new(),
        };
        entry.check().map(|()| entry)
    }

    /// Its versions, as they are listed.
    pub fn listed(&self, now: WallMs) -> impl Iterator<Item = ApiKey> {
        let listed = move |version: &KeyVersion| ApiKey {
            id: self.id.to_string(),
            version: version.version,
            sha256: version.sha256.to_hex(),
            status: match (version.revoked_at, version.is_active(now)) {
                (Some(_), _) => ApiKeyStatus::Revoked,
                (None, true) => ApiKeyStatus::Valid,
                (None, false) => ApiKeyStatus::Expired,
            },
            source: ApiKeySource::File,
            grant: Some(Grant {
                scopes: self.scopes.iter().map(ToString::to_string).collect(),
                buckets: self.buckets.iter().map(ToString::to_string).collect(),
                requests_per_s: self.requests_per_s,
                requests_at_once: self.requests_at_once,
                created_at_ms: version.created_at.0,
                expires_at_ms: version.expires_at.map(|end| end.0),
            }),
        };
        self.versions.iter().map(listed)
    }
}

/// Extends the parser of a ring watch: `keys` get those of each ring before the ring is used.
pub fn with_keys<T, E: Display>(
    keys: Option<ApiKeys>,
    parse: impl Fn(&[u8]) -> Result<T, E>,
) -> impl Fn(&[u8]) -> Result<T, String> {
    move |document| {
        let ring = parse(document).map_err(|error| error.to_string())?;
        let taken = keys.as_ref().map(|keys| keys.take_from(document));
        taken.transpose().map(|_| ring).map_err(|error| error.to_string())
    }
}

impl ApiKeys {
    pub(super) fn take_from(&self, document: &[u8]) -> Result<(), serde_json::Error> {
        let RingKeys { api_keys } = serde_json::from_slice(document)?;
        if self.0.cluster.load().as_ref().is_none_or(|known| known.facts != api_keys) {
            self.0.cluster.store(Some(Arc::new(ClusterKeys::new(api_keys))));
            self.show_expiries();
        }
        Ok(())
    }

    /// False until this process has had a ring, and with it the cluster's revocations.
    pub fn knows_cluster(&self) -> bool {
        self.0.cluster.load().is_some()
    }

    /// The facts that came with the ring.
    pub fn of_cluster(&self) -> KeyFacts {
        self.0.cluster.load().as_ref().map(|keys| keys.facts.clone()).unwrap_or_default()
    }

    /// The keys of the file, whatever the cluster says of them.
    pub fn of_file(&self) -> Vec<ApiKey> {
        let (now, file) = (self.0.clock.wall(), self.0.file.current());
        file.keys.values().flat_map(|(_, entry)| entry.listed(now)).collect()
    }

    /// The valid keys that will expire.
    pub fn expiries(&self) -> Vec<(ApiKey, Expiry)> {
        let keys = list(&self.of_cluster(), self.of_file(), self.0.clock.wall());
        let expiry = |key: ApiKey| {
            let grant = key.grant.as_ref().filter(|_| key.status == ApiKeyStatus::Valid)?;
            let what = format!("version {} of the API key '{}'", key.version, key.id);
            let expiry = Expiry { what, begins: grant.created_at_ms, ends: grant.expires_at_ms? };
            Some((key, expiry))
        };
        keys.into_iter().filter_map(expiry).collect()
    }

    pub(super) fn show_expiries(&self) {
        let metrics = &self.0.metrics;
        metrics.expires.reset();
        metrics.lifetime.reset();
        for (key, expiry) in self.expiries() {
            let (labels, (ends, lifetime)) = ([key.id, key.version.to_string()], expiry.seconds());
            metrics.expires.with_label_values(&labels).set(ends);
            metrics.lifetime.with_label_values(&labels).set(lifetime);
        }
    }
}

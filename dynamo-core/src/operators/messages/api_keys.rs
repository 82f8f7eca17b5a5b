//! The API keys of a cluster, as administrators see and change them.

use serde::{Deserialize, Serialize};

use crate::membership::api_keys::Grant;
use crate::time::WallMs;

/// `GET` at a router returns [`ApiKeyList`]. Below it, `/{id}` takes a `POST` of [`NewApiKey`] and
/// a `DELETE`.
pub const API_KEYS_PATH: &str = "/v1/api-keys";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApiKeyStatus {
    Valid,
    Expired,
    Revoked,
}

/// Where a key is recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ApiKeySource {
    Cluster,
    File,
}

/// One version of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    pub id: String,
    pub version: u32,
    /// SHA-256 of the key's text.
    pub sha256: String,
    pub status: ApiKeyStatus,
    pub source: ApiKeySource,
    /// Absent once the cluster has revoked it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant: Option<Grant>,
}

/// All versions of all keys, by ID and version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKeyList {
    pub keys: Vec<ApiKey>,
}

/// A new key, or a new version. Absent permissions are those of the latest version. If that expires,
/// this one needs `expires_at_ms` or `never_expires`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NewApiKey {
    pub scopes: Vec<String>,
    /// Patterns of bucket names; for a new key `*`.
    pub buckets: Vec<String>,
    pub requests_per_s: Option<u32>,
    pub requests_at_once: Option<u32>,
    pub expires_at_ms: Option<WallMs>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub never_expires: bool,
}

/// The only message that has the text of a key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedApiKey {
    pub id: String,
    pub version: u32,
    pub key: String,
    pub grant: Grant,
    /// The hosts that have not confirmed it. They learn of it through gossip.
    pub unreached: Vec<String>,
}

impl std::fmt::Debug for CreatedApiKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CreatedApiKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// A revocation. It stands even if hosts were not reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedApiKey {
    pub id: String,
    /// The versions that are revoked now, also those that were before.
    pub revoked: Vec<u32>,
    /// The hosts that have not confirmed it, and may accept the key until they reach a peer.
    pub unreached: Vec<String>,
}

//! Calls for operators: the busiest keys, API keys and their permissions, and pausing workers.

use dynamo_core::operators::messages::api_keys::{
    API_KEYS_PATH, ApiKey, ApiKeyList, CreatedApiKey, NewApiKey, RevokedApiKey,
};
use dynamo_core::operators::messages::operations::ClusterAntiEntropy;
use dynamo_core::operators::messages::top::{TOP_PATH, TOP_ROWS_MAX, Top};
use dynamo_core::repair::messages::worker::{PAUSE_PATH, RESUME_PATH};
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use crate::cluster::{Cluster, json_body};
use crate::error::Error;
use crate::transport::exchange::{Kind, Request};

impl Cluster {
    /// The busiest keys, buckets and API keys of all routers, at most `limit` of each. With
    /// `bucket`, keys of other buckets are left out. Needs the scope `admin`.
    ///
    /// Routers that do not respond are not an error: see [`Top::missing`].
    pub async fn top(&self, limit: u16, bucket: Option<&str>) -> Result<Top, Error> {
        self.read(&format!("{TOP_PATH}?limit={limit}{}", parameter("&bucket", bucket))).await
    }

    /// Like [`Self::top`], with all rows of the one router that responds.
    pub async fn top_of_router(&self, bucket: Option<&str>) -> Result<Top, Error> {
        let only = parameter("&bucket", bucket);
        self.read(&format!("{TOP_PATH}?local=true&limit={TOP_ROWS_MAX}{only}")).await
    }

    /// The scopes that this client's API key has for `bucket`, such as `read` or `admin`.
    pub async fn permissions(&self, bucket: &str) -> Result<Vec<String>, Error> {
        #[derive(Deserialize)]
        struct Permissions {
            scopes: Vec<String>,
        }
        let path = format!("/v1/permissions{}", parameter("?bucket", Some(bucket)));
        Ok(self.read::<Permissions>(&path).await?.scopes)
    }

    /// All versions of the API keys of the cluster and of its key files. Needs the scope `admin`.
    pub async fn api_keys(&self) -> Result<Vec<ApiKey>, Error> {
        Ok(self.read::<ApiKeyList>(API_KEYS_PATH).await?.keys)
    }

    /// Creates the API key `id`, or a new version of it.
    pub async fn create_api_key(&self, id: &str, new: &NewApiKey) -> Result<CreatedApiKey, Error> {
        let mut request = Request::new(Method::POST, api_key_path(id), Kind::Write);
        json_body(&mut request, new)?;
        self.send(request).await
    }

    /// Revokes one version of an API key, or all. Hosts that are down are not an error: see
    /// [`RevokedApiKey::unreached`].
    ///
    /// Fails with 404 for an unknown key, and without `force` with 409 for the last admin key.
    pub async fn revoke_api_key(
        &self,
        id: &str,
        version: Option<u32>,
        force: bool,
    ) -> Result<RevokedApiKey, Error> {
        let version = version.map(|number| format!("&version={number}")).unwrap_or_default();
        let target = format!("{}?force={force}{version}", api_key_path(id));
        self.send(Request::new(Method::DELETE, target, Kind::NamedWrite)).await
    }

    /// Pauses or resumes the worker of `node`, or all workers. A node without a report in the
    /// result has not confirmed it.
    ///
    /// Fails with 404 for an unknown node, 503 if no worker has confirmed.
    pub async fn set_workers_paused(
        &self,
        paused: bool,
        node: Option<&str>,
    ) -> Result<ClusterAntiEntropy, Error> {
        let path = if paused { PAUSE_PATH } else { RESUME_PATH };
        let target = format!("{path}{}", parameter("?node", node));
        self.send(Request::new(Method::POST, target.as_str(), Kind::Write)).await
    }
}

fn api_key_path(id: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');
    format!("{API_KEYS_PATH}/{}", utf8_percent_encode(id, RESERVED))
}

fn parameter(name: &str, value: Option<&str>) -> String {
    let encoded = value.map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC));
    encoded.map(|value| format!("{name}={value}")).unwrap_or_default()
}

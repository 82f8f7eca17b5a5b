//! Calls for operators: the busiest keys, the permissions of the API key, and pausing workers.

use dynamo_core::operators::messages::operations::ClusterAntiEntropy;
use dynamo_core::operators::messages::top::{TOP_PATH, TOP_ROWS_MAX, Top};
use dynamo_core::repair::messages::worker::{PAUSE_PATH, RESUME_PATH};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde::Deserialize;

use crate::cluster::Cluster;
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
    ///
    /// Fails with 404 from a router before 0.4.0.
    pub async fn permissions(&self, bucket: &str) -> Result<Vec<String>, Error> {
        #[derive(Deserialize)]
        struct Permissions {
            scopes: Vec<String>,
        }
        let path = format!("/v1/permissions{}", parameter("?bucket", Some(bucket)));
        Ok(self.read::<Permissions>(&path).await?.scopes)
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

fn parameter(name: &str, value: Option<&str>) -> String {
    let encoded = value.map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC));
    encoded.map(|value| format!("{name}={value}")).unwrap_or_default()
}

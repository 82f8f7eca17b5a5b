//! Greets a region now and then. The link is up if both clusters have linked each other, and their
//! buckets fit together.

use bytes::Bytes;
use dynamo_core::limits::REGION_RETRY;
use dynamo_core::membership::links::notes_second_crdt;
use dynamo_core::regions::far::{Unwelcome, compare_buckets};
use dynamo_core::regions::messages::{Greeting, Hello, LINK_HELLO_PATH, LinkRequest, REGIONS_PATH};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method};
use service_kit::peer::PeerRequest;
use tokio::time::{sleep, timeout};

use super::{Far, Region, Regions};
use crate::limits::{CALL_TIMEOUT, REGION_GREET_INTERVAL};
use crate::peers::call::{Ask, CallError};

const JSON: &str = "application/json";

impl Regions {
    pub(super) async fn greet(&self, region: &Region) {
        loop {
            let link = self.look_at(region).await;
            let is_up = link.is_ok();
            if *region.link.borrow() != link {
                match &link {
                    Ok(far) => {
                        tracing::info!(region.name, %far.cluster, %far.cluster_version, "the link is up");
                    }
                    Err(why) => tracing::warn!(region.name, why, "the link is down"),
                }
                region.link.send_modify(|known| *known = link);
            }
            if is_up {
                timeout(REGION_GREET_INTERVAL, region.doubted.notified()).await.ok();
            } else {
                region.routers.reload();
                sleep(REGION_RETRY).await;
            }
        }
    }

    async fn look_at(&self, region: &Region) -> Result<Far, String> {
        let view = self.view.load_full().ok_or("this host has no ring yet")?;
        let greeting = serde_json::to_vec(&Greeting { from: view.cluster() });
        let body = greeting.map_err(|error| error.to_string())?.into();
        let (path, method) = (LINK_HELLO_PATH.to_owned(), Method::POST);
        let ask = Ask { work: None, method, path, content_type: JSON, body };
        let greeted = region.routers.call(LINK_HELLO_PATH, None, &ask).await;
        let answer = greeted.map_err(|error| match error {
            CallError::Refused(problem) => format!("it refuses: {problem}"),
            other => other.to_string(),
        })?;
        let hello: Hello =
            serde_json::from_slice(&answer).map_err(|_| "the answer is not that of a router")?;
        let unlike = compare_buckets(&view, &hello).map_err(|why| why.to_string())?;
        *region.local_buckets.lock() = hello.local_buckets().cloned().collect();
        let before = std::mem::replace(&mut region.progress.lock().unlike, unlike.clone());
        if before != unlike && !unlike.is_empty() {
            tracing::warn!(region.name, ?unlike, "buckets have other properties there");
        }
        let cluster_version = hello.cluster_version.min(view.cluster_version());
        let request = LinkRequest { cluster: hello.cluster, cluster_version };
        if self.linked(&view, region) != Some(hello.cluster) {
            self.link(region, request).await?;
            return Err("it is being linked".to_owned());
        }
        if notes_second_crdt(view.cluster_version(), hello.cluster_version)
            && view.links().any(|link| link.cluster == hello.cluster && !link.reads_second_crdt)
        {
            self.link(region, request).await?;
        }
        if !hello.is_linked {
            return Err(format!("it refuses: {}", Unwelcome::Unlinked(view.cluster())));
        }
        let Hello { cluster, partitions, cluster_version, .. } = hello;
        Ok(Far { cluster, partitions, cluster_version })
    }

    /// Asks the agent to link a cluster. The next ring has the link.
    async fn link(&self, region: &Region, link: LinkRequest) -> Result<(), String> {
        let (address, client) = &self.agent;
        let body = serde_json::to_vec(&link).map_err(|error| error.to_string())?;
        let request = PeerRequest {
            address,
            receiver: None,
            method: Method::PUT,
            path: &format!("{REGIONS_PATH}/{}", region.name),
            headers: HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(JSON))]),
            body: Bytes::from(body),
            timeout: CALL_TIMEOUT,
            idempotent: true,
        };
        let answer = client.call(request).await;
        let answer = answer.map_err(|error| format!("the agent of this host: {error}"))?;
        answer.into_success().map(drop).map_err(|problem| problem.detail().to_owned())
    }
}

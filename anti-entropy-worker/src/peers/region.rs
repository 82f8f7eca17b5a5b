//! Calls to the routers of another region, over HTTP with an API key of that cluster.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::{Bytes, BytesMut};
use dynamo_core::id::NodeId;
use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;
use dynamo_core::regions::linking::Access;
use dynamo_core::regions::messages::{CALLER_HEADER, CALLER_NODE_HEADER, Caller};
use dynamo_core::wire::headers::BACKGROUND;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use reqwest::RequestBuilder;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service_kit::http::error::Problem;
use service_kit::tls::client_of_pem;

use super::call::{Ask, CallError};
use crate::config::check_urls;
use crate::limits::{REGION_CONNECT_TIMEOUT, REGION_HANDSHAKE_TIMEOUT, REGION_SILENCE_MAX};

/// The routers of one region. Calls stay with a router until it fails.
#[derive(Debug)]
pub struct Routers {
    me: NodeId,
    target: ArcSwapOption<(Access, reqwest::Client)>,
    current: AtomicUsize,
}

impl Routers {
    /// For calls of the node `me`. Its ID also spreads the hosts of this cluster over the routers.
    pub fn new(me: NodeId) -> Self {
        Self { me, target: ArcSwapOption::empty(), current: AtomicUsize::new(me.0 as usize) }
    }

    /// Checks credentials without using them.
    ///
    /// # Errors
    /// As [`Self::set`].
    pub fn check(access: &Access) -> Result<(), String> {
        client(access).map(drop)
    }

    /// The credentials in use.
    pub fn access(&self) -> Option<Access> {
        self.target.load().as_deref().map(|(access, _)| access.clone())
    }

    /// Uses these credentials from the next call on.
    ///
    /// # Errors
    /// Fails if a URL, the CA or the key is malformed.
    pub fn set(&self, access: Access) -> Result<(), String> {
        if self.access().as_ref() != Some(&access) {
            let client = client(&access)?;
            self.target.store(Some(Arc::new((access, client))));
        }
        Ok(())
    }

    /// Makes the next call open a new connection.
    pub fn reconnect(&self) {
        if let Some(access) = self.access()
            && let Ok(client) = client(&access)
        {
            self.target.store(Some(Arc::new((access, client))));
        }
    }

    /// A handshake request, with a timeout of [`REGION_HANDSHAKE_TIMEOUT`] per router.
    pub async fn json<T: DeserializeOwned>(
        &self,
        path: &str,
        caller: Option<Caller>,
        body: &impl Serialize,
    ) -> Result<T, CallError> {
        let body = serde_json::to_vec(body).map_err(CallError::bad)?.into();
        let (method, content_type) = (Method::POST, "application/json");
        let ask = Ask { work: None, method, path: path.to_owned(), content_type, body };
        let response = self.call_within(Some(REGION_HANDSHAKE_TIMEOUT), path, caller, &ask).await?;
        serde_json::from_slice(&response).map_err(|_| CallError::bad("it is not from a router"))
    }

    /// Sends `ask` to `path`. If a router does not respond, the others are tried once each.
    pub async fn call(
        &self,
        path: &str,
        caller: Option<Caller>,
        ask: &Ask,
    ) -> Result<Bytes, CallError> {
        self.call_within(None, path, caller, ask).await
    }

    async fn call_within(
        &self,
        limit: Option<Duration>,
        path: &str,
        caller: Option<Caller>,
        ask: &Ask,
    ) -> Result<Bytes, CallError> {
        let target = self.target.load_full().ok_or(CallError::NoAddress)?;
        let ((Access { routers, .. }, client), mut tries) = (&*target, 1);
        loop {
            let turn = self.current.load(Ordering::Relaxed);
            let url = format!("{}{path}", routers[turn % routers.len()].trim_end_matches('/'));
            let request = client.post(url).header(CALLER_NODE_HEADER, self.me.to_string());
            let request = limit.into_iter().fold(request, RequestBuilder::timeout);
            let error = match Self::once(request, caller, ask).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let try_next_router = match &error {
                // A router may not have received a new key yet.
                CallError::Refused(problem) => {
                    problem.status().is_server_error()
                        || problem.status() == StatusCode::UNAUTHORIZED
                }
                _ => true,
            };
            if try_next_router {
                let next = turn.wrapping_add(1);
                self.current
                    .compare_exchange(turn, next, Ordering::Relaxed, Ordering::Relaxed)
                    .ok();
            }
            if !try_next_router || tries == routers.len() {
                return Err(error);
            }
            tries += 1;
        }
    }

    async fn once(
        request: RequestBuilder,
        caller: Option<Caller>,
        ask: &Ask,
    ) -> Result<Bytes, CallError> {
        let mut request = request.header(CONTENT_TYPE, ask.content_type);
        if let Some(caller) = caller {
            request = request.header(CALLER_HEADER, caller.to_string());
        }
        if let Some(work) = ask.work {
            request = request.header(BACKGROUND, work.as_str());
        }
        let mut response = request.body(ask.body.clone()).send().await.map_err(failed)?;
        let mut body = BytesMut::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > RECORD_MESSAGE_BYTES_MAX {
                return Err(CallError::TooLarge);
            }
            body.extend_from_slice(&chunk);
        }
        if response.status().is_success() {
            return Ok(body.freeze());
        }
        Err(CallError::Refused(Problem::from_response(
            response.status(),
            response.headers(),
            &body,
        )))
    }
}

fn client(access: &Access) -> Result<reqwest::Client, String> {
    check_urls(&access.routers)?;
    let mut headers = HeaderMap::new();
    if let Some(key) = &access.key {
        let mut value = HeaderValue::try_from(format!("Bearer {key}"))
            .map_err(|_| "the key is not an API key".to_owned())?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    reqwest::Client::builder()
        .default_headers(headers)
        .tls_backend_preconfigured(client_of_pem(access.ca.as_deref().unwrap_or_default())?)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(REGION_CONNECT_TIMEOUT)
        .read_timeout(REGION_SILENCE_MAX)
        .build()
        .map_err(|error| error.to_string())
}

/// The error with its root cause, which shows an operator what to fix.
#[expect(clippy::needless_pass_by_value, reason = "used as the function of map_err")]
fn failed(error: reqwest::Error) -> CallError {
    let deepest =
        std::iter::successors(Some(&error as &dyn Error), |error| (*error).source()).last();
    let router = error.url().map(|url| url.origin().ascii_serialization()).unwrap_or_default();
    CallError::Region(format!("{router}: {}", deepest.unwrap_or(&error)))
}

#[cfg(test)]
mod tests {
    use axum::routing::post;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    #[ignore = "slow: `just test-full`"]
    async fn a_handshake_passes_a_router_that_hangs() {
        let hanging = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let good = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let routers = [&hanging, &good].map(|at| format!("http://{}", at.local_addr().unwrap()));
        let app = axum::Router::new().route("/hello", post(async || "\"hello\""));
        tokio::spawn(async move { axum::serve(good, app).await });

        let (access, routers) =
            (Access { routers: routers.into(), ca: None, key: None }, Routers::new(NodeId(0)));
        routers.set(access).unwrap();
        let handshake =
            tokio::time::timeout(REGION_SILENCE_MAX, routers.json::<String>("/hello", None, &()));
        assert_eq!(handshake.await.unwrap().unwrap(), "hello");
    }
}

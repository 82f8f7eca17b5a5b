//! Moves Redis clients away from a router that cannot serve.

use std::collections::HashMap;
use std::net::IpAddr;

use bytes::BytesMut;
use dynamo_core::time::Mono;
use parking_lot::Mutex;
use service_kit::http::accept::Stream;
use service_kit::limits::LAST_REQUEST_GRACE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::Redis;
use super::failure::{Cause, Failure};
use super::reply::{Reply, Version};
use super::table::is;
use super::wire::{Input, Limits, Parser};
use crate::limits::{REDIS_SMALL_COMMAND_BYTES, REDIS_STRANGER_COMMANDS_MAX, SENTINEL_CLIENTS_MAX};
use crate::serving::{Outage, Status};

#[derive(Debug, Default)]
pub(super) struct Failover {
    /// The addresses that have used Sentinel discovery, with the last time. Their clients know
    /// other routers.
    discoverers: Mutex<HashMap<IpAddr, Mono>>,
}

impl Failover {
    pub(super) fn note_discovery(&self, source: IpAddr, now: Mono) {
        let mut known = self.discoverers.lock();
        known.insert(source, now);
        if known.len() > SENTINEL_CLIENTS_MAX
            && let Some((&oldest, _)) = known.iter().min_by_key(|(_, at)| **at)
        {
            known.remove(&oldest);
        }
    }

    /// The outage for which a client must leave. While some keys work, a client stays unless it
    /// has somewhere else to go.
    pub(super) fn eviction(&self, status: &Status, source: IpAddr) -> Option<Failure> {
        let outage = status.outage.as_ref()?;
        let has_choice = status.is_replaced || self.discoverers.lock().contains_key(&source);
        (has_choice || !outage.allows_redis).then(|| not_serving(outage))
    }
}

/// Clients treat `LOADING` as a temporary failure of the server, and try again or elsewhere.
fn not_serving(outage: &Outage) -> Failure {
    let text = format!("LOADING this Atoll router cannot serve ({outage})");
    Failure { cause: Cause::Unavailable, text, is_unsupported: false }
}

impl Redis {
    /// Ends a new connection with `failure`, but Sentinel discovery without a reply: after an error,
    /// some clients would not ask the next router.
    pub(super) async fn refuse(
        &self,
        mut stream: Box<dyn Stream>,
        source: IpAddr,
        failure: Failure,
    ) {
        let is_discovery =
            timeout(LAST_REQUEST_GRACE, self.is_discovery(&mut stream, source)).await;
        let mut bytes = Vec::new();
        if is_discovery != Ok(Some(true)) {
            Reply::Error(failure.text).encode(Version::Resp2, &mut bytes);
        }
        let close = async {
            stream.write_all(&bytes).await?;
            stream.shutdown().await?;
            // Unread bytes would reset the connection, which can discard the error.
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        timeout(LAST_REQUEST_GRACE, close).await.ok();
    }

    /// Whether the first command after a successful `AUTH` is `SENTINEL`.
    async fn is_discovery(&self, stream: &mut Box<dyn Stream>, source: IpAddr) -> Option<bool> {
        let (mut parser, mut input) = (Parser::default(), BytesMut::new());
        let (arguments, bytes) = (REDIS_STRANGER_COMMANDS_MAX, REDIS_SMALL_COMMAND_BYTES);
        let limits = Limits { arguments, argument_bytes: bytes, command_bytes: bytes };
        loop {
            let words = match parser.next(&mut input, &limits).ok()? {
                Some(Input::Command(words)) => words,
                Some(Input::TooLarge) => return None,
                None if stream.read_buf(&mut input).await.ok()? == 0 => return None,
                None => continue,
            };
            if !is(&words[0], "auth") {
                return Some(is(&words[0], "sentinel"));
            }
            if let Some(keys) = &self.app.keys {
                keys.authenticate_password(&String::from_utf8_lossy(words.last()?), source).ok()?;
            }
            stream.write_all(b"+OK\r\n").await.ok()?;
            stream.flush().await.ok()?;
        }
    }

    /// Returns when the connections from `source` must finish their commands and close.
    pub(super) async fn dismissal(&self, source: IpAddr) {
        let mut statuses = self.app.serving.subscribe();
        let evicted = statuses.wait_for(|status| self.failover.eviction(status, source).is_some());
        self.app.shutdown.unless_requested(async { evicted.await.is_ok() }).await;
    }
}

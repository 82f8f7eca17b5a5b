//! `INFO`: the sections that clients read before they use a server, and counts for monitoring.
//!
//! Invariant: it never fails, and waits at most [`REDIS_COUNTS_WAIT`], because clients send it to
//! check a new connection, also during an outage.

use std::sync::Arc;

use bytes::Bytes;
use dynamo_core::operators::usage::estimate::Estimate;
use parking_lot::Mutex;
use service_kit::auth::api_keys::Principal;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::Redis;
use super::reply::Reply;
use super::table::is;
use crate::api::usage;
use crate::limits::{REDIS_COUNTS_AGE_MAX, REDIS_COUNTS_WAIT};
use crate::state::App;

/// The version of Redis whose commands and replies these are. Clients choose commands by it.
pub(super) const REDIS_VERSION: &str = "7.0.0";

/// The latest estimate of the keys in the cluster.
#[derive(Debug, Default)]
pub(super) struct KeyCounts {
    estimate: watch::Sender<Estimate>,
    asked_at: Mutex<Option<Instant>>,
}

impl KeyCounts {
    /// Asks the storage nodes if the estimate is old. A late answer serves the next command.
    async fn refresh(&self, app: &App) {
        {
            let mut asked_at = self.asked_at.lock();
            if asked_at.is_some_and(|at| at.elapsed() < REDIS_COUNTS_AGE_MAX) {
                return;
            }
            *asked_at = Some(Instant::now());
        }
        let app = app.clone();
        let latest = self.estimate.clone();
        let counting = tokio::spawn(async move {
            if let Ok(ring) = app.ring()
                && let Ok((estimate, nodes)) = usage::count(&app, &ring).await
                && nodes.iter().any(|node| node.report.is_some())
            {
                latest.send_replace(estimate);
            }
        });
        timeout(REDIS_COUNTS_WAIT, counting).await.ok();
    }
}

/// The `asked` sections. `caller` is `None` if this router asks for no API keys.
pub(super) async fn info(
    redis: &Redis,
    caller: Option<Arc<Principal>>,
    asked: Vec<Bytes>,
) -> Reply {
    let has = |name: &str| asked.iter().any(|word| is(word, name));
    let wants_all = asked.is_empty() || ["all", "default", "everything"].into_iter().any(has);
    let wants = |name: &str| wants_all || has(name);
    if wants("Keyspace") {
        redis.key_counts.refresh(&redis.app).await;
    }
    let server = format!(
        "redis_version:{REDIS_VERSION}\r\nredis_mode:standalone\r\nserver_name:atoll\r\n\
         atoll_version:{}\r\n",
        env!("CARGO_PKG_VERSION")
    );
    let clients = format!("connected_clients:{}\r\n", redis.app.metrics.redis.connections.get());
    let keyspace = keyspace(redis, caller.as_deref());
    let sections = [
        ("Server", server.as_str()),
        ("Clients", &clients),
        ("Persistence", "loading:0\r\n"),
        ("Replication", "role:master\r\n"),
        ("Cluster", "cluster_enabled:0\r\n"),
        ("Keyspace", &keyspace),
    ];
    let wanted = sections.iter().filter(|(name, _)| wants(name));
    let texts: Vec<_> = wanted.map(|(name, lines)| format!("# {name}\r\n{lines}")).collect();
    Reply::Text(texts.join("\r\n"))
}

/// A line for each database that has keys, and that `caller` may use. Expiries are not counted, but
/// parsers need their fields.
fn keyspace(redis: &Redis, caller: Option<&Principal>) -> String {
    let estimate = redis.key_counts.estimate.borrow();
    let lines = redis.databases.iter().enumerate().filter_map(|(number, database)| {
        let keys = estimate.buckets.get(&database.bucket)?.objects;
        let is_visible = caller.is_none_or(|who| who.sees(database.bucket.as_str()));
        is_visible.then(|| format!("db{number}:keys={keys},expires=0,avg_ttl=0\r\n"))
    });
    lines.collect()
}

//! Builds the expiry index and handles its due timers, holding a background permit for each step.
//! While nothing has expired, it only polls one row, and one more for each bucket whose values wait.

use std::sync::Arc;
use std::time::{Duration, Instant};

use dynamo_core::entropy::Entropy;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::admission::Kind;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::shed::{settled_for_shedding, shed_horizon};
use service_kit::peer::PeerClient;
use service_kit::rng::OsEntropy;
use service_kit::shutdown::Shutdown;
use tokio::task::spawn_blocking;

use crate::limits::{SHORT_CALL_TIMEOUT, SLICE_WAIT_MAX};
use crate::node::Node;
use crate::peers::age_guard::horizon_of;
use crate::store::SettledTimes;

/// Pause between two passes. A pass that finds something asks for clocks.
const PAUSE_MS: u64 = 2_000;
const PAUSE: Duration = Duration::from_millis(PAUSE_MS);

/// Hosts that a pass asks for their clocks. Two outvote an own clock that is behind.
const CLOCKS_ASKED: usize = 2;

/// Runs until shutdown.
pub async fn run(node: Arc<Node>, client: PeerClient, shutdown: Shutdown) {
    let passes = async {
        loop {
            let is_aligned = !node.store.feed_buckets().is_empty();
            let into_period = (node.clock.wall().0 + PAUSE_MS / 2) % PAUSE_MS;
            let early = Duration::from_millis(if is_aligned { into_period } else { 0 });
            tokio::time::sleep(PAUSE - early).await;
            if let Err(error) = pass(&node, &client, is_aligned).await {
                tracing::debug!(%error, "reclaiming the space of expired values is postponed");
            }
        }
    };
    shutdown.unless_requested(async { tokio::join!(passes, build(&node)) }).await;
}

/// Completes the index. The walk reads for at most half of the time.
async fn build(node: &Arc<Node>) {
    loop {
        let pause = build_step(node).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "building the expiry index is postponed");
            Some(PAUSE)
        });
        let Some(pause) = pause else { return node.metrics.store.expiries_built.set(1) };
        tokio::time::sleep(pause).await;
    }
}

async fn build_step(node: &Arc<Node>) -> Result<Option<Duration>, Box<dyn std::error::Error>> {
    node.store.yield_to_requests().await;
    let _permit = node.slices.take(Kind::Scrub, SLICE_WAIT_MAX).await?;
    let (building, begun) = (Arc::clone(node), Instant::now());
    let pause = spawn_blocking(move || building.store.build_expiries()).await??;
    Ok(pause.map(|pause| pause.max(begun.elapsed())))
}

/// With a feed, passes are *aligned*: they begin at odd seconds, and handle the timers up to an even one.
/// So all replicas note an expiry at the same time, and one poll delivers it.
async fn pass(
    node: &Arc<Node>,
    client: &PeerClient,
    is_aligned: bool,
) -> Result<(), Box<dyn std::error::Error>> {
    node.status.require_cluster_time()?;
    let view = node.view.load_full().ok_or("the ring is not known yet")?;
    let (reading, now) = (Arc::clone(node), node.clock.wall());
    let look = spawn_blocking(move || {
        let settled = settled_times(view, reading.space.check_crowded());
        reading.store.has_expired(now, &settled).map(|is_due| is_due.then_some(settled))
    });
    let Some(settled) = look.await?? else { return Ok(()) };
    let until = horizon(node, client).await.ok_or("no other host has reported its clock")?;
    let until = if is_aligned { WallMs(until.0 - until.0 % PAUSE_MS) } else { until };
    let mut cursor = None;
    loop {
        let permit = node.slices.take(Kind::Scrub, SLICE_WAIT_MAX).await?;
        let shedding = Arc::clone(node);
        let settled = Arc::clone(&settled);
        let step = spawn_blocking(move || {
            let _permit = permit;
            shedding.store.shed(until, &settled, cursor.as_ref())
        });
        cursor = step.await??;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

fn settled_times(view: Arc<ClusterView>, is_disk_crowded: bool) -> SettledTimes {
    Arc::new(move |bucket| {
        let reconciliation = view.bucket(bucket).reconciliation;
        settled_for_shedding(view.settled_time(bucket), reconciliation, is_disk_crowded)
    })
}

/// Asks other hosts for their clocks. Each pass picks them at random, as some may be down.
async fn horizon(node: &Node, client: &PeerClient) -> Option<WallMs> {
    let view = node.view.load_full()?;
    let mut peers: Vec<_> =
        view.nodes().filter(|peer| peer.id != node.me && peer.status.may_hold()).collect();
    peers.sort_by_cached_key(|_| OsEntropy.next_u64());
    let mut clocks = vec![node.clock.own_wall()];
    for peer in peers.iter().take(CLOCKS_ASKED) {
        let answer = horizon_of(client, &view, peer.id, SHORT_CALL_TIMEOUT).await;
        clocks.extend(answer.ok().and_then(|answer| answer.clock));
    }
    shed_horizon(node.clock.wall(), &clocks, peers.len() + 1)
}

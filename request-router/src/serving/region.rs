//! Whether this region has caught up with the others, for clients and balancers that can choose.
//!
//! A region is *behind* from an outage until it has received what the others took meanwhile. A link
//! that is down does not make it so: that would send the clients of both regions away. Routers keep
//! no state, so one that starts asks the other routers whether the region has served all along.
//!
//! `/servingz` ignores all this, as the writes of other regions may come through the same balancer.

use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::regions::sync::SyncRequest;
use dynamo_core::time::Mono;
use futures_util::{StreamExt, stream};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::heartbeat::serves_region;
use crate::limits::{
    CATCH_UP_INTERVAL, CATCH_UP_PATIENCE, CATCH_UP_TIMEOUT, CATCH_UP_VALIDITY, FAN_OUT_PARALLEL_MAX,
};
use crate::ring_view::RingView;
use crate::state::App;

#[derive(Debug, Default)]
pub(crate) struct RegionState {
    is_current: AtomicBool,
    /// Notified when a client asks whether it may return.
    asked: Notify,
    /// When the other regions last responded, and whether they had sent everything.
    last_check: watch::Sender<Option<(Mono, bool)>>,
}

fn has_links(app: &App) -> bool {
    app.ring().is_ok_and(|ring| ring.view.links().next().is_some())
}

/// True if the region has had an outage, and has not caught up since.
pub(super) fn is_behind(app: &App) -> bool {
    !app.region.is_current.load(Ordering::Relaxed) && has_links(app)
}

/// True if all links are up, and no other region has a backlog for this one.
pub(super) async fn has_all_writes(app: &App) -> bool {
    if !has_links(app) {
        return true;
    }
    app.region.asked.notify_one();
    let mut checks = app.region.last_check.subscribe();
    let is_valid = |(at, _)| app.clock.mono().since(at) < CATCH_UP_VALIDITY;
    let check = timeout(CATCH_UP_VALIDITY, checks.wait_for(|check| check.is_some_and(is_valid)));
    matches!(check.await, Ok(Ok(check)) if matches!(*check, Some((_, true))))
}

/// Runs until it is dropped.
pub(crate) async fn run(app: App) {
    let mut status = app.serving.subscribe();
    loop {
        status.wait_for(|status| status.outage.is_none()).await.ok();
        tokio::select! {
            _ = status.wait_for(|status| status.outage.is_some()) => {}
            () = follow(&app) => {}
        }
        app.region.is_current.store(false, Ordering::Relaxed);
    }
}

/// Waits until the region has caught up. Then it checks again whenever clients ask.
async fn follow(app: &App) {
    let mut request = SyncRequest { region: None, start: true };
    let mut last_contact = app.clock.mono();
    while let Some(ring) = app.ring().ok().filter(|_| has_links(app)) {
        if has_current_router(app, &ring).await {
            break;
        }
        match app.catch_up(&ring, request).await {
            Some(state) if state.is_sent => break,
            Some(_) => (request.start, last_contact) = (false, app.clock.mono()),
            None if app.clock.mono().since(last_contact) < CATCH_UP_PATIENCE => {}
            None if app.survey_regions(&ring, CATCH_UP_TIMEOUT).await.is_fenced() => {}
            None => {
                tracing::warn!("another region is unreachable; serving without its latest writes");
                break;
            }
        }
        sleep(CATCH_UP_INTERVAL).await;
    }
    app.region.is_current.store(true, Ordering::Relaxed);
    loop {
        app.region.asked.notified().await;
        let Ok(ring) = app.ring() else { continue };
        let has_all =
            app.catch_up(&ring, SyncRequest::default()).await.is_some_and(|state| state.is_sent);
        app.region.last_check.send_replace(Some((app.clock.mono(), has_all)));
        sleep(CATCH_UP_INTERVAL).await;
    }
}

async fn has_current_router(app: &App, ring: &RingView) -> bool {
    let routers =
        ring.view.members().filter_map(|host| Some((host.id, host.addresses.router.clone()?)));
    let calls: Vec<_> =
        routers.map(|(node, address)| serves_region(app.peers.clone(), node, address)).collect();
    stream::iter(calls).buffer_unordered(FAN_OUT_PARALLEL_MAX).any(std::future::ready).await
}

//! Whether this region has caught up with the others, for clients and balancers that can choose.
//!
//! A region is *behind* from an outage until it has received what the others took meanwhile. A link
//! that is down does not make it so: that would send the clients of both regions away. Routers keep
//! no state, so one that starts asks the other routers whether the region has served all along.
//!
//! A region is *forgotten* while another one refuses it for that reason. That one is alive, so
//! clients have somewhere to go.
//!
//! `/servingz` ignores all this, as the writes of other regions may come through the same balancer.

use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::regions::recovery::Gap;
use dynamo_core::regions::sync::{CatchUp, CatchUpProgress, SyncRequest};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::heartbeat::serves_region;
use crate::limits::{
    CATCH_UP_INTERVAL, CATCH_UP_TIMEOUT, CATCH_UP_VALIDITY_FACTOR, CATCH_UP_VALIDITY_MAX,
    CATCH_UP_VALIDITY_MIN, CATCH_UP_WAIT_MAX, FAN_OUT_PARALLEL_MAX, FORGOTTEN_CHECK_INTERVAL,
};
use crate::ring_view::RingView;
use crate::state::App;

#[derive(Debug, Default)]
pub(crate) struct RegionState {
    is_current: AtomicBool,
    is_forgotten: AtomicBool,
    /// Notified when a client asks whether it may return.
    asked: Notify,
    /// Whether the other regions have sent everything; `None` if that was not checked just now.
    last_check: watch::Sender<Option<bool>>,
}

fn has_links(app: &App) -> bool {
    app.ring().is_ok_and(|ring| ring.view.links().next().is_some())
}

/// True if the region has had an outage, and has not caught up since.
pub(super) fn is_behind(app: &App) -> bool {
    !app.region.is_current.load(Ordering::Relaxed) && has_links(app)
}

/// True if another region has forgotten this one, so that writes here never reach it.
pub(super) fn is_forgotten(app: &App) -> bool {
    app.region.is_forgotten.load(Ordering::Relaxed) && has_links(app)
}

/// True if all links are up, and no other region has a backlog for this one.
pub(super) async fn has_all_writes(app: &App) -> bool {
    if !has_links(app) {
        return true;
    }
    let mut checks = app.region.last_check.subscribe();
    if let Some(has_all) = *checks.borrow_and_update() {
        return has_all;
    }
    app.region.asked.notify_one();
    let check = timeout(CATCH_UP_VALIDITY_MAX, checks.wait_for(Option::is_some));
    matches!(check.await, Ok(Ok(check)) if *check == Some(true))
}

/// Runs until it is dropped.
pub(crate) async fn run(app: App) {
    tokio::join!(follow_outages(&app), follow_forgotten(&app));
}

async fn follow_forgotten(app: &App) {
    loop {
        let is_forgotten = match app.ring() {
            Ok(ring) if has_links(app) => app.is_forgotten(&ring).await,
            _ => Some(false),
        };
        if let Some(is_forgotten) = is_forgotten {
            app.region.is_forgotten.store(is_forgotten, Ordering::Relaxed);
        }
        sleep(FORGOTTEN_CHECK_INTERVAL).await;
    }
}

async fn follow_outages(app: &App) {
    let mut status = app.serving.subscribe();
    loop {
        status.wait_for(|status| status.outage.is_none()).await.ok();
        tokio::select! {
            _ = status.wait_for(|status| status.outage.is_some()) => {}
            () = follow(app) => {}
        }
        app.region.is_current.store(false, Ordering::Relaxed);
        app.region.last_check.send_replace(None);
    }
}

/// Waits until the region has caught up. Then it checks again whenever clients ask.
async fn follow(app: &App) {
    let mut catch_up = CatchUp::new(CATCH_UP_WAIT_MAX, app.clock.mono());
    while let Some(ring) = app.ring().ok().filter(|_| has_links(app)) {
        if has_current_router(app, &ring).await {
            break;
        }
        let calls = ring.view.links().map(|link| {
            let response = app.catch_up(&ring, catch_up.request(link.cluster));
            async move { (link.cluster, response.await) }
        });
        let responses = join_all(calls).await;
        match catch_up.on_responses(&responses, app.clock.mono()) {
            CatchUpProgress::Waiting => {}
            CatchUpProgress::Done => break,
            CatchUpProgress::TimedOut => {
                if !app.survey_regions(&ring, CATCH_UP_TIMEOUT).await.gaps().any(Gap::fences_most) {
                    tracing::warn!(
                        "another region is unreachable; serving without its latest writes"
                    );
                    break;
                }
            }
        }
        sleep(CATCH_UP_INTERVAL).await;
    }
    app.region.is_current.store(true, Ordering::Relaxed);
    loop {
        app.region.asked.notified().await;
        let Ok(ring) = app.ring() else { continue };
        let began = app.clock.mono();
        let state = app.catch_up(&ring, SyncRequest::default()).await;
        let has_all = state.is_some_and(|state| state.is_caught_up());
        app.region.last_check.send_replace(Some(has_all));
        let least = if has_all { CATCH_UP_VALIDITY_MIN } else { CATCH_UP_INTERVAL };
        let validity = CATCH_UP_VALIDITY_FACTOR * app.clock.mono().since(began);
        sleep(validity.clamp(least, CATCH_UP_VALIDITY_MAX)).await;
        app.region.last_check.send_replace(None);
    }
}

async fn has_current_router(app: &App, ring: &RingView) -> bool {
    let routers =
        ring.view.members().filter_map(|host| Some((host.id, host.addresses.router.clone()?)));
    let calls: Vec<_> =
        routers.map(|(node, address)| serves_region(app.peers.clone(), node, address)).collect();
    stream::iter(calls).buffer_unordered(FAN_OUT_PARALLEL_MAX).any(std::future::ready).await
}

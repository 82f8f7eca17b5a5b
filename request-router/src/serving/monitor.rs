//! Keeps the [`Status`] in step with the ring and the heartbeats.

use std::sync::Arc;

use dynamo_core::key::Bucket;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::host_status::HostStatus;
use dynamo_core::requests::coverage::Coverage;

use super::heartbeat::{Heartbeats, Reach, Target};
use super::{Outage, Reason, Status};
use crate::limits::HEARTBEAT_LOST_TICKS;
use crate::state::App;

/// Runs until it is dropped. `databases` are the buckets of the Redis listener.
pub(crate) async fn run(app: App, databases: Vec<Bucket>) {
    let mut heartbeats = Heartbeats::new(Target::Storage, &app.peers);
    let mut rings = app.watch.subscribe();
    let (mut ring, mut reach, mut own) = (None, Reach::default(), None);
    loop {
        let (new_ring, new_reach) = (rings.borrow_and_update().clone(), heartbeats.reach());
        let is_same = new_ring.as_ref().map(Arc::as_ptr) == ring.as_ref().map(Arc::as_ptr)
            && new_reach == reach
            && own.is_none();
        (ring, reach) = (new_ring, new_reach);
        own = own_outage(&app);
        match ring.as_ref().map(|ring| &ring.view).filter(|view| view.members().next().is_some()) {
            _ if own.is_some() => publish(&app, own.clone(), false),
            Some(_) if is_same => {}
            Some(view) => {
                let recent = Coverage::of(view, None, |node| reach.recent.contains(&node));
                if recent == Coverage::Majority {
                    publish(&app, None, true);
                } else {
                    // Between the two thresholds the status stays as it is, so it does not flap.
                    let before = app.serving.borrow().outage.clone().map(|before| {
                        let is_over = matches!(
                            before.reason,
                            Reason::NoRing | Reason::CertificateExpired | Reason::Outdated
                        );
                        if is_over { Outage::starting() } else { before }
                    });
                    publish(&app, outage(view, &reach, &databases).or(before), false);
                }
            }
            None if heartbeats.ticks < HEARTBEAT_LOST_TICKS => {
                publish(&app, Some(Outage::starting()), false);
            }
            None => {
                let detail = "the membership agent has no ring for this release yet: the cluster is not \
                              founded, or waits to be upgraded";
                let (reason, detail) = (Reason::NoRing, detail.to_owned());
                publish(&app, Some(Outage { reason, detail, allows_redis: false }), false);
            }
        }
        tokio::select! {
            () = heartbeats.advance(ring.as_deref()) => {}
            Ok(()) = rings.changed() => {}
        }
    }
}

/// An outage whose cause is on this host.
fn own_outage(app: &App) -> Option<Outage> {
    if let Some(detail) = app.tls.expired() {
        return Some(Outage { reason: Reason::CertificateExpired, detail, allows_redis: true });
    }
    (app.status.get() == HostStatus::Outdated).then(|| {
        let detail = "this host cannot apply a change of the ring, a bucket or an API key; check \
                      its disk and its membership agent";
        Outage { reason: Reason::Outdated, detail: detail.to_owned(), allows_redis: true }
    })
}

fn outage(view: &ClusterView, reach: &Reach, databases: &[Bucket]) -> Option<Outage> {
    let coverage = |bucket| Coverage::of(view, bucket, |node| !reach.lost.contains(&node));
    let reachable = view.members().filter(|info| !reach.lost.contains(&info.id)).count();
    let nodes = format!("{reachable} of {} storage nodes are reachable", view.members().count());
    let (reason, detail) = match (coverage(None), &reach.rejection) {
        (Coverage::Majority, _) => return None,
        (_, Some(why)) => (Reason::Rejected, format!("storage nodes reject this router: {why}")),
        (Coverage::Nothing, None) => (Reason::NoQuorum, nodes),
        (Coverage::Minority, None) if reach.lost.is_empty() => {
            (Reason::Minority, format!("{nodes}, but they do not hold their partitions yet"))
        }
        (Coverage::Minority, None) => {
            (Reason::Minority, format!("{nodes}, and most keys lack a quorum of their replicas"))
        }
    };
    let allows_redis = databases.iter().any(|bucket| coverage(Some(bucket)) > Coverage::Nothing);
    Some(Outage { reason, detail, allows_redis })
}

fn publish(app: &App, outage: Option<Outage>, is_confirmed: bool) {
    let reason = outage.as_ref().map(|outage| outage.reason);
    for known in Reason::ALL {
        let gauge = app.metrics.not_serving.with_label_values(&[known.as_str()]);
        gauge.set((reason == Some(known)).into());
    }
    if app.serving.borrow().outage.as_ref().map(|outage| outage.reason) != reason {
        match &outage {
            Some(outage) => tracing::warn!(%outage, "this router cannot serve"),
            None => tracing::info!("this router can serve"),
        }
    }
    app.serving.send_if_modified(|status| {
        let is_replaced = status.is_replaced && outage.is_some();
        let before = std::mem::replace(status, Status { outage, is_confirmed, is_replaced });
        before != *status
    });
}

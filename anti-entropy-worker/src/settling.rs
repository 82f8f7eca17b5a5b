//! This host's part in the [settled time](dynamo_core::repair::settling). Every worker reports its
//! comparisons to its storage node, and one of them also leads the sweeps.

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::repair::settling::leader::{Leader, Responses};
use dynamo_core::repair::settling::messages::{
    Bulletin, HostReport, SETTLING_PATH, SettlingRequest, Work,
};
use dynamo_core::repair::settling::{Pace, Scope, SettledTimes, hosts, leader_of, scopes};
use dynamo_core::time::WallMs;
use service_kit::shutdown::Shutdown;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::exchange::rounds::Rounds;
use crate::limits::SETTLING_CALL_TIMEOUT;
use crate::peers::stores::Stores;

/// Runs until shutdown.
pub async fn run(rounds: Arc<Rounds>, pace: Pace, shutdown: Shutdown) {
    let both = async { tokio::join!(report(&rounds, pace), lead(&rounds, pace)) };
    shutdown.unless_requested(both).await;
}

/// The view, unless the cluster is too old for sweeps.
fn sweeping_view(rounds: &Rounds) -> Option<Arc<ClusterView>> {
    rounds.view.load_full().filter(|view| !scopes(view).is_empty())
}

async fn ask(stores: Stores, node: NodeId, request: SettlingRequest) -> Option<HostReport> {
    let stores = stores.in_foreground();
    timeout(SETTLING_CALL_TIMEOUT, stores.post(node, SETTLING_PATH, &request)).await.ok()?.ok()
}

/// Tells the storage node what has been compared, and takes its orders.
async fn report(rounds: &Rounds, pace: Pace) {
    let stores = &rounds.runner.stores;
    let me = stores.caller().me();
    let mut settled = SettledTimes::default();
    loop {
        sleep(pace.tick()).await;
        let Some(view) = sweeping_view(rounds) else { continue };
        let outcomes = rounds.sweeps.lock().outcomes(&view, me);
        let work = SettlingRequest::Work(Work { pace, outcomes, settled });
        let Some(own) = ask(stores.clone(), me, work).await else { continue };
        rounds.sweeps.lock().follow(own.outcomes.iter().map(|outcome| outcome.order));
        settled = own.settled;
        if settled.local == WallMs(0) {
            settled = of_another_host(stores, &view).await.unwrap_or(settled);
        }
    }
}

/// The settled times of a host other than the leader, which posts its own whenever it is up.
async fn of_another_host(stores: &Stores, view: &ClusterView) -> Option<SettledTimes> {
    let caller = stores.caller();
    let mut others =
        hosts(view).filter(|node| *node != caller.me() && Some(*node) != leader_of(view));
    let host = others.find(|node| caller.reach().reachable(*node))?;
    Some(ask(stores.clone(), host, SettlingRequest::Read).await?.settled)
}

/// Leads the sweeps while this node is the first member.
async fn lead(rounds: &Rounds, pace: Pace) {
    let stores = &rounds.runner.stores;
    let mut leader = None;
    loop {
        sleep(pace.tick()).await;
        let view = sweeping_view(rounds).filter(|it| leader_of(it) == Some(stores.caller().me()));
        let Some(view) = view else {
            leader = None;
            continue;
        };
        let leader = leader.get_or_insert_with(|| Leader::new(pace));
        let responses = post(stores, &view, leader.bulletin(&view)).await;
        leader.on_responses(&view, &responses, rounds.runner.clock.wall());
    }
}

/// Posts the bulletin to all hosts, and asks the other regions for their progress.
async fn post(stores: &Stores, view: &ClusterView, bulletin: Bulletin) -> Responses {
    let mut reports = JoinSet::new();
    for node in hosts(view) {
        let call = ask(stores.clone(), node, SettlingRequest::Post(bulletin.clone()));
        reports.spawn(async move { Some((node, call.await?)) });
    }
    let mut regions = JoinSet::new();
    for link in view.links().filter(|_| scopes(view).contains(&Scope::Shared)) {
        let (stores, cluster) = (stores.clone(), link.cluster);
        regions.spawn(async move {
            let state = timeout(SETTLING_CALL_TIMEOUT, stores.sync(cluster, false)).await;
            Some((cluster, state.ok()?.ok()?.sweeps))
        });
    }
    Responses {
        hosts: reports.join_all().await.into_iter().flatten().collect(),
        regions: regions.join_all().await.into_iter().flatten().collect(),
    }
}

//! Commits a plan, after asking other hosts: the founders for their release if it bootstraps a
//! cluster, otherwise the storage nodes for their disks and the members for a reservation.

use std::sync::Arc;

use dynamo_core::id::ClusterId;
use dynamo_core::membership::plan::{self, CommitError};
use dynamo_core::membership::reservation::{Ballot, is_needed};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::upgrade::{admit_founders, co_founders};
use service_kit::peer::PeerClient;
use service_kit::rng::OsEntropy;
use tokio::task::JoinSet;

use crate::agent::{Agent, ChangeError};
use crate::gossip::announce;
use crate::{peers, reservation};

/// Commits the staged changes if `tag` names their plan. `force` overrides the checks of capacity.
pub(crate) async fn commit_staged(
    agent: &Arc<Agent>,
    client: &PeerClient,
    tag: &str,
    force: bool,
) -> Result<(), ChangeError<CommitError>> {
    let reserves = !force && is_needed(&agent.view());
    // Members grant a reservation only if they have the same history.
    let syncing = async {
        if reserves {
            announce(agent, client).await;
        }
    };
    let (disks, ()) = tokio::join!(peers::disks(agent, client), syncing);
    let ballot = match reserves {
        true => reservation::acquire(agent, client).await,
        false => Ballot::new(&agent.view(), agent.clock.mono()),
    };
    let (founding, wall) = (agent.founding(), agent.clock.wall());
    let new_cluster = ClusterId::random(&mut OsEntropy);
    let committed = commit(agent, client, |view| {
        let plan = plan::plan(view, founding, &disks)?;
        let plan = if force { plan.forced() } else { plan };
        let delta = plan::commit(view, plan, tag, new_cluster, wall)?;
        if !force && is_needed(view) {
            ballot.check(view, agent.clock.mono())?;
        }
        Ok(delta)
    })
    .await;
    match committed {
        Ok(()) if reserves => announce(agent, client).await,
        // The removal may still take effect, so its reservation is left to expire.
        Err(ChangeError::Store(ref error)) if error.is_in_doubt() => {}
        Err(_) if reserves => reservation::release(agent, client, &ballot).await,
        _ => {}
    }
    committed
}

/// Commits the delta that `decide` returns. Calls it twice if there is no cluster yet.
pub(crate) async fn commit<E>(
    agent: &Arc<Agent>,
    client: &PeerClient,
    decide: impl Fn(&Membership) -> Result<Delta, E>,
) -> Result<(), ChangeError<E>> {
    let mut asking = JoinSet::new();
    if agent.view().cluster().is_none() {
        let draft = decide(&agent.view()).map_err(ChangeError::Refused)?;
        for address in co_founders(&draft).map(str::to_owned) {
            let client = client.clone();
            asking.spawn(async move { peers::version(&client, &address, None).await });
        }
    }
    let replies = Vec::from_iter(asking.join_all().await.into_iter().flatten());
    agent.change(|view| Ok(Some(admit_founders(decide(view)?, &replies)))).await.map(drop)
}

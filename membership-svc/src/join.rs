//! Joins the ring automatically, if configured. Runs the steps chosen by the core until none
//! remain.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::id::ClusterId;
use dynamo_core::membership::auto_join::{AutoJoin, Waiting, auto_join};
use service_kit::peer::PeerClient;
use service_kit::rng::{OsEntropy, jittered};
use service_kit::shutdown::Shutdown;

use crate::agent::{Agent, ChangeError};
use crate::commit::commit;

/// Pause between two attempts.
const INTERVAL: Duration = Duration::from_millis(500);

/// Variation of the pause, so that pods that start together do not plan at the same moment.
const JITTER_PERCENT: u32 = 50;

/// Reasons why nothing was committed.
enum Idle {
    Settled,
    Waiting(Waiting),
}

/// Runs until the node is settled, or until the stop.
pub(crate) async fn run(
    agent: Arc<Agent>,
    client: PeerClient,
    founders: Vec<String>,
    stop: Shutdown,
) {
    let mut said = None;
    loop {
        let pause = jittered(INTERVAL, JITTER_PERCENT, &mut OsEntropy);
        tokio::select! {
            () = stop.requested() => return,
            () = tokio::time::sleep(pause) => {}
        }
        let (founding, wall, now) = (agent.founding(), agent.clock.wall(), agent.clock.mono());
        let new_cluster = ClusterId::random(&mut OsEntropy);
        let decided = commit(&agent, &client, |view| {
            match auto_join(view, &founders, founding, new_cluster, wall, now) {
                AutoJoin::Settled => Err(Idle::Settled),
                AutoJoin::Waiting(reason) => Err(Idle::Waiting(reason)),
                AutoJoin::Commit(delta) => Ok(delta),
            }
        });
        match decided.await {
            Ok(()) => {
                let node = agent.node();
                tracing::info!(
                    target: "audit",
                    node = %node.node,
                    name = node.name,
                    ring = %node.version,
                    "joined the ring automatically"
                );
            }
            Err(ChangeError::Refused(Idle::Settled) | ChangeError::Fenced) => return,
            Err(ChangeError::Refused(Idle::Waiting(reason))) => {
                // One line per reason, not one per attempt.
                if said.as_ref() != Some(&reason) {
                    tracing::info!(%reason, "not joining the ring yet");
                    said = Some(reason);
                }
            }
            Err(ChangeError::Store(error)) => {
                tracing::error!(%error, "the join could not be saved");
            }
        }
    }
}

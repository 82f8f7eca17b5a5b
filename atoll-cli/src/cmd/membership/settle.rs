//! Waits for rebalancing after a membership change.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, ClusterDocument, Error};
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;

use super::{check_asked, listed};
use crate::cmd::obstacles::Obstacles;
use crate::human;
use crate::output::{Failure, Output};

/// Pause between two polls.
const POLL: Duration = Duration::from_secs(1);

/// The state to wait for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Goal {
    /// Nodes that must be gone: they hold nothing any more.
    pub(crate) gone: BTreeSet<NodeId>,
    /// Nodes that must hold every partition that they own.
    pub(crate) complete: BTreeSet<NodeId>,
}

impl Goal {
    /// Partitions that are still to move: 0 when the goal is reached.
    fn left(&self, cluster: &ClusterDocument) -> u64 {
        let listed = |node: &NodeId| listed(cluster, *node);
        let gone = self.gone.iter().filter_map(listed);
        // A node that holds nothing but is still listed counts as one partition left.
        let to_give_up: u64 = gone.map(|member| u64::from(member.holds.max(1))).sum();
        let to_copy = |node| match listed(node) {
            Some(member) if member.status != MemberStatus::Candidate => u64::from(member.pending),
            // The queried host has not received the commit yet.
            _ => 1,
        };
        to_give_up + self.complete.iter().map(to_copy).sum::<u64>()
    }
}

/// The views that count. A removed host receives no updates after its removal, so its view counts
/// only if there is no other. The error comes from a host that does not respond.
fn views(answers: Vec<Result<ClusterDocument, Error>>) -> Result<Vec<ClusterDocument>, Error> {
    let (mut current, mut removed, mut silent) = (Vec::new(), Vec::new(), None);
    for answer in answers {
        match answer {
            Ok(view) if check_asked(&view).is_ok() => current.push(view),
            Ok(view) => removed.push(view),
            Err(error) => silent = Some(error),
        }
    }
    match silent {
        _ if !current.is_empty() => Ok(current),
        Some(error) if removed.is_empty() => Err(error),
        _ => Ok(removed),
    }
}

/// Waits until each endpoint that responds says that `goal` is reached: the next command may ask
/// any of them. Requests that fail for a while are repeated: the router that was asked may belong
/// to a node that leaves.
///
/// Exit 75 when `timeout` elapses.
pub(crate) async fn wait_for(
    client: &Client,
    goal: &Goal,
    timeout: Duration,
    output: Output,
) -> Result<(), Failure> {
    let cluster = client.cluster();
    let style = "{bar:30} {pos}/{len} partitions moved {elapsed} {msg}";
    let progress = output.progress(Some(0), style);
    let mut obstacles = Obstacles::of_workers(client, output);
    let (started, mut most, mut said) = (Instant::now(), 0, None);
    loop {
        let seen = views(cluster.views().await);
        let left =
            seen.as_ref().ok().and_then(|seen| seen.iter().map(|view| goal.left(view)).max());
        if left == Some(0) {
            progress.finish_and_clear();
            return Ok(());
        }
        if started.elapsed() >= timeout {
            progress.finish_and_clear();
            let what = match (left, seen) {
                (Some(left), _) => format!("{left} partitions have not moved"),
                (None, Err(error)) => error.to_string(),
                (None, Ok(_)) => "the state of the cluster is unknown".to_owned(),
            };
            let message = format!("not done after {} s: {what}", timeout.as_secs());
            return Err(obstacles.timed_out(message).await);
        }
        if let Some(left) = left {
            most = most.max(left);
            progress.set_length(most);
            progress.set_position(most - left);
            let eta = cluster.transfers().await.ok().and_then(|transfers| transfers.eta_ms);
            progress
                .set_message(eta.map(|ms| format!("eta {}", human::time(ms))).unwrap_or_default());
            if progress.is_hidden() && said != Some(left) {
                output.note(format!("{left} partitions to move"));
                said = Some(left);
            }
        }
        obstacles.report(&progress).await;
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn view(members: &[Value]) -> ClusterDocument {
        let document = json!({
            "version": "2-725e2e6e52d4ce15", "members": members, "staged": 0,
            "partitions_pending": 0,
        });
        serde_json::from_value(document).unwrap()
    }

    fn member(status: &str, pending: u32) -> Value {
        json!({
            "node": NodeId(4), "name": "host-4", "status": status, "weight": 100,
            "addresses": {}, "owns": 16, "replicas": 48, "holds": 48 - pending,
            "pending": pending,
        })
    }

    #[test]
    fn the_view_of_a_removed_host_counts_only_if_there_is_no_other() {
        let current = view(&[member("member", 3)]);
        let removed = view(&[member("removed", 48)]);
        let silent = || Error::Config("silent".to_owned());
        let both = views(vec![Err(silent()), Ok(removed.clone()), Ok(current.clone())]);
        assert_eq!(both.unwrap(), [current]);
        assert_eq!(views(vec![Ok(removed.clone()), Err(silent())]).unwrap(), [removed]);
        assert!(views(vec![Err(silent())]).is_err());
    }

    #[test]
    fn a_host_that_has_not_heard_of_a_join_does_not_say_that_it_is_done() {
        let goal = Goal { complete: BTreeSet::from([NodeId(4)]), ..Goal::default() };
        let cases = [
            (vec![], 1),
            (vec![member("candidate", 0)], 1),
            (vec![member("member", 48)], 48),
            (vec![member("member", 0)], 0),
        ];
        for (members, left) in cases {
            let cluster = view(&members);
            assert_eq!(goal.left(&cluster), left, "{:?}", cluster.members);
        }
    }
}

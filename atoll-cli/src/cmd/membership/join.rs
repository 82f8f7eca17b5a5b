//! `atoll join`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, ClusterDocument};
use clap::Args;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use serde_json::json;

use super::commit_alone::{NotCommitted, commit_alone};
use super::settle::{Goal, wait_for};
use super::wish::Wish;
use super::{Apply, await_storage, check_asked, find, raise_replicas};
use crate::cmd::upgrade::check_joiner;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Pause between two polls for a node that is not known yet.
const POLL: Duration = Duration::from_millis(500);

/// Time after which a name that no node has counts as a mistake, unless `--timeout-s` is given.
/// Gossip makes a running node known within a few seconds.
const UNKNOWN_MAX: Duration = Duration::from_secs(15);

/// Adds a running node to the ring: waits until it is known, stages, plans and commits. Tries again
/// if others join at the same time. Does nothing for a member. Does not found a cluster: for that,
/// `atoll stage join` all first nodes, then commit.
#[derive(Debug, Args)]
pub struct Join {
    /// The node, by name or id.
    pub node: String,
    #[command(flatten)]
    pub apply: Apply,
}

impl Join {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        let started = Instant::now();
        let timeout = self.apply.timeout();
        let node = loop {
            let (node, status) = self.look(client, started, timeout, output).await?;
            if status == MemberStatus::Member {
                break node;
            }
            check_joiner(client, node).await?;
            await_storage(client, node, output).await;
            let wishes = BTreeSet::from([Wish::Join { node }]);
            let Err(not) = commit_alone(client, &wishes, &self.apply, output).await else {
                break node;
            };
            // The commit of another node that joins may have included this one.
            let (_, status) = self.look(client, started, timeout, output).await?;
            if status != MemberStatus::Member
                && (!matches!(not, NotCommitted::Foreign) || started.elapsed() >= timeout)
            {
                return Err(not.into());
            }
            tokio::time::sleep(POLL).await;
        };
        if self.apply.wait {
            let goal = Goal { complete: BTreeSet::from([node]), ..Goal::default() };
            let left = timeout.saturating_sub(started.elapsed());
            wait_for(client, &goal, left, output).await?;
        }
        if output.is_json() {
            output.document(
                &json!({ "node": node, "status": "member", "complete": self.apply.wait }),
            )?;
        }
        output.note(format!("{} is a member", self.node));
        raise_replicas::offer(client, node, &self.apply, output).await;
        Ok(exit::OK)
    }

    /// The failure for a name that no node has.
    fn unknown(&self, cluster: &ClusterDocument) -> Failure {
        let candidates =
            cluster.members.iter().filter(|node| node.status == MemberStatus::Candidate);
        let names: Vec<_> = candidates.map(|node| node.name.as_str()).collect();
        let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let message = format!(
            "no running node has the name {:?}; nodes that can join: {names}; --timeout-s waits for \
             one that is still starting; a removed host needs `atoll set-aside` first",
            self.node
        );
        Failure::new(exit::NOT_FOUND, message)
    }

    /// The node, once it is known to a founded cluster.
    async fn look(
        &self,
        client: &Client,
        started: Instant,
        timeout: Duration,
        output: Output,
    ) -> Result<(NodeId, MemberStatus), Failure> {
        let (mut said, mut unknown_since) = (None, None);
        loop {
            let missing = match client.cluster().status().await {
                Err(error) => Failure::from(error),
                Ok(cluster) if cluster.cluster.is_none() => {
                    Failure::new(exit::UNAVAILABLE, "the cluster is not founded yet")
                }
                Ok(cluster) => match check_asked(&cluster).map(|()| find(&cluster, &self.node))? {
                    Some(member) if member.status == MemberStatus::Leaving => {
                        let message = format!("{} is leaving and cannot join again", self.node);
                        return Err(Failure::new(exit::CONFLICT, message));
                    }
                    Some(member) => return Ok((member.node, member.status)),
                    None => {
                        let since: &Instant = unknown_since.get_or_insert_with(Instant::now);
                        if self.apply.timeout_s.is_none() && since.elapsed() >= UNKNOWN_MAX {
                            return Err(self.unknown(&cluster));
                        }
                        let message = format!("no running node has the name {:?} yet", self.node);
                        Failure::new(exit::UNAVAILABLE, message)
                    }
                },
            };
            if started.elapsed() >= timeout {
                return Err(missing);
            }
            // Print the reason at once: the name may be mistyped, and the wait may take an hour.
            if said.as_ref() != Some(&missing.message) {
                output.note(format!("{}; waiting", missing.message));
                said = Some(missing.message);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

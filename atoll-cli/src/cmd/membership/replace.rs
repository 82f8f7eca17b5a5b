//! `atoll replace`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use atoll_client::{Client, ClusterDocument, MemberView};
use clap::Args;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::membership::stage::{StageError, meant};
use dynamo_core::operators::hosts::Problem;
use serde::Serialize;
use serde_json::json;

use super::commit_alone::commit_alone;
use super::leave::unknown;
use super::settle::{Goal, wait_for};
use super::wish::Wish;
use super::{Apply, await_storage, ever_named, listed};
use crate::cmd::accept_loss;
use crate::exit;
use crate::output::{Done, Failure, Output};

/// Time to wait for the new nodes. Gossip makes a running node known in less.
const UNKNOWN_MAX: Duration = Duration::from_secs(15);

/// Pause between two polls for them.
const POLL: Duration = Duration::from_millis(500);

/// Puts new nodes in the places of members, which leave. Every partition of a member moves to its
/// replacement, and nothing else moves. Both may have one name, for example if a host comes back
/// with an empty disk. May be repeated.
#[derive(Debug, Args)]
pub struct Replace {
    /// The members, by name or id.
    #[arg(required = true)]
    pub nodes: Vec<String>,
    /// The replacements, in the same order, separated by commas. With --lost they default to new
    /// nodes with the same names.
    #[arg(long, value_name = "NODE", value_delimiter = ',', required_unless_present = "lost")]
    pub with: Vec<String>,
    /// The members are dead and their data will not come back: force-remove them in the same step.
    /// The data comes from the other replicas.
    #[arg(long)]
    pub lost: bool,
    /// Proceed even if they had all replicas of some partitions. Those start again empty.
    #[arg(long, requires = "lost")]
    pub accept_data_loss: bool,
    #[command(flatten)]
    pub apply: Apply,
}

/// A member and its replacement.
#[derive(Debug, Clone, Copy, Serialize)]
struct Pair {
    node: NodeId,
    with: NodeId,
}

impl Replace {
    pub(crate) async fn run(self, client: &Client, output: Output) -> Done {
        if !self.with.is_empty() && self.with.len() != self.nodes.len() {
            return Err(Failure::new(exit::USAGE, "--with must name one node for each member"));
        }
        let pairs = self.find_pairs(client).await?;
        if self.lost {
            note_others(client, &pairs, output).await?;
        }
        let mut wishes = BTreeSet::new();
        for &Pair { node, with } in &pairs {
            if !self.lost {
                await_storage(client, with, output).await;
            }
            let removal = Wish::ForceRemove { node, accept_data_loss: self.accept_data_loss };
            wishes.insert(Wish::Replace { node, with });
            wishes.extend(self.lost.then_some(removal));
        }
        let committed = commit_alone(client, &wishes, &self.apply, output).await?;
        let (ring, lost) = (committed.version, committed.lost.len());
        if lost > 0 {
            accept_loss::until_held(client, committed.lost, ring, output).await?;
            output.note(format!("{lost} partitions start again without the data that no host has"));
        }
        if self.apply.wait {
            // A dead node never reports that it holds nothing. So wait until its successor holds
            // everything.
            let goal = Goal { complete: pairs.iter().map(|p| p.with).collect(), ..Goal::default() };
            wait_for(client, &goal, self.apply.timeout(), output).await?;
            check_successors(client, &pairs).await?;
            output.note(format!("{} replaced: all partitions are copied", self.nodes.join(", ")));
            // The id is printed because both nodes may have one name.
            for Pair { node, .. } in pairs.iter().filter(|_| !self.lost) {
                output.note(format!(
                    "keep the old node running until `atoll leave {node} --wait` returns; if it \
                     will not come back: atoll stage force-remove {node} && atoll commit"
                ));
            }
        }
        if output.is_json() {
            let Pair { node, with } = pairs[0];
            output.document(&json!({
                "node": node, "with": with, "replacements": pairs, "ring": ring,
                "complete": self.apply.wait, "lost_partitions": lost,
            }))?;
        }
        Ok(exit::OK)
    }

    /// Resolves the names. The replacements may have been started a moment ago.
    async fn find_pairs(&self, client: &Client) -> Result<Vec<Pair>, Failure> {
        let started = Instant::now();
        loop {
            match self.resolve(client).await {
                Err(failure)
                    if failure.exit == exit::NOT_FOUND && started.elapsed() < UNKNOWN_MAX =>
                {
                    tokio::time::sleep(POLL).await;
                }
                resolved => return resolved,
            }
        }
    }

    async fn resolve(&self, client: &Client) -> Result<Vec<Pair>, Failure> {
        let mut cluster = client.cluster().status().await?;
        let mut running = BTreeSet::new();
        if self.lost {
            let hosts = client.cluster().hosts().await?;
            running.extend(hosts.nodes.iter().filter(|host| host.reachable).map(|host| host.node));
            // A host that was emptied twice is listed twice for a while. Only the running one counts.
            let responded = |node| hosts.problems.iter().any(|problem| problem.node == node);
            let is_new = |member: &MemberView| member.status == MemberStatus::Candidate;
            let live = cluster.members.iter().filter(|m| is_new(m) && responded(m.node));
            let live: BTreeSet<String> = live.map(|member| member.name.clone()).collect();
            cluster.members.retain(|m| !is_new(m) || responded(m.node) || !live.contains(&m.name));
        }
        let mut pairs: Vec<Pair> = Vec::new();
        for (index, name) in self.nodes.iter().enumerate() {
            let committed = self.committed_pair(client, &cluster, index, &running).await;
            let node = match committed {
                Some(pair) => pair.node,
                None => named(&cluster, name, MemberStatus::Member)?,
            };
            if running.contains(&node) {
                let message = format!("{name} responds, so it is not lost; see `atoll status`");
                return Err(Failure::new(exit::CONFLICT, message));
            }
            if let Some(pair) = committed {
                pairs.push(pair);
                continue;
            }
            let own = cluster.members.iter().find(|member| member.node == node).map(|m| &m.name);
            let new = self.with.get(index).or(own).unwrap_or(name);
            let with = named(&cluster, new, MemberStatus::Candidate)?;
            check_pair(&cluster, Pair { node, with }, &pairs, new)?;
            pairs.push(Pair { node, with });
        }
        Ok(pairs)
    }

    /// The pair at `index`, if an earlier run of this command has committed it.
    async fn committed_pair(
        &self,
        client: &Client,
        cluster: &ClusterDocument,
        index: usize,
        running: &BTreeSet<NodeId>,
    ) -> Option<Pair> {
        if cluster.members.iter().all(|member| member.replaces.is_none()) {
            return None;
        }
        let old = &self.nodes[index];
        // A recovery must not depend on the router having a ring.
        let olds = ever_named(client, old).await.ok()?;
        let is_meant = |new: &&MemberView| match self.with.get(index) {
            Some(name) => new.name == *name || new.node.to_string() == *name,
            None => olds.contains(&new.node) || old.parse::<NodeId>().is_ok(),
        };
        let mut successors = cluster.members.iter().filter(is_meant);
        let new = successors.find(|new| new.replaces.is_some_and(|old| olds.contains(&old)))?;
        let pair = Pair { node: new.replaces?, with: new.node };
        let has = |status| cluster.members.iter().any(|m| m.name == *old && m.status == status);
        let is_repeated = if new.name != *old {
            !has(MemberStatus::Member)
        } else if self.lost {
            // With one name for both, the command may also mean the next replacement of that host.
            !has(MemberStatus::Candidate) && running.contains(&new.node)
        } else {
            !has(MemberStatus::Candidate) && listed(cluster, pair.node).is_some()
        };
        is_repeated.then_some(pair)
    }
}

/// Fails if a simultaneous command has taken a replacement. With `--lost`, nothing reserves it.
async fn check_successors(client: &Client, pairs: &[Pair]) -> Result<(), Failure> {
    let views = client.cluster().views().await;
    for cluster in views.iter().flatten() {
        for pair in pairs {
            let Some(new) = listed(cluster, pair.with) else { continue };
            if new.replaces.is_some_and(|old| old != pair.node) {
                let message = format!(
                    "another command has made {} the replacement of another member, so node {} has \
                     left without one: start a new host, and add it with `atoll join`",
                    new.name, pair.node
                );
                return Err(Failure::new(exit::CONFLICT, message));
            }
        }
    }
    Ok(())
}

/// Names the empty hosts that the command leaves out. Until they are replaced too, the rebuild may
/// wait for their old volumes.
async fn note_others(client: &Client, pairs: &[Pair], output: Output) -> Result<(), Failure> {
    for other in client.cluster().hosts().await?.problems {
        let is_named = pairs.iter().any(|pair| pair.with == other.node);
        if other.problem == Problem::NotReplaced.as_str() && !is_named {
            let name = other.name;
            output.note(format!("{name} is empty too, and needs `atoll replace {name} --lost`"));
        }
    }
    Ok(())
}

/// Refuses a pair that no agent would stage. `new` is the name that was given for its replacement.
fn check_pair(
    cluster: &ClusterDocument,
    pair: Pair,
    earlier: &[Pair],
    new: &str,
) -> Result<(), Failure> {
    let has = |node, status| cluster.members.iter().any(|m| m.node == node && m.status == status);
    let (exit, message) = if pair.with != pair.node && has(pair.with, MemberStatus::Member) {
        (exit::CONFLICT, format!("{new} is a member already, so it cannot replace another"))
    } else if !has(pair.with, MemberStatus::Candidate) {
        (exit::NOT_FOUND, format!("no new node has the name {new:?}; start it first"))
    } else if !has(pair.node, MemberStatus::Member) {
        (exit::CONFLICT, format!("node {} is not a member; see `atoll status`", pair.node))
    } else if earlier.iter().any(|other| other.node == pair.node || other.with == pair.with) {
        (exit::USAGE, "a node is named twice: each new node can replace only one member".to_owned())
    } else {
        return Ok(());
    };
    Err(Failure::new(exit, message))
}

/// The id of the node with this id or name, in the form that staging takes. If several nodes have
/// the name, the one with the status `wanted` is chosen.
fn named(cluster: &ClusterDocument, name: &str, wanted: MemberStatus) -> Result<NodeId, Failure> {
    let all = || cluster.members.iter();
    if let Some(node) = all().map(|member| member.node).find(|node| node.to_string() == name) {
        return Ok(node);
    }
    let named = all().filter(|member| member.name == name).map(|m| (m.node, m.status));
    meant(named, |status| status == wanted).map_err(|error| match error {
        StageError::Unknown => unknown(name),
        error => Failure::new(exit::CONFLICT, format!("{name:?}: {error}")),
    })
}

#[cfg(test)]
mod tests {
    use dynamo_core::ring::RingVersion;

    use super::*;

    /// Regression: a host that came back with an empty disk could not be named by its name.
    #[test]
    fn the_first_name_is_the_member_and_the_second_the_new_node() {
        let (old, new) = (MemberStatus::Member, MemberStatus::Candidate);
        let member = |(node, name, status): (u128, &str, MemberStatus)| {
            serde_json::json!({
                "node": NodeId(node), "name": name, "status": status, "weight": 100,
                "addresses": {}, "owns": 0, "replicas": 0, "holds": 0, "pending": 0,
            })
        };
        let members = [(1, "a", old), (2, "a", new), (3, "b", old), (4, "c", new), (5, "c", new)];
        let cluster: ClusterDocument = serde_json::from_value(serde_json::json!({
            "version": RingVersion::default(), "staged": 0, "partitions_pending": 0,
            "members": members.map(member),
        }))
        .unwrap();
        let rows = [
            ("a", old, Ok(1)),
            ("a", new, Ok(2)),
            ("b", new, Ok(3)),
            ("00000000000000000000000000000004", new, Ok(4)),
            ("c", new, Err(exit::CONFLICT)),
            ("d", old, Err(exit::NOT_FOUND)),
        ];
        for (name, wanted, expected) in rows {
            let found = named(&cluster, name, wanted).map(|node| node.0);
            assert_eq!(found.map_err(|failure| failure.exit), expected, "{name} {wanted:?}");
        }
    }
}

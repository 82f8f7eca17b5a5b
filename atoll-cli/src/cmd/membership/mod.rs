//! Membership changes in one command: `join`, `leave`, `replace`, `decommission`. Each stages,
//! plans and commits in one go, and shows the plan. None commits changes that others have staged.
//! Each retries if another client committed in between. Each may be repeated: it skips the changes
//! that are already committed, and still waits for their data.

pub(crate) mod commit_alone;
pub(crate) mod decommission;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod raise_replicas;
pub(crate) mod replace;
pub(crate) mod settle;
pub(crate) mod wish;

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_client::{Client, ClusterDocument, ClusterHosts, MemberView};
use clap::Args;
use dynamo_core::id::NodeId;
use dynamo_core::membership::member::MemberStatus;
use dynamo_core::operators::hosts::Problem;

use crate::exit;
use crate::output::{Failure, Output};

/// Options of every change.
#[derive(Debug, Clone, Args)]
pub struct Apply {
    /// Do not ask for confirmation. Implied when input is not a terminal.
    #[arg(long, short)]
    pub yes: bool,
    /// Commit even if too few nodes or too little disk space would remain, or if most members do not
    /// respond.
    #[arg(long)]
    pub force: bool,
    /// Wait until the data has moved.
    #[arg(long)]
    pub wait: bool,
    /// Maximum seconds to wait, for both other membership changes and data transfers [default:
    /// 3600].
    #[arg(long, value_name = "SECONDS")]
    pub timeout_s: Option<u64>,
}

impl Apply {
    /// The time to wait at most.
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_s.unwrap_or(3600).min(u32::MAX.into()))
    }
}

/// Refuses to ask a removed host: it cannot change the cluster, and gets no more news of it.
fn check_asked(cluster: &ClusterDocument) -> Result<(), Failure> {
    // A removed node is listed only by itself.
    let removed = cluster.members.iter().find(|member| member.status == MemberStatus::Removed);
    removed.map_or(Ok(()), |member| {
        let message = format!(
            "{} was removed from the cluster and cannot change it: use another host (--endpoint)",
            member.name
        );
        Err(Failure::new(exit::CONFLICT, message))
    })
}

/// Time to wait for the storage node of a host that has just been started, and the pause between two looks.
const START_MAX: Duration = Duration::from_secs(15);
const START_POLL: Duration = Duration::from_millis(200);

/// Waits until the storage node of a new host serves. With one or two replicas, requests need it from the
/// commit on, but its agent is known sooner.
async fn await_storage(client: &Client, node: NodeId, output: Output) {
    let serves = |hosts: ClusterHosts| {
        let has = |kinds: [Problem; 2]| {
            let mut own = hosts.problems.iter().filter(|found| found.node == node);
            own.any(|found| kinds.iter().any(|kind| found.problem == kind.as_str()))
        };
        // A store that is still being opened counts as failed.
        let is_starting = has([Problem::StoreFailed, Problem::NoRing]);
        let is_member = hosts.nodes.iter().any(|host| host.node == node);
        is_member || (has([Problem::NotMember, Problem::NotReplaced]) && !is_starting)
    };
    let started = async {
        while !client.cluster().hosts().await.is_ok_and(serves) {
            tokio::time::sleep(START_POLL).await;
        }
    };
    if tokio::time::timeout(START_MAX, started).await.is_err() {
        output.note(format!(
            "warning: the storage node of {node} does not respond yet; check its log"
        ));
    }
}

/// The nodes that have or had this id or name. Unlike the cluster's status, the ring keeps those that
/// were removed.
async fn ever_named(client: &Client, name: &str) -> Result<BTreeSet<NodeId>, Failure> {
    let nodes = client.cluster().ring().await?.nodes.into_iter();
    let named = nodes.filter(|node| node.name == name || node.id.to_string() == name);
    Ok(named.map(|node| node.id).collect())
}

/// The node with this ID, unless it is removed or unknown.
fn listed(cluster: &ClusterDocument, node: NodeId) -> Option<&MemberView> {
    // A removed node is listed only by itself.
    cluster.members.iter().find(|m| m.node == node && m.status != MemberStatus::Removed)
}

/// The node with this id or name. If several nodes have the name, the one nearest to the ring is
/// chosen.
fn find<'d>(cluster: &'d ClusterDocument, name: &str) -> Option<&'d MemberView> {
    let by_id = cluster.members.iter().find(|member| member.node.to_string() == name);
    by_id.or_else(|| {
        let nearest = [MemberStatus::Member, MemberStatus::Leaving, MemberStatus::Candidate];
        nearest.into_iter().find_map(|status| {
            cluster.members.iter().find(|member| member.status == status && member.name == name)
        })
    })
}

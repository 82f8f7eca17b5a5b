//! Decides whether a host can do its job. [`diagnose`] is the only source of that: cluster health,
//! the check before a stop, the list of hosts and the metric behind the alerts all use it.
//!
//! Not here: probes. A host with a problem may still serve reads and deletes.

use std::collections::{BTreeMap, BTreeSet};

use super::messages::hosts::{HostDocument, HostProblem};
use super::messages::operations::NodeReport;
use crate::id::NodeId;
use crate::limits::{AGENT_SILENCE_MS, REMOVED_NODES_ASKED_MAX};
use crate::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo};

/// A reason why a host cannot do all of its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// Its storage node does not respond.
    Down,
    /// Its disk does not complete writes.
    DiskStalled,
    /// Its disk is full: it serves reads and deletes.
    DiskFull,
    /// Its store is recovering from an I/O error or from damage.
    StoreFailed,
    /// It has a new store, and the ring still lists the partitions of the former one.
    StoreReplaced,
    /// Its agent does not respond, so it misses changes of the ring and of buckets.
    AgentUnresponsive,
    /// It runs, but has not joined the ring.
    NotMember,
    /// It has the name of a member, and has not replaced it.
    NotReplaced,
    /// It runs, although it was removed from the ring.
    Removed,
    /// It and other hosts reject each other's contexts.
    SecretDiffers,
    /// The router that it advertises does not respond, or cannot serve.
    RouterUnavailable,
    /// The worker that it advertises does not respond.
    WorkerUnresponsive,
}

impl Problem {
    /// The problems that a host can report of itself.
    pub const OWN: [Self; 7] = [
        Self::DiskStalled,
        Self::DiskFull,
        Self::StoreFailed,
        Self::AgentUnresponsive,
        Self::NotMember,
        Self::NotReplaced,
        Self::Removed,
    ];

    /// Its name in responses and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFull => "disk_full",
            Self::StoreFailed => "store_failed",
            Self::StoreReplaced => "store_replaced",
            Self::AgentUnresponsive => "agent_unresponsive",
            Self::NotMember => "not_member",
            Self::NotReplaced => "not_replaced",
            Self::Removed => "removed",
            Self::SecretDiffers => "secret_differs",
            Self::RouterUnavailable => "router_unavailable",
            Self::WorkerUnresponsive => "worker_unresponsive",
        }
    }

    fn availability(self) -> Availability {
        match self {
            Self::Down | Self::StoreReplaced => Availability::Down,
            Self::DiskStalled | Self::DiskFull | Self::StoreFailed => Availability::ReadOnly,
            Self::AgentUnresponsive
            | Self::NotMember
            | Self::NotReplaced
            | Self::Removed
            | Self::SecretDiffers
            | Self::RouterUnavailable
            | Self::WorkerUnresponsive => Availability::Up,
        }
    }
}

/// The quorums that a node counts for, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    Down,
    ReadOnly,
    Up,
}

impl Availability {
    /// The availability of a node of which only its reachability is known.
    pub fn of(is_reachable: bool) -> Self {
        if is_reachable { Self::Up } else { Self::Down }
    }
}

/// The problems of a node that runs. Without a `view`, it knows no cluster yet. `report` is `None`
/// if it has not sent one.
pub fn diagnose(
    view: Option<&ClusterView>,
    node: NodeId,
    report: Option<&HostDocument>,
) -> Vec<Problem> {
    let membership = match view.and_then(|view| Some((view.node(node)?.status, view))) {
        Some((MemberStatus::Member | MemberStatus::Leaving, _)) => None,
        Some((MemberStatus::Removed, _)) => Some(Problem::Removed),
        Some((_, view)) if view.namesake(node).is_some() => Some(Problem::NotReplaced),
        Some((MemberStatus::Candidate, _)) | None => Some(Problem::NotMember),
    };
    let store = report.and_then(|report| match report.store.as_str() {
        "healthy" => None,
        "stalled" => Some(Problem::DiskStalled),
        "full" => Some(Problem::DiskFull),
        _ => Some(Problem::StoreFailed),
    });
    let is_silent = report.is_some_and(|report| report.agent_silent_ms >= AGENT_SILENCE_MS);
    // The agent shares the disk, and waits for it.
    let agent =
        (is_silent && store != Some(Problem::DiskStalled)).then_some(Problem::AgentUnresponsive);
    let listed = view.and_then(|view| view.node(node)).filter(|info| info.status.may_hold());
    let stores = listed.and_then(|info| info.store_id).zip(report.and_then(|it| it.store_id));
    let replaced = stores.filter(|(listed, own)| listed != own).map(|_| Problem::StoreReplaced);
    [store, replaced, agent, membership].into_iter().flatten().collect()
}

/// The nodes whose cluster secret fits the fewest others, unless all fit. During a rotation they do.
fn with_other_secret(reports: &BTreeMap<NodeId, Option<&HostDocument>>) -> Vec<NodeId> {
    let all =
        reports.iter().filter_map(|(id, report)| Some((*id, &(*report)?.secret_fingerprints)));
    let accepts = |one: &[String], other: &[String]| {
        one.is_empty() || other.first().is_none_or(|signing| one.contains(signing))
    };
    let misfits = |own: &[String]| {
        all.clone().filter(|(_, other)| !accepts(own, other) || !accepts(other, own)).count()
    };
    let counts: Vec<_> = all.clone().map(|(id, own)| (id, misfits(own))).collect();
    let most = counts.iter().map(|(_, count)| *count).max().filter(|most| *most > 0);
    counts.into_iter().filter(|(_, count)| Some(*count) == most).map(|(id, _)| id).collect()
}

/// The problems of all hosts.
#[derive(Debug)]
pub struct Diagnosis<'a> {
    view: &'a ClusterView,
    found: Vec<Finding<'a>>,
}

#[derive(Debug)]
struct Finding<'a> {
    node: &'a NodeInfo,
    problem: Problem,
    report: Option<&'a HostDocument>,
}

impl<'a> Diagnosis<'a> {
    /// The diagnosis from the responses of all nodes that were asked.
    pub fn new(view: &'a ClusterView, hosts: &'a [NodeReport<HostDocument>]) -> Self {
        let responded = hosts.iter().filter(|host| host.reachable);
        let reports: BTreeMap<_, _> =
            responded.map(|host| (host.node, host.report.as_ref())).collect();
        let mut found = Vec::new();
        for node in view.nodes() {
            let (problems, report) = match reports.get(&node.id) {
                Some(&report) => (diagnose(Some(view), node.id, report), report),
                None => (Vec::from_iter(node.status.may_hold().then_some(Problem::Down)), None),
            };
            found.extend(problems.into_iter().map(|problem| Finding { node, problem, report }));
        }
        for id in with_other_secret(&reports) {
            let (problem, report) = (Problem::SecretDiffers, None);
            found.extend(view.node(id).map(|node| Finding { node, problem, report }));
        }
        found.sort_by_key(|finding| &finding.node.name);
        Self { view, found }
    }

    /// Adds the problems of routers and workers. A host that is down is reported only as that.
    #[must_use]
    pub fn with_processes(mut self, failed: &[(NodeId, Problem)]) -> Self {
        for &(id, problem) in failed {
            let is_down =
                self.found.iter().any(|it| it.node.id == id && it.problem == Problem::Down);
            let node = self.view.node(id).filter(|node| node.status.may_hold() && !is_down);
            self.found.extend(node.map(|node| Finding { node, problem, report: None }));
        }
        self.found.sort_by_key(|finding| &finding.node.name);
        self
    }

    /// The quorums that `node` counts for.
    pub fn availability(&self, node: NodeId) -> Availability {
        let own = self.found.iter().filter(|finding| finding.node.id == node);
        own.map(|finding| finding.problem.availability()).min().unwrap_or(Availability::Up)
    }

    /// True if a host with data has a problem, or one fails to join. A spare host, and one that has left,
    /// have no job to do.
    pub fn is_degraded(&self) -> bool {
        self.found
            .iter()
            .any(|finding| finding.node.status.may_hold() || finding.join_obstacle().is_some())
    }

    /// The removed nodes that may still run: those that were heard of recently, and those at the
    /// address of a member that is down, where an old volume may have returned.
    pub fn removed_to_ask(&self) -> impl Iterator<Item = &'a NodeInfo> + use<'a> {
        let down = self.found.iter().filter(|finding| finding.problem == Problem::Down);
        let addresses: BTreeSet<_> = down.map(|finding| &finding.node.addresses.storage).collect();
        let removed = self.view.nodes().filter(|node| node.status == MemberStatus::Removed);
        removed
            .filter(move |node| {
                node.store_id.is_some() || addresses.contains(&node.addresses.storage)
            })
            .take(REMOVED_NODES_ASKED_MAX)
    }

    /// The problems by host name, each with its remedy. The harmless step comes first.
    pub fn problems(&self) -> Vec<HostProblem> {
        let describe = |finding: &Finding<'_>| HostProblem {
            node: finding.node.id,
            name: finding.node.name.clone(),
            problem: finding.problem.as_str().to_owned(),
            detail: self.detail(finding),
        };
        self.found.iter().map(describe).collect()
    }

    fn detail(&self, finding: &Finding<'_>) -> String {
        let NodeInfo { id, name, status, addresses, .. } = finding.node;
        let obstacle = finding.join_obstacle().map(|why| format!(" ({why})")).unwrap_or_default();
        match finding.problem {
            Problem::Down if *status == MemberStatus::Leaving => format!(
                "{name} is leaving but does not respond, so its data cannot be handed over and no \
                 tombstone is removed: start it. Only if it is lost for good, run `{}`",
                force_remove(*id)
            ),
            Problem::Down if self.has_successor(*id) => {
                format!("the former node of {name} does not respond")
            }
            Problem::Down => format!(
                "{name} does not respond: start it, and it catches up by itself. If it runs, check \
                 its load, address, firewall and certificate. Only if it is lost for good, see \
                 \"Recover from a lost host\" in the manual"
            ),
            Problem::RouterUnavailable => format!(
                "the router of {name} does not serve at {}: see its log, and start it; if it runs, \
                 its /servingz says why, or else the other hosts cannot reach it",
                addresses.router.as_deref().unwrap_or_default()
            ),
            Problem::WorkerUnresponsive => format!(
                "the anti-entropy worker of {name} does not respond at {}, so repair and \
                 rebalancing wait: see its log, and start it; if it runs, check its firewall",
                addresses.worker.as_deref().unwrap_or_default()
            ),
            Problem::DiskStalled => {
                format!("the disk of {name} is stalled, so it stores no writes: check its volume")
            }
            Problem::DiskFull => format!(
                "the disk of {name} is full, so it stores no new values: {}",
                finding.store_obstacle().unwrap_or("enlarge it, add a host or delete data")
            ),
            Problem::StoreFailed => format!(
                "the store of {name} has failed, so it stores no writes: {}",
                finding.store_obstacle().unwrap_or("see its log, and check its disk")
            ),
            Problem::StoreReplaced => format!(
                "{name} has a new store, and has not announced it yet: it then copies its data \
                 from the other hosts"
            ),
            Problem::AgentUnresponsive => format!(
                "the membership agent of {name} does not respond, so the host misses changes of \
                 the ring and of buckets: see its log, and restart it"
            ),
            Problem::NotMember => match finding.join_obstacle() {
                Some(why) => format!("{name} is not a member, and keeps trying to join: {why}"),
                None => format!("{name} is not a member: add it with `atoll join {name}`"),
            },
            Problem::SecretDiffers => format!(
                "{name} has a different cluster secret than other hosts, so writes with a context \
                 can fail: copy the secret from another host, and restart its storage node"
            ),
            Problem::NotReplaced => self.not_replaced(finding.node, &obstacle),
            Problem::Removed => format!(
                "{name} runs with the data of the removed node {id}: shut it down, or to use it \
                 again, delete its pod, or stop it and run `atoll set-aside DIR`"
            ),
        }
    }

    fn not_replaced(&self, node: &NodeInfo, obstacle: &str) -> String {
        let name = &node.name;
        let Some(old) = self.view.namesake(node.id) else { return String::new() };
        if self.availability(old.id) != Availability::Down {
            return format!(
                "a new host has the name of {name}, which is running: rename it, or run `atoll \
                 replace {name} --with {name}`"
            );
        }
        let command = if old.status == MemberStatus::Leaving {
            force_remove(old.id)
        } else {
            format!("atoll replace {} --lost", self.lost_members().join(" "))
        };
        format!(
            "{name} has started with an empty volume{obstacle}: bring back its old volume, or if \
             that is lost, run `{command}`"
        )
    }

    /// The nodes whose name a new host has started with.
    fn former_nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        let waiting = self.found.iter().filter(|finding| finding.problem == Problem::NotReplaced);
        waiting.filter_map(|finding| self.view.namesake(finding.node.id))
    }

    fn has_successor(&self, node: NodeId) -> bool {
        self.former_nodes().any(|old| old.id == node)
    }

    /// The names of the members that are down, and for which a new host is waiting.
    fn lost_members(&self) -> Vec<&str> {
        let is_lost = |old: &&NodeInfo| {
            old.status == MemberStatus::Member && self.availability(old.id) == Availability::Down
        };
        self.former_nodes().filter(is_lost).map(|old| old.name.as_str()).collect()
    }
}

impl Finding<'_> {
    fn store_obstacle(&self) -> Option<&str> {
        self.report?.store_obstacle.as_deref()
    }

    fn join_obstacle(&self) -> Option<&str> {
        self.report?
            .join_obstacle
            .as_deref()
            .filter(|_| self.node.status == MemberStatus::Candidate)
    }
}

fn force_remove(node: NodeId) -> String {
    format!("atoll stage force-remove {node} && atoll commit")
}

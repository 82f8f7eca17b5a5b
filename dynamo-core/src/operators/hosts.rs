//! Decides whether a host can do its job. [`diagnose`] is the only source of that: cluster health,
//! the check before a stop, the list of hosts and the metric behind the alerts all use it.
//!
//! Invariant: every state in which a running host refuses all reads or all writes is a [`Problem`].
//!
//! Not here: probes. A host with a problem may still serve reads and deletes.

use std::collections::{BTreeMap, BTreeSet};

use super::messages::hosts::{HostDocument, HostProblem};
use super::messages::operations::NodeReport;
use super::reachability::Reachability;
use super::remedies::transfer_obstacle;
use super::store_status::StoreStatus;
use crate::id::NodeId;
use crate::limits::{AGENT_SILENCE_MS, REMOVED_NODES_ASKED_MAX};
use crate::membership::cluster_view::{ClusterView, MemberStatus, NodeInfo};
use crate::repair::messages::worker::TransfersDocument;

/// A reason why a host cannot do all of its job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// Its storage node does not respond.
    Down,
    /// Its storage node rejects the messages of the host that asks.
    RejectsPeers,
    /// Its storage node has no ring, so it serves nothing.
    NoRing,
    /// Its data may be from an old snapshot, and no peer has confirmed it yet.
    DataUnverified,
    /// Its data may be from an old snapshot, and the other regions have not been compared with it yet.
    AwaitsRegions,
    /// Its disk does not complete reads or writes.
    DiskStalled,
    /// Its disk is full: it serves reads and deletes.
    DiskFull,
    /// It cannot create files, so it will refuse writes when its epoch ends.
    InodesExhausted,
    /// Its store is recovering from an I/O error or from damage.
    StoreFailed,
    /// It has found records unreadable, and has not repaired them yet.
    RecordsUnreadable,
    /// It has a new store, and the ring still lists the partitions of the former one.
    StoreReplaced,
    /// Its agent does not respond, so it misses changes of the ring and of buckets.
    AgentUnresponsive,
    /// Its agent has lost the membership history, and no peer has returned it yet.
    MembershipLost,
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
    /// It cannot reach hosts that respond to the router.
    PeersUnreachable,
    /// It has to copy or hand over partitions, and cannot.
    TransferBlocked,
}

impl Problem {
    /// The problems that a host can report of itself.
    pub const OWN: [Self; 13] = [
        Self::NoRing,
        Self::DataUnverified,
        Self::AwaitsRegions,
        Self::DiskStalled,
        Self::DiskFull,
        Self::InodesExhausted,
        Self::StoreFailed,
        Self::RecordsUnreadable,
        Self::AgentUnresponsive,
        Self::MembershipLost,
        Self::NotMember,
        Self::NotReplaced,
        Self::Removed,
    ];

    /// Its name in responses and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::RejectsPeers => "rejects_peers",
            Self::NoRing => "no_ring",
            Self::DataUnverified => "data_unverified",
            Self::AwaitsRegions => "awaits_regions",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFull => "disk_full",
            Self::InodesExhausted => "inodes_exhausted",
            Self::StoreFailed => "store_failed",
            Self::RecordsUnreadable => "records_unreadable",
            Self::StoreReplaced => "store_replaced",
            Self::AgentUnresponsive => "agent_unresponsive",
            Self::MembershipLost => "membership_lost",
            Self::NotMember => "not_member",
            Self::NotReplaced => "not_replaced",
            Self::Removed => "removed",
            Self::SecretDiffers => "secret_differs",
            Self::RouterUnavailable => "router_unavailable",
            Self::WorkerUnresponsive => "worker_unresponsive",
            Self::PeersUnreachable => "peers_unreachable",
            Self::TransferBlocked => "transfer_blocked",
        }
    }

    fn availability(self) -> Availability {
        match self {
            Self::Down
            | Self::RejectsPeers
            | Self::NoRing
            | Self::DataUnverified
            | Self::AwaitsRegions
            | Self::StoreReplaced => Availability::Down,
            Self::DiskStalled | Self::DiskFull | Self::StoreFailed => Availability::ReadOnly,
            Self::InodesExhausted
            | Self::RecordsUnreadable
            | Self::AgentUnresponsive
            | Self::MembershipLost
            | Self::NotMember
            | Self::NotReplaced
            | Self::Removed
            | Self::SecretDiffers
            | Self::RouterUnavailable
            | Self::WorkerUnresponsive
            | Self::PeersUnreachable
            | Self::TransferBlocked => Availability::Up,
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

/// The way in which a host gives up all its data. It cannot finish that while it is down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Departure {
    /// It is a member with the weight 0.
    Drained,
    Leaving,
}

impl Departure {
    /// `None` for a host that keeps its data, or has none.
    pub fn of(node: &NodeInfo) -> Option<Self> {
        match node.status {
            MemberStatus::Leaving => Some(Self::Leaving),
            MemberStatus::Member if node.weight == 0 => Some(Self::Drained),
            _ => None,
        }
    }

    /// Its word in messages and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Drained => "drained",
            Self::Leaving => "leaving",
        }
    }
}

/// The problems of a node that runs. Without a `view`, it knows no cluster yet. `report` is `None`
/// if it has not sent one.
pub fn diagnose(
    view: Option<&ClusterView>,
    node: NodeId,
    report: Option<&HostDocument>,
) -> Vec<Problem> {
    let conditions = report.map_or(&[][..], |report| &report.conditions);
    let is_stated = |problem: &Problem| conditions.iter().any(|name| name == problem.as_str());
    let membership = match view.and_then(|view| Some((view.node(node)?.status, view))) {
        Some((MemberStatus::Member | MemberStatus::Leaving, _)) => None,
        Some((MemberStatus::Removed, _)) => Some(Problem::Removed),
        Some((_, view)) if view.namesake(node).is_some() => Some(Problem::NotReplaced),
        None if is_stated(&Problem::NoRing) => None,
        Some((MemberStatus::Candidate, _)) | None => Some(Problem::NotMember),
    };
    let store = report.and_then(|report| match report.store {
        StoreStatus::Healthy => None,
        StoreStatus::Stalled => Some(Problem::DiskStalled),
        StoreStatus::Full => Some(Problem::DiskFull),
        _ => Some(Problem::StoreFailed),
    });
    let is_silent = report.is_some_and(|report| report.agent_silent_ms >= AGENT_SILENCE_MS);
    // The agent shares the disk, and waits for it.
    let agent =
        (is_silent && store != Some(Problem::DiskStalled)).then_some(Problem::AgentUnresponsive);
    let listed = view.and_then(|view| view.node(node)).filter(|info| info.status.may_hold());
    let stores = listed.and_then(|info| info.store_id).zip(report.and_then(|it| it.store_id));
    let replaced = stores.filter(|(listed, own)| listed != own).map(|_| Problem::StoreReplaced);
    let stated = Problem::OWN.into_iter().filter(is_stated);
    [store, replaced, agent, membership].into_iter().flatten().chain(stated).collect()
}

/// True if a node has refused with a code that it gives to every message of the sender.
fn rejects_peers(host: &NodeReport<HostDocument>) -> bool {
    matches!(host.refused.as_deref(), Some("unauthorized" | "wrong_cluster"))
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
    pub(super) view: &'a ClusterView,
    pub(super) found: Vec<Finding<'a>>,
}

#[derive(Debug)]
pub(super) struct Finding<'a> {
    pub(super) node: &'a NodeInfo,
    pub(super) problem: Problem,
    report: Option<&'a HostDocument>,
    /// The peers that it cannot reach, or what blocks its transfers.
    pub(super) cause: String,
}

impl<'a> Diagnosis<'a> {
    /// The diagnosis from the responses of all nodes that were asked.
    pub fn new(view: &'a ClusterView, hosts: &'a [NodeReport<HostDocument>]) -> Self {
        let responded = hosts.iter().filter(|host| host.reachable);
        let reports: BTreeMap<_, _> =
            responded.map(|host| (host.node, host.report.as_ref())).collect();
        let rejecting: BTreeSet<_> =
            hosts.iter().filter(|host| rejects_peers(host)).map(|host| host.node).collect();
        let mut found = Vec::new();
        for node in view.nodes() {
            let (problems, report) = match reports.get(&node.id) {
                Some(_) if rejecting.contains(&node.id) => (vec![Problem::RejectsPeers], None),
                Some(&report) => (diagnose(Some(view), node.id, report), report),
                None => (Vec::from_iter(node.status.may_hold().then_some(Problem::Down)), None),
            };
            found.extend(problems.into_iter().map(|problem| Finding::new(node, problem, report)));
        }
        for id in with_other_secret(&reports) {
            found
                .extend(view.node(id).map(|node| Finding::new(node, Problem::SecretDiffers, None)));
        }
        found.sort_by_key(|finding| &finding.node.name);
        Self { view, found }
    }

    /// Adds the problems of routers and workers. A host that is down is reported only as that.
    #[must_use]
    pub fn with_processes(mut self, failed: &[(NodeId, Problem)]) -> Self {
        for &(id, problem) in failed {
            let is_down = self.has(id, Problem::Down);
            let node = self.view.node(id).filter(|node| node.status.may_hold() && !is_down);
            self.found.extend(node.map(|node| Finding::new(node, problem, None)));
        }
        self.found.sort_by_key(|finding| &finding.node.name);
        self
    }

    /// The peers that `host` takes for down, although they serve.
    fn doubted_peers(&self, host: &NodeReport<HostDocument>) -> impl Iterator<Item = NodeId> {
        let down = host.report.iter().flat_map(|report| &report.down_peers).copied();
        down.filter(|peer| self.availability(*peer) > Availability::Down)
    }

    /// True if the `hosts` must ping each other. A failure detector alone may still remember a restart.
    pub fn doubts_links(&self, hosts: &[NodeReport<HostDocument>]) -> bool {
        hosts.iter().any(|host| self.doubted_peers(host).next().is_some())
    }

    /// Adds the links that both a failure detector and a ping have found broken.
    pub fn add_links(&mut self, hosts: &[NodeReport<HostDocument>], pings: &Reachability) {
        for host in hosts {
            let cut = self.doubted_peers(host).filter(|peer| pings.misses(host.node, *peer));
            let names = cut.filter_map(|peer| self.view.node(peer)).map(|peer| peer.name.as_str());
            let names = Vec::from_iter(BTreeSet::from_iter(names));
            if !names.is_empty() {
                self.add(host.node, Problem::PeersUnreachable, names.join(", "));
            }
        }
    }

    /// Adds the transfers that cannot proceed, from the reports of the `workers`.
    pub fn add_transfers(&mut self, workers: &[NodeReport<TransfersDocument>]) {
        for worker in workers {
            if let Some(cause) = worker.report.as_ref().and_then(transfer_obstacle) {
                self.add(worker.node, Problem::TransferBlocked, cause);
            }
        }
    }

    fn add(&mut self, id: NodeId, problem: Problem, cause: String) {
        let finding = |node| Finding { cause, ..Finding::new(node, problem, None) };
        self.found.extend(self.view.node(id).map(finding));
        self.found.sort_by_key(|finding| &finding.node.name);
    }

    /// The quorums that `node` counts for.
    pub fn availability(&self, node: NodeId) -> Availability {
        let own = self.found.iter().filter(|finding| finding.node.id == node);
        own.map(Finding::availability).min().unwrap_or(Availability::Up)
    }

    /// True if `node` has responded, with the store that the ring lists. It may still serve nothing.
    pub fn is_reachable(&self, node: NodeId) -> bool {
        !self.has(node, Problem::Down) && !self.has(node, Problem::StoreReplaced)
    }

    /// True if the worker of `node` has responded.
    pub fn has_worker(&self, node: NodeId) -> bool {
        !self.has(node, Problem::Down) && !self.has(node, Problem::WorkerUnresponsive)
    }

    pub(super) fn has(&self, node: NodeId, problem: Problem) -> bool {
        self.found.iter().any(|finding| finding.node.id == node && finding.problem == problem)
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

    /// The problems by host name, each with its remedy.
    pub fn problems(&self) -> Vec<HostProblem> {
        let describe = |finding: &Finding<'_>| HostProblem {
            node: finding.node.id,
            name: finding.node.name.clone(),
            problem: finding.problem.as_str().to_owned(),
            detail: self.detail(finding),
        };
        self.found.iter().map(describe).collect()
    }
}

impl<'a> Finding<'a> {
    fn new(node: &'a NodeInfo, problem: Problem, report: Option<&'a HostDocument>) -> Self {
        Self { node, problem, report, cause: String::new() }
    }

    fn availability(&self) -> Availability {
        let is_closed = self.report.is_some_and(|report| report.store.is_closed());
        match self.problem {
            Problem::StoreFailed if is_closed => Availability::Down,
            problem => problem.availability(),
        }
    }

    pub(super) fn store_obstacle(&self) -> Option<&str> {
        self.report?.store_obstacle.as_deref()
    }

    pub(super) fn join_obstacle(&self) -> Option<&str> {
        self.report?
            .join_obstacle
            .as_deref()
            .filter(|_| self.node.status == MemberStatus::Candidate)
    }
}

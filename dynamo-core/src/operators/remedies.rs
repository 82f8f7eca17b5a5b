//! The consequence and the remedy of each problem of a host, for people. The harmless step comes first.

use super::hosts::{Departure, Diagnosis, Finding, Problem};
use crate::id::NodeId;
use crate::limits::TRANSFER_FAILURES_TOLD;
use crate::membership::cluster_view::{MemberStatus, NodeInfo};
use crate::repair::merkle::exchange::ExchangeFailure;
use crate::repair::messages::worker::{TransferState, TransfersDocument};

const STORE_RETRIES: &str = "see its log, and check its disk. It retries, and rebuilds a store that \
                             stays damaged if other hosts have its data";

impl Diagnosis<'_> {
    pub(super) fn detail(&self, finding: &Finding<'_>) -> String {
        let NodeInfo { id, name, .. } = finding.node;
        match finding.problem {
            Problem::Down => self.down(finding.node),
            Problem::RouterUnavailable => self.router_unavailable(finding.node),
            Problem::WorkerUnresponsive => worker_unresponsive(finding.node),
            Problem::PeersUnreachable => peers_unreachable(name, &finding.cause),
            Problem::TransferBlocked => format!("{name} cannot move partitions: {}", finding.cause),
            Problem::AgentUnresponsive => format!(
                "the membership agent of {name} does not respond, so the host misses changes of \
                 the ring and of buckets: see its log, and restart it"
            ),
            Problem::MembershipLost => format!(
                "the membership agent of {name} has lost its history, so it accepts no change of \
                 the ring or of buckets: it recovers from any host that has the history, so keep \
                 those running; if none has it, see the runbook AtollHostUnhealthy"
            ),
            Problem::NotMember => match finding.join_obstacle() {
                Some(why) => format!("{name} is not a member, and keeps trying to join: {why}"),
                None => format!("{name} is not a member: add it with `atoll join {name}`"),
            },
            Problem::SecretDiffers => format!(
                "{name} has a different cluster secret than other hosts, so writes with a context \
                 can fail: copy the secret from another host, and restart its storage node"
            ),
            Problem::NotReplaced => self.not_replaced(finding),
            Problem::Removed => format!(
                "{name} runs with the data of the removed node {id}: shut it down, or to use it \
                 again, delete its pod, or stop it and run `atoll set-aside DIR`"
            ),
            Problem::RejectsPeers => format!(
                "{name} rejects the requests of this router: see its log, and compare the peer \
                 keys, certificates, clocks and cluster IDs of the two hosts"
            ),
            Problem::NoRing => format!(
                "{name} has no ring, so it serves nothing: if it is not just starting, see the \
                 logs of its storage node and its membership agent"
            ),
            Problem::DataUnverified => format!(
                "the data of {name} is older than the tombstone grace period, so it serves nothing \
                 until another host with data responds: start one"
            ),
            Problem::AwaitsRegions => format!(
                "the data of {name} is older than the tombstone grace period, so it serves no \
                 replicated bucket until it is synced with the other regions: see `atoll region list`"
            ),
            Problem::DiskStalled => disk_stalled(name),
            Problem::DiskFull if self.has(*id, Problem::InodesExhausted) => {
                format!("{name} cannot create files, so it refuses writes until inodes are free")
            }
            Problem::DiskFull => format!(
                "the disk of {name} is full, so it stores no new values: {}",
                finding.store_obstacle().unwrap_or("enlarge it, add a host or delete data")
            ),
            Problem::InodesExhausted => format!(
                "the disk of {name} has no free inodes, so any restart or change of the ring \
                 can make it refuse writes: delete unrelated files from its volume"
            ),
            Problem::StoreFailed => format!(
                "the store of {name} has failed, so it stores no writes: {}",
                finding.store_obstacle().unwrap_or(STORE_RETRIES)
            ),
            Problem::RecordsUnreadable => records_unreadable(name),
            Problem::StoreReplaced => format!(
                "{name} has a new store, and has not announced it yet: it then copies its data \
                 from the other hosts"
            ),
        }
    }

    fn router_unavailable(&self, node: &NodeInfo) -> String {
        if self.has(node.id, Problem::StoreFailed) {
            return format!(
                "the router of {} does not serve: check it again when the store works",
                node.name
            );
        }
        format!(
            "the router of {} does not serve at {}: see its log, and start it; if it runs, its \
         /servingz says why, or else the other hosts cannot reach it",
            node.name,
            node.addresses.router.as_deref().unwrap_or_default()
        )
    }

    fn down(&self, node: &NodeInfo) -> String {
        let name = &node.name;
        match Departure::of(node) {
            None | Some(Departure::Drained) if self.has_successor(node.id) => {
                format!("the former node of {name} does not respond")
            }
            Some(departure) => self.down_while_departing(node, departure),
            None => format!(
                "{name} does not respond: start it, and it catches up by itself. If it runs, check \
                 its load, address, firewall and certificate. Only if it is lost for good, see \
                 \"Recover from a lost host\" in the manual"
            ),
        }
    }

    fn down_while_departing(&self, node: &NodeInfo, departure: Departure) -> String {
        let buckets = self.view.replication();
        let is_held = |partition: &_| buckets.values().any(|it| it.holds(node.id, *partition));
        let consequence = match self.view.partitions().iter().filter(is_held).count() {
            0 => String::new(),
            held => format!("it still counts as a failed replica of {held} partitions, and "),
        };
        format!(
            "{} is {} but does not respond, so {consequence}no tombstone is removed: start it. \
             Only if it is lost for good, run `{}`. That is final, and loses any write that only \
             this host has",
            node.name,
            departure.as_str(),
            force_remove(node.id)
        )
    }

    fn not_replaced(&self, finding: &Finding<'_>) -> String {
        let name = &finding.node.name;
        let Some(old) = self.view.namesake(finding.node.id) else { return String::new() };
        if self.is_reachable(old.id) {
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
        let obstacle = finding.join_obstacle().map(|why| format!(" ({why})")).unwrap_or_default();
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
        let is_lost =
            |old: &&NodeInfo| old.status == MemberStatus::Member && !self.is_reachable(old.id);
        self.former_nodes().filter(is_lost).map(|old| old.name.as_str()).collect()
    }
}

fn records_unreadable(name: &str) -> String {
    format!(
        "{name} has damaged records that no other replica has repaired: start any host that \
         is down, wait a minute, and run `atoll verify`, which names the keys that are lost"
    )
}

fn worker_unresponsive(node: &NodeInfo) -> String {
    format!(
        "the anti-entropy worker of {} does not respond at {}, so repair and rebalancing wait: see \
         its log, and start it; if it runs, check its firewall",
        node.name,
        node.addresses.worker.as_deref().unwrap_or_default()
    )
}

fn peers_unreachable(name: &str, peers: &str) -> String {
    format!(
        "{name} cannot reach {peers}, so the loss of another host can be an outage: check the network \
         between them"
    )
}

fn disk_stalled(name: &str) -> String {
    format!("the disk of {name} is stalled, so writes there fail or wait: check its volume")
}

fn force_remove(node: NodeId) -> String {
    format!("atoll stage force-remove {node} && atoll commit")
}

/// What keeps the transfers of a worker from proceeding, with its remedy.
pub(super) fn transfer_obstacle(worker: &TransfersDocument) -> Option<String> {
    if worker.paused && !worker.partitions.is_empty() {
        return Some("its worker is paused; run `atoll anti-entropy resume`".to_owned());
    }
    if worker.totals.contains_key(&TransferState::NoHolder) {
        let remedy = "bring back one that had them, or run `atoll transfers accept-loss --all --data-is-lost`";
        return Some(format!("no host has some of them; {remedy}"));
    }
    let failing = worker.partitions.iter().filter(|it| it.restarts >= TRANSFER_FAILURES_TOLD);
    // Every change of a bucket's N makes the hosts build a tree, which ends by itself.
    let building = ExchangeFailure::Building.to_string();
    let error = failing.filter_map(|it| it.error.as_deref()).find(|it| !it.ends_with(&building))?;
    Some(format!("they keep failing ({error}); see `atoll transfers`"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_transfer_is_blocked_only_by_an_error_that_does_not_pass() {
        let is_blocked = |restarts: u32, error: &str| {
            let transfer = json!({
                "partition": 1, "state": "releasing", "records": 0, "bytes": 0,
                "restarts": restarts, "error": error,
            });
            let report = json!({
                "node": NodeId(1), "paused": false, "totals": {}, "records": 0, "bytes": 0,
                "partitions": [transfer],
            });
            transfer_obstacle(&serde_json::from_value(report).unwrap()).is_some()
        };
        assert!(is_blocked(TRANSFER_FAILURES_TOLD, "Far: no response"));
        assert!(!is_blocked(TRANSFER_FAILURES_TOLD - 1, "Far: no response"));
        assert!(!is_blocked(100, &format!("Far: {}", ExchangeFailure::Building)));
    }
}

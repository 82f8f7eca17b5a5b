//! The cluster version: how it is set, spreads and is refused, and when an upgrade can be finalized.

use dynamo_core::cluster_version::{ClusterVersion, Unsupported};
use dynamo_core::id::ClusterId;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::finalize::{FinalizeError, finalize};
use dynamo_core::membership::gossip::{GossipRefusal, seal};
use dynamo_core::membership::links;
use dynamo_core::membership::messages::gossip::{
    GossipBody, GossipDecodeError, GossipMessage, Want,
};
use dynamo_core::membership::messages::membership::FinalizeRequest;
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::operators::cold_upgrade::{self, Awaited};
use dynamo_core::operators::messages::log_level::ProcessName;
use dynamo_core::operators::messages::upgrade::ProcessVersion;
use dynamo_core::operators::upgrade::{Reply, status};
use dynamo_core::regions::far::hello;
use dynamo_core::regions::messages::HandshakeResponse;
use dynamo_core::ring::RingVersion;

use crate::membership::gossip::{cluster, unfinalized_cluster};
use crate::membership::support::{Sim, WALL, node, state};

const LOWEST: ClusterVersion = ClusterVersion::LOWEST;
const LATEST: ClusterVersion = ClusterVersion::LATEST;
const OLD: ClusterVersion = ClusterVersion(LOWEST.0 - 1);
const NEXT: ClusterVersion = ClusterVersion(LATEST.0 + 1);

fn versions(sim: &Sim) -> Vec<ClusterVersion> {
    sim.agents.iter().map(|agent| agent.view.cluster_version()).collect()
}

fn request(cluster_version: ClusterVersion, nodes: usize) -> FinalizeRequest {
    FinalizeRequest { cluster_version, checked: (0..nodes).map(node).collect() }
}

fn push(delta: Delta) -> GossipBody {
    GossipBody::Push { delta, want: Want::default() }
}

#[test]
fn a_new_cluster_starts_finalized() {
    assert_eq!(versions(&cluster(4, 3, 1)), [LATEST; 4]);
}

#[test]
fn an_empty_host_that_joins_finalizes_nothing() {
    let mut sim = unfinalized_cluster(4, 3, 2);
    sim.agents[3].view = Membership::new(state(3), sim.now);
    sim.founds_unfinalized = false;
    sim.rounds_to_converge(20).unwrap();
    sim.stage(3, StagedChange::Join { node: node(3), zone: None, weight: None });
    sim.commit(3);
    sim.rounds_to_converge(20).unwrap();
    assert_eq!(versions(&sim), [LOWEST; 4]);
}

#[test]
fn finalizing_needs_every_node_checked_and_reaches_a_host_from_a_snapshot() {
    let mut sim = unfinalized_cluster(4, 3, 3);
    let snapshot = sim.agents[2].view.clone();
    let view = &sim.agents[0].view;
    let candidate = FinalizeError::Unchecked(vec!["n3".to_owned()]);
    assert_eq!(finalize(view, &request(LATEST, 3)), Err(candidate));
    assert_eq!(finalize(view, &request(NEXT, 4)), Err(Unsupported::Here(NEXT).into()));
    let delta = finalize(view, &request(LATEST, 4)).unwrap().unwrap();
    assert!(delta.must_be_durable());
    sim.apply(0, delta);
    sim.rounds_to_converge(20).unwrap();

    sim.agents[2].view = snapshot;
    sim.rounds_to_converge(20).unwrap();
    sim.apply(1, Delta { cluster_version: Some(LOWEST), ..Delta::default() });
    assert_eq!(versions(&sim), [LATEST; 4]);
    assert_eq!(finalize(&sim.agents[1].view, &request(LATEST, 0)), Ok(None));
}

#[test]
fn the_version_is_taken_only_with_its_cluster() {
    let sim = cluster(3, 3, 4);
    let finalized = &sim.agents[0].view;
    let offered = |view: &Membership, delta| {
        let message = seal(finalized, push(delta));
        let reply = sim.agents[1].gossip.clone().on_request(view, message, sim.now);
        reply.ok().and_then(|reply| reply.judged.accept.cluster_version)
    };
    let mut empty = Membership::new(state(5), sim.now);
    empty.apply(Delta::of_state(state(0)), sim.now).unwrap();
    assert_eq!(offered(&empty, Delta::default()), None);
    assert_eq!(offered(&empty, finalized.everything()), Some(LATEST));
    let other = unfinalized_cluster(3, 3, 5);
    assert_eq!(offered(&other.agents[1].view, finalized.everything()), None);
}

#[test]
fn a_newer_version_is_refused_by_processes_but_not_by_clients() {
    let view = &cluster(3, 3, 6).agents[0].view;
    let message = seal(view, push(Delta::default()));
    let newer = message.clone().at_version(NEXT).encode();
    assert_eq!(GossipMessage::decode(&newer), Err(Unsupported::Here(NEXT).into()));
    let flipped = GossipMessage { cluster_version: NEXT, ..message }.encode();
    assert_eq!(GossipMessage::decode(&flipped), Err(GossipDecodeError::Checksum));

    let ring = RingSnapshot { cluster_version: NEXT, ..view.snapshot().unwrap() };
    assert!(ClusterView::for_process(ring.clone()).is_err());
    assert!(ClusterView::from_snapshot(ring).is_ok());
}

#[test]
fn a_linked_region_is_told_the_version() {
    for (sim, stated) in [(cluster(3, 3, 7), Some(9)), (unfinalized_cluster(3, 3, 7), Some(8))] {
        let view = sim.agents[0].view.cluster_view().unwrap();
        let json = serde_json::to_value(hello(&view, ClusterId(1))).unwrap();
        assert_eq!(json["cluster_version"].as_u64(), stated);
        let read: HandshakeResponse = serde_json::from_value(json).unwrap();
        assert_eq!(read.cluster_version, view.cluster_version());
    }
}

#[test]
fn each_obstacle_names_its_host() {
    use ProcessName::{MembershipSvc as Agent, StorageNode as Storage};
    let view = unfinalized_cluster(4, 3, 8).agents[0].view.cluster_view().unwrap();
    let ready = || ProcessVersion::new(LOWEST);
    let router = Reply::Version(ProcessVersion { older_router: true, ..ready() });
    let behind = Reply::Version(ProcessVersion { ring: Some(RingVersion::default()), ..ready() });
    let starting = Reply::Version(ProcessVersion { starting: true, ..ready() });
    let cases = [
        (1, Storage, Reply::Older, "n1 runs an older release (storage-node)"),
        (2, Agent, router, "n2 runs an older release (request-router)"),
        (0, Agent, Reply::Unreachable, "n0 does not respond (membership-svc): start it, or remove"),
        (3, Storage, Reply::Unreachable, "n3 does not respond (storage-node): start it, or leave"),
        (1, Agent, behind, "n1 is catching up"),
        (2, Agent, starting, "n2 is catching up"),
    ];
    for (index, process, reply, expected) in cases {
        let found = status(&view, |asked, of| {
            let is_odd = (asked, of) == (node(index), process);
            if is_odd { reply.clone() } else { Reply::Version(ready()) }
        });
        assert!(matches!(&found.obstacles[..], [one] if one.starts_with(expected)), "{found:?}");
        assert_eq!(found.finalize_request(), None);
    }
    let all_ready = status(&view, |_, _| Reply::Version(ready()));
    assert_eq!(all_ready.finalize_request(), Some(request(LATEST, 4)));

    // Another host has finalized, and this router has not heard of it yet.
    let done = Reply::Version(ProcessVersion::new(LATEST));
    let late = status(&view, |asked, _| if asked == node(0) { Reply::Older } else { done.clone() });
    assert!(late.finalized && late.obstacles.len() == 1 && late.finalize_request().is_some());
}

/// The agent `index` as it starts from the files of a cluster at [`OLD`].
fn old_agent(sim: &Sim, index: usize) -> Membership {
    let mut view = Membership::new(state(index), sim.now);
    let everything = sim.agents[index].view.everything();
    view.apply(Delta { cluster_version: Some(OLD), ..everything }, sim.now).unwrap();
    view
}

#[test]
fn an_old_cluster_is_upgraded_only_by_a_majority_that_sees_no_older_member() {
    let view = old_agent(&cluster(5, 4, 9), 0).cluster_view().unwrap();
    let reply = |letter| match letter {
        b'n' => Reply::Version(ProcessVersion::new(OLD)),
        b'r' => Reply::Version(ProcessVersion::new(LOWEST)),
        b'u' => Reply::Version(ProcessVersion { supports: LOWEST, ..ProcessVersion::new(OLD) }),
        b'o' => Reply::Older,
        _ => Reply::Unreachable,
    };
    // The replies of three other members and a candidate: new, raised, unfinalized, older or silent.
    let cases = [
        ("nnn-", "raises"),
        ("nn--", "raises"),
        ("n--n", "awaits n2 n3"),
        ("----", "awaits n1 n2 n3"),
        ("nnu-", "older n3"),
        ("onno", "older n1"),
        ("--r-", "raises"),
        ("o-r-", "raises"),
    ];
    for (replies, expected) in cases {
        let of = |id| reply(replies.as_bytes()[(1..5).position(|at| node(at) == id).unwrap()]);
        let found = match cold_upgrade::check(&view, node(0), of, Vec::new()) {
            Ok(()) => "raises".to_owned(),
            Err(Awaited::Majority { names, .. }) => format!("awaits {}", names.join(" ")),
            Err(Awaited::Older { names, .. }) => format!("older {}", names.join(" ")),
        };
        assert_eq!(found, expected, "{replies}");
    }
    let moved = vec![("seed:7720".to_owned(), Reply::Older)];
    let older = Awaited::Older { version: OLD, names: vec!["seed:7720".to_owned()] };
    assert_eq!(cold_upgrade::check(&view, node(0), |_| reply(b'n'), moved), Err(older));
}

#[test]
fn a_cluster_with_unfinalized_regions_is_upgraded_like_an_old_one_and_no_further() {
    let sim = unfinalized_cluster(3, 3, 11);
    assert!(!cold_upgrade::is_needed(&sim.agents[0].view));
    let mut linked = sim.agents[0].view.clone();
    let mut link = links::link(&linked, "us", ClusterId(77), LOWEST, WALL).unwrap().unwrap();
    assert!(link.buckets.remove("_regions.8").is_some());
    linked.apply(link, sim.now).unwrap();
    let refusal = linked.cluster_view().unwrap().check_current();
    assert_eq!(refusal, Err(Unsupported::RegionsUnfinalized));

    for mut view in [linked, old_agent(&sim, 0)] {
        assert!(cold_upgrade::is_needed(&view));
        assert!(ClusterView::for_process(view.snapshot().unwrap()).is_err());
        view.apply(cold_upgrade::raise(&view, WALL), sim.now).unwrap();
        assert!(!cold_upgrade::is_needed(&view));
        let view = ClusterView::for_process(view.snapshot().unwrap()).unwrap();
        assert_eq!([view.cluster_version(), view.shared_version()], [LOWEST; 2]);
    }
}

#[test]
fn nothing_is_taken_from_an_old_cluster_but_its_members_learn_the_new_version() {
    let sim = unfinalized_cluster(3, 3, 10);
    let old = old_agent(&sim, 0);
    assert!(ClusterView::for_process(old.snapshot().unwrap()).is_err());
    let offer = |from: &Membership, to: &Membership| {
        let message = seal(from, push(from.everything()));
        let reply = sim.agents[1].gossip.clone().on_request(to, message, sim.now);
        reply.map(|reply| reply.judged.accept.cluster_version)
    };
    let mut empty = Membership::new(state(5), sim.now);
    empty.apply(Delta::of_state(state(0)), sim.now).unwrap();
    let refusal = GossipRefusal::Unsupported(Unsupported::Unfinalized(OLD));
    assert_eq!(offer(&old, &empty), Err(refusal));
    assert_eq!(offer(&old, &sim.agents[1].view), Ok(None));
    assert_eq!(offer(&sim.agents[1].view, &old), Ok(Some(LOWEST)));
}

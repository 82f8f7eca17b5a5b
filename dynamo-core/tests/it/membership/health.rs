//! The problems of hosts, and their effect on the health of the cluster.

use dynamo_core::id::StoreId;
use dynamo_core::membership::auto_join;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::view::Delta;
use dynamo_core::operators::health::HealthStatus::{self, Degraded, Healthy, Unavailable};
use dynamo_core::operators::health::PartitionHealth;
use dynamo_core::operators::hosts::{Availability, Diagnosis, Problem};
use dynamo_core::operators::messages::hosts::HostDocument;
use dynamo_core::operators::messages::operations::NodeReport;
use dynamo_core::operators::messages::peers::PeerList;
use dynamo_core::operators::reachability::Reachability;
use dynamo_core::operators::stopping::stopping;
use serde_json::{Value, json};

use crate::membership::cluster::{NOW, at_rest, commit, leave, on_host};
use crate::membership::support::{WALL, founding, node};

/// The report of a running host: that of a healthy 0.4.0 host, with `fields` changed.
fn running(index: usize, fields: &Value) -> NodeReport<HostDocument> {
    let mut document = json!({
        "version": "0.4.0", "store": "healthy", "objects": 0, "bytes": 0, "counting": false,
        "requests": 0, "gets": 0, "puts": 0, "deletes": 0, "failed": 0,
    });
    document.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let report = Some(serde_json::from_value(document).unwrap());
    NodeReport { node: node(index), name: String::new(), reachable: true, refused: None, report }
}

fn healthy(nodes: &[usize]) -> Vec<NodeReport<HostDocument>> {
    nodes.iter().map(|index| running(*index, &json!({}))).collect()
}

fn judge(view: &ClusterView, hosts: &[NodeReport<HostDocument>]) -> (HealthStatus, Vec<String>) {
    let diagnosis = Diagnosis::new(view, hosts);
    let status = PartitionHealth::of_cluster(view, |node| diagnosis.availability(node)).status();
    let problems = diagnosis.problems().into_iter().map(|p| format!("{} {}", p.name, p.problem));
    (status.max(if diagnosis.is_degraded() { Degraded } else { Healthy }), problems.collect())
}

#[test]
fn a_member_that_cannot_do_its_job_degrades_the_cluster() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let rows = [
        (json!({ "store": "stalled" }), "disk_stalled", Unavailable),
        (json!({ "store": "full" }), "disk_full", Unavailable),
        (json!({ "store": "read_only" }), "store_failed", Unavailable),
        (json!({ "agent_silent_ms": 10_000 }), "agent_unresponsive", Degraded),
        (json!({ "conditions": ["no_ring"] }), "no_ring", Unavailable),
        (json!({ "conditions": ["data_unverified"] }), "data_unverified", Unavailable),
        (json!({ "conditions": ["awaits_regions"] }), "awaits_regions", Unavailable),
        (json!({ "conditions": ["inodes_exhausted"] }), "inodes_exhausted", Degraded),
        (json!({ "conditions": ["records_unreadable"] }), "records_unreadable", Degraded),
        (json!({ "conditions": ["membership_lost", "unknown"] }), "membership_lost", Degraded),
    ];
    for (fields, problem, beside_a_dead_host) in rows {
        let mut hosts = vec![running(2, &fields)];
        hosts.extend(healthy(&[0]));
        assert_eq!(judge(&view, &hosts).0, beside_a_dead_host, "{fields}");
        hosts.extend(healthy(&[1]));
        assert_eq!(judge(&view, &hosts), (Degraded, vec![format!("n2 {problem}")]));
        let diagnosis = Diagnosis::new(&view, &hosts);
        let verdict = stopping(&view, node(1), |node| diagnosis.availability(node), |_, _| true);
        assert_eq!(verdict.risks.is_empty(), beside_a_dead_host == Degraded, "{fields}");
        assert!(diagnosis.is_reachable(node(2)), "{fields}");
    }
    let mut hosts = healthy(&[0, 1]);
    hosts.push(running(2, &json!({ "agent_silent_ms": 3_000 })));
    assert_eq!(judge(&view, &hosts), (Healthy, vec![]), "an agent that restarts");
}

#[test]
fn a_candidate_is_reported_and_degrades_the_cluster_if_it_fails_to_join() {
    let view = at_rest(on_host(3, 3), 3, &[]).cluster_view().unwrap();
    assert_eq!(judge(&view, &healthy(&[0, 1, 2])), (Healthy, vec![]), "it was switched off");
    let listed = vec!["n3 not_member".to_owned()];
    assert_eq!(judge(&view, &healthy(&[0, 1, 2, 3])), (Healthy, listed.clone()));
    let mut hosts = healthy(&[0, 1, 2]);
    hosts.push(running(3, &json!({ "join_obstacle": "no room" })));
    assert_eq!(judge(&view, &hosts), (Degraded, listed));
}

#[test]
fn hosts_that_wait_for_their_replacement_name_one_command() {
    let mut view = at_rest(on_host(8, 0), 5, &[]);
    view.apply(Delta::of_state(on_host(9, 1)), NOW).unwrap();
    let (view, hosts) = (view.cluster_view().unwrap(), healthy(&[2, 3, 4, 8, 9]));
    let problems = Diagnosis::new(&view, &hosts).problems();
    let waiting: Vec<_> = problems.iter().filter(|found| found.problem == "not_replaced").collect();
    assert_eq!(waiting.len(), 2, "{problems:?}");
    assert!(waiting.iter().all(|found| found.detail.contains("`atoll replace n0 n1 --lost`")));
}

#[test]
fn a_dead_host_that_is_drained_or_leaving_names_its_forced_removal() {
    let drain = StagedChange::SetWeight { node: node(3), weight: 0 };
    for (change, state) in [(leave(3), "n3 is leaving"), (drain, "n3 is drained")] {
        let mut view = at_rest(on_host(0, 0), 4, &[]);
        commit(&mut view, &[change]);
        let view = view.cluster_view().unwrap();
        let hosts = healthy(&[0, 1, 2]);
        let diagnosis = Diagnosis::new(&view, &hosts);
        let detail = &diagnosis.problems()[0].detail;
        let command = format!("force-remove {}", node(3));
        for part in [state, "counts as a failed replica", &command, "loses any write"] {
            assert!(detail.contains(part), "{detail}");
        }
        assert!(diagnosis.is_degraded(), "it stops tombstone removal");
        assert!(Diagnosis::new(&view, &healthy(&[0, 1, 2, 3])).problems().is_empty());
    }
}

#[test]
fn a_host_that_rejects_its_peers_counts_for_nothing() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let beside = |others: &[usize], code: &str| {
        let mut hosts = healthy(others);
        let refused = Some(code.to_owned());
        hosts.push(NodeReport { refused, report: None, ..running(2, &json!({})) });
        judge(&view, &hosts)
    };
    for code in ["unauthorized", "wrong_cluster"] {
        assert_eq!(beside(&[0, 1], code), (Degraded, vec!["n2 rejects_peers".to_owned()]));
        assert_eq!(beside(&[0], code).0, Unavailable);
    }
    assert_eq!(beside(&[0, 1], "overloaded"), (Healthy, vec![]));
}

#[test]
fn a_store_that_is_closed_does_not_count_for_reads() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let rows = [
        ("read_only", Availability::ReadOnly),
        ("reopening", Availability::Down),
        ("quarantined", Availability::Down),
    ];
    for (store, expected) in rows {
        let hosts = [running(2, &json!({ "store": store }))];
        assert_eq!(Diagnosis::new(&view, &hosts).availability(node(2)), expected, "{store}");
    }
}

#[test]
fn an_old_volume_is_looked_for_only_if_its_successor_is_down() {
    let mut view = at_rest(on_host(9, 0), 3, &[]);
    view.apply(auto_join::replace(&view, node(0), founding(), WALL, NOW).unwrap(), NOW).unwrap();
    let view = view.cluster_view().unwrap();
    let asked = |nodes| {
        let hosts = healthy(nodes);
        Diagnosis::new(&view, &hosts).removed_to_ask().map(|info| info.id).collect::<Vec<_>>()
    };
    assert_eq!((asked(&[1, 2, 9]), asked(&[1, 2])), (vec![], vec![node(0)]));
    assert!(judge(&view, &healthy(&[0, 1, 2])).1.contains(&"n0 removed".to_owned()));
}

#[test]
fn a_new_store_counts_for_nothing_while_the_ring_lists_the_former_one() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let listed = view.node(node(2)).unwrap().store_id.unwrap();
    let with_store = |others: &[usize], id: StoreId| {
        let mut hosts = healthy(others);
        hosts.push(running(2, &json!({ "store_id": id })));
        judge(&view, &hosts)
    };
    assert_eq!(with_store(&[0, 1], listed), (Healthy, vec![]));
    let new = StoreId(!listed.0);
    assert_eq!(with_store(&[0, 1], new), (Degraded, vec!["n2 store_replaced".to_owned()]));
    assert_eq!(with_store(&[0], new).0, Unavailable);
}

#[test]
fn a_different_cluster_secret_is_named_but_a_rotation_is_not() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let with = |secrets: [&[&str]; 3]| {
        let host = |(at, own)| running(at, &json!({ "secret_fingerprints": own }));
        judge(&view, &Vec::from_iter(secrets.into_iter().enumerate().map(host)))
    };
    assert_eq!(with([&["a"], &["a", "b"], &[]]), (Healthy, vec![]));
    assert_eq!(with([&["b", "a"], &["a", "b"], &["a", "b"]]), (Healthy, vec![]));
    let named = (Degraded, vec!["n2 secret_differs".to_owned()]);
    assert_eq!(with([&["a"], &["a"], &["b"]]), named);
    assert_eq!(with([&["b", "a"], &["b", "a"], &["a"]]), named);
}

#[test]
fn a_silent_router_or_worker_degrades_the_cluster_but_costs_no_quorum() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let (all, two) = (healthy(&[0, 1, 2]), healthy(&[0, 1]));
    for problem in [Problem::RouterUnavailable, Problem::WorkerUnresponsive] {
        let of = |hosts| Diagnosis::new(&view, hosts).with_processes(&[(node(2), problem)]);
        assert!(of(&all).is_degraded());
        assert_eq!(of(&all).availability(node(2)), Availability::Up);
        let [stopped] = &of(&two).problems()[..] else { panic!("a host is down only once") };
        assert!(!stopped.detail.contains("force-remove"), "{stopped:?}");
    }
}

#[test]
fn a_link_is_cut_only_if_a_failure_detector_and_a_ping_agree() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let doubting = running(0, &json!({ "down_peers": [node(2)] }));
    let pings = |silent: &[usize]| {
        let report = Some(PeerList { peers: silent.iter().copied().map(node).collect() });
        let name = String::new();
        Reachability::of(&[NodeReport {
            node: node(0),
            name,
            reachable: true,
            refused: None,
            report,
        }])
    };
    for (others, silent, expected) in [
        (&[1, 2][..], &[2][..], &["n0 cannot reach n2"][..]),
        (&[1, 2], &[1], &[]),
        (&[1], &[2], &["n2 does not respond"]),
    ] {
        let hosts = [vec![doubting.clone()], healthy(others)].concat();
        let mut diagnosis = Diagnosis::new(&view, &hosts);
        assert_eq!(diagnosis.doubts_links(&hosts), others.contains(&2));
        diagnosis.add_links(&hosts, &pings(silent));
        let details = Vec::from_iter(diagnosis.problems().into_iter().map(|it| it.detail));
        assert_eq!(details.len(), expected.len(), "{details:?}");
        assert!(
            details.iter().zip(expected).all(|(it, start)| it.starts_with(start)),
            "{details:?}"
        );
        assert_eq!(diagnosis.is_degraded(), !expected.is_empty());
    }
}

#[test]
fn a_transfer_that_cannot_proceed_is_a_problem_of_its_host() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    let hosts = healthy(&[0, 1, 2]);
    for (paused, state, restarts, error, expected) in [
        (false, "copying", 1, Some("refused"), None),
        (false, "copying", 9, None, None),
        (false, "waiting", 3, Some("refused"), Some("keep failing (refused)")),
        (false, "no_holder", 0, None, Some("no host has some of them")),
        (true, "waiting", 0, None, Some("is paused")),
    ] {
        let partition = json!({
            "partition": 1, "state": state, "records": 0, "bytes": 0, "restarts": restarts, "error": error,
        });
        let report = json!({
            "node": node(1), "paused": paused, "totals": { state: 1 }, "records": 0, "bytes": 0,
            "partitions": [partition],
        });
        let report = Some(serde_json::from_value(report).unwrap());
        let name = String::new();
        let mut diagnosis = Diagnosis::new(&view, &hosts);
        diagnosis.add_transfers(&[NodeReport {
            node: node(1),
            name,
            reachable: true,
            refused: None,
            report,
        }]);
        let detail = diagnosis.problems().pop().map(|it| it.detail);
        assert_eq!(detail.is_some(), expected.is_some(), "{detail:?}");
        assert!(
            detail
                .zip(expected)
                .is_none_or(|(it, part)| it.starts_with("n1 ") && it.contains(part))
        );
    }
}

#[test]
fn a_host_that_keeps_damaged_files_says_why() {
    let view = at_rest(on_host(0, 0), 3, &[]).cluster_view().unwrap();
    for store in ["reopening", "full"] {
        let mut hosts = healthy(&[0, 1]);
        hosts.push(running(2, &json!({ "store": store, "store_obstacle": "its reason" })));
        let problems = Diagnosis::new(&view, &hosts).problems();
        assert!(problems[0].detail.ends_with(": its reason"), "{problems:?}");
    }
}

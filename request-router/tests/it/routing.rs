//! The choice of a coordinator for a request, and the router's reaction if it is in trouble.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use dynamo_core::limits::TIMEOUT_MS_DEFAULT;
use dynamo_core::params::Quorum;
use dynamo_core::wire::sender::SenderLine;
use service_kit::http::error::{ErrorCode, Outcome};
use test_support::wait;

use crate::bad_input::http::{After, Connection, DEADLINE_MS};
use crate::support::{Cluster, Mode, dead_address, request, snapshot, undisturbed};

#[test]
fn one_forward_per_request_spread_over_the_replicas() {
    let cluster = Cluster::start(5);
    for index in 0..200 {
        assert_eq!(cluster.put(&format!("/v1/kv/b/{index}"), &[], b"v").status, 204);
    }
    assert!((200..=200 + cluster.hedges()).contains(&cluster.coordinated()));
    assert!(cluster.nodes.iter().all(|node| node.seen() > 0));
    assert_eq!(cluster.metric("atoll_router_forwards_total") as u64, 200);
    let head = cluster.nodes[0].last_head().unwrap();
    assert_eq!(head["x-atoll-ring"], "1-0000000000000001");
    let deadline: u64 = head["x-atoll-deadline-ms"].to_str().unwrap().parse().unwrap();
    assert!((1..DEADLINE_MS).contains(&deadline), "{deadline}");
    let sender = SenderLine::parse(head["x-atoll-sender"].to_str().unwrap()).unwrap();
    assert!(sender.cluster.is_some());
    assert_eq!(sender.role, "router");
}

#[test]
fn a_request_without_a_timeout_is_forwarded_with_the_default() {
    let cluster = Cluster::start(1);
    wait::until(|| {
        let mut connection = Connection::open(cluster.router);
        connection.send(b"GET /v1/kv/b/k HTTP/1.1\r\nhost: a\r\n\r\n", After::Listen);
        connection.reply(false).unwrap();
        cluster.coordinated() > 0
    });
    let head = cluster.nodes[0].last_head().unwrap();
    let deadline: u64 = head["x-atoll-deadline-ms"].to_str().unwrap().parse().unwrap();
    assert!((1..TIMEOUT_MS_DEFAULT).contains(&deadline), "{deadline}");
}

#[test]
fn the_coordinator_gets_the_quorums_of_a_read() {
    let cluster = Cluster::start(3);
    let cases = [
        ("a", "", None, None),
        ("b", "?r=1", Some(Quorum::from(1)), None),
        ("c", "?r=all&pr=quorum", Some(Quorum::All), Some(Quorum::Quorum)),
    ];
    let told = |key: &str| {
        let gets = cluster.shared.gets.lock().unwrap();
        gets.iter().find(|get| get.key == key).map(|get| (get.r, get.pr))
    };
    for (key, query, r, pr) in cases {
        assert_eq!(cluster.get(&format!("/v1/kv/b/{key}{query}")).status, 404);
        assert_eq!(told(key), Some((r, pr)), "{query}");
    }
    let line = br#"{"op":"get","bucket":"b","key":"item"}"#;
    assert_eq!(request(cluster.router, "POST", "/v1/batch?r=all", &[], line).status, 200);
    assert_eq!(told("item"), Some((Some(Quorum::All), None)));
}

#[test]
fn the_fastest_reader_of_the_context_coordinates() {
    // After a stall, the router hedges and then rightly avoids the node, so the test starts over.
    wait::until(|| {
        let cluster = Cluster::start(3);
        for (index, node) in cluster.nodes.iter().enumerate() {
            let token = cluster.context_read_at(index);
            for _ in 0..5 {
                let put = cluster.put("/v1/kv/b/k", &[("x-atoll-context", &token)], b"v");
                if cluster.hedges() > 0 {
                    return false;
                }
                assert_eq!(put.header("x-atoll-coordinator"), Some(&*node.id.to_string()));
            }
        }
        true
    });
}

#[test]
fn no_request_fails_while_two_nodes_are_stopped() {
    let cluster = Cluster::start(5);
    let mut members: Vec<_> = cluster.nodes.iter().map(|n| (n.id, n.address)).collect();
    members[0].1 = dead_address();
    members[1].1 = dead_address();
    cluster.agent.publish(&snapshot(2, &members));
    wait::until(|| cluster.get("/v1/ring").text().contains("\"2-"));
    for index in 0..100 {
        let put = cluster.put(&format!("/v1/kv/b/{index}"), &[], b"v");
        assert_eq!(put.status, 204, "{put:?}");
    }
    let seen: BTreeSet<_> =
        cluster.nodes.iter().filter(|node| node.seen() > 0).map(|node| node.id.0).collect();
    assert_eq!(seen, BTreeSet::from([3, 4, 5]));
}

#[test]
fn requests_are_hedged_until_frozen_nodes_are_found() {
    let cluster = Cluster::start(5);
    cluster.nodes[0].set(Mode::Frozen);
    cluster.nodes[1].set(Mode::Frozen);
    for index in 0..60 {
        let path = format!("/v1/kv/b/{index}");
        assert_eq!(cluster.put(&path, &[], path.as_bytes()).status, 204);
        assert_eq!(cluster.get(&path).text(), path);
    }
    assert!(cluster.metric("atoll_router_hedges_total") >= 1.0);
    assert!(cluster.metric("atoll_router_hedges_won_total") >= 1.0);
    // Pings find out that they are frozen. After that the router sends them no more requests.
    let frozen = || cluster.nodes[..2].iter().map(|node| node.seen()).sum::<usize>();
    let mut before = usize::MAX;
    let deadline = wait::Deadline::start();
    while std::mem::replace(&mut before, frozen()) != before {
        deadline.check();
        for index in 0..20 {
            assert_eq!(cluster.put(&format!("/v1/kv/b/{index}"), &[], b"v").status, 204);
        }
    }
    assert!(cluster.nodes[..2].iter().all(|node| node.pings() > 0));
}

/// Many clients with large values would otherwise multiply their own load.
#[test]
fn a_large_write_has_longer_before_another_node_is_asked() {
    for (length, is_hedged) in [(900_000, false), (1, true)] {
        let (put, hedges) = undisturbed(|| {
            let cluster = Cluster::start(3);
            cluster.set_all(&Mode::Frozen);
            (cluster.put("/v1/kv/b/k?timeout_ms=400", &[], &vec![b'x'; length]), cluster.hedges())
        });
        assert_eq!(put.status, 504, "{put:?}");
        assert_eq!(hedges >= 1, is_hedged, "{length} bytes: {hedges}");
    }
}

/// True if the router counts the node with this index as up.
fn is_up(cluster: &Cluster, index: usize) -> bool {
    let place = cluster.get("/v1/ring/preference?bucket=b&key=k").json();
    let id = cluster.nodes[index].id.to_string();
    let list = place["list"].as_array().unwrap();
    list.iter().find(|node| node["node"] == *id).unwrap()["reachable"] == true
}

/// Number of nodes that the router counts as up.
fn up(cluster: &Cluster) -> usize {
    (0..cluster.nodes.len()).filter(|index| is_up(cluster, *index)).count()
}

/// Freezes all nodes, and waits until the router counts none of them as up.
fn freeze_all(cluster: &Cluster) {
    cluster.set_all(&Mode::Frozen);
    let deadline = wait::Deadline::start();
    while up(cluster) > 0 {
        deadline.check();
        assert_eq!(cluster.get("/v1/kv/b/k?timeout_ms=300").status, 504);
    }
}

/// A node that fell silent twice in a minute does not count as up for the rest of it, even if it
/// answers again. The router must still use it: on a host that is cut off, it may be the host's own
/// node.
#[test]
#[ignore = "slow: `just test-full`"]
fn a_node_that_answers_again_is_asked_before_nodes_that_are_down() {
    let cluster = Cluster::start(3);
    freeze_all(&cluster);
    cluster.set_all(&Mode::Work);
    wait::until(|| up(&cluster) >= 3);
    freeze_all(&cluster);
    let back = &cluster.nodes[2];
    let pings = back.pings();
    back.set(Mode::Work);
    wait::until(|| back.pings() >= pings + 4);
    assert_eq!(up(&cluster), 0, "it has to be there for longer");
    for key in 0..10 {
        let reply = cluster.put(&format!("/v1/kv/b/{key}?w=1"), &[], b"v");
        assert_eq!(reply.status, 204, "{reply:?}");
    }
}

/// The replicas that it waits for may be down. It may be the only node on this side of a network
/// partition.
#[test]
fn a_coordinator_that_waits_for_replicas_counts_as_up() {
    let (cluster, statuses) = undisturbed(|| {
        let cluster = Cluster::start(3);
        cluster.set_all(&Mode::Waits);
        let late = || cluster.put("/v1/kv/b/k?timeout_ms=900", &[], b"v").status;
        let statuses = std::thread::scope(|scope| {
            [(); 12].map(|()| scope.spawn(late)).map(|put| put.join().unwrap())
        });
        (cluster, statuses)
    });
    assert_eq!(statuses, [504; 12]);
    assert_eq!(up(&cluster), 3);
    cluster.set_all(&Mode::Work);
    assert_eq!(cluster.put("/v1/kv/b/k", &[], b"v").status, 204);
}

#[test]
fn a_node_that_is_no_replica_sends_the_router_to_a_newer_ring() {
    let cluster = Cluster::start(2);
    let newer = &snapshot(2, &[(cluster.nodes[1].id, cluster.nodes[1].address)]);
    cluster.nodes[0].set(Mode::NotOwner(newer.version.to_string()));
    cluster.nodes[1].set(Mode::NotOwner(newer.version.to_string()));
    let first = cluster.put("/v1/kv/b/k?w=1", &[], b"v");
    assert_eq!((first.status, first.json()["code"].as_str()), (503, Some("quorum_unavailable")));
    assert_eq!(first.json()["outcome"], "not_applied");

    cluster.nodes[1].set(Mode::Work);
    cluster.agent.publish(newer);
    let put = cluster.put("/v1/kv/b/k?w=1", &[], b"v");
    assert_eq!(put.status, 204, "{put:?}");
    assert!(cluster.metric("atoll_router_not_owner_total") >= 2.0);
    wait::until(|| cluster.get("/v1/ring").text().contains("\"2-"));
}

#[test]
fn refusals_that_another_node_may_not_give_are_retried() {
    let cluster = Cluster::start(3);
    let refusals = [
        ErrorCode::Overloaded,
        ErrorCode::NotReady,
        ErrorCode::StoreUnavailable,
        ErrorCode::StoreFull,
    ];
    for code in refusals {
        cluster.nodes[0].set(Mode::Refuse(code, Outcome::NotApplied));
        cluster.nodes[1].set(Mode::Refuse(code, Outcome::NotApplied));
        for _ in 0..10 {
            assert_eq!(cluster.put("/v1/kv/b/k", &[], b"v").status, 204, "{code:?}");
        }
    }
}

#[test]
fn a_refusal_of_the_request_itself_is_not_retried() {
    let cluster = Cluster::start(3);
    cluster.set_all(&Mode::Refuse(ErrorCode::PreconditionFailed, Outcome::NotApplied));
    assert_eq!(cluster.put("/v1/kv/b/k", &[], b"v").status, 412);
    assert!(cluster.coordinated() <= 1 + cluster.hedges());
}

#[test]
#[ignore = "slow: `just test-full`"]
fn at_most_three_coordinators_are_asked() {
    let cluster = Cluster::start(5);
    cluster.set_all(&Mode::Refuse(ErrorCode::StoreUnavailable, Outcome::NotApplied));
    let reply = cluster.put("/v1/kv/b/k", &[], b"v");
    assert_eq!((reply.status, reply.json()["code"].as_str()), (503, Some("store_unavailable")));
    assert_eq!(cluster.coordinated(), 3);
    freeze_all(&cluster);
    let before = cluster.coordinated();
    assert_eq!(cluster.get("/v1/kv/b/k?timeout_ms=1000").status, 504);
    assert!(cluster.coordinated() - before <= 3, "also when all are known to be gone");
}

/// The answer is lost after the write was applied. The next coordinator gets the same put id, so
/// that the client's one write stays one.
#[test]
fn a_lost_answer_does_not_make_a_second_write() {
    let cluster = Cluster::start(3);
    cluster.nodes[0].set(Mode::LoseResponse);
    cluster.nodes[1].set(Mode::LoseResponse);
    let mut timings = String::new();
    for index in 0..20 {
        let path = format!("/v1/kv/b/{index}");
        let put = cluster.put(&path, &[], b"v");
        assert_eq!(put.status, 204);
        timings += put.header("server-timing").unwrap();
        assert_eq!(cluster.get(&path).header("x-atoll-siblings"), Some("1"));
    }
    assert_eq!(cluster.shared.applied.load(Ordering::Relaxed), 20);
    assert!(cluster.coordinated() > 40);
    assert!(timings.contains(", attempts;desc="), "{timings}");
    cluster.nodes[2].set(Mode::LoseResponse);
    let lost = cluster.put("/v1/kv/b/last", &[], b"v");
    assert_eq!((lost.status, lost.json()["outcome"].as_str()), (503, Some("unknown")));
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_restarted_router_serves_from_its_cached_ring() {
    let cache = tempfile::tempdir().unwrap();
    let dir = cache.path().to_owned();
    let first = Cluster::start_with(3, |config| config.data_dir = Some(dir.clone()));
    assert_eq!(first.put("/v1/kv/b/k", &[], b"v").status, 204);
    wait::until(|| dir.join("ring.json").exists());
    // The second router has no agent.
    let second = Cluster::start_with(0, |config| {
        config.data_dir = Some(dir.clone());
        config.membership = dead_address().to_string();
    });
    assert_eq!(second.get("/v1/kv/b/k").text(), "v");
    assert_eq!(second.get("/v1/cluster").json()["code"], "not_ready");
}

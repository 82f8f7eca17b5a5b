//! Answers to clients if a coordinator refuses or misbehaves.

use service_kit::http::error::{ErrorCode, Outcome};
use test_support::wait;

use crate::support::{Cluster, Mode, request, undisturbed};

#[test]
fn internal_parts_of_refusals_are_removed() {
    for (expose, shown) in [(false, false), (true, true)] {
        let cluster = Cluster::start_with(3, |config| config.expose_replicas = expose);
        cluster.set_all(&Mode::Refuse(ErrorCode::QuorumUnavailable, Outcome::Unknown));
        let reply = cluster.put("/v1/kv/b/k", &[("x-request-id", "mine-2")], b"v");
        let problem = reply.json();
        assert_eq!(reply.status, 503);
        assert_eq!(problem["code"], "quorum_unavailable");
        assert_eq!(problem["outcome"], "unknown");
        assert_eq!((&problem["required"], &problem["got"]), (&2.into(), &1.into()));
        assert_eq!(problem["request_id"], "mine-2", "not that of the coordinator");
        assert_eq!(problem.get("replicas").is_some(), shown, "{problem}");
    }
}

#[test]
fn errors_between_our_processes_are_answered_as_internal() {
    let cluster = Cluster::start(3);
    let codes = [ErrorCode::WrongCluster, ErrorCode::BadFrame, ErrorCode::Internal];
    for code in codes {
        cluster.set_all(&Mode::Refuse(code, Outcome::NotApplied));
        let reply = cluster.get("/v1/kv/b/k");
        assert_eq!((reply.status, reply.json()["code"].as_str()), (500, Some("internal")));
        assert!(!reply.text().contains("127.0.0.1"), "{reply:?}");
    }
    cluster.set_all(&Mode::Garbage);
    let reply = cluster.put("/v1/kv/b/k", &[], b"v");
    assert_eq!((reply.status, reply.json()["code"].as_str()), (500, Some("internal")));
    assert_eq!(reply.json()["outcome"], "unknown", "it may have been applied");
    let reply = cluster.get("/v1/kv/b/k");
    assert_eq!(reply.json()["outcome"], "not_applied", "a read applies nothing");
}

#[test]
fn unreachable_nodes_are_answered_as_quorum_unavailable() {
    let cluster = Cluster::start(3);
    let dead: Vec<_> =
        cluster.nodes.iter().map(|node| (node.id, crate::support::dead_address())).collect();
    cluster.agent.publish(&crate::support::snapshot(2, &dead));
    let deadline = wait::Deadline::start();
    let reply = loop {
        deadline.check();
        let reply = cluster.put("/v1/kv/b/k", &[], b"v");
        if reply.status != 204 {
            break reply;
        }
    };
    let problem = reply.json();
    assert_eq!((reply.status, problem["code"].as_str()), (503, Some("quorum_unavailable")));
    assert_eq!(problem["outcome"], "not_applied");
    assert_eq!((&problem["required"], &problem["got"]), (&2.into(), &0.into()));
}

#[test]
fn hosts_of_an_unsupported_release_are_unavailable() {
    let cluster = Cluster::start(3);
    cluster.set_all(&Mode::Refuse(ErrorCode::ProtocolVersion, Outcome::NotApplied));
    for method in ["GET", "DELETE"] {
        let reply = cluster.ask(method, "/v1/kv/b/k?timeout_ms=60000", &[]);
        assert_eq!((reply.status, &reply.json()["outcome"]), (503, &"not_applied".into()));
    }
}

/// A second coordinator refuses the put while the first one still works on it. The result of the
/// first one decides the answer.
#[test]
fn refusal_waits_for_the_attempts_that_run() {
    let mut waited = 0;
    wait::until(|| {
        // A router avoids a node that was slow, so each round has a new one.
        let cluster = Cluster::start(3);
        cluster.set_all(&Mode::Refuse(ErrorCode::PreconditionFailed, Outcome::NotApplied));
        cluster.nodes[0].set(Mode::AfterRefusal);
        let reply =
            cluster.put("/v1/kv/b/k", &[("x-atoll-context", &cluster.context_read_at(0))], b"v");
        let first_was_asked = cluster.nodes[0].seen() > 0;
        assert_eq!(reply.status, if first_was_asked { 204 } else { 412 }, "{reply:?}");
        waited += usize::from(first_was_asked && cluster.coordinated() > 1);
        waited == 3
    });
}

/// The first coordinator never answers, so the put may have been applied. A 412 would promise that
/// nothing was changed.
#[test]
fn outcome_is_unknown_if_another_attempt_never_answers() {
    let reply = undisturbed(|| {
        let cluster = Cluster::start(3);
        cluster.set_all(&Mode::Refuse(ErrorCode::PreconditionFailed, Outcome::NotApplied));
        cluster.nodes[0].set(Mode::Waits);
        let context = cluster.context_read_at(0);
        cluster.put("/v1/kv/b/k?timeout_ms=900", &[("x-atoll-context", &context)], b"v")
    });
    let problem = reply.json();
    assert_eq!((reply.status, &problem["outcome"]), (504, &"unknown".into()), "{problem}");
}

#[test]
fn the_deadline_ends_a_request() {
    let cluster = Cluster::start(3);
    cluster.set_all(&Mode::Frozen);
    for (method, outcome) in [("GET", "not_applied"), ("DELETE", "unknown")] {
        let reply = undisturbed(|| cluster.ask(method, "/v1/kv/b/k?timeout_ms=300", &[]));
        let problem = reply.json();
        assert_eq!((reply.status, problem["code"].as_str()), (504, Some("deadline_exceeded")));
        assert_eq!(problem["outcome"], outcome);
    }
}

#[test]
fn overload_is_refused_with_retry_after() {
    let cluster = Cluster::start_with(1, |config| config.limits.requests = 1);
    cluster.set_all(&Mode::Holds);
    let router = cluster.router;
    let slow = std::thread::spawn(move || request(router, "GET", "/v1/kv/b/k", &[], b"").status);
    wait::until(|| cluster.coordinated() != 0);
    let refused = cluster.get("/v1/kv/b/k");
    assert_eq!((refused.status, refused.json()["code"].as_str()), (429, Some("overloaded")));
    assert!(refused.header("retry-after").is_some());
    assert_eq!(
        (&refused.json()["status"], &refused.json()["outcome"]),
        (&429.into(), &"not_applied".into())
    );
    assert_eq!(refused.header("connection"), Some("close"), "its client may reach another router");
    let overloaded = r#"atoll_http_overloaded_total{listener="api",method="GET",route="/v1/kv/{bucket}/{*key}"}"#;
    assert_eq!(cluster.metric(overloaded) as u64, 1);
    assert_eq!(cluster.get("/v1/cluster").status, 200, "operators are not locked out");
    cluster.set_all(&Mode::Work);
    assert_eq!(slow.join().unwrap(), 404, "the admitted request is served");
}

#[test]
#[ignore = "slow: `just test-full`"]
fn a_slow_cluster_gets_few_reads_and_the_others_are_refused_unsent() {
    let (cluster, first, before, statuses) = undisturbed(|| {
        let cluster = Cluster::start(1);
        cluster.set_all(&Mode::Waits);
        let first = cluster.get("/v1/kv/b/k?timeout_ms=200");
        let (router, before) = (cluster.router, cluster.coordinated());
        let get = move |key| {
            let path = format!("/v1/kv/b/{key}?timeout_ms=3000");
            std::thread::spawn(move || request(router, "GET", &path, &[], b"").status)
        };
        let gets: Vec<_> = (0..40).map(get).collect();
        let statuses: Vec<_> = gets.into_iter().map(|get| get.join().unwrap()).collect();
        (cluster, first, before, statuses)
    });
    assert_eq!(first.status, 504);
    let refused = statuses.iter().filter(|status| **status == 429).count();
    assert!(refused > 0 && cluster.coordinated() - before <= 40 - refused, "{statuses:?}");
    assert_eq!(cluster.metric("atoll_router_queued_operations") as u64, 0);
    cluster.set_all(&Mode::Work);
    assert_eq!(cluster.get("/v1/kv/b/k").status, 404);
}

#[test]
fn overload_of_a_write_that_may_have_been_applied_stays_503() {
    let cluster = Cluster::start(1);
    for (outcome, status) in [(Outcome::NotApplied, 429), (Outcome::Unknown, 503)] {
        cluster.set_all(&Mode::Refuse(ErrorCode::Overloaded, outcome));
        let refused = cluster.put("/v1/kv/b/k", &[], b"v");
        assert_eq!(
            (refused.status, &refused.json()["outcome"]),
            (status, &outcome.as_str().into())
        );
    }
}

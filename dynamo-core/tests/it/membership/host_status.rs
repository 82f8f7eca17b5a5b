//! When a host is current, for its agent and for its other processes.

use dynamo_core::cluster_time::{ClusterTime, Reading};
use dynamo_core::membership::host_status::HostStatus::{
    self, Current, Outdated, Starting, Unchecked,
};
use dynamo_core::membership::host_status::{AgentStatus, ProcessStatus, RingSummary, SettingsHash};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::time::Mono;

use self::Step::{Applied, Clock, Greeted, News, Peer, Round};
use crate::membership::api_keys::revocations;
use crate::membership::cluster::{at_rest, with_n};
use crate::membership::support::{WALL, node, state};

#[derive(Debug, Clone, Copy)]
enum Step {
    Clock,
    Round,
    Greeted,
    Peer(HostStatus),
    News,
    Applied,
}

const START: &[Step] = &[Clock, Round, Greeted];

fn at(seconds: u64) -> Mono {
    Mono(seconds * 1_000_000)
}

fn news() -> Delta {
    Delta { api_keys: revocations(0..1), ..Delta::default() }
}

/// Each line has a time in seconds, what happens then, and the status afterwards. Returns the last
/// status as peers see it.
#[track_caller]
fn check(members: usize, script: &[(u64, &[Step], HostStatus)]) -> HostStatus {
    let mut view = at_rest(state(0), members, &[]);
    let mut time = ClusterTime::new(WALL, at(0));
    let mut agent = AgentStatus::default();
    for &(seconds, steps, expected) in script {
        let now = at(seconds);
        let reading = Reading { shown: WALL, median: Some(WALL) };
        for step in steps {
            match step {
                Clock => time.on_reading(node(1), reading, now, now),
                Round => agent.on_round_done(),
                Greeted => agent.on_greeted(),
                Peer(stated) => agent.on_response(node(1), *stated, now),
                News => agent.on_news(&news(), now),
                Applied => view.apply(news(), now).unwrap(),
            }
        }
        assert_eq!(agent.decide(&view, &time, now), expected, "{seconds} s: {steps:?}");
    }
    agent.stated_to_peers(&view, script.last().unwrap().2)
}

#[test]
fn a_start_waits_for_clocks_and_gossip_but_not_for_long() {
    check(3, &[(0, &[Clock, Round], Starting), (0, &[Greeted], Current)]);
    check(3, &[(0, &[Clock, Greeted], Starting), (1, &[Round], Current)]);
    check(3, &[(0, &[Round, Greeted], Starting), (3, &[], Unchecked), (99, &[Clock], Current)]);
    for members in [1, 2] {
        check(members, &[(0, &[Greeted], Current)]);
    }
}

#[test]
fn a_host_is_outdated_only_while_it_lacks_a_change_and_reaches_a_current_host() {
    let script: &[(u64, &[Step], _)] = &[
        (0, START, Current),
        (1, &[News, Peer(Current)], Current),
        (10, &[News, Peer(Current)], Current),
        (11, &[], Outdated),
        (15, &[], Current),
        (16, &[Peer(Current)], Outdated),
        (17, &[Peer(Outdated)], Current),
        (18, &[Peer(Current)], Outdated),
        (19, &[Applied], Current),
    ];
    assert_eq!(check(3, script), Current);
    assert_eq!(check(3, &script[..7]), Outdated, "it serves, but replaces no other host");
    check(3, &[(0, &[Clock, Peer(Current), News, Greeted], Starting), (3, &[], Outdated)]);
}

#[test]
fn news_that_have_waited_are_judged_again() {
    let mut view = at_rest(state(0), 3, &[]);
    assert_eq!(view.judge_again(news(), view.cluster()), news());
    assert!(view.judge_again(news(), None).is_empty(), "it has joined a cluster since");
    view.apply(news(), at(0)).unwrap();
    assert!(view.judge_again(news(), view.cluster()).is_empty());
}

fn process(members: usize) -> ProcessStatus {
    let mut process = ProcessStatus::new(at(0));
    process.on_ring(members, SettingsHash(1));
    process
}

#[test]
fn a_process_without_its_agent_serves_after_a_wait() {
    let large = process(3);
    assert_eq!([3, 4].map(|seconds| large.status(at(seconds))), [Starting, Unchecked]);
    assert!(!large.has_cluster_time() && !large.prefers_current(false));
    assert!(large.prefers_current(true));
    assert_eq!(process(2).status(at(0)), Current);
    for (theirs, expected) in [(1, Current), (2, Outdated)] {
        let mut process = process(3);
        process.on_peer(SettingsHash(theirs), at(3));
        assert_eq!(process.status(at(4)), expected);
        assert!(process.has_cluster_time());
    }
}

#[test]
fn a_process_with_a_silent_agent_compares_its_settings_with_current_hosts() {
    for (theirs, is_silent, expected) in
        [(2, true, Outdated), (1, true, Current), (2, false, Current)]
    {
        let mut process = process(3);
        process.on_agent(Current);
        if is_silent {
            process.on_agent_silent();
        }
        assert_eq!(process.is_agent_silent(), is_silent);
        for seconds in 0..10 {
            process.on_peer(SettingsHash(theirs), at(seconds));
            assert_eq!(process.status(at(seconds)), Current);
        }
        assert_eq!(process.status(at(10)), expected);
        assert_eq!(process.status(at(14)), Current, "it reaches no current host");
    }
}

#[test]
fn the_summary_is_read_from_a_ring() {
    let summary = |view: Membership| -> RingSummary {
        serde_json::from_slice(&serde_json::to_vec(&view.snapshot()).unwrap()).unwrap()
    };
    let own = summary(at_rest(state(0), 3, &[]));
    assert_eq!(own.members(), 3);
    assert_eq!(own.settings(), summary(at_rest(state(1), 3, &[])).settings());
    assert_ne!(own.settings(), summary(at_rest(state(0), 4, &[])).settings());
    assert_ne!(own.settings(), summary(at_rest(state(0), 3, &[("b", with_n(2))])).settings());
}

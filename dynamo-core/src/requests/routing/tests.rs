use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::entropy::SplitMix;
use crate::limits::BURST_US_MAX;
use crate::time::Mono;

fn nodes(ids: &[u128]) -> Vec<NodeId> {
    ids.iter().map(|id| NodeId(*id)).collect()
}

fn settled(n: u128, all: u128) -> ReplicaSets {
    let owners = nodes(&(1..=n).collect::<Vec<_>>());
    let fallbacks = nodes(&(n + 1..=all).collect::<Vec<_>>());
    ReplicaSets { holders: owners.clone(), owners, pending: Vec::new(), fallbacks }
}

const IDLE: NodeLoad =
    NodeLoad { state: PeerState::Up, slow: false, in_flight: 0, latency_us: 500 };

struct Case {
    name: &'static str,
    sets: ReplicaSets,
    purpose: Purpose,
    preferred: Option<u128>,
    loads: &'static [(u128, NodeLoad)],
    first: &'static [u128],
    last: Option<u128>,
    reason: ChoiceReason,
}

fn check(case: &Case) {
    let loads: BTreeMap<u128, NodeLoad> = case.loads.iter().copied().collect();
    let load = |node: NodeId| loads.get(&node.0).copied().unwrap_or(IDLE);
    let mut seen = BTreeSet::new();
    for seed in 0..200 {
        let order = coordinator_order(
            &case.sets,
            case.purpose,
            case.preferred.map(NodeId),
            load,
            &mut SplitMix::new(seed),
        );
        let distinct: BTreeSet<_> = order.nodes.iter().collect();
        assert_eq!(distinct.len(), order.nodes.len(), "{} seed {seed}: {order:?}", case.name);
        let all: BTreeSet<_> = case.sets.owners.iter().chain(&case.sets.holders).collect();
        assert!(all.is_subset(&distinct), "{} seed {seed}: {order:?}", case.name);
        assert_eq!(order.reason, case.reason, "{} seed {seed}: {order:?}", case.name);
        let likely = |node: &NodeId| match load(*node).state {
            PeerState::Up => 2,
            PeerState::Suspect => 1,
            PeerState::Down => 0,
        };
        assert!(order.nodes.iter().rev().is_sorted_by_key(likely), "{}: {order:?}", case.name);
        if let Some(last) = case.last {
            assert_eq!(order.nodes.last(), Some(&NodeId(last)), "{} seed {seed}", case.name);
        }
        seen.extend(order.nodes.first().map(|node| node.0));
    }
    let expected: BTreeSet<u128> = case.first.iter().copied().collect();
    assert_eq!(seen, expected, "{}", case.name);
}

const DOWN: NodeLoad = NodeLoad { state: PeerState::Down, ..IDLE };
const SUSPECT: NodeLoad = NodeLoad { state: PeerState::Suspect, ..IDLE };
const SLOW: NodeLoad = NodeLoad { slow: true, ..IDLE };
const CROWDED: NodeLoad = NodeLoad { in_flight: 100, ..IDLE };
const FAST: NodeLoad = NodeLoad { latency_us: 100, ..IDLE };

#[test]
#[expect(clippy::too_many_lines, reason = "a table of cases")]
fn the_order_follows_the_rules() {
    use ChoiceReason::{BetterOfTwo, Fallback, Fastest, LastResort, OnlyPrimary};
    use Purpose::{Read, Watch, Write};
    let moving = ReplicaSets {
        owners: nodes(&[1, 2, 9]),
        pending: nodes(&[9]),
        holders: nodes(&[1, 2, 3]),
        fallbacks: nodes(&[4]),
    };
    let fresh = ReplicaSets {
        owners: nodes(&[1, 2, 3]),
        pending: nodes(&[1, 2, 3]),
        holders: Vec::new(),
        fallbacks: nodes(&[4]),
    };
    let case = |name, sets: &ReplicaSets, purpose, preferred, loads, first, last, reason| Case {
        name,
        sets: sets.clone(),
        purpose,
        preferred,
        loads,
        first,
        last,
        reason,
    };
    let five = settled(3, 5);
    let cases = [
        case("equal loads share", &five, Write, None, &[], &[1, 2, 3], None, BetterOfTwo),
        case(
            "the slowest never wins",
            &five,
            Write,
            None,
            &[(1, CROWDED)],
            &[2, 3],
            None,
            BetterOfTwo,
        ),
        case(
            "latency counts",
            &five,
            Read,
            None,
            &[(2, FAST), (3, FAST)],
            &[2, 3],
            None,
            BetterOfTwo,
        ),
        case("slow goes last", &five, Write, None, &[(2, SLOW)], &[1, 3], None, BetterOfTwo),
        case(
            "prompt before slow",
            &five,
            Write,
            None,
            &[(1, SLOW), (2, SLOW)],
            &[3],
            None,
            BetterOfTwo,
        ),
        case(
            "the fastest is slow",
            &five,
            Write,
            Some(1),
            &[(1, SLOW)],
            &[2, 3],
            None,
            BetterOfTwo,
        ),
        case(
            "all slow",
            &five,
            Write,
            None,
            &[(1, SLOW), (2, SLOW), (3, SLOW)],
            &[1, 2, 3],
            None,
            BetterOfTwo,
        ),
        case("the context decides", &five, Write, Some(2), &[], &[2], None, Fastest),
        case("not an owner", &five, Write, Some(4), &[], &[1, 2, 3], None, BetterOfTwo),
        case("a stranger", &five, Write, Some(77), &[], &[1, 2, 3], None, BetterOfTwo),
        case(
            "the fastest is down",
            &five,
            Write,
            Some(2),
            &[(2, DOWN)],
            &[1, 3],
            Some(2),
            BetterOfTwo,
        ),
        case(
            "the fastest is crowded",
            &five,
            Write,
            Some(2),
            &[(2, CROWDED)],
            &[1, 3],
            None,
            BetterOfTwo,
        ),
        case("one left", &five, Write, None, &[(1, DOWN), (2, DOWN)], &[3], Some(2), OnlyPrimary),
        case(
            "stand in",
            &five,
            Write,
            None,
            &[(1, DOWN), (2, DOWN), (3, DOWN)],
            &[4],
            Some(3),
            Fallback,
        ),
        case(
            "a suspect is better than who is gone",
            &five,
            Write,
            None,
            &[(1, DOWN), (2, DOWN), (3, SUSPECT), (4, DOWN), (5, DOWN)],
            &[3],
            Some(5),
            LastResort,
        ),
        case(
            "a suspect goes behind who stands in",
            &five,
            Write,
            None,
            &[(1, DOWN), (2, SUSPECT), (3, DOWN)],
            &[4],
            Some(3),
            Fallback,
        ),
        case(
            "nothing reachable",
            &settled(1, 2),
            Write,
            None,
            &[(1, DOWN), (2, DOWN)],
            &[1],
            Some(2),
            LastResort,
        ),
        case("reads ask holders", &moving, Read, None, &[], &[1, 2, 3], Some(4), BetterOfTwo),
        case("writes ask holding owners", &moving, Write, None, &[], &[1, 2], Some(3), BetterOfTwo),
        case(
            "a pending owner is next",
            &moving,
            Write,
            None,
            &[(1, DOWN), (2, DOWN)],
            &[9],
            None,
            Fallback,
        ),
        case("nobody holds", &fresh, Write, None, &[], &[1, 2, 3], Some(4), BetterOfTwo),
        case("nobody holds, read", &fresh, Read, None, &[], &[1, 2, 3], Some(4), BetterOfTwo),
        case("watches ask holders", &moving, Watch, None, &[], &[1, 2, 3], Some(9), BetterOfTwo),
    ];
    for case in &cases {
        check(case);
    }
}

/// A fallback gets no writes of the key while its owners are there. So it would notice no change.
#[test]
fn a_fallback_never_watches() {
    let load = |node| if node == NodeId(4) { IDLE } else { DOWN };
    let order =
        coordinator_order(&settled(3, 5), Purpose::Watch, None, load, &mut SplitMix::new(1));
    assert_eq!(order.nodes, nodes(&[1, 2, 3]));
}

#[test]
fn former_owners_exceed_the_limit_only_if_all_owners_are_new() {
    let order = CoordinatorOrder { nodes: nodes(&[1, 2, 3, 4, 5]), reason: ChoiceReason::Fallback };
    let tried = |pending: &[u128]| {
        let sets = ReplicaSets { pending: nodes(pending), holders: nodes(&[5]), ..settled(3, 5) };
        order.clone().limited_to(3, &sets).collect::<Vec<_>>()
    };
    assert_eq!(tried(&[1, 2]), nodes(&[1, 2, 3]));
    assert_eq!(tried(&[1, 2, 3]), nodes(&[1, 2, 3, 5]));
}

#[test]
fn an_empty_ring_has_no_coordinator() {
    let order = coordinator_order(
        &ReplicaSets::default(),
        Purpose::Write,
        None,
        |_| IDLE,
        &mut SplitMix::new(1),
    );
    assert_eq!(order.nodes, Vec::new());
    assert_eq!(order.reason, ChoiceReason::LastResort);
}

#[test]
fn the_assumed_latency_falls_while_a_node_is_not_asked() {
    let slow = Duration::from_millis(80);
    let cases = [(0, 80_000), (1, 80_000), (2, 40_000), (5, 20_000), (60, 0), (10_000, 0)];
    for (silence_s, expected) in cases {
        let got = aged_latency(slow, Duration::from_secs(silence_s));
        assert_eq!(got, expected, "after {silence_s} s");
    }
}

const BUSY: NodeLoad = NodeLoad { in_flight: 1, ..IDLE };

/// A request that has chosen node 2, after one that went to node 1.
#[derive(Debug)]
struct Follower {
    sets: ReplicaSets,
    purpose: Purpose,
    reason: ChoiceReason,
    /// The load of node 1.
    load: NodeLoad,
    at: Mono,
}

impl Follower {
    fn usual() -> Self {
        let reason = ChoiceReason::BetterOfTwo;
        Self { sets: settled(3, 3), purpose: Purpose::Write, reason, load: BUSY, at: Mono(0) }
    }

    fn order(&self) -> CoordinatorOrder {
        let mut bursts = Bursts::default();
        let mut first = CoordinatorOrder { nodes: nodes(&[1]), reason: ChoiceReason::BetterOfTwo };
        bursts.join(&mut first, &settled(3, 3), Purpose::Read, |_| IDLE, Mono(0));
        let mut order = CoordinatorOrder { nodes: nodes(&[2, 3, 1]), reason: self.reason };
        let load = |node| if node == NodeId(1) { self.load } else { IDLE };
        bursts.join(&mut order, &self.sets, self.purpose, load, self.at);
        order
    }
}

#[test]
fn a_request_joins_a_burst_and_keeps_its_other_coordinators() {
    let usual = Follower::usual;
    for follower in [
        usual(),
        Follower { purpose: Purpose::Read, ..usual() },
        Follower { at: Mono(BURST_US_MAX - 1), ..usual() },
        Follower { load: NodeLoad { latency_us: 1_000, ..BUSY }, ..usual() },
    ] {
        let joined = CoordinatorOrder { nodes: nodes(&[1, 2, 3]), reason: ChoiceReason::Burst };
        assert_eq!(follower.order(), joined, "{follower:?}");
    }
}

#[test]
fn a_request_keeps_its_choice_if_a_burst_is_of_no_use() {
    let usual = Follower::usual;
    let pending = ReplicaSets { pending: nodes(&[1]), holders: nodes(&[2, 3]), ..settled(3, 3) };
    for follower in [
        Follower { at: Mono(BURST_US_MAX), ..usual() },
        Follower { purpose: Purpose::Watch, ..usual() },
        Follower { reason: ChoiceReason::Fastest, ..usual() },
        Follower { load: IDLE, ..usual() },
        Follower { load: NodeLoad { slow: true, ..BUSY }, ..usual() },
        Follower { load: NodeLoad { state: PeerState::Suspect, ..BUSY }, ..usual() },
        Follower { load: NodeLoad { latency_us: 1_001, ..BUSY }, ..usual() },
        Follower { sets: ReplicaSets { owners: nodes(&[2, 3]), ..settled(3, 3) }, ..usual() },
        Follower { sets: pending.clone(), ..usual() },
        Follower { sets: pending, purpose: Purpose::Read, ..usual() },
    ] {
        let own = CoordinatorOrder { nodes: nodes(&[2, 3, 1]), reason: follower.reason };
        assert_eq!(follower.order(), own, "{follower:?}");
    }
}

#[test]
fn bursts_spread_over_the_nodes() {
    for (count, seed) in [(3, 1), (5, 2), (20, 3)] {
        let (mut bursts, mut dice) = (Bursts::default(), SplitMix::new(seed));
        let mut sent: BTreeMap<_, _> = (0..count).map(|id| (NodeId(id), 0)).collect();
        for _ in 0..2_000 * count {
            let start = u128::from(dice.next_u64());
            let owners = nodes(&[0, 1, 2].map(|place| (start + place) % count));
            let sets = ReplicaSets { holders: owners.clone(), owners, ..settled(3, 3) };
            let load = |node| NodeLoad { in_flight: sent[&node], ..IDLE };
            let mut order = coordinator_order(&sets, Purpose::Read, None, load, &mut dice);
            bursts.join(&mut order, &sets, Purpose::Read, load, Mono(0));
            *sent.get_mut(&order.nodes[0]).unwrap() += 1;
        }
        assert!(sent.values().all(|got| (1_800..2_200).contains(got)), "seed {seed}: {sent:?}");
    }
}

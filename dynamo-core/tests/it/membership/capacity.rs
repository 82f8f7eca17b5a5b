//! Plans that do not fit, alone or beside another one.

use dynamo_core::membership::capacity::{Disk, Disks};
use dynamo_core::membership::messages::membership::ReservationRequest;
use dynamo_core::membership::plan::{CommitError, Note};
use dynamo_core::membership::registers::StagedChange;
use dynamo_core::membership::reservation::{Ballot, Reservation, is_needed};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::time::Mono;

use crate::membership::cluster::{NOW, at_rest, commit, leave, plan_of, with_n};
use crate::membership::support::{node, state};

const GIB: u64 = 1 << 30;

fn disk(percent: u64) -> Disk {
    Disk { total: 100 * GIB, free: (100 - percent) * GIB, data: percent * GIB }
}

fn disks(members: usize, percent: u64) -> Disks {
    (0..members).map(|index| (node(index), disk(percent))).collect()
}

fn has(notes: &[Note], code: &str) -> bool {
    notes.iter().any(|note| note.code == code)
}

fn force_remove(index: usize) -> StagedChange {
    StagedChange::ForceRemove { node: node(index), accept_data_loss: false }
}

#[test]
fn a_plan_leaves_a_node_for_every_replica() {
    let drain = StagedChange::SetWeight { node: node(1), weight: 0 };
    let rows = [
        (4, 3, vec![leave(1)], false),
        (3, 3, vec![leave(1)], true),
        (4, 3, vec![leave(1), leave(2)], true),
        (3, 3, vec![drain], true),
        (5, 5, vec![leave(1)], true),
        (3, 3, vec![force_remove(1)], false),
    ];
    for (members, n, changes, is_refused) in rows {
        let mut view = at_rest(state(0), members, &[("wide", with_n(n))]);
        let plan = plan_of(&mut view, &changes, &Disks::new());
        assert_eq!(has(&plan.refusals, "too_few_members"), is_refused, "{members} {changes:?}");
        assert_eq!(plan.forced().refusals, []);
    }
}

#[test]
fn a_plan_leaves_room_on_every_disk_that_receives_data() {
    // Node 0 shares a zone with node 3, and receives nearly all of its data.
    let rows = [(40, false, false), (54, false, true), (69, true, false)];
    for (percent, is_refused, warns) in rows {
        for removal in [leave(3), force_remove(3)] {
            let plan = plan_of(&mut at_rest(state(0), 4, &[]), &[removal], &disks(4, percent));
            let found = (has(&plan.refusals, "no_space"), has(&plan.warnings, "low_space"));
            assert_eq!(found, (is_refused, warns), "{percent}: {:?}", plan.refusals);
            assert_eq!(plan.forced().refusals, []);
        }
    }
    let others = Disks::from([(node(1), disk(10))]);
    let plan = plan_of(&mut at_rest(state(0), 4, &[]), &[leave(3)], &others);
    assert!(has(&plan.warnings, "space_unknown") && plan.refusals.is_empty());
}

#[test]
fn a_removal_counts_the_data_that_earlier_ones_have_yet_to_move() {
    let check = |earlier: &[StagedChange]| {
        let mut view = at_rest(state(0), 5, &[]);
        if !earlier.is_empty() {
            commit(&mut view, earlier);
        }
        // Node 1 shares a zone with node 4.
        let mut all = disks(5, 30);
        all.insert(node(1), disk(75));
        has(&plan_of(&mut view, &[leave(3)], &all).refusals, "no_space")
    };
    assert_eq!((check(&[]), check(&[leave(4)])), (false, true));
}

#[test]
fn a_host_can_join_a_full_cluster_if_its_own_disk_is_large_enough() {
    let join = StagedChange::Join { node: node(3), zone: None, weight: None };
    for (total, is_refused) in [(100 * GIB, false), (50 * GIB, true)] {
        let mut all = disks(3, 99);
        all.insert(node(3), Disk { total, free: total, data: 0 });
        let plan = plan_of(&mut at_rest(state(3), 3, &[]), std::slice::from_ref(&join), &all);
        assert_eq!(has(&plan.refusals, "no_space"), is_refused, "{:?}", plan.refusals);
    }
}

fn replace(index: usize, with: usize) -> StagedChange {
    StagedChange::Replace { node: node(index), with: node(with) }
}

/// Three members, and the candidates 3 and 4.
fn with_spares() -> Membership {
    let mut view = at_rest(state(3), 3, &[]);
    view.apply(Delta::of_state(state(4)), NOW).unwrap();
    view
}

#[test]
fn a_replacement_needs_a_reservation_unless_its_member_is_lost() {
    let rows = [
        (vec![replace(0, 3)], true),
        (vec![replace(0, 3), force_remove(0)], false),
        (vec![replace(0, 3), replace(1, 4), force_remove(0), force_remove(1)], false),
        (vec![replace(0, 3), replace(1, 4), force_remove(0)], true),
    ];
    for (changes, expected) in rows {
        let mut view = with_spares();
        assert_eq!(plan_of(&mut view, &changes, &Disks::new()).refusals, []);
        assert_eq!(is_needed(&view), expected, "{changes:?}");
    }
}

#[test]
fn a_plan_gives_a_spare_only_one_place() {
    let join = StagedChange::Join { node: node(3), zone: None, weight: None };
    let rows =
        [[replace(0, 3), replace(1, 3)], [join.clone(), replace(1, 3)], [replace(1, 3), join]];
    for changes in rows {
        let plan = plan_of(&mut with_spares(), &changes, &Disks::new());
        assert!(has(&plan.forced().refusals, "impossible"), "{changes:?}");
    }
}

#[test]
fn an_agent_reserves_one_removal_at_a_time() {
    let (mut view, mut reservation) = (at_rest(state(2), 4, &[]), Reservation::default());
    let mut committer = at_rest(state(0), 4, &[]);
    let parent = view.version();
    let request = |index, release| ReservationRequest { holder: node(index), parent, release };
    let second = |seconds: u64| Mono(seconds * 1_000_000);
    let steps = [
        (0, false, 0, true, "free"),
        (1, false, 1, false, "taken"),
        (1, true, 1, false, "only the holder releases it"),
        (1, false, 1, false, "still taken"),
        (0, true, 2, false, "released"),
        (1, false, 2, true, "free again"),
        (0, false, 12, true, "expired"),
    ];
    for (index, release, at, expected, what) in steps {
        assert_eq!(
            reservation.on_request(&view, request(index, release), second(at)),
            expected,
            "{what}"
        );
    }
    let events = commit(&mut committer, &[leave(3)]).events;
    view.apply(Delta { events, ..Delta::default() }, NOW).unwrap();
    assert!(!reservation.on_request(&view, request(1, false), second(13)), "an outdated plan");
    let current = ReservationRequest { parent: view.version(), ..request(1, false) };
    assert!(reservation.on_request(&view, current, second(13)), "the event ends the reservation");
}

#[test]
fn a_removal_needs_a_recent_majority_on_its_own_history() {
    let mut view = at_rest(state(0), 4, &[]);
    plan_of(&mut view, &[force_remove(2)], &Disks::new());
    assert!(!is_needed(&view));
    plan_of(&mut view, &[leave(3)], &Disks::new());
    assert!(is_needed(&view));
    let mut ballot = Ballot::new(&view, NOW);
    [0, 1, 1].into_iter().for_each(|index| ballot.grant(node(index)));
    assert_eq!(ballot.check(&view, NOW), Err(CommitError::NoMajority { granted: 2, members: 4 }));
    ballot.grant(node(2));
    assert_eq!(ballot.check(&view, NOW), Ok(()));
    assert!(ballot.check(&view, Mono(6_000_000)).is_err());
    let mut later = at_rest(state(0), 4, &[]);
    commit(&mut later, &[leave(1)]);
    assert!(ballot.check(&later, NOW).is_err());
}

//! The rounds that retire old epochs.

use std::sync::Arc;
use std::time::Duration;

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::{ActorId, NodeId};
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::repair::messages::reap::{
    ReapAction, ReapCheckRequest, ReapCheckResponse, ReapItem, ReapRequest, ReapResult,
};
use dynamo_core::repair::reap::retirement::proposal;
use dynamo_core::repair::reap::{NotNow, ReapEffect, ReapEvent, ReapRound};
use dynamo_core::replica::reap::reap;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::dot::Dot;
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::record::Record;
use simulation::values::{context_of, node, put};

use super::{P, RING, THEN, answer, candidate, now, view};
use crate::regions::line;

const PRESENT_EPOCH: u64 = 20;

fn actor(number: u128, epoch: u64) -> ActorId {
    ActorId { node: node(number), epoch }
}

fn finalized() -> Arc<ClusterView> {
    let snapshot = view(&[0, 1, 2, 3]).to_snapshot();
    let snapshot = RingSnapshot { cluster_version: ClusterVersion::LATEST, ..snapshot };
    Arc::new(ClusterView::from_snapshot(snapshot).unwrap())
}

fn updated(record: &Record, epoch: u64, at: WallMs) -> Record {
    let update = put(epoch.into(), Some(context_of(record)));
    coordinate_put(record, &update, &mut Actor::resumed(node(1), epoch), at).unwrap().record
}

/// A record that node 1 has written in its epochs 1 to 12, a day ago.
fn restarted_often() -> Record {
    (1..=12).fold(Record::default(), |record, epoch| updated(&record, epoch, THEN))
}

/// Runs a round of node 0 for `record`. `copy` gives the record of a node in a pass, and all nodes
/// are in `epoch`. Returns the order.
fn round(
    record: &Record,
    epoch: u64,
    copy: impl Fn(NodeId, usize) -> Record,
) -> Result<ReapItem, NotNow> {
    let (mut round, mut effects) =
        ReapRound::start(node(0), finalized(), P, vec![candidate(record)], now())?;
    for pass in 0..2 {
        for effect in std::mem::take(&mut effects) {
            let (asked, queries) = match effect {
                ReapEffect::Check { node, queries } => (node, queries),
                ReapEffect::Over(Err(reason)) => return Err(reason),
                other => panic!("{other:?} in pass {pass}"),
            };
            let found = answer(queries[0].digest(&copy(asked, pass)), true);
            let answer = Some(ReapCheckResponse { epoch, ..found });
            effects.extend(round.on_event(ReapEvent::Checked { node: asked, answer }));
        }
    }
    match effects.as_slice() {
        [ReapEffect::Reap { node: to, items, .. }] if *to == node(0) => {
            let results = Some(vec![ReapResult::Done]);
            let last = round.on_event(ReapEvent::Reaped { node: *to, results });
            assert!(matches!(last[..], [ReapEffect::Over(Ok(counts))] if counts.shortened == 1));
            Ok(items[0].clone())
        }
        [ReapEffect::Over(Err(reason))] => Err(*reason),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_clock_is_truncated_despite_a_concurrent_write() {
    let record = restarted_often();
    let newer = updated(&record, PRESENT_EPOCH, now());
    let order = round(&record, PRESENT_EPOCH, |_, _| newer.clone()).unwrap();
    assert_eq!(order.action, ReapAction::Retire(vec![actor(1, 11)]));
    let reaped = reap(&order, &newer, true, now()).unwrap();
    assert_eq!(reaped.died, None, "the horizon of snapshots stays");
    let shorter = reaped.left.unwrap();
    assert_eq!(shorter.clock().len(), 3);
    assert!(shorter.contains(&newer) && shorter.siblings().eq(newer.siblings()));
    assert_eq!(shorter.sync(&record), shorter, "an old clock brings no entry back");
}

#[test]
fn no_epoch_is_retired_while_a_copy_differs_in_it() {
    let record = restarted_often();
    let mut unseen = Dvv::new();
    unseen.insert(Dot { actor: actor(1, 5), counter: 2 }, THEN);
    let ahead = record.sync(&Record::new(unseen, []));
    let cases = [(2, &ahead), (3, &ahead), (2, &Record::default())];
    for ((odd, other), odd_pass) in cases.into_iter().flat_map(|case| [(case, 0), (case, 1)]) {
        let copy = |at, pass| if (at, pass) == (node(odd), odd_pass) { other } else { &record };
        let order = round(&record, PRESENT_EPOCH, |at, pass| copy(at, pass).clone());
        assert_eq!(order, Err(NotNow::NothingAllowed), "node {odd} in pass {odd_pass}");
    }
    let order = round(&record, PRESENT_EPOCH, |_, _| record.clone()).unwrap();
    assert_eq!(reap(&order, &ahead, false, now()), Err(ReapResult::Changed));
}

#[test]
fn no_epoch_is_retired_in_which_its_node_still_writes() {
    let record = restarted_often();
    assert_eq!(round(&record, 11, |_, _| record.clone()), Err(NotNow::NothingAllowed));
}

#[test]
fn only_old_epochs_of_known_nodes_that_are_over_are_proposed() {
    let recently = THEN.plus(Duration::from_secs(60));
    let mut clock = Dvv::new();
    // Node 4 was removed, and node 9 is not of this region.
    for number in [0, 1, 2, 4, 9] {
        (1..=3).for_each(|epoch| clock.insert_up_to(actor(number, epoch), 1, THEN));
    }
    clock.insert(Dot { actor: actor(1, 2), counter: 5 }, recently);
    clock.retire(actor(2, 2), THEN);
    assert_eq!(proposal(&clock, &finalized(), now()), [actor(0, 2), actor(1, 1), actor(4, 3)]);
}

#[test]
fn the_messages_of_a_retirement_have_the_golden_form() {
    let order = candidate(&restarted_often()).order(&finalized(), now()).unwrap();
    let check = ReapCheckRequest::of_queries(&[order.query()], now());
    let request = ReapRequest::new(RING, [&order]);
    let lines = [line("check", &check), line("order", &request)];
    crate::versions::golden::check("reap_retirement_v1.txt", &lines.concat());
    assert_eq!(check.queries(), Ok(vec![order.query()]));
    assert_eq!(request.items(), Ok(vec![order]));
}

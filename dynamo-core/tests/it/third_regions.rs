//! What two linked regions do about a third: links that only one of them has, and its loss.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::time::Duration;

use dynamo_core::id::ClusterId;
use dynamo_core::limits::{REGION_FLAPS_MAX, REGION_OUTAGE_COMPARE_INTERVAL, REGION_STABLE_AFTER};
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::links::Link;
use dynamo_core::regions::far;
use dynamo_core::regions::messages::{HandshakeResponse, RegionStatus};
use dynamo_core::regions::mismatched_links::MismatchedLinks;
use dynamo_core::regions::outages::Outages;
use dynamo_core::regions::sync::{CatchUp, CatchUpProgress, SyncState};
use dynamo_core::time::Mono;

use crate::merkle::golden::check;
use crate::regions::line;

const EU: ClusterId = ClusterId(1);
const US: ClusterId = ClusterId(2);
const AP: ClusterId = ClusterId(3);

fn linked(name: &str, cluster: ClusterId) -> Link {
    let name = name.to_owned();
    Link { name, cluster, forgotten: false, made_finalized: false, force_removed: [].into() }
}

fn forgotten(name: &str, cluster: ClusterId) -> Link {
    Link { forgotten: true, ..linked(name, cluster) }
}

/// The view of `EU` or `US`, which is linked with the other one and has these `thirds`.
fn view(cluster: ClusterId, thirds: &[Link]) -> ClusterView {
    let other = if cluster == EU { linked("us", US) } else { linked("eu", EU) };
    let links = [&[other], thirds].concat();
    let ring = crate::reap::view(&[0, 1, 2, 3]).to_snapshot();
    ClusterView::from_snapshot(RingSnapshot { cluster, links, ..ring }).unwrap()
}

/// The link with `US` as a router of `EU` reports it. One of its two hosts has seen `hello`.
fn status(here: &[Link], hello: &HandshakeResponse) -> RegionStatus {
    let unaware = RegionStatus { region: "us".to_owned(), ..RegionStatus::default() };
    let mismatched_links = MismatchedLinks::new(&view(EU, here), hello);
    let aware = RegionStatus { mismatched_links, ..unaware.clone() };
    let hosts = [("a", aware), ("b", unaware)].map(|(name, of)| (name.to_owned(), Some(vec![of])));
    RegionStatus::of_cluster([("us".to_owned(), US)], &hosts).remove(0)
}

#[test]
fn mismatched_links_are_reported_with_their_fix() {
    let check = |here: &[Link], there: &[Link], fixes: &[&str]| {
        let status = status(here, &far::hello(&view(US, there), EU));
        let warnings = status.warnings();
        assert_eq!(warnings.len(), fixes.len(), "{warnings:?}");
        for (warning, fix) in warnings.iter().zip(fixes) {
            assert!(warning.contains(fix), "{warning}");
        }
        assert_eq!(status.is_degraded(), !fixes.is_empty());
        assert_eq!(status.mismatched_links.len(), fixes.len());
    };
    let (live, gone) = (&[linked("ap", AP)], &[forgotten("ap", AP)]);
    check(&[], &[], &[]);
    check(live, &[linked("asia", AP)], &[]);
    check(gone, gone, &[]);
    check(gone, &[], &[]);
    check(&[], gone, &[]);
    check(&[], live, &["run `atoll region link ap URL` here"]);
    check(live, &[], &["run `atoll region link ap URL` in us"]);
    check(gone, &[linked("asia", AP)], &["run `atoll region forget asia` in us"]);
    check(live, gone, &["run `atoll region forget ap` here"]);
    let recreated = &[forgotten("ap", AP), linked("ap", ClusterId(4))];
    check(recreated, live, &["link ap URL` in us", "forget ap` in us"]);
}

#[test]
fn region_links_v1() {
    let hello = far::hello(&view(US, &[forgotten("ap", AP), linked("sa", ClusterId(4))]), EU);
    let hello = HandshakeResponse { hosts: None, ..hello };
    let status = RegionStatus { forgotten_there: true, ..status(&[linked("ap", AP)], &hello) };
    check("region_links_v1.txt", &[line("hello", &hello), line("status", &status)].concat());
}

fn at(second: usize) -> Mono {
    Mono::default().plus(Duration::from_secs(second as u64))
}

/// The outages after one handshake with `AP` per second: `+` succeeds, and `-` fails.
fn outages(handshakes: &str) -> Outages {
    let mut outages = Outages::default();
    for (second, result) in handshakes.chars().enumerate() {
        outages.note_handshake(AP, result == '+', at(second));
    }
    outages
}

#[test]
fn an_outage_invalidates_other_comparisons_a_bounded_number_of_times() {
    let view = view(EU, &[linked("ap", AP)]);
    let check = |handshakes: &str, losses: u32| {
        let outages = outages(handshakes);
        assert_eq!(outages.losses(&view, US), u64::from(losses), "{handshakes}");
        assert_eq!(outages.losses(&view, AP), 0, "{handshakes}");
    };
    let (flaps, stable) = ("+-".repeat(100), "+".repeat(REGION_STABLE_AFTER.as_secs() as usize));
    check("+++", 0);
    check("--+", 0);
    check("+-", 1);
    check(&format!("+{}+", "-".repeat(200)), 1);
    check("+-+-", 2);
    check(&flaps, REGION_FLAPS_MAX);
    check(&format!("{flaps}{stable}-"), REGION_FLAPS_MAX + 1);
}

#[test]
fn forgetting_a_region_invalidates_other_comparisons() {
    for outages in ["+", "+-"].map(outages) {
        let losses = |third| outages.losses(&view(EU, &[third]), US);
        assert!(losses(forgotten("ap", AP)) > losses(linked("ap", AP)));
    }
}

#[test]
fn comparisons_repeat_only_while_a_third_region_is_down() {
    let (pause, ap) = (REGION_OUTAGE_COMPARE_INTERVAL, || linked("ap", AP));
    let is_due = |handshakes: &str, third, with, idle| {
        outages(handshakes).is_comparison_due(&view(EU, &[third]), with, idle)
    };
    assert!(is_due("-", ap(), US, pause));
    assert!(is_due(&"+-".repeat(100), ap(), US, pause));
    assert!(!is_due("-", ap(), US, pause / 2));
    assert!(!is_due("", ap(), US, pause));
    assert!(!is_due("-+", ap(), US, pause));
    assert!(!is_due("-", ap(), AP, pause));
    assert!(!is_due("-", forgotten("ap", AP), US, pause));
}

#[test]
fn catch_up_waits_for_a_survivor_beyond_the_timeout() {
    use CatchUpProgress::{Done, TimedOut, Waiting};
    // Each round has its second, and whether `US` and `AP` have sent everything, if they respond.
    let check = |rounds: &[(usize, Option<bool>, Option<bool>)], last| {
        let (mut catch_up, mut progress) = (CatchUp::new(Duration::from_secs(60), at(0)), Waiting);
        let state =
            |sent: Option<_>| sent.map(|is_sent| SyncState { is_sent, ..Default::default() });
        for (second, us, ap) in rounds {
            assert_eq!(progress, Waiting, "{rounds:?}");
            progress = catch_up.on_responses(&[(US, state(*us)), (AP, state(*ap))], at(*second));
        }
        assert_eq!(progress, last, "{rounds:?}");
    };
    let (sent, sending) = (Some(true), Some(false));
    check(&[(1, sent, sending), (99, sent, sending), (100, sent, sent)], Done);
    check(&[(59, sent, None), (60, sent, None)], TimedOut);
    check(&[(59, None, None), (60, None, None)], TimedOut);
    check(&[(99, sending, None), (100, sent, None)], TimedOut);
    check(&[(50, sent, sending), (100, sent, None)], Waiting);
}

#[test]
fn catch_up_starts_one_comparison_per_region() {
    let mut catch_up = CatchUp::new(Duration::from_secs(60), at(0));
    assert!(catch_up.request(US).start);
    catch_up.on_responses(&[(US, Some(SyncState::default())), (AP, None)], at(1));
    assert_eq!([US, AP].map(|region| catch_up.request(region).start), [false, true]);
}

//! What two linked regions do about a third: links that only one of them has, and its loss.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use dynamo_core::id::ClusterId;
use dynamo_core::membership::cluster_view::{ClusterView, RingSnapshot};
use dynamo_core::membership::links::Link;
use dynamo_core::regions::far;
use dynamo_core::regions::messages::{Hello, RegionStatus};
use dynamo_core::regions::mismatched_links::MismatchedLinks;

use crate::merkle::golden::check;
use crate::regions::line;

const EU: ClusterId = ClusterId(1);
const US: ClusterId = ClusterId(2);
const AP: ClusterId = ClusterId(3);

fn linked(name: &str, cluster: ClusterId) -> Link {
    let name = name.to_owned();
    Link { name, cluster, forgotten: false, made_finalized: false, reads_second_crdt: false }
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
fn status(here: &[Link], hello: &Hello) -> RegionStatus {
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
fn a_region_that_states_no_links_raises_no_warning() {
    let hello = Hello { links: None, ..far::hello(&view(US, &[]), EU) };
    assert_eq!(status(&[linked("ap", AP)], &hello).warnings(), [""; 0]);
}

#[test]
fn region_links_v1() {
    let hello = far::hello(&view(US, &[forgotten("ap", AP), linked("sa", ClusterId(4))]), EU);
    let status = RegionStatus { forgotten_there: true, ..status(&[linked("ap", AP)], &hello) };
    check("region_links_v1.txt", &[line("hello", &hello), line("status", &status)].concat());
}

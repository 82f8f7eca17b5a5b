//! What stopped hosts and full disks mean for requests. `tests/console/outages.mjs` compares the
//! sentences with real requests.

use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::operators::hosts::Availability::{self, Down, ReadOnly, Up};
use dynamo_core::operators::impact::request_failures;
use dynamo_core::params::{BucketProps, Quorum, WriteQuorum};

use crate::membership::cluster::{at_rest, on_host};
use crate::membership::support::node;

fn view(hosts: usize, props: &[(&str, BucketProps)]) -> ClusterView {
    at_rest(on_host(0, 0), hosts, props).cluster_view().unwrap()
}

/// The sentences while the first hosts are in these `states`. The bucket `hidden` is not shown.
fn failures(view: &ClusterView, states: &[Availability]) -> Vec<String> {
    let state = |id| (0..).zip(states).find(|(index, _)| node(*index) == id).map(|(_, it)| *it);
    request_failures(view, |id| state(id).unwrap_or(Up), |bucket| bucket.as_str() != "hidden")
}

#[test]
fn three_hosts_have_no_fallback() {
    let view = view(3, &[]);
    assert_eq!(failures(&view, &[Down]), [""; 0]);
    assert_eq!(failures(&view, &[Down, Down]), ["in all buckets: reads and writes fail"]);
    let only_reads = "in all buckets: writes fail, and reads succeed";
    assert_eq!(failures(&view, &[Down, ReadOnly]), [only_reads]);
}

#[test]
fn a_fallback_stands_in_except_for_absence_and_strict_quorums() {
    let strict = BucketProps { pr: 2, pw: 2, ..BucketProps::default() };
    let view = view(4, &[("sessions", strict)]);
    let has_lost_two = |owners: &[_]| owners.contains(&node(0)) && owners.contains(&node(1));
    let partitions = view.partitions();
    let replication = view.replication().get(None);
    let lost = partitions.iter().filter(|it| has_lost_two(replication.owners(*it))).count();
    let fail = format!("fail in {lost} of {} partitions", partitions.get());
    let expected = [
        format!("in the bucket sessions: reads and writes {fail}"),
        format!(
            "in all other buckets: writes succeed, reads of stored keys succeed, and reads of \
             missing keys {fail}"
        ),
    ];
    assert_eq!(failures(&view, &[Down, Down]), expected);
}

#[test]
fn buckets_are_named_if_they_differ_from_the_others() {
    let usual = BucketProps::default();
    let all = BucketProps { w: WriteQuorum::Of(Quorum::All), ..usual };
    let one = BucketProps { r: Quorum::One, w: WriteQuorum::Any, ..usual };
    let mut props = vec![("hidden", all), ("loose", one), ("same", usual)];
    props.extend(["a", "b", "c", "d", "e", "f"].map(|name| (name, all)));
    let view = view(3, &props);
    let of_all = "in the buckets a, b, c, d and 2 more: writes fail, and reads succeed";
    assert_eq!(failures(&view, &[Down]), [of_all]);
    let of_one = "in the bucket loose: reads and writes succeed";
    let of_others = "in all other buckets: reads and writes fail";
    assert_eq!(failures(&view, &[Down, Down]), [of_others, of_one]);
}

#[test]
fn writes_that_read_first_fail_with_the_reads() {
    let props = BucketProps { w: WriteQuorum::Of(Quorum::One), ..BucketProps::default() };
    let expected = "in the bucket carts: writes succeed, and reads fail; touches, and deletes and \
                    removals without a context, fail";
    assert_eq!(failures(&view(3, &[("carts", props)]), &[Down, Down])[0], expected);
}

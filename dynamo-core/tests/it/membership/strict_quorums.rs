//! The `pr` and `pw` that a change implies, and the warning if they do not overlap.

use dynamo_core::membership::buckets::BucketPatch;
use dynamo_core::membership::buckets::quorums::{Steps, strict_warning};
use dynamo_core::params::BucketProps;

fn props([n, pr, pw]: [u8; 3]) -> BucketProps {
    BucketProps { n, pr, pw, ..BucketProps::default() }
}

/// The options of the command that the warning names, for a change of `n`, `pr` and `pw`.
fn advice(before: [u8; 3], after: [u8; 3]) -> Option<String> {
    let warning = strict_warning("b", &props(before), &props(after))?;
    Some(warning.split_once("atoll bucket set b ").unwrap().1.to_owned())
}

#[test]
fn a_change_that_ends_an_overlap_names_the_values_to_set() {
    let rows = [
        ([3, 2, 2], [4, 2, 2], Some("--pr 3 --pw 3")),
        ([4, 2, 2], [4, 2, 2], Some("--pr 3 --pw 3")),
        ([3, 2, 2], [3, 1, 2], Some("--pr 2 --pw 2")),
        ([3, 2, 2], [3, 2, 0], Some("--pr 2 --pw 2")),
        ([5, 3, 3], [3, 0, 0], Some("--pr 2 --pw 2")),
        ([3, 1, 3], [3, 0, 3], Some("--pr 2 --pw 3")),
        ([3, 0, 2], [4, 0, 2], Some("--pw 3")),
        ([3, 3, 2], [4, 3, 2], None),
        ([3, 2, 2], [4, 3, 3], None),
        ([4, 2, 2], [3, 2, 2], None),
        ([3, 0, 0], [4, 0, 0], None),
        ([3, 0, 0], [3, 2, 0], None),
        ([3, 0, 0], [3, 0, 2], None),
    ];
    for (before, after, expected) in rows {
        assert_eq!(advice(before, after).as_deref(), expected, "{before:?} to {after:?}");
    }
}

/// The values of `n`, `pr` and `pw` while the data moves, if the change waits for that, and at its end.
fn outcome(before: [u8; 3], delete_wins: bool, change: &str) -> (Option<[u8; 3]>, [u8; 3]) {
    let patch: BucketPatch = serde_json::from_str(change).unwrap();
    let before = props(before);
    let steps = Steps::of(&patch, &before, delete_wins);
    let meanwhile = steps.first.with_quorums(&before, delete_wins).apply(before);
    let after = steps.quorums.apply(meanwhile);
    assert!(steps.waits_for_move || meanwhile == after, "{change}");
    let [meanwhile, after] = [meanwhile, after].map(|props| [props.n, props.pr, props.pw]);
    (steps.waits_for_move.then_some(meanwhile), after)
}

#[test]
fn a_new_session_bucket_gets_majorities_unless_the_change_names_others() {
    let rows = [
        ([3, 0, 0], false, r#"{"delete_wins":true}"#, [3, 2, 2]),
        ([1, 0, 0], false, r#"{"delete_wins":true}"#, [1, 1, 1]),
        ([3, 1, 3], false, r#"{"delete_wins":true}"#, [3, 2, 3]),
        ([3, 0, 0], false, r#"{"delete_wins":true,"n":5}"#, [5, 3, 3]),
        ([3, 0, 0], false, r#"{"delete_wins":true,"pr":0,"pw":0}"#, [3, 0, 0]),
        ([3, 0, 0], false, r#"{"delete_wins":true,"pr":1}"#, [3, 1, 2]),
        ([3, 0, 0], true, r#"{"delete_wins":true}"#, [3, 0, 0]),
        ([3, 0, 0], false, r#"{"reconciliation":"lww"}"#, [3, 0, 0]),
    ];
    for (before, delete_wins, change, after) in rows {
        assert_eq!(outcome(before, delete_wins, change), (None, after), "{before:?}, {change}");
    }
}

#[test]
fn majorities_follow_n_and_wait_for_a_move_that_they_need() {
    let rows = [
        ([3, 2, 2], r#"{"n":4}"#, None, [4, 3, 3]),
        ([3, 2, 2], r#"{"n":5}"#, None, [5, 3, 3]),
        ([5, 3, 3], r#"{"n":3}"#, None, [3, 2, 2]),
        ([3, 2, 2], r#"{"n":1}"#, None, [1, 1, 1]),
        ([5, 4, 5], r#"{"n":3}"#, None, [3, 3, 3]),
        ([3, 0, 2], r#"{"n":4}"#, None, [4, 0, 3]),
        ([3, 0, 0], r#"{"n":7}"#, None, [7, 0, 0]),
        ([3, 2, 2], r#"{"n":4,"pr":2,"pw":2}"#, None, [4, 2, 2]),
        ([3, 1, 1], r#"{"ttl_s":5}"#, None, [3, 1, 1]),
        ([1, 1, 1], r#"{"n":3}"#, Some([3, 1, 1]), [3, 2, 2]),
        ([1, 1, 1], r#"{"n":3,"pr":2,"pw":2}"#, Some([3, 1, 1]), [3, 2, 2]),
        ([3, 2, 2], r#"{"n":6}"#, Some([6, 2, 2]), [6, 4, 4]),
        ([3, 1, 1], r#"{"n":3}"#, Some([3, 1, 1]), [3, 2, 2]),
    ];
    for (before, change, meanwhile, after) in rows {
        assert_eq!(outcome(before, true, change), (meanwhile, after), "{before:?}, {change}");
    }
}

#[test]
fn quorums_that_overlap_take_effect_as_majorities() {
    for (set, expected) in [
        ([3, 1, 3], [3, 2, 3]),
        ([3, 3, 1], [3, 3, 2]),
        ([2, 1, 2], [2, 2, 2]),
        ([5, 2, 4], [5, 3, 4]),
        ([3, 2, 2], [3, 2, 2]),
        ([3, 1, 2], [3, 1, 2]),
        ([3, 0, 3], [3, 0, 3]),
        ([1, 1, 1], [1, 1, 1]),
    ] {
        assert_eq!(props(set).in_effect(), props(expected), "{set:?}");
    }
    assert_eq!(advice([3, 2, 2], [3, 3, 1]), None);
}

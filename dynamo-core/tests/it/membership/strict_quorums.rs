//! The warning about `pr` and `pw` that do not overlap.

use dynamo_core::membership::buckets::strict_warning;
use dynamo_core::params::BucketProps;

/// The options of the command that the warning names, for a change of `n`, `pr` and `pw`.
fn advice(before: [u8; 3], after: [u8; 3]) -> Option<String> {
    let props = |[n, pr, pw]: [u8; 3]| BucketProps { n, pr, pw, ..BucketProps::default() };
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
        ([3, 3, 2], [4, 3, 2], Some("--pw 3")),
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

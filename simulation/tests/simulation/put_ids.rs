//! A put's id is as durable as its data, and counts for ten minutes.

use simulation::Mutant;
use simulation::put_ids;

type Script = fn(Option<Mutant>) -> Vec<u128>;

/// The scripts in which a replaced put could return, each with the mutant that it catches.
const RETURNS: [(Script, Mutant); 4] = [
    (put_ids::duplicate_after_a_crash, Mutant::PutIdsJournaled),
    (put_ids::duplicate_of_a_put_that_only_a_reader_knows, Mutant::ContextNamesNoPuts),
    (put_ids::duplicate_after_a_move, Mutant::PutIdsLeftBehind),
    (put_ids::duplicate_after_a_long_partition, Mutant::PutIdsExpireUnsettled),
];

/// The mutants with which a retry wins over the next put, where the last write wins.
const OUTRANKS: [Mutant; 2] = [Mutant::RetryUnmarked, Mutant::NoReserve];

/// True if a test of this file catches `mutant`.
pub(crate) fn catches(mutant: Mutant) -> bool {
    matches!(mutant, Mutant::ForwardedIdsUndated | Mutant::NewDiskOldEpoch)
        || OUTRANKS.contains(&mutant)
        || RETURNS.iter().any(|(_, caught)| *caught == mutant)
}

#[test]
fn a_replaced_put_stays_replaced() {
    for (script, mutant) in RETURNS {
        assert_eq!(script(None), [2], "in the script of {mutant:?}");
        assert_eq!(script(Some(mutant)), [1, 2], "{mutant:?} survived");
    }
}

#[test]
fn an_old_id_names_a_new_write() {
    assert_eq!(put_ids::reuse_of_an_old_id(None), [1, 2]);
    assert_eq!(put_ids::reuse_of_an_old_id(Some(Mutant::ForwardedIdsUndated)), [2]);
}

#[test]
fn a_retry_does_not_win_over_the_next_put() {
    assert_eq!(put_ids::retry_above_the_next_put(None, true), [2]);
    for mutant in OUTRANKS {
        assert_eq!(
            put_ids::retry_above_the_next_put(Some(mutant), true),
            [1],
            "{mutant:?} survived"
        );
    }
}

#[test]
fn a_new_disk_gives_no_put_the_dot_of_another() {
    assert_eq!(put_ids::put_after_a_new_disk(None), None);
    let noticed = put_ids::put_after_a_new_disk(Some(Mutant::NewDiskOldEpoch));
    assert!(noticed.is_some_and(|what| what.starts_with("wrong dot")));
}

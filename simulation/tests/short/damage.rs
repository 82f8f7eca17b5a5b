//! A replica that has lost a record counts as failed for that key.

use simulation::Mutant;
use simulation::scripted::damage::{
    put_beside_a_damaged_replica, read_after_a_loss_in_flight, read_after_a_stale_merge,
};

#[test]
fn neither_a_stale_merge_nor_a_move_hides_a_damaged_record() {
    for (mutant, moves) in [(Mutant::MergeEndsLoss, false), (Mutant::TransferIgnoresLoss, true)] {
        assert_eq!(read_after_a_stale_merge(None, moves), None);
        let noticed = read_after_a_stale_merge(Some(mutant), moves);
        assert!(noticed.is_some_and(|what| what.starts_with("strict reads")), "{mutant:?}");
    }
}

#[test]
fn a_repair_waits_for_a_write_that_is_on_its_way_to_the_others() {
    assert_eq!(read_after_a_loss_in_flight(None), None);
    let noticed = read_after_a_loss_in_flight(Some(Mutant::InquiryAwaitsNoWrite));
    assert!(noticed.is_some_and(|what| what.starts_with("strict reads")));
}

#[test]
fn a_damaged_replica_counts_for_a_sloppy_write() {
    assert!(put_beside_a_damaged_replica());
}

//! A former replica stands in for the owners before it has deleted its copy.

use simulation::Mutant;
use simulation::scripted::former::{
    put_after_the_release, put_before_the_deletion, strict_put_before_the_release_is_known,
};

#[test]
fn a_former_replica_takes_a_write() {
    assert!(put_after_the_release());
}

#[test]
fn a_former_replica_does_not_delete_a_write_that_it_coordinates() {
    assert!(put_before_the_deletion(None));
    assert!(!put_before_the_deletion(Some(Mutant::DropsUnderWrite)));
}

#[test]
fn a_write_does_not_need_a_replica_that_has_released_its_partition() {
    assert!(strict_put_before_the_release_is_known(None));
    assert!(!strict_put_before_the_release_is_known(Some(Mutant::ReleaseFailsWrite)));
}

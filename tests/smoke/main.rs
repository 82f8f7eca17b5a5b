//! The quick tier's scenarios with real processes, one for each main feature. Every other scenario
//! belongs in `tests/integration`.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

mod api_keys;
mod join;
mod outages;
mod redis;
mod restart;
mod tour;
mod versions;

use tests::checks;
use tests::harness::Cluster;

/// The binary under test.
const ATOLL: &str = env!("CARGO_BIN_EXE_atoll-under-test");

/// Starts a cluster for one scenario, on free ports.
fn scene(hosts: u16) -> Cluster {
    Cluster::start(ATOLL, hosts)
}

#[test]
fn the_tour_and_versions_work_as_documented() {
    checks!(
        &scene(3),
        tour::the_documented_examples_work_as_printed,
        tour::the_examples_of_the_client_library_run,
        versions::concurrent_writers_leave_siblings_and_a_context_resolves_them,
        versions::a_put_answer_covers_what_its_client_saw_and_nothing_more,
        versions::a_deleted_key_says_so_and_can_be_created_again,
        versions::a_retried_put_is_one_sibling_and_another_body_is_refused,
        versions::siblings_are_capped_with_a_helpful_refusal,
        versions::conditions_are_checked,
        versions::last_write_wins_in_a_bucket_with_that_setting,
        versions::a_put_outranks_an_earlier_delete_in_a_second_round,
        versions::equal_values_are_one_for_context_tag_and_limit,
    );
}

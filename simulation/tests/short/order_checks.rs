//! Histories of a last-write-wins key, written by hand, that the check of order must refuse or accept.

use dynamo_core::id::PutId;
use dynamo_core::params::Reconciliation;
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::apply::command::PutCommand;
use dynamo_core::versions::apply::put::coordinate_put;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::record::Record;
use simulation::checks::history::{History, PutEnd, PutEntry};
use simulation::checks::invariants::check_refused_never_stored;
use simulation::checks::known::KnownIssue;
use simulation::checks::order::{MadeVersion, check_order, check_successors};
use simulation::values::{context_of, node, put};

fn version(command: PutCommand, stamp_ms: u64) -> MadeVersion {
    let command = PutCommand { reconciliation: Reconciliation::Lww, ..command };
    let (mut actor, base) = (Actor::restarted(node(stamp_ms.into()), 0), Record::default());
    let delta = coordinate_put(&base, &command, &mut actor, WallMs(stamp_ms)).expect("a put").delta;
    MadeVersion { at: Mono(0), proposer: 0, is_edit: false, base, delta }
}

/// Acknowledged writes from 1 on, each with its start and its stamp. Each takes ten microseconds.
fn history(writes: &[(u64, u64)]) -> History {
    let entry = |(id, &(began, stamp_ms)): (u128, &(u64, u64))| {
        let entry = PutEntry {
            versions: vec![version(put(id, None), stamp_ms)],
            minted: 1,
            end: Some(PutEnd::Ok),
            ended: Mono(began + 10),
            ..PutEntry::begun(0, 0, Mono(began))
        };
        (PutId(id), entry)
    };
    History { puts: (1..).zip(writes).map(entry).collect(), ..History::default() }
}

fn entry(history: &mut History, id: u128) -> &mut PutEntry {
    history.puts.get_mut(&PutId(id)).expect("a put")
}

#[test]
fn only_a_concurrent_or_later_write_may_win() {
    check_order(&history(&[(0, 4), (20, 5)]), false).expect("the later write wins");
    check_order(&history(&[(0, 5), (5, 4)]), false).expect("they are concurrent");
    check_order(&history(&[(0, 5), (20, 4)]), false).expect_err("a lost write");
    check_order(&history(&[(0, 5), (20, 4), (25, 6)]), false).expect_err("a third one hides it");
}

#[test]
fn a_fallback_or_an_unknown_outcome_is_an_excuse() {
    let mut lost = history(&[(0, 5), (20, 4)]);
    entry(&mut lost, 2).is_hinted = true;
    check_order(&lost, false).expect("nothing was promised");
    check_order(&lost, true).expect_err("strict quorums count no fallback");
    entry(&mut lost, 2).end = Some(PutEnd::Info);
    check_order(&lost, true).expect("nobody was told that it was taken");
}

#[test]
fn a_late_attempt_is_excused_only_if_it_is_an_edit_with_another_proposer() {
    let mut late = history(&[(0, 4), (20, 5)]);
    entry(&mut late, 1).versions.push(version(put(1, None), 6));
    check_order(&late, false).expect_err("one router has sent both attempts");
    entry(&mut late, 1).versions[1].proposer = 1;
    check_order(&late, false).expect_err("a put must be void, and keep the loser in reserve");
    entry(&mut late, 1).versions[1].is_edit = true;
    assert!(
        check_order(&late, false).unwrap().into_keys().eq([KnownIssue::RetryOutranksNextWrite])
    );
}

#[test]
fn a_late_attempt_must_not_win_by_its_clock() {
    let mut late = history(&[(0, 4), (20, 5)]);
    let mut seen = context_of(&entry(&mut late, 2).versions[0].delta);
    seen.stamp = Default::default();
    entry(&mut late, 1).versions.push(version(put(1, Some(seen)), 3));
    check_order(&late, false).expect_err("it supersedes the later write");
}

#[test]
fn a_put_must_not_be_stored_again_over_a_write_that_has_read_it() {
    let mut jobs = history(&[(0, 4), (5, 5)]);
    entry(&mut jobs, 1).versions.push(version(put(1, None), 6));
    check_successors(&jobs).expect("the second write is a rival");
    let seen = context_of(&entry(&mut jobs, 1).versions[0].delta);
    entry(&mut jobs, 2).versions = vec![version(put(2, Some(seen)), 5)];
    check_successors(&jobs).expect_err("it is a successor");

    let first = &mut entry(&mut jobs, 1).versions[0];
    *first = version(PutCommand { is_hinted: true, ..put(1, None) }, 4);
    let findings = check_successors(&jobs).expect("fallbacks have ranked the first attempt");
    assert!(findings.into_keys().eq([KnownIssue::RetryAppliedTwice]));
    entry(&mut jobs, 1).is_made_knowingly = true;
    check_successors(&jobs).expect_err("the second round had found the first");
}

#[test]
fn a_refused_write_must_have_no_version() {
    let mut writes = history(&[(0, 4)]);
    entry(&mut writes, 1).end = Some(PutEnd::Info);
    check_refused_never_stored(&writes).expect("its outcome is unknown");
    entry(&mut writes, 1).end = Some(PutEnd::Fail);
    check_refused_never_stored(&writes).expect_err("a false refusal");
}

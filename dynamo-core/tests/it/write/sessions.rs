//! Writes in session buckets, which must not miss a winning delete.

use super::*;

#[test]
fn a_login_looks_for_a_logout_beyond_its_quorum() {
    for delete_wins in [false, true] {
        let attempt = Attempt { has_idempotency_key: true, ..Attempt::default() };
        let own = Own { delete_wins, ..Own::default() };
        let run = Run::start_at(Write { attempt, ..write(value()) }, Lww, 2, own);
        let WriteEffect::Read(needs) = run.effect else { panic!("{}", run.shown()) };
        assert_eq!(needs.explain, delete_wins);
    }
}

/// If it stored a version that loses, its hedge would acknowledge that version.
#[test]
fn a_login_without_an_idempotency_key_reads_its_quorum_first() {
    let own = Own { delete_wins: true, ..Own::default() };
    Run::start_at(write(value()), Lww, 2, own).is("check 2");
}

#[test]
fn a_coordinator_that_missed_a_winning_delete_fetches_it_and_writes_after_it() {
    let start = |action, w| {
        Run::start_at(write(action), Lww, w, Own { delete_wins: true, ..Own::default() })
    };
    let delete = start(Action::Delete, 2).then("read 2", read(Record::default()));
    let WriteEffect::Put(command) = delete.effect else { panic!("a put follows the read") };
    let mut actor = Actor::restarted(node(3), 0);
    let tombstone = coordinate_put(&Record::default(), &command, &mut actor, WALL).unwrap().record;
    let fetch = |run: Run| {
        run.then("check 1", read(tombstone.clone())).then("merge", WriteEvent::Merge(Ok(())))
    };
    fetch(start(value(), 1)).is("put");
    let WriteEvent::Read(Ok(nothing)) = read(Record::default()) else { unreachable!() };
    let of_fallbacks = WriteEvent::Read(Ok(GetOutcome { primaries: 0, ..nothing }));
    assert!(start(value(), 1).then("check 1", of_fallbacks).shown().contains("AbsenceUnconfirmed"));
}

#[test]
fn a_read_may_overlap_only_a_delete_of_this_region() {
    let deleted = |record: &Record, author, ago: u64| {
        let deletes = DeleteRule { wins: true, ..DeleteRule::default() };
        let command = PutCommand {
            deletes,
            reconciliation: Lww,
            ..PutCommand::new(PutId(u128::from(ago)), Action::Delete)
        };
        let (mut actor, at) = (Actor::restarted(node(author), 1), WallMs(WALL.0 - ago));
        coordinate_put(record, &command, &mut actor, at).expect("a delete").record
    };
    // The coordinator decides on one record, and its store applies the put to another.
    let is_accepted = |seen: &Record, stored: &Record| {
        let (alive_at, overlap_ms) = (Some(WALL), Some(2_000));
        let session = SessionHints { alive_at, overlap_ms, ..Default::default() };
        let own = Own { record: seen.clone(), delete_wins: true, ..Own::default() };
        let run = Run::start_at(Write { session, ..write(value()) }, Lww, 2, own)
            .then("check 2", read(seen.clone()));
        let WriteEffect::Put(command) = run.effect else { panic!("{:?}", run.effect) };
        match coordinate_put(stored, &command, &mut Actor::restarted(node(1), 0), WALL) {
            Err(PutRefusal::Edit(EditRefusal::Deleted)) => false,
            result => result.map(|_| true).expect("no other refusal"),
        }
    };
    let alive = minted(2).record;
    let (local, remote) = (deleted(&alive, 2, 500), deleted(&alive, REMOTE_NODE, 500));
    assert!(is_accepted(&local, &local));
    assert!(!is_accepted(&remote, &remote));
    assert!(!is_accepted(&alive, &remote));
    assert!(!is_accepted(&local, &deleted(&local, REMOTE_NODE, 100)));
}

//! Histories of changes and touches, written by hand, that the checks must refuse or accept.

use std::collections::BTreeSet;

use dynamo_core::id::PutId;
use dynamo_core::time::Mono;
use simulation::checks::edits::{Edit, Effect, check_edits};
use simulation::checks::history::PutEnd::{Fail, Info, Ok as Acked};
use simulation::checks::history::{History, PutEnd, PutEntry};
use simulation::checks::invariants::Promises;
use simulation::checks::known::Findings;

const COUNTER: usize = 0;
const SET: usize = 1;
const CART: usize = 2;
const SESSION: usize = 3;

/// Writes of one key, one after the other and numbered from 1, and the value that is left.
fn history(key: usize, writes: &[(Effect, PutEnd)], value: &str) -> History {
    let mut history = History::default();
    for (number, (effect, end)) in (1u64..).zip(writes) {
        let id = PutId(number.into());
        let (end, ended) = (Some(*end), Mono(number * 10 + 1));
        let body = (*effect == Effect::Login).then(|| number.to_string());
        history.puts.insert(
            id,
            PutEntry { end, ended, body, ..PutEntry::begun(0, key, Mono(number * 10)) },
        );
        history.edits.insert(id, Edit::new(effect.clone()));
    }
    history.values.insert(key, Some(value.to_owned()));
    history
}

#[track_caller]
fn check(history: &History, expected: &str) {
    let promises = Promises { strict: true, ..Promises::default() };
    let name = |findings: Findings| findings.keys().next().map_or("good", |issue| issue.name());
    let found = check_edits(history, promises).map_or_else(|what| what, |found| name(found).into());
    assert!(found.starts_with(expected), "{found}");
}

#[test]
fn a_count_lies_between_the_acknowledged_and_the_possible() {
    let writes = [(2, Acked), (3, Info), (9, Fail)].map(|(n, end)| (Effect::Increment(n), end));
    for (value, expected) in [("1", "wrong"), ("2", "good"), ("5", "good"), ("6", "wrong")] {
        check(&history(COUNTER, &writes, value), expected);
    }
    let mut twice = history(COUNTER, &writes, "7");
    twice.edits.get_mut(&PutId(1)).unwrap().recounts = 1;
    check(&twice, "increment-counts-twice");
}

#[test]
fn a_removal_takes_what_it_has_seen_and_nothing_else() {
    for has_context in [true, false] {
        let remove = Effect::Remove { shown: vec![PutId(1)], has_context };
        let writes =
            [(Effect::Add, Acked), (Effect::Add, Acked), (remove, Acked), (Effect::Add, Fail)];
        check(&history(SET, &writes, r#"["2"]"#), "good");
        check(&history(SET, &writes, "[]"), "lost member");
        check(&history(SET, &writes, r#"["2","4"]"#), "invented value");
        let mut back = history(SET, &writes, r#"["1","2"]"#);
        check(&back, "removed member is back");
        back.edits.get_mut(&PutId(3)).unwrap().half_seen = BTreeSet::from([PutId(1)]);
        check(&back, "removed-change-returns");
    }
}

#[test]
fn a_delete_without_a_context_takes_no_later_member() {
    let delete = (Effect::Delete { shown: Vec::new(), has_context: false }, Acked);
    check(&history(SET, &[(Effect::Add, Acked), delete.clone()], "[]"), "good");
    check(&history(SET, &[delete, (Effect::Add, Acked)], "[]"), "lost member");
}

#[test]
fn an_increment_of_a_cart_counts_once() {
    check(&history(CART, &[(Effect::Add, Info)], "[1]"), "good");
    check(&history(CART, &[(Effect::Add, Info)], "[1, 1]"), "counted twice");
    for (value, expected) in [("[1, 1]", "increment-counts-twice"), ("[1, 1, 1]", "counted twice")]
    {
        let mut recounted = history(CART, &[(Effect::Add, Info)], value);
        recounted.edits.get_mut(&PutId(1)).unwrap().recounts = 1;
        check(&recounted, expected);
    }
}

#[test]
fn a_touch_revives_no_session() {
    let delete = Effect::Delete { shown: vec![PutId(1)], has_context: true };
    for (end, expected) in [(Acked, "deleted session is back"), (Info, "good")] {
        let writes = [(Effect::Login, Acked), (delete.clone(), end), (Effect::Touch, Acked)];
        check(&history(SESSION, &writes, "1"), expected);
    }
}

//! Removals from busy counters.

use super::second::book;
use super::*;
use crate::limits::{CONTEXT_TOTALS_MAX, CRDT_FLOORS_MAX};

impl Replicas {
    fn count_books(&mut self, at: usize, times: usize) {
        (0..times).for_each(|_| self.apply(at, book(json!({"increment": 1}))));
    }
}

/// A change that increments so many fields.
fn lines(numbers: std::ops::Range<usize>) -> Json {
    let fields = numbers.map(|number| (number.to_string(), json!({"increment": 1})));
    json!({"update": serde_json::Map::from_iter(fields)})
}

#[test]
fn a_delete_removes_every_increment_that_it_has_seen() {
    let removals = [(Json::Null, 0), (json!({"drop": ["book"]}), 0), (book(json!({"set": 7})), 7)];
    for (removal, base) in removals {
        // The host of the removal is ahead of the read, level with it, or behind it.
        for (at, is_level) in [(0, false), (1, true), (1, false)] {
            let mut all = Replicas::new(Siblings);
            all.count_books(0, 30);
            all.heal();
            all.count_books(0, 70);
            if is_level {
                all.heal();
            }
            let page = all.page(0);
            all.count_books(0, 40);
            all.context = page;
            let done = if removal.is_null() {
                all.write(at, Action::Delete)
            } else {
                all.change(at, &removal)
            };
            done.unwrap();
            all.count_books(0, 20);
            all.heal();
            assert_eq!(all.read(2), Some(json!({"book": base + 60})), "{removal} at {at}");
        }
    }
}

#[test]
fn a_counter_of_the_second_format_is_reset_once_it_has_the_third() {
    let mut all = Replicas::in_second_format("busy counter");
    let page = all.page(0);
    all.put(1, None);
    all.count(0, 40);
    all.context = page;
    assert_eq!(all.write(0, Action::Delete), Err(EditRefusal::PartlySeen.into()));
    all.heal();
    assert_eq!(all.read(0), Some(json!(40)));
}

#[test]
fn a_removal_whose_context_lacks_a_needed_total_is_refused_and_a_blind_delete_is_not() {
    let mut all = Replicas::new(Siblings);
    all.count_books(0, 1);
    all.apply(0, lines(0..CONTEXT_TOTALS_MAX));
    let page = all.page(0);
    all.count_books(0, 40);
    for at in [0, 1] {
        all.context = page.clone();
        assert_eq!(all.write(at, Action::Delete), Err(EditRefusal::PartlySeen.into()));
    }
    all.write(0, Action::Delete).unwrap();
    assert_eq!(all.read(0), None);
}

#[test]
fn a_second_reset_that_has_seen_nothing_more_is_not_refused() {
    let mut all = Replicas::new(Siblings);
    all.count_books(0, 30);
    all.heal();
    all.apply(1, json!({"drop": ["book"]}));
    all.apply(0, lines(0..1));
    all.send(0, 1);
    let page = all.page(1);
    all.count_books(0, 40);
    all.heal();
    all.context = page;
    all.apply(2, json!({"drop": ["book"]}));
    assert_eq!(all.read(2), Some(json!({"0": 1, "book": 40})));
}

#[test]
fn a_fallback_keeps_the_removal_of_settled_content() {
    for count in [1, 2 * CONTEXT_TOTALS_MAX] {
        let mut all = Replicas::new(Siblings);
        all.apply(0, lines(0..count));
        all.settle();
        all.records[1] = Record::default();
        all.context = all.page(0);
        all.write(1, Action::Delete).unwrap();
        all.heal();
        assert_eq!(all.read(2), None, "{count}");
    }
}

#[test]
fn floors_are_limited_and_go_when_they_have_settled() {
    let mut all = Replicas::new(Siblings);
    all.apply(0, lines(0..2 * CRDT_FLOORS_MAX));
    all.count_books(0, 20);
    all.heal();
    all.put(1, None);
    assert_eq!(all.state(1).life.floors.0.len(), CRDT_FLOORS_MAX);
    all.count_books(0, 40);
    all.settle();
    all.count_books(1, 1);
    assert_eq!((all.read(1), all.state(1).life.floors.0.len()), (Some(json!({"book": 41})), 0));
}

#[test]
fn retired_epochs_are_folded_only_after_the_removals_that_split_them_have_arrived() {
    let mut all = Replicas::new(Siblings);
    all.count(0, 30);
    let page = all.page(0);
    all.count(0, 30);
    all.heal();
    let stale = all.records[1].clone();
    all.retire(0);
    all.count(0, 2);
    all.context = page.clone();
    assert_eq!(all.write(0, Action::Delete), Err(EditRefusal::PartlySeen.into()));
    all.records[1] = stale;
    all.context = page;
    all.write(1, Action::Delete).unwrap();
    assert_eq!(all.state(0).join(&all.state(1)).to_json(), "33");
}

proptest! {
    /// Each burst of increments has a bit of its own, and stays exactly if no delete has seen it.
    #[test]
    fn a_busy_counter_has_what_no_delete_has_seen(
        steps in prop::collection::vec((0..3usize, 0..12usize, 0..3usize), 1..40),
    ) {
        let mut all = Replicas::new(Siblings);
        let (mut known, mut taken, mut pages) = ([0u64; 3], 0, Vec::new());
        for (bit, (at, step, other)) in steps.into_iter().enumerate() {
            match step {
                0..4 => {
                    all.apply(at, json!({"increment": (1i64 << bit) - 9 * step as i64}));
                    all.count(at, 9 * step);
                    known[at] |= 1 << bit;
                }
                4..7 => {
                    all.send(other, at);
                    known[at] |= known[other];
                }
                7..9 => pages.extend(all.page(at).map(|page| (page, known[at]))),
                9..11 if !pages.is_empty() => {
                    let (page, shown) = pages[(at + 3 * other) % pages.len()].clone();
                    all.context = Some(page);
                    all.write(at, Action::Delete).unwrap();
                    taken |= shown;
                }
                _ => {
                    all.settle();
                    known = [known[0] | known[1] | known[2]; 3];
                }
            }
        }
        let left = (known[0] | known[1] | known[2]) & !taken;
        let states = [0, 1, 2].map(|at| all.state(at));
        for order in [[0, 1, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let [a, b, c] = order.map(|at| &states[at]);
            let joined = a.join(b).join(c);
            prop_assert_eq!(joined.life.root.counter.total(0), i128::from(left));
            check_round_trip(&joined);
        }
    }
}

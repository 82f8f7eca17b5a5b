//! The expired lives that a CRDT keeps, and their limits.

use super::*;
use crate::entropy::{Entropy, SplitMix};
use crate::limits::{CRDT_PAST_BYTES_MAX, CRDT_PAST_LIVES_MAX};
use crate::versions::apply::blind_delete::context_to_delete;
use crate::versions::crdt::stored::is_delete;
use crate::versions::crdt::visible::expiries;

impl Replicas {
    /// A cart with a book and ink, whose renewal only replica 0 has.
    pub(super) fn with_missed_renewal(rule: Reconciliation) -> Self {
        let mut all = Self::new(rule);
        all.extend(0, 100, json!({"add": ["book", "ink"]}));
        all.heal();
        all.touch(0, 10_000).unwrap();
        all
    }

    /// Lets the cart expire at replica 1, and creates it again with a pen.
    pub(super) fn recreate(&mut self, times: usize) {
        for _ in 0..times {
            self.now.0 += 200;
            self.extend(1, 100, json!({"add": ["pen"]}));
        }
    }
}

#[test]
fn a_removal_survives_mistaken_expiries_before_and_after_it() {
    let splits = (1..=CRDT_PAST_LIVES_MAX).flat_map(|all| (0..=all).map(move |n| (n, all - n)));
    for (before, after) in splits {
        for (rule, deletes) in [(Siblings, false), (Siblings, true), (Lww, false), (Lww, true)] {
            let mut all = Replicas::with_missed_renewal(rule);
            let page = all.page(1);
            all.recreate(before);
            all.context = page;
            let left = if deletes {
                all.write(1, Action::Delete).unwrap();
                json!(["pen"])
            } else {
                all.apply(1, json!({"remove": ["ink"]}));
                json!(["book", "pen"])
            };
            all.recreate(after);
            all.heal();
            assert_eq!(all.read(2), Some(left), "{rule:?}, {before} before, {after} after");
        }
    }
}

#[test]
fn a_join_keeps_the_removals_of_all_lives() {
    let mut all = Replicas::with_missed_renewal(Siblings);
    all.apply(2, json!({"remove": ["ink"]}));
    all.recreate(2);
    all.send(2, 1);
    all.apply(1, json!({"add": ["pen"]}));
    assert_eq!(all.read(1), Some(json!(["pen"])));
    all.heal();
    assert_eq!(all.read(2), Some(json!(["book", "pen"])));
}

#[test]
fn a_delete_without_a_context_erases_all_lives() {
    let mut all = Replicas::with_missed_renewal(Siblings);
    all.recreate(CRDT_PAST_LIVES_MAX);
    all.write(1, Action::Delete).unwrap();
    all.heal();
    assert_eq!(all.read(2), None);
}

#[test]
fn expired_lives_are_limited_in_bytes() {
    for (bytes, kept) in [(CRDT_PAST_BYTES_MAX / 4, 2), (CRDT_PAST_BYTES_MAX, 1), (600_000, 0)] {
        let mut all = Replicas::new(Siblings);
        for _ in 0..=CRDT_PAST_LIVES_MAX {
            all.now.0 += 200;
            all.extend(0, 100, json!({"set": "x".repeat(bytes)}));
        }
        assert_eq!(all.state(0).past.len(), kept, "{bytes}");
    }
}

#[test]
fn a_removal_survives_any_number_of_mistaken_expiries() {
    let many = 3 * CRDT_PAST_LIVES_MAX;
    for (before, removes_pens) in [(0, false), (0, true), (many, false), (many, true)] {
        let mut all = Replicas::with_missed_renewal(Siblings);
        let page = all.page(1);
        all.recreate(before);
        all.context = page;
        all.apply(1, json!({"remove": ["ink"]}));
        for _ in 0..many {
            if removes_pens {
                all.apply(1, json!({"remove": ["pen"]}));
            }
            all.recreate(1);
        }
        assert_eq!(all.state(1).past.len(), CRDT_PAST_LIVES_MAX);
        all.heal();
        assert_eq!(all.read(2), Some(json!(["book", "pen"])), "{before}, {removes_pens}");
    }
}

#[test]
fn a_life_with_a_removal_does_not_count_against_the_size_of_a_value() {
    let big = |letter: &str| json!({"update": {letter: {"set": letter.repeat(600_000)}}});
    let mut all = Replicas::new(Siblings);
    all.apply(0, big("a"));
    all.extend(0, 100, json!({"update": {"ink": {"increment": 1}}}));
    all.heal();
    all.touch(0, 10_000).unwrap();
    all.apply(1, json!({"drop": ["ink"]}));
    all.now.0 += 200;
    all.apply(1, big("b"));
    assert_eq!(all.change(1, &big("c")), Err(EditRefusal::TooLarge(1 << 20).into()));
    all.heal();
    let value = all.read(2).unwrap();
    assert!(value.as_object().unwrap().keys().eq(["a", "b"]));
}

#[test]
fn an_expired_life_goes_when_its_end_has_settled() {
    let mut all = Replicas::new(Siblings);
    all.recreate(2);
    assert_eq!(all.state(1).past.len(), 1);
    all.now.0 += 200;
    all.settle();
    all.recreate(1);
    assert_eq!((all.state(1).past.len(), all.read(1)), (0, Some(json!(["pen"]))));
}

#[test]
fn a_value_that_only_deleted_states_have_expires_and_can_be_deleted() {
    let mut reached = 0;
    for seed in 0..2_000 {
        let (mut all, random) = (Replicas::new(Siblings), &mut SplitMix::new(seed));
        for step in 0..14 {
            let at = random.below(2) as usize;
            match random.below(8) {
                0 => all.send(1 - at, at),
                1 => all.now.0 += 200,
                2 => drop(all.touch(at, 10_000)),
                3..5 => all.extend(at, 100, json!({"add": [step.to_string()]})),
                _ => {
                    all.context = all.page(at);
                    all.write(at, Action::Delete).ok();
                }
            }
            let record = all.records[0].sync(&all.records[1]);
            if record.siblings().all(is_delete) && !record.visible(all.now).is_empty() {
                reached += 1;
                let expiry = joined(&record).unwrap().expires_at();
                assert_eq!(expiries(&record).max(), expiry, "seed {seed}");
                assert!(context_to_delete(&record, &record).is_some(), "seed {seed}");
            }
        }
    }
    assert!(reached > 0);
}

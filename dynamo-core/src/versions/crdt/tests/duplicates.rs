//! Writes that two coordinators took, and removals that have seen only one of the two.

use super::*;
use crate::limits::{CRDT_RECEIPTS_BRIEF_MAX, CRDT_RECEIPTS_LASTING_MAX, PUT_ID_MEMORY_S};

impl Replicas {
    /// An attempt that does not say that it is a repetition.
    fn attempt(&mut self, at: usize, name: u128, json: &Json) {
        self.repeats = Some(PutId(name));
        self.write_attempt(at, change_action(json.to_string().into()).into(), false).unwrap();
    }

    /// Applies a change, or for `null` a delete.
    fn remove(&mut self, at: usize, json: &Json) {
        self.context = self.context.take().or(read_context(&self.records[at], None));
        if json.is_null() { self.write(at, Action::Delete) } else { self.change(at, json) }
            .unwrap();
    }

    /// The value after the heal. It must also be that of the state that a write then stores.
    fn healed(&mut self) -> Option<Json> {
        self.heal();
        let value = self.read(2);
        if self.touch(2, 1 << 40).is_ok() {
            self.heal();
        }
        assert_eq!(self.read(0), value);
        value
    }
}

fn field(change: Json) -> Json {
    json!({"update": {"f": change}})
}

#[test]
fn a_removal_takes_the_duplicate_that_it_has_not_seen() {
    let (add, drop) = (json!({"add": ["a", "b"]}), json!({"drop": ["f"]}));
    let mut cases = vec![(add.clone(), json!({"remove": ["a"]}), Some(json!(["b"])))];
    for change in [add, json!({"increment": 2}), json!({"set": 1})] {
        cases.push((field(change.clone()), drop.clone(), Some(json!({}))));
        cases.push((field(change.clone()), Json::Null, None));
        cases.push((change, Json::Null, None));
    }
    for (change, removal, left) in cases {
        for variant in 0..16 {
            let [is_lww, is_there, has_arrived, is_swapped] = [1, 2, 4, 8].map(|v| variant & v > 0);
            let (away, here) = if is_swapped { (0, 1) } else { (1, 0) };
            let mut all = Replicas::new(if is_lww { Lww } else { Siblings });
            if is_there {
                all.attempt(2, 6, &change);
                all.heal();
            }
            all.attempt(away, 7, &change);
            all.attempt(here, 7, &change);
            all.context = read_context(&all.records[here], None);
            if has_arrived {
                all.send(away, here);
            }
            all.remove(here, &removal);
            assert_eq!(all.healed(), left, "{change}, {removal}, variant {variant}");
        }
    }
}

#[test]
fn the_changes_around_a_duplicate_stay() {
    let mut all = Replicas::new(Siblings);
    let count = |amount: i64| field(json!({"increment": amount}));
    all.attempt(1, 6, &count(1));
    all.attempt(1, 7, &count(10));
    all.attempt(0, 7, &count(10));
    all.remove(0, &Json::Null);
    all.attempt(0, 8, &count(100));
    all.send(1, 0);
    all.attempt(0, 9, &count(1_000));
    // The first coordinator goes on, and still lists its duplicate. The receipts of both are forgotten.
    for _ in 0..=CRDT_RECEIPTS_BRIEF_MAX {
        all.change(0, &count(0)).unwrap();
        all.change(1, &json!({"update": {"g": {"set": 1}}})).unwrap();
    }
    all.attempt(1, 10, &count(10_000));
    assert_eq!(all.healed(), Some(json!({"f": 11_101, "g": 1})));
}

#[test]
fn an_add_that_a_duplicate_has_replaced_stays() {
    for (change, left) in [(json!({"add": ["a"]}), json!(["a"])), (json!({"set": 1}), json!(1))] {
        let (mut all, change) = (Replicas::new(Siblings), field(change));
        all.attempt(0, 7, &change);
        all.remove(0, &Json::Null);
        all.attempt(1, 8, &change);
        all.attempt(1, 7, &change);
        assert_eq!(all.healed(), Some(json!({"f": left})));
    }
}

#[test]
fn two_writes_in_opposite_order_do_not_undo_each_other() {
    let anew = json!({"drop": ["f"], "update": {"f": {"increment": 1}}});
    let set = field(json!({"add": ["a"], "remove": ["a"]}));
    for change in [field(json!({"add": ["a"]})), field(json!({"set": 1})), set, anew] {
        let mut all = Replicas::new(Siblings);
        for (at, name) in [(0, 7), (0, 8), (1, 8), (1, 7)] {
            all.attempt(at, name, &change);
        }
        assert!(all.healed().unwrap().get("f").is_some(), "{change}");
    }
}

#[test]
fn a_repetition_of_a_removed_add_changes_nothing() {
    let (mut all, add) = (Replicas::new(Siblings), json!({"add": ["a"]}));
    all.attempt(0, 7, &add);
    all.remove(0, &json!({"remove": ["a"]}));
    all.heal();
    all.attempt(1, 7, &add);
    assert_eq!(all.healed(), Some(json!([])));
}

#[test]
fn a_name_is_a_new_write_after_its_time_after_an_expiry_or_with_another_change() {
    let add = json!({"add": ["a"]});
    for at in [0, 1] {
        for (ttl_ms, wait_ms, again) in [
            (None, PUT_ID_MEMORY_S * 1_000, &add),
            (Some(100), 200, &add),
            (None, 0, &json!({"add": ["a"], "remove": ["b"]})),
        ] {
            let mut all = Replicas { ttl_ms, ..Replicas::new(Siblings) };
            all.attempt(0, 7, &add);
            all.remove(0, &json!({"remove": ["a"]}));
            all.now.0 += wait_ms;
            all.attempt(at, 7, again);
            assert_eq!(all.healed(), Some(json!(["a"])), "{ttl_ms:?}, {wait_ms}, at {at}");
        }
    }
}

#[test]
fn an_increment_in_a_sum_is_not_removed() {
    let mut all = Replicas::new(Siblings);
    for at in [0, 1] {
        all.repeats = Some(PutId(7));
        all.count(at, 1);
    }
    all.count(0, 20);
    assert_eq!(all.healed(), Some(json!(21)));
}

#[test]
fn a_duplicate_is_known_up_to_the_limit() {
    for later in [CRDT_RECEIPTS_LASTING_MAX - 1, CRDT_RECEIPTS_LASTING_MAX] {
        let mut all = Replicas::new(Siblings);
        for at in [0, 1] {
            all.attempt(at, 7, &json!({"add": ["a"]}));
            for _ in 0..later {
                all.change(at, &json!({"add": ["b"]})).unwrap();
            }
        }
        all.remove(0, &json!({"remove": ["a"]}));
        let is_known = later < CRDT_RECEIPTS_LASTING_MAX;
        assert_eq!(all.healed(), Some(if is_known { json!(["b"]) } else { json!(["a", "b"]) }));
    }
}

proptest! {
    /// Twelve writes are attempted anywhere, at any time. Each adds a member of its own and a bit
    /// of a counter, which stay exactly if no delete has seen the write.
    #[test]
    fn a_write_stays_unless_a_removal_has_seen_an_attempt(
        steps in prop::collection::vec((0..3usize, 0..20usize), 1..40),
    ) {
        let mut all = Replicas::new(Siblings);
        let (mut known, mut taken) = ([0u32; 3], 0);
        for (at, step) in steps {
            match step {
                0..12 => {
                    let update =
                        json!({"n": {"increment": 1 << step}, "s": {"add": [format!("{step:02}")]}});
                    all.attempt(at, step as u128, &json!({"update": update}));
                    known[at] |= 1 << step;
                }
                12..18 => {
                    all.send(step % 3, at);
                    known[at] |= known[step % 3];
                }
                _ if known[at] > 0 => {
                    all.remove(at, &Json::Null);
                    taken |= known[at];
                }
                _ => {}
            }
        }
        let [a, b, c] = [0, 1, 2].map(|at| all.state(at));
        prop_assert_eq!(a.join(&b), b.join(&a));
        prop_assert_eq!(a.join(&b).join(&c), a.join(&b.join(&c)));
        let left = (known[0] | known[1] | known[2]) & !taken;
        let members: Vec<_> =
            (0..12).filter(|bit| left >> bit & 1 > 0).map(|bit| format!("{bit:02}")).collect();
        prop_assert_eq!(all.healed(), (left > 0).then(|| json!({"n": left, "s": members})));
    }
}

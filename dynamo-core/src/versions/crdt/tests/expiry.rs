//! Expiry rules in a bucket with a TTL.

use super::*;
use crate::limits::RENEWAL_LAG_MS;
use crate::versions::record::expiry::ExpiryRule::{self, OnlyDefault, Replace, Requested};

const BUCKET_MS: u64 = 100_000;

impl Replicas {
    /// Writes under `rule`, and returns the expiry that the write came with.
    fn ruled(
        &mut self,
        at: usize,
        rule: ExpiryRule,
        ttl_ms: Option<u64>,
        action: Action,
    ) -> Option<WallMs> {
        self.deletes.hints.expiry = rule;
        self.ttl_ms = ttl_ms;
        // The golden file has such an id: the rule's mark, and a small number.
        let mark = rule.put_id(PutId(0)).0 >> 96 << 96;
        self.repeats = Some(PutId(mark + u128::from(self.now.0) + 1));
        self.write_attempt(at, action, false).unwrap();
        ttl_ms.map(|ttl| WallMs(self.now.0 + ttl))
    }

    /// `INCR`. Returns the end of the bucket's TTL.
    fn incr(&mut self, at: usize) -> Option<WallMs> {
        self.ruled(at, OnlyDefault, Some(BUCKET_MS), increment())
    }
}

fn increment() -> Action {
    ChangeAction { converts: true, ..change_action(r#"{"increment":1}"#.into()) }.into()
}

fn touch() -> Action {
    Action::Touch { expires_at: None }
}

#[test]
fn a_change_keeps_a_requested_or_later_expiry_and_renews_any_other() {
    let histories = [
        ("a change", vec![increment()]),
        ("a touch of a counter", vec![increment(), touch()]),
        ("a put", vec![plain("1")]),
    ];
    let rows = [
        (Requested, Some(500), true),
        (Requested, Some(BUCKET_MS), true),
        (Requested, None, true),
        (Replace, Some(2 * BUCKET_MS), true),
        (Replace, Some(BUCKET_MS), false),
        (Replace, Some(500), false),
        (Replace, None, false),
    ];
    for (name, writes) in histories {
        for (rule, ttl_ms, is_kept) in rows {
            let mut all = Replicas::new(Lww);
            let mut set = None;
            for action in writes.clone() {
                set = all.ruled(0, rule, ttl_ms, action);
            }
            for at in [1, 2] {
                all.heal();
                let default = all.incr(at);
                let expected = if is_kept { set } else { default };
                assert_eq!(all.state(at).expires_at(), expected, "{name}, {rule:?}, {ttl_ms:?}");
            }
        }
    }
}

#[test]
fn the_touch_of_a_plain_value_outlasts_its_conversion() {
    for ttl_ms in [Some(500), None] {
        let mut all = Replicas::new(Lww);
        all.ruled(0, Replace, Some(BUCKET_MS), plain("1"));
        let requested = all.ruled(0, Requested, ttl_ms, touch());
        all.incr(0);
        assert_eq!(all.state(0).expires_at(), requested);
    }
}

#[test]
fn a_request_ends_with_its_expiry_a_delete_or_a_change_that_replaces_it() {
    let ends: [fn(&mut Replicas); 3] = [
        |all| all.now.0 += 500,
        |all| all.put(0, None),
        |all| {
            let renewed = all.ruled(0, Replace, Some(BUCKET_MS), increment());
            assert_eq!(all.state(0).expires_at(), renewed);
        },
    ];
    for is_first in [false, true] {
        for end in ends {
            let mut all = Replicas::new(Lww);
            if is_first {
                all = Replicas::in_first_format("requested expiry");
            } else {
                all.ruled(0, Requested, Some(500), increment());
            }
            end(&mut all);
            all.incr(0);
            let default = all.incr(0);
            assert_eq!(all.state(0).expires_at(), default, "{is_first}");
        }
    }
}

#[test]
fn a_request_wins_over_a_change_that_races_with_it_but_not_over_a_much_later_one() {
    for (delay_ms, is_kept) in [(0, true), (RENEWAL_LAG_MS, false)] {
        let mut all = Replicas::new(Lww);
        all.incr(0);
        all.heal();
        let requested = all.ruled(0, Requested, Some(BUCKET_MS / 2), touch());
        all.now.0 += delay_ms;
        all.incr(1);
        all.heal();
        let default = all.incr(2);
        assert_eq!(all.state(2).expires_at(), if is_kept { requested } else { default });
    }
}

#[test]
fn the_later_of_two_touches_wins_under_any_rules() {
    for rules in [[Requested, Replace], [Replace, Requested], [Requested, Requested]] {
        let mut all = Replicas::new(Lww);
        all.incr(0);
        all.heal();
        all.ruled(0, rules[0], Some(500), touch());
        all.now.0 += 30;
        let later = all.ruled(1, rules[1], Some(BUCKET_MS / 2), touch());
        all.heal();
        assert_eq!(all.state(2).expires_at(), later, "{rules:?}");
    }
}

#[test]
fn a_request_survives_when_two_hosts_create_the_key() {
    let mut all = Replicas::new(Lww);
    all.ruled(0, Requested, Some(500), increment());
    let longer = all.ruled(1, Requested, Some(500), increment());
    all.heal();
    all.incr(2);
    assert_eq!(all.state(2).expires_at(), longer);
}

#[test]
fn conversions_with_and_without_a_rule_keep_the_expiry_of_their_value() {
    let mut all = Replicas::new(Lww);
    let requested = all.ruled(0, Requested, Some(500), plain("1"));
    all.heal();
    all.ruled(0, OnlyDefault, None, increment());
    all.ruled(1, Replace, None, increment());
    all.heal();
    assert_eq!(all.state(2).expires_at(), requested);
}

#[test]
fn a_request_keeps_its_stored_form() {
    assert_eq!(
        Requested.put_id(PutId(u128::MAX)),
        PutId(0x0065_7870_ceb7_747b_e687_3ce6_5343_027f)
    );
    let golden = include_str!("../golden/state_requested_expiry.txt").trim();
    let state = check_second_format(golden, "1");
    assert!(state.has_requested_expiry());
    assert_eq!(state.expires_at(), Some(WallMs(1_000_501)));
}

#[test]
fn a_change_survives_an_expiry_that_its_host_has_missed() {
    for (first_ms, late_ms) in [(None, None), (Some(9_000), None), (None, Some(9_000))] {
        let mut all = Replicas { ttl_ms: first_ms, ..Replicas::new(Siblings) };
        all.apply(0, json!({"add": ["book"]}));
        all.heal();
        all.extend(0, 100, json!({"add": ["pen"]}));
        all.now.0 += 200;
        all.ttl_ms = late_ms;
        all.apply(1, json!({"add": ["ink"]}));
        let promised = all.state(1).expires_at();
        all.heal();
        assert_eq!(all.read(2), Some(json!(["book", "ink", "pen"])));
        all.apply(2, json!({"add": ["ink"]}));
        assert_eq!(all.state(2).expires_at(), promised, "{first_ms:?}, {late_ms:?}");
    }
}

#[test]
fn a_change_before_the_deadline_does_not_undo_an_expiry_that_it_has_missed() {
    for is_recreated in [false, true] {
        let mut all = Replicas::new(Siblings);
        all.count(0, 1);
        if is_recreated {
            all.put(0, None);
        }
        all.heal();
        all.count(0, 1);
        all.touch(0, 100).unwrap();
        all.count(1, 1);
        all.heal();
        all.now.0 += 100;
        assert_eq!(all.read(2), None, "{is_recreated}");
    }
}

#[test]
fn a_deleted_object_does_not_take_the_expiry_from_one_that_was_created_meanwhile() {
    let mut all = Replicas::new(Siblings);
    all.count(0, 1);
    all.put(0, None);
    all.extend(1, 100, json!({"increment": 1}));
    all.heal();
    assert_eq!(all.state(2).expires_at(), Some(WallMs(all.now.0 + 100)));
}

#[test]
fn a_new_object_does_not_get_the_expiry_of_the_deleted_one() {
    let mut all = Replicas::new(Siblings);
    all.extend(0, 100, json!({"increment": 1}));
    all.heal();
    all.put(0, None);
    all.count(0, 1);
    all.count(1, 1);
    all.heal();
    assert_eq!((all.read(2), all.state(2).expires_at()), (Some(json!(2)), None));
}

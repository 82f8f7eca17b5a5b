//! The paths that save work return what the plain ones do.

use super::*;
use crate::entropy::{Entropy, SplitMix};
use crate::versions::client_view::news::context_at;
use crate::versions::client_view::styled_view;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::seen::SeenDots;
use crate::versions::crdt::field::Fields;
use crate::versions::crdt::join_entries;
use crate::versions::crdt::printing::{Style, write_text};
use crate::versions::crdt::small::{SmallMap, SmallSet};
use crate::versions::crdt::stored::{crdts, current, join_of_states};

fn stored_states(record: &Record) -> Vec<Bytes> {
    let bytes = record.siblings().filter_map(|sibling| match &sibling.content {
        Content::Value(value) => Some(value.bytes.clone()),
        Content::Tombstone => None,
    });
    bytes.collect()
}

/// A change of one of a few counters, sets, registers and inner maps.
fn random_change(random: &mut SplitMix) -> Json {
    let number = random.below(3);
    let (letter, change) = match random.below(10) {
        0..4 => ("n", json!({"increment": 1 + random.below(3)})),
        4 => ("n", json!({"set": random.below(9)})),
        5 => ("s", json!({"add": [random.below(3).to_string()]})),
        6 => ("s", json!({"remove": [random.below(3).to_string()]})),
        7 => ("r", json!({"set": "x".repeat(random.below(3) as usize)})),
        8 => ("m", json!({"update": {"n": {"increment": 1}}})),
        _ => {
            let letter = ["n", "s", "r", "m"][random.below(4) as usize];
            return json!({"drop": [format!("{letter}{number}")]});
        }
    };
    json!({"update": {format!("{letter}{number}"): change}})
}

/// Takes one step of a history with retries, old contexts, expiries and restarts. Some writes are refused.
fn random_step(all: &mut Replicas, random: &mut SplitMix, page: &mut Option<CausalContext>) {
    let [at, other] = [(); 2].map(|()| random.below(3) as usize);
    match random.below(40) {
        0..8 => all.send(other, at),
        8 => all.heal(),
        9 => *page = all.page(other),
        10 => all.actors[at] = Actor::restarted(NodeId(at as u128 + 1), all.actors[at].id().epoch),
        11 if random.chance(1, 3) => all.settle(),
        12 if random.chance(1, 4) => drop(all.touch(at, 5 + random.below(40))),
        13 if random.chance(1, 4) => {
            all.context = all.page(other);
            all.write(at, Action::Delete).ok();
        }
        _ => {
            let change = random_change(random);
            all.context = page.clone().filter(|_| random.chance(1, 2));
            all.repeats = all.change(at, &change).ok().filter(|_| random.chance(1, 6));
            if all.repeats.is_some() {
                all.change(other, &change).ok();
            }
        }
    }
}

#[test]
fn states_that_are_decoded_together_have_the_same_join() {
    let mut common_fields = 0;
    for seed in 0..60 {
        let mut random = SplitMix::new(seed);
        let mut all = match seed % 4 {
            0 => Saved::history(Format::Second, seed as usize / 4 % HISTORIES).replicas(),
            1 => Replicas::new(Lww),
            _ => Replicas::new(Siblings),
        };
        let mut page = None;
        for step in 0..150 {
            random_step(&mut all, &mut random, &mut page);
            let record = all.records[0].sync(&all.records[1]).sync(&all.records[2]);
            let states: Vec<Crdt> = crdts(&record).into_iter().map(|(_, state)| state).collect();
            if states.len() > 1 {
                let (parts, common) = codec::decode_together(&stored_states(&record)).unwrap();
                common_fields += common.len();
                let expected = join_of_states(states, Fields::new());
                assert_eq!(join_of_states(parts, common), expected, "seed {seed}, step {step}");
            }
            let whole = joined(&record);
            let life = current(&record).map(|state| &state.life);
            assert_eq!(life, whole.as_ref().map(|state| &state.life), "seed {seed}, step {step}");
            assert_eq!(joined(&record), whole, "seed {seed}, step {step}");
        }
    }
    assert!(common_fields > 10_000, "only {common_fields} fields were common");
}

/// Three concurrent states of a map with 100 counters. Each has changed one.
fn contended_map() -> Record {
    let mut all = Replicas::new(Siblings);
    let lines = (0..100).map(|line| (line.to_string(), json!({"increment": 1})));
    all.apply(0, json!({"update": lines.collect::<BTreeMap<_, _>>()}));
    all.heal();
    (0..3).for_each(|at| all.apply(at, json!({"update": {at.to_string(): {"increment": 1}}})));
    all.heal();
    all.records[0].clone()
}

#[test]
fn only_the_fields_that_differ_are_decoded_in_every_state() {
    let (states, common) = codec::decode_together(&stored_states(&contended_map())).unwrap();
    let own: Vec<usize> = states.iter().map(|state| state.life.root.fields.len()).collect();
    assert_eq!((own, common.len()), (vec![3, 3, 3], 97));
}

#[test]
fn damaged_states_are_refused_together_as_they_are_alone() {
    let (stored, mut random) = (stored_states(&contended_map()), SplitMix::new(1));
    for _ in 0..300 {
        let mut stored = stored.clone();
        let state = &mut stored[random.below(3) as usize];
        let mut bytes = state.to_vec();
        bytes[random.below(state.len() as u64) as usize] ^= 1 << random.below(8);
        *state = bytes.into();
        let is_valid = codec::decode(state.clone()).is_ok();
        assert_eq!(codec::decode_together(&stored).is_ok(), is_valid);
    }
}

#[test]
fn copies_of_a_record_share_its_join_until_their_siblings_change() {
    let record = contended_map();
    let copies = [record.clone(), record.clone().last_write(), record.sync(&record)];
    for copy in &copies {
        assert!(std::ptr::eq(current(copy).unwrap(), current(&record).unwrap()));
    }
    let fewer = record.clone().without(|sibling| sibling.dot.actor.node == NodeId(2));
    let fresh = Record::new(Dvv::new(), fewer.siblings().cloned());
    assert_eq!(current(&fewer), current(&fresh));
    assert_ne!(current(&fewer), current(&record));
}

#[test]
fn a_read_decodes_no_expired_content() {
    let mut all = Replicas::new(Siblings);
    all.recreate(2);
    assert_eq!((all.state(1).past.len(), current(&all.records[1]).unwrap().past.len()), (1, 0));
    all.recreate(1);
    all.now.0 += 200;
    assert_eq!(all.read(1), None);
    assert_eq!(all.records[1].sibling_list().remembered::<Option<Crdt>>(), None);
    assert_eq!(context_at(&all.records[1], all.now, None).unwrap().seen, Some(Box::default()));
}

#[test]
fn a_change_beyond_the_limit_is_refused_before_it_is_applied() {
    let lines = |count: usize, change: Json| {
        let lines = (0..count).map(|line| (line.to_string(), change.clone()));
        json!({"update": lines.collect::<BTreeMap<_, _>>()})
    };
    let mut all = Replicas::new(Siblings);
    // Its first field would be refused for this.
    all.has_read = false;
    let pair = json!({"add": ["a", "b"]});
    let too_many = all.change(0, &lines(CRDT_ENTRIES_MAX / 2 + 1, pair.clone()));
    assert_eq!(too_many, Err(EditRefusal::TooManyEntries.into()));
    all.has_read = true;
    all.apply(0, lines(CRDT_ENTRIES_MAX / 2, pair));
    all.apply(0, lines(CRDT_ENTRIES_MAX + 1, json!({"remove": ["a"]})));
}

#[test]
fn a_read_of_some_entries_shows_these_and_one_more() {
    let mut all = Replicas::new(Siblings);
    all.apply(
        0,
        json!({"update": {"a": {"set": "x"}, "b": {"add": ["y"]}, "c": {"increment": 2}}}),
    );
    all.apply(1, json!({"add": ["a", "b", "c"]}));
    all.apply(2, json!({"increment": 7}));
    let cases: [(usize, &[&str], bool, &str); 7] = [
        (0, &[], false, r#"{"a":"x"}"#),
        (0, &["c", "d"], false, r#"{"a":"x","c":2}"#),
        (0, &["a"], true, r#"{"update":{"a":{"set":"x"},"b":{"add":["y"]}}}"#),
        (1, &[], false, r#"["a"]"#),
        (1, &["c", "d"], true, r#"{"add":["a","c"]}"#),
        (1, &["a", "b", "c"], false, r#"["a","b","c"]"#),
        (2, &["a"], true, r#"{"increment":7}"#),
    ];
    for (at, names, as_change, expected) in cases {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let style = Style { as_change, entries: Some(&names) };
        let token = |_: &_| Ok::<_, ()>(String::new());
        let (view, values) =
            styled_view(&all.records[at], all.now, (true, style), None, token).unwrap();
        assert_eq!((&values[0][..], view.siblings[0].len), (expected.as_bytes(), expected.len()));
    }
}

proptest! {
    #[test]
    fn names_are_printed_as_the_library_does(name in "[ -~]{0,6}|.{0,3}") {
        let mut out = Vec::new();
        write_text(name.as_bytes(), &mut out);
        prop_assert_eq!(out, serde_json::to_vec(&name).unwrap());
    }

    #[test]
    fn an_entry_stays_unless_the_other_side_has_seen_and_lacks_it(
        [ours, theirs] in prop::array::uniform2(prop::collection::btree_set(1..9u64, 0..6)),
        last_seen in prop::array::uniform2(1..9u64),
    ) {
        let dot = |counter: &u64| Dot { actor: Actor::resumed(NodeId(1), 1).id(), counter: *counter };
        let [we_saw, they_saw] = last_seen.map(|last| {
            let mut seen = SeenDots::default();
            seen.insert_up_to(dot(&last));
            seen
        });
        let kept = ours.iter().filter(|it| **it > last_seen[1] || theirs.contains(it));
        let expected = kept.chain(theirs.iter().filter(|it| **it > last_seen[0])).copied();
        let found: Vec<u64> = join_entries((ours.iter(), &we_saw), (theirs.iter(), &they_saw), dot);
        prop_assert_eq!(found, Vec::from_iter(BTreeSet::from_iter(expected)));
    }

    #[test]
    fn small_collections_are_like_b_trees(
        entries in prop::collection::vec((0..6u8, any::<u8>()), 0..8),
        (key, width) in (0..6u8, 0..3u8),
    ) {
        let mut set: SmallSet<u8> = entries.iter().map(|entry| entry.0).collect();
        let mut map = SmallMap::from(entries.clone());
        let mut tree = BTreeMap::from_iter(entries);
        set.insert(key);
        prop_assert_eq!(map.value_or_insert(key, || 9), tree.entry(key).or_insert(9));
        prop_assert!(set.iter().eq(tree.keys()) && map.keys().eq(tree.keys()));
        let (open, closed) = (key..key + width, key..=key + width);
        prop_assert!(map.range(open.clone()).iter().map(|(k, v)| (k, v)).eq(tree.range(open)));
        let last = tree.range_mut(closed.clone()).next_back().map(|(_, value)| value);
        prop_assert_eq!(map.last_value_mut(closed), last);
    }
}

//! Walks through a whole listing, page by page.

use std::collections::BTreeSet;

use bytes::Bytes;
use dynamo_core::entropy::{Entropy, SplitMix};
use dynamo_core::id::NodeId;
use dynamo_core::requests::listing::cursor;
use dynamo_core::requests::listing::message::NamesPage;
use dynamo_core::requests::listing::page::{Draft, NoPage, PageOp, PagePlan, Refusal};
use dynamo_core::requests::listing::range::NameRange;
use proptest::collection::vec;
use proptest::prelude::*;
use simulation::strategy::cases;
use simulation::values::node;

use super::world::{State, World, bucket, name, partitions};

/// The options of a listing.
#[derive(Debug, Clone, Copy)]
struct Options {
    limit: usize,
    r: u8,
    incomplete_ok: bool,
    /// A node that does not answer.
    away: Option<usize>,
}

/// One page. The answers arrive in a random order, and those that are not needed do not arrive.
fn page(
    world: &World,
    range: &NameRange,
    options: Options,
    rng: &mut SplitMix,
) -> Result<Draft, Refusal> {
    let Options { limit, r, incomplete_ok, away } = options;
    let plan = PagePlan { bucket: bucket(), range: range.clone(), limit, r, incomplete_ok };
    let (mut op, mut questions) = PageOp::start(plan, &world.view);
    loop {
        if let Some(outcome) = op.outcome() {
            return outcome;
        }
        assert!(!questions.is_empty(), "nobody is left to wait for, and nothing is decided");
        let (at, request) = questions.swap_remove(below(rng, questions.len()));
        if away.map(|index| node(index as u128)) == Some(at) {
            op.on_failure(at, NoPage::Silent);
        } else {
            op.on_page(at, world.page(at, &request));
        }
    }
}

fn below(rng: &mut SplitMix, bound: usize) -> usize {
    usize::try_from(rng.below(bound as u64)).expect("a small number")
}

/// All keys of a listing. Reads of doubtful keys fail now and then, and otherwise say `lives`.
/// Odd seeds list in reverse, and turn the result around.
fn walk(
    world: &World,
    options: Options,
    lives: impl Fn(&Bytes) -> bool,
    seed: u64,
) -> Result<Vec<Bytes>, Refusal> {
    let (mut rng, mut keys) = (SplitMix::new(seed), Vec::new());
    let reverse = seed % 2 == 1;
    let all = NameRange { reverse, ..NameRange::new(b"", b"", None, None) };
    let mut range = all.clone();
    for _ in 0..2_000 {
        let draft = page(world, &range, options, &mut rng)?;
        assert!(draft.candidates.len() <= options.limit);
        let read = |failed| if failed { Err(()) } else { Ok(()) };
        let settled =
            draft.settle(|doubtful| read(rng.chance(1, 5)).map(|()| lives(doubtful.object.key())));
        // If nothing could be read, the same page is asked for again.
        let Ok(page) = settled else { continue };
        keys.extend(page.candidates.iter().map(|key| key.object.key().clone()));
        let Some(end) = page.end else {
            return Ok(if reverse { keys.into_iter().rev().collect() } else { keys });
        };
        let token = cursor::encode(&end, reverse);
        let after = cursor::decode(token.as_bytes(), reverse).expect("our own cursor");
        range = all.after(&after);
    }
    panic!("the listing never ends");
}

fn states(nodes: usize) -> impl Strategy<Value = Vec<Vec<State>>> {
    let any_state = prop_oneof![Just(State::Absent), Just(State::Living), Just(State::Deleted)];
    let mixed = vec(any_state, nodes);
    let same = prop_oneof![3 => Just(State::Living), 1 => Just(State::Deleted)]
        .prop_map(move |state| vec![state; nodes]);
    vec(prop_oneof![2 => same, 1 => mixed], 0..60)
}

proptest! {
    #![proptest_config(cases(400))]

    /// Keys that live at so many holders that R others cannot miss them are listed once, keys that
    /// live at no owner or holder never, and all in order.
    #[test]
    fn pages_have_each_living_key_once(
        keys in states(6),
        members in 3usize..=5,
        held in vec(prop_oneof![3 => Just(0b1111u8), 1 => 0..16u8], 6),
        (limit, examined, r) in (1usize..12, 1usize..12, 1u8..=3),
        (away, forgets) in (prop::option::of(0usize..6), prop::option::weighted(0.2, 0usize..6)),
        incomplete_ok: bool,
        seed: u64,
    ) {
        let mut world = World::new(members, &held, &keys, examined);
        if let Some(index) = forgets {
            world.forget(index);
        }
        let options = Options { limit, r, incomplete_ok, away };
        let answering = |nodes: Vec<NodeId>| {
            nodes.into_iter().filter(|at| away.map(|index| node(index as u128)) != Some(*at)).count()
        };
        let least = partitions().iter().map(|p| answering(world.holders(p))).min().unwrap();
        let listed = walk(&world, options, |_| true, seed);
        let is_short = |p| answering(world.holders(p)) < world.sets(p).readers_needed(r).into();
        if partitions().iter().any(is_short) && !incomplete_ok {
            let refusal = listed.unwrap_err();
            prop_assert_eq!(refusal.required, r);
            prop_assert!(refusal.got < r);
            return Ok(());
        }
        let Ok(listed) = listed else { return Ok(()) };
        prop_assert!(listed.is_sorted_by(|a, b| a < b), "{:?}", listed);
        let listed: BTreeSet<&Bytes> = listed.iter().collect();
        for key in (0..keys.len()).map(name) {
            let states = world.at_holders(&key);
            let living = states.iter().filter(|state| **state == State::Living).count();
            let may_live = world.lives_anywhere(&key);
            prop_assert!(may_live || !listed.contains(&key), "{:?} is dead: {:?}", key, states);
            let is_known = states.len() - living < usize::from(r);
            if least >= usize::from(r) && is_known {
                prop_assert!(listed.contains(&key), "{:?} is missing: {:?}", key, states);
            }
        }
    }
}

/// One page with all keys, from nodes that have them all.
fn all_keys(world: &World, options: Options) -> Result<usize, Refusal> {
    walk(world, options, |_| true, 1).map(|keys| keys.len())
}

#[test]
fn pending_owner_counts_for_nothing() {
    let keys = vec![vec![State::Living; 4]; 20];
    let options = Options { limit: 1_000, r: 2, incomplete_ok: false, away: None };
    // One of three owners is still copying, and a former holder is in its place.
    let mut world = World::new(3, &[0, 0b1111, 0b1111, 0b1111], &keys, 4_096);
    assert_eq!(all_keys(&world, options), Ok(20));
    assert_eq!(all_keys(&world, Options { away: Some(1), ..options }), Ok(20));
    // Then the former holder gives up its copies, and one more host is away.
    world.forget(3);
    assert_eq!(all_keys(&world, options), Ok(20));
    let refusal = Refusal { reason: NoPage::NotReady, required: 2, got: 1 };
    assert_eq!(all_keys(&world, Options { away: Some(1), ..options }), Err(refusal));
}

#[test]
fn a_key_is_read_if_it_lives_only_at_nodes_that_doubt_their_clocks() {
    let world = World::new(3, &[0b1111; 3], &[vec![State::Living; 3]], 10);
    for (doubts, is_read) in [([true, true], true), ([true, false], false)] {
        let range = NameRange::new(b"", b"", None, None);
        let plan = PagePlan { bucket: bucket(), range, limit: 10, r: 2, incomplete_ok: false };
        let (mut op, questions) = PageOp::start(plan, &world.view);
        for ((at, request), doubts_clock) in questions.iter().zip(doubts) {
            op.on_page(*at, NamesPage { doubts_clock, ..world.page(*at, request) });
        }
        assert_eq!(op.outcome().unwrap().unwrap().candidates[0].doubtful, is_read);
    }
}

#[test]
fn refusals_name_the_reason_that_tells_most() {
    let world = World::new(3, &[0b1111; 3], &[], 10);
    let range = NameRange::new(b"", b"", None, None);
    let rows: [(&[NoPage], Option<NoPage>); 6] = [
        (&[NoPage::Silent], None),
        (&[NoPage::Silent, NoPage::Silent], Some(NoPage::Silent)),
        (&[NoPage::Silent, NoPage::Overloaded], Some(NoPage::Overloaded)),
        (&[NoPage::NotReady, NoPage::Silent], Some(NoPage::NotReady)),
        (&[NoPage::NotReady, NoPage::Overloaded], Some(NoPage::NotReady)),
        (&[NoPage::NotReady], None),
    ];
    for (failures, expected) in rows {
        let plan = PagePlan {
            bucket: bucket(),
            range: range.clone(),
            limit: 10,
            r: 2,
            incomplete_ok: false,
        };
        let (mut op, questions) = PageOp::start(plan, &world.view);
        assert_eq!(questions.len(), 3);
        for ((at, _), why) in questions.iter().zip(failures) {
            op.on_failure(*at, *why);
        }
        let refusal = op.outcome().map(|outcome| outcome.unwrap_err().reason);
        assert_eq!(refusal, expected, "{failures:?}");
    }
}

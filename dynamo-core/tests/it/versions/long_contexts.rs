//! Contexts that are too long to be listed in a token.

#![allow(clippy::unwrap_used, reason = "a test that fails should panic, also in its helpers")]

use dynamo_core::id::{ActorId, PutId};
use dynamo_core::key::ObjectKey;
use dynamo_core::limits::{
    CLOCK_ENTRIES_MAX, CONTEXT_BYTES_MAX, CONTEXT_WHOLE_BYTES_MAX, SIBLINGS_MAX,
};
use dynamo_core::operators::size::near_limit;
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::command::{Action, PutCommand};
use dynamo_core::versions::apply::put::{Minted, PutRefusal, coordinate_put};
use dynamo_core::versions::client_view::news::{KnownVersions, NextStep, next_step};
use dynamo_core::versions::client_view::write_context;
use dynamo_core::versions::clock::actor::Actor;
use dynamo_core::versions::clock::context::{CausalContext, ContextKeys};
use dynamo_core::versions::clock::dvv::Dvv;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::crdt::stored::joined;
use dynamo_core::versions::crdt::visible::read_context;
use dynamo_core::versions::record::Record;
use simulation::values::{change_action, node, text, truncated};

use super::golden::check;

const HOSTS: u32 = 300;
const NOW: WallMs = WallMs(1_900_000_000_000);

fn time_of(turn: u32) -> WallMs {
    WallMs(1_800_000_000_000 + u64::from(turn) * 1_000)
}

/// The actor of the host that writes in this turn, and in no other.
fn actor_of(turn: u32) -> Actor {
    Actor::started(node(turn.into()), 0, time_of(turn))
}

fn write(
    record: &Record,
    turn: u32,
    action: Action,
    context: Option<CausalContext>,
) -> Result<Minted, PutRefusal> {
    let command =
        PutCommand { context, has_read: true, ..PutCommand::new(PutId(turn.into()), action) };
    coordinate_put(record, &command, &mut actor_of(turn), time_of(turn))
}

fn add(cart: &Record, turn: u32) -> Record {
    let action = change_action(&format!(r#"{{"add":["{turn}"]}}"#), None);
    write(cart, turn, action, None).unwrap().record
}

/// Removes the item of the first host. Returns true if it is gone.
fn remove_first(cart: &Record, header: &str) -> Result<bool, PutRefusal> {
    let action = change_action(r#"{"remove":["1"]}"#, None);
    let left = write(cart, 1_000, action, Some(decode(header)))?.record;
    let items: Vec<String> = serde_json::from_slice(&joined(&left).unwrap().to_json()).unwrap();
    Ok(!items.contains(&"1".to_owned()))
}

fn retired(record: &Record, last: ActorId) -> Record {
    let mut clock = record.clock().clone();
    clock.retire(last, NOW);
    Record::new(clock, record.siblings().cloned())
}

/// A cart to which each of so many hosts has added an item.
fn cart(hosts: u32) -> Record {
    (1..=hosts).fold(Record::default(), |cart, turn| add(&cart, turn))
}

/// A value that each of many hosts has replaced.
fn replaced_often(first: Record) -> Record {
    (SIBLINGS_MAX as u32..HOSTS).fold(first.clone(), |record, turn| {
        let is_old = |actor| first.clock().highest(actor) > 0;
        let clock = record.clock().part(|actor| !is_old(actor));
        let context = CausalContext { clock, ..CausalContext::default() };
        write(&record, turn, text("value").into(), Some(context)).unwrap().record
    })
}

fn keys() -> (ContextKeys, ObjectKey) {
    (ContextKeys::derive([&b"secret"[..]]).unwrap(), ObjectKey::parse("carts", "alice").unwrap())
}

fn encode(context: &CausalContext) -> String {
    let (keys, object) = keys();
    let token = keys.encode(&object, context).unwrap();
    assert!(token.len() <= CONTEXT_BYTES_MAX);
    token
}

fn decode(header: &str) -> CausalContext {
    let (keys, object) = keys();
    keys.decode(&object, header).unwrap()
}

fn read(record: &Record) -> String {
    encode(&read_context(record, Some(node(1))).unwrap())
}

#[test]
fn a_cart_outlives_any_number_of_hosts() {
    let with_markers = |cart: &Record, turn| retired(cart, actor_of(turn).id());
    let as_of_version_7 = |cart: &Record, turn| truncated(cart, actor_of(turn).id());
    for shorten in [with_markers, as_of_version_7, |cart: &Record, _| cart.clone()] {
        let next = |cart, turn| shorten(&add(&cart, turn), turn - 1);
        let cart = (2..=HOSTS).fold(self::cart(1), next);
        let token = read(&cart);
        assert!(token.len() <= CONTEXT_WHOLE_BYTES_MAX, "{}", token.len());
        assert_eq!(remove_first(&cart, &token), Ok(true));
        assert_eq!(remove_first(&add(&cart, HOSTS + 1), &token), Ok(true), "after another write");
        assert_eq!(
            remove_first(&cart, &encode(&decode(&token))),
            Ok(true),
            "as a change returns it"
        );
        let deleted = write(&cart, 1_000, Action::Delete, Some(decode(&token))).unwrap();
        assert!(deleted.record.is_deleted(NOW));
    }
}

#[test]
fn a_long_token_is_shortened_with_or_without_a_marker() {
    for cart in [cart(90), retired(&cart(90), actor_of(1).id())] {
        assert!(read(&cart).len() < CONTEXT_WHOLE_BYTES_MAX);
        assert_eq!(remove_first(&cart, &read(&cart)), Ok(true));
    }
}

#[test]
fn a_removal_whose_context_cannot_be_expanded_succeeds_after_a_new_read() {
    let before = cart(HOSTS);
    let after = retired(&before, actor_of(2).id());
    let refusal = PutRefusal::Edit(EditRefusal::PartlySeen);
    assert_eq!(remove_first(&after, &read(&before)), Err(refusal.clone()));
    assert_eq!(write(&after, 1_000, Action::Delete, Some(decode(&read(&before)))), Err(refusal));
    assert_eq!(remove_first(&after, &read(&after)), Ok(true));
    let addition = change_action(r#"{"add":["book"]}"#, None);
    assert!(write(&after, 1_000, addition, Some(decode(&read(&before)))).is_ok());
}

#[test]
fn joined_tokens_are_expanded_one_by_one() {
    let older = cart(HOSTS);
    let newer = add(&older, HOSTS + 1);
    let header = [read(&older), read(&newer), read(&newer)].join(".");
    assert_eq!(remove_first(&newer, &header), Ok(true));
    assert_eq!(&decode(&header).expanded(newer.clock(), None).clock, newer.clock());
    let refused = Err(PutRefusal::Edit(EditRefusal::PartlySeen));
    assert_eq!(remove_first(&newer, &encode(&decode(&header))), refused, "as one token");
    let other = read(&retired(&older, actor_of(2).id()));
    assert_eq!(remove_first(&newer, &[header, other].join(".")), refused);
}

#[test]
fn a_put_replaces_all_that_was_read_even_if_its_context_cannot_be_expanded() {
    let blind = |record, turn: u32| {
        write(&record, turn, text(&turn.to_string()).into(), None).unwrap().record
    };
    let record = replaced_often((1..SIBLINGS_MAX as u32).fold(Record::default(), blind));
    assert_eq!(record.sibling_count(), SIBLINGS_MAX);
    let context = decode(&read(&record));
    let changed = retired(&record, actor_of(SIBLINGS_MAX as u32).id());
    for (local, is_expanded) in [(&record, true), (&changed, false)] {
        let minted = write(local, 1_000, text("merged").into(), Some(context.clone())).unwrap();
        assert_eq!(minted.record.sibling_count(), 1);
        assert_eq!(minted.delta.clock().descends(record.clock()), is_expanded);
        let returned = decode(&encode(&write_context(Some(&context), &minted, node(1))));
        let next = write(&minted.record, 1_001, text("next").into(), Some(returned)).unwrap();
        assert_eq!(next.record.sibling_count(), 1);
    }
}

#[test]
fn a_watch_with_a_shortened_context_waits_for_a_write() {
    let cart = cart(HOSTS);
    let seen = KnownVersions { context: Some(decode(&read(&cart))), etags: Vec::new() };
    for record in [retired(&cart, actor_of(2).id()), cart] {
        assert_eq!(next_step(&seen, &record, NOW), NextStep::Wait);
        assert_eq!(next_step(&seen, &add(&record, HOSTS + 1), NOW), NextStep::Answer);
    }
}

#[test]
fn a_long_clock_is_reported_before_replicas_refuse_it() {
    let reported = |entries: usize| {
        let mut clock = Dvv::new();
        (1..entries as u64)
            .for_each(|epoch| clock.insert_up_to(ActorId { node: node(0), epoch }, 1, NOW));
        let minted = write(&Record::new(clock, []), 1, text("value").into(), None).unwrap();
        // An operator may have silenced the alert for large values.
        near_limit(&minted, 1).unwrap().limit
    };
    assert_eq!(reported(CLOCK_ENTRIES_MAX * 4 / 5), "value_bytes");
    assert_eq!(reported(CLOCK_ENTRIES_MAX * 4 / 5 + 1), "clock_entries");
}

#[test]
fn a_shortened_token_has_the_golden_form() {
    let cart = retired(&cart(90), actor_of(1).id());
    let context = read_context(&cart, Some(node(1))).unwrap();
    let token = encode(&CausalContext { totals: None, ..context });
    check("context_shortened.txt", &format!("{token}\n"));
    assert_eq!(remove_first(&cart, &token), Ok(true));
}

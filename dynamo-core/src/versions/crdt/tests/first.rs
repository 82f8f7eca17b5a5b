//! Replicas with CRDTs in the first format. Release 0.9.0 wrote the golden file, at cluster version 1.

use serde::Deserialize;

use super::*;
use crate::versions::record::codec::decode_record;
use crate::versions::record::digest::RecordDigest;

/// The number of cases that have [`Saved::ops`].
pub(super) const HISTORIES: usize = 12;

/// One line of the golden file.
#[derive(Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub(super) struct Saved {
    name: String,
    is_lww: bool,
    now: u64,
    epochs: [u64; 3],
    /// The value and the digest that release 0.9.0 had after merging the records.
    value: Option<Json>,
    digest: RecordDigest,
    /// The operations that made the records.
    #[serde(default)]
    pub(super) ops: Vec<(usize, Op)>,
    records: [String; 3],
}

impl Saved {
    fn all() -> impl Iterator<Item = Self> {
        let lines = include_str!("../golden/first_format.jsonl").lines();
        lines.map(|line| serde_json::from_str(line).unwrap())
    }

    pub(super) fn named(name: &str) -> Self {
        Self::all().find(|saved| saved.name == name).expect("a golden case")
    }

    pub(super) fn history(number: usize) -> Self {
        Self::named(&format!("history {number}"))
    }

    pub(super) fn replicas(&self) -> Replicas {
        let mut all = Replicas::new(if self.is_lww { Lww } else { Siblings });
        all.now = WallMs(self.now);
        all.records = self.records.each_ref().map(|text| decode_record(b"", unhex(text)).unwrap());
        for (actor, epoch) in all.actors.iter_mut().zip(self.epochs) {
            *actor = Actor::resumed(actor.id().node, epoch);
        }
        all
    }
}

impl Replicas {
    pub(super) fn in_first_format(name: &str) -> Self {
        Saved::named(name).replicas()
    }
}

#[test]
fn replicas_converge_on_the_value_and_digest_that_the_last_release_has() {
    for saved in Saved::all() {
        let mut all = saved.replicas();
        all.heal();
        assert_eq!(all.state(2).format, Format::First, "{}", saved.name);
        assert_eq!(all.read(2), saved.value, "{}", saved.name);
        assert_eq!(RecordDigest::of(&all.records[2]), saved.digest, "{}", saved.name);
    }
}

#[test]
fn the_join_is_commutative_associative_and_idempotent() {
    for saved in (0..HISTORIES).map(Saved::history) {
        let states = saved.replicas().records.each_ref().map(joined);
        let empty = Crdt { format: Format::First, ..Crdt::default() };
        check_join(states.map(|state| state.unwrap_or(empty.clone())));
    }
}

#[test]
fn a_delete_at_a_host_without_the_crdt_removes_exactly_what_it_has_seen() {
    for rule in [Siblings, Lww] {
        let mut all = Replicas { rule, ..Replicas::in_first_format("lww set") };
        let read = all.page(0);
        all.apply(0, json!({"add": ["pen"]}));
        all.context = read;
        all.write(1, Action::Delete).unwrap();
        all.heal();
        assert_eq!(all.read(2), Some(json!(["pen"])), "{rule:?}");
    }
}

#[test]
fn a_removal_at_a_host_without_the_crdt_takes_effect() {
    let mut all = Replicas::in_first_format("lww set");
    all.context = all.page(0);
    all.apply(1, json!({"remove": ["book"]}));
    all.heal();
    assert_eq!(all.read(2), Some(json!([])));
}

#[test]
fn a_put_needs_a_context() {
    let mut all = Replicas::in_first_format("lww set");
    assert_eq!(
        all.write(0, plain("2")),
        Err(EditRefusal::BlindPut(super::super::Kind::Set).into())
    );
    all.put(0, Some("2"));
    assert_eq!(all.read(0), Some(json!(2)));
}

#[test]
fn a_delete_without_a_context_removes_everything() {
    let mut all = Replicas::in_first_format("set");
    all.write(0, Action::Delete).unwrap();
    all.heal();
    assert_eq!(all.read(2), None);
}

#[test]
fn a_single_state_keeps_its_value() {
    let state = codec::decode(unhex(include_str!("../golden/state_v1.txt").trim())).unwrap();
    assert_eq!((state.format, state.expires_at()), (Format::First, Some(WallMs(1_060_001))));
    let rewritten = codec::decode(codec::encode(&state, 7)).unwrap();
    for state in [state, rewritten] {
        assert_eq!(state.to_json(), r#"{"n":15,"r":[null],"s":["a","b"]}"#);
    }
}

//! The objects of a run, and the JSON of their changes and values.
//!
//! A sum alone would let a lost increment hide behind one that counts twice. So the bits of a counter
//! are divided into *lanes*, each increment adds 1 to one lane, and each lane is checked alone.

use std::collections::BTreeMap;

use dynamo_core::key::ObjectKey;
use dynamo_core::time::WallMs;
use dynamo_core::versions::clock::context::CausalContext;
use dynamo_core::versions::crdt::stored::{is_crdt, joined};
use dynamo_core::versions::record::{Content, Record};
use serde_json::{Value as Json, json};

use super::reference::{Effect, Reference, Sight};
use crate::regions::cluster::LWW_BUCKET;

const SIBLINGS_BUCKET: &str = "carts";

/// The lanes of an object that never expires: some for bursts, one for the increments that are
/// retried, and one for assignments. If it expires, each increment has a bit of its own.
pub(super) const BURST_LANES: u32 = 4;
pub(super) const RETRY_LANE: u32 = 4;
pub(super) const BASE_LANE: u32 = 5;
const LANE_BITS: u32 = 10;

pub(super) const FIELDS: [&str; 3] = ["book", "ink", "pen"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    /// A map of counters.
    Cart,
    Set,
}

/// How clients use an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    Busy,
    Expiring,
    /// It begins as a plain value, and all changes convert it.
    Converted,
}

/// A member of a set, or a lane of a counter. The name of a counter is that of its field, or empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub(super) name: String,
    pub(super) lane: u32,
}

/// The slots that are not 0.
pub(super) type Shown = BTreeMap<Slot, u64>;

/// What a client has kept of a read.
#[derive(Debug, Clone)]
pub(super) struct Page {
    pub(super) sight: Sight,
    pub(super) context: CausalContext,
}

#[derive(Debug)]
pub(super) struct Object {
    pub(super) key: ObjectKey,
    pub(super) kind: Kind,
    pub(super) usage: Use,
    /// The sign of all its increments.
    sign: i64,
    pub(super) reference: Reference,
    /// The last reads on each side, the newest last.
    pub(super) pages: [Vec<Page>; 2],
    /// The bits that increments have taken, if it expires.
    pub(super) bits: u32,
    /// True if it has differed from its reference.
    pub(super) is_spoiled: bool,
}

impl Object {
    pub(super) fn new(number: u64, kind: Kind, usage: Use, is_lww: bool) -> Self {
        let bucket = if is_lww { LWW_BUCKET } else { SIBLINGS_BUCKET };
        Self {
            key: ObjectKey::parse(bucket, &number.to_string()).expect("a valid name"),
            kind,
            usage,
            sign: if number % 4 == 3 { -1 } else { 1 },
            reference: Reference::new(kind, usage == Use::Expiring, is_lww),
            pages: Default::default(),
            bits: 0,
            is_spoiled: false,
        }
    }

    /// True if its lanes have room for another round.
    pub(super) fn has_room(&self) -> bool {
        self.bits < 20 && self.reference.versions.len() < 500
    }

    fn lane_bits(&self) -> u32 {
        if self.usage == Use::Expiring { 1 } else { LANE_BITS }
    }

    fn amount(&self, lane: u32, count: u64) -> i64 {
        self.sign * ((count as i64) << (lane * self.lane_bits()))
    }

    /// The change that has this effect; `None` if it is no change.
    pub(super) fn change(&self, effect: &Effect) -> Option<Json> {
        let of_counter = |name: &str, change: Json| match self.kind {
            Kind::Cart => json!({ "update": { name: change } }),
            Kind::Counter | Kind::Set => change,
        };
        Some(match (effect, self.kind) {
            (Effect::Add(slot), Kind::Set) => json!({ "add": [slot.name] }),
            (Effect::Add(slot), _) => {
                of_counter(&slot.name, json!({ "increment": self.amount(slot.lane, 1) }))
            }
            (Effect::Assign(name, base), _) => {
                of_counter(name, json!({ "set": self.amount(BASE_LANE, *base) }))
            }
            (Effect::Remove(name), Kind::Set) => json!({ "remove": [name] }),
            (Effect::Remove(name), _) => json!({ "drop": [name] }),
            (Effect::Put(_) | Effect::Delete | Effect::Touch, _) => return None,
        })
    }

    /// The plain value that shows these slots.
    pub(super) fn plain(&self, shown: &Shown) -> Json {
        let numbers = shown.iter().map(|(slot, n)| (&slot.name, self.amount(slot.lane, *n)));
        match self.kind {
            Kind::Counter => numbers.map(|(_, number)| number).sum::<i64>().into(),
            Kind::Cart => numbers.collect(),
            Kind::Set => shown.keys().map(|slot| slot.name.as_str()).collect(),
        }
    }

    /// What a reader of `record` gets at `now`.
    pub(super) fn sight(&self, record: &Record, now: WallMs) -> Sight {
        let state = joined(record).filter(|state| state.is_live(now));
        let state = state.map(|state| (state.to_json(), state.expires_at()));
        let plain = record.siblings().find(|it| !is_crdt(it) && it.is_live(now));
        let plain = plain.and_then(|sibling| match &sibling.content {
            Content::Value(value) => Some((value.bytes.clone(), value.expires_at)),
            Content::Tombstone => None,
        });
        let is_plain = plain.is_some();
        let mut sight =
            Sight { known: self.reference.knowledge(record), is_plain, ..Sight::default() };
        for (bytes, expires_at) in plain.into_iter().chain(state) {
            let value = serde_json::from_slice(&bytes).expect("all values are JSON");
            self.add_slots("", &value, &mut sight.shown);
            sight.is_live = true;
            sight.expires_at = expires_at;
        }
        sight
    }

    fn add_slots(&self, name: &str, value: &Json, shown: &mut Shown) {
        match value {
            Json::Object(fields) => {
                fields.iter().for_each(|(name, field)| self.add_slots(name, field, shown));
            }
            Json::Array(members) => {
                let names = members.iter().filter_map(Json::as_str);
                shown.extend(names.map(|name| (Slot { name: name.to_owned(), lane: 0 }, 1)));
            }
            number => {
                let number = number.as_i64().expect("a counter is a number");
                let all = number.wrapping_mul(self.sign) as u64;
                let bits = self.lane_bits();
                for lane in 0..u64::BITS.div_ceil(bits) {
                    let count = (all >> (lane * bits)) % (1 << bits);
                    if count > 0 {
                        shown.insert(Slot { name: name.to_owned(), lane }, count);
                    }
                }
            }
        }
    }

    /// `what`, with the history of the object.
    pub(super) fn describe(&self, what: &str, now: WallMs) -> String {
        let Self { key, kind, usage, reference, .. } = self;
        format!("{what}\nin {key:?} ({kind:?}, {usage:?}) at {}, after:\n{reference}", now.0)
    }
}

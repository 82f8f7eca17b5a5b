//! CRDTs for Rust clients before 0.4.0 that coordinate their reads. They join the records of
//! replicas themselves, and read only the first format.
//!
//! Each replica shows them its value as one write of a made-up actor, whose counter is the stamp of
//! the record. Their join then is the latest of these values. Nothing of this is ever stored.

use super::change::Kind;
use super::counter::{Increment, Share, Write};
use super::field::{Field, Shape};
use super::life::Life;
use super::stored::{is_crdt, joined};
use super::{Crdt, Mark, SeenDots, codec};
use crate::id::{ActorId, NodeId};
use crate::versions::clock::dot::Dot;
use crate::versions::clock::hlc::Hlc;
use crate::versions::record::{Content, Record, Sibling, Value};

const ACTOR: ActorId = ActorId { node: NodeId(0), epoch: 0 };

/// The same versions, each with the value of their join in the first format.
pub fn in_first_format(record: &Record) -> Record {
    let Some(state) = joined(record) else { return record.clone() };
    let stamp = record.latest_stamp();
    let (dot, mut seen) = (Dot { actor: ACTOR, counter: stamp.0 }, SeenDots::default());
    seen.insert_up_to(dot);
    let expiry = [Mark { stamp, dot, value: state.expires_at() }].into();
    let life = Life { seen, root: flat(&state.life.root, dot, true), expiry, ..Life::default() };
    let bytes = codec::encode(&Crdt { life, ..Crdt::default() }, 0);
    let expires_at = state.version_expiry();
    let shown = |sibling: &Sibling| match &sibling.content {
        Content::Value(value) if is_crdt(sibling) => {
            let value = Value { bytes: bytes.clone(), expires_at, ..value.clone() };
            Sibling { content: Content::Value(value), ..*sibling }
        }
        _ => sibling.clone(),
    };
    Record::new(record.clock().clone(), record.siblings().map(shown))
}

/// A field with the same value, all under `dot`. A map inside a map becomes a register.
fn flat(field: &Field, dot: Dot, is_root: bool) -> Field {
    let mut flat = Field::default();
    let value = match field.kind() {
        None => return flat,
        Some(Kind::Counter) => {
            let write = Write::default();
            let recent = vec![Increment { at: dot.counter, amount: field.count(), write }];
            flat.counter.shares.insert(Dot { counter: 1, ..dot }, Share { older: None, recent });
            Shape::Counter
        }
        Some(Kind::Set) => {
            flat.members = field.members.iter().map(|(member, _)| (member.clone(), dot)).collect();
            Shape::Set
        }
        Some(Kind::Map) if is_root => {
            let shown = field.fields.iter().filter(|(_, field)| field.kind().is_some());
            flat.fields =
                shown.map(|(name, f)| (name.clone(), self::flat(f, dot, false))).collect();
            Shape::Map
        }
        Some(Kind::Map | Kind::Register) => {
            let mut json = Vec::new();
            field.write_json(&mut json);
            Shape::Register(json.into())
        }
    };
    flat.marks.insert(Mark { stamp: Hlc(dot.counter), dot, value });
    flat
}

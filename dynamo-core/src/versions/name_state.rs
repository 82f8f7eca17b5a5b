//! The state of a key in the key index that each replica keeps for listings. It is derived from the
//! record alone, without a clock. So it changes only if the record does, and a write that replaces
//! a value by another one leaves it as it is.

use crate::versions::crdt::stored::has_several;
use crate::versions::record::{Content, Record};

/// The state of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameState {
    /// It has a value that never expires.
    Alive,
    /// It has values, and each of them expires, or they are states to join. Only the record tells
    /// if one is alive now.
    Expires,
    /// It has no value: it is deleted.
    Dead,
}

impl NameState {
    /// The state of a key with this record.
    pub fn of(record: &Record) -> Self {
        if has_several(record) {
            return Self::Expires;
        }
        let mut state = Self::Dead;
        for sibling in record.siblings() {
            match &sibling.content {
                Content::Value(value) if value.expires_at.is_none() => return Self::Alive,
                Content::Value(_) => state = Self::Expires,
                Content::Tombstone => {}
            }
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ActorId, NodeId, PutId};
    use crate::time::WallMs;
    use crate::versions::clock::dot::Dot;
    use crate::versions::clock::dvv::Dvv;
    use crate::versions::clock::hlc::Hlc;
    use crate::versions::record::{Sibling, Value};

    fn record(contents: &[Content]) -> Record {
        let sibling = |(counter, content): (u64, &Content)| Sibling {
            dot: Dot { actor: ActorId { node: NodeId(1), epoch: 1 }, counter },
            put_id: PutId(u128::from(counter)),
            stamp: Hlc::default(),
            content: content.clone(),
            generation: Default::default(),
            provenance: None,
        };
        Record::new(Dvv::default(), (1..).zip(contents).map(sibling))
    }

    #[test]
    fn one_lasting_value_is_enough_and_expiry_needs_no_clock() {
        let value = |expires_at| Content::Value(Value { expires_at, ..Value::default() });
        let (lasting, brief, long) =
            (value(None), value(Some(WallMs(1))), value(Some(WallMs(u64::MAX))));
        let dead = Content::Tombstone;
        let cases: [(&[&Content], NameState); 7] = [
            (&[], NameState::Dead),
            (&[&dead], NameState::Dead),
            (&[&lasting], NameState::Alive),
            (&[&dead, &brief, &lasting], NameState::Alive),
            (&[&brief], NameState::Expires),
            (&[&long, &dead], NameState::Expires),
            (&[&dead, &dead], NameState::Dead),
        ];
        for (contents, expected) in cases {
            let contents: Vec<_> = contents.iter().map(|content| (*content).clone()).collect();
            assert_eq!(NameState::of(&record(&contents)), expected, "{contents:?}");
        }
    }
}

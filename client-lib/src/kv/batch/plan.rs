//! Groups of calls that travel together: within the limits of the servers, with the same
//! parameters, and each key once.

use std::collections::HashSet;

use dynamo_core::key::ObjectKey;
use dynamo_core::params::{Durability, Quorum, WriteQuorum};

use super::{Operation, line};
use crate::limits::{BATCH_BYTES_MAX, BATCH_ITEMS_MAX};

/// A call, and its place in the batch.
#[derive(Debug)]
pub(super) struct Planned {
    pub(super) index: usize,
    pub(super) operation: Operation,
    /// Its line in the body of a request. `None` if it has options that no batch carries.
    pub(super) line: Option<Vec<u8>>,
}

/// Calls that may be made at the same time.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) calls: Vec<Planned>,
    pub(super) parameters: Parameters,
    keys: HashSet<ObjectKey>,
    bytes: usize,
}

/// Parameters of a request, which are for all of its lines. The outer `None` is for a request
/// without gets or without writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Parameters {
    pub(super) reads: Option<Option<Quorum>>,
    pub(super) writes: Option<(Option<WriteQuorum>, Option<Durability>)>,
}

impl Parameters {
    fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Get(get) => Self { reads: Some(get.options.r), writes: None },
            Operation::Put(put) => Self { reads: None, writes: Some((put.w, put.durability)) },
        }
    }

    /// The parameters for both. `None` if they differ.
    fn joined(self, other: Self) -> Option<Self> {
        let is_same = self.reads.is_none_or(|mine| other.reads.is_none_or(|its| mine == its))
            && self.writes.is_none_or(|mine| other.writes.is_none_or(|its| mine == its));
        let joined =
            Self { reads: self.reads.or(other.reads), writes: self.writes.or(other.writes) };
        is_same.then_some(joined)
    }
}

impl Group {
    /// True if the calls travel in one request.
    pub(super) fn is_together(&self) -> bool {
        self.calls.first().is_some_and(|call| call.line.is_some())
    }

    /// True if `call` may travel with the others.
    fn fits(&self, call: &Planned) -> bool {
        if self.keys.contains(call.operation.object()) || self.calls.len() >= BATCH_ITEMS_MAX {
            return false;
        }
        let Some(line) = &call.line else { return !self.is_together() };
        self.is_together()
            && self.bytes + line.len() <= BATCH_BYTES_MAX
            && self.parameters.joined(Parameters::of(&call.operation)).is_some()
    }

    fn push(&mut self, call: Planned) {
        let parameters = Parameters::of(&call.operation);
        self.parameters = self.parameters.joined(parameters).unwrap_or(parameters);
        self.bytes += call.line.as_ref().map_or(0, Vec::len);
        self.keys.insert(call.operation.object().clone());
        self.calls.push(call);
    }
}

/// The groups of `calls`. They are to be sent one after the other, so that calls on one key keep
/// their order.
pub(super) fn groups(calls: impl IntoIterator<Item = (usize, Operation)>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for (index, operation) in calls {
        let line = line::write(&operation);
        let call = Planned { index, operation, line };
        match groups.last_mut() {
            Some(group) if group.fits(&call) => group.push(call),
            _ => {
                let mut group = Group::default();
                group.push(call);
                groups.push(group);
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use dynamo_core::versions::messages::coordinate::ReadOptions;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::kv::operation::{GetOperation, PutContent, PutOperation};
    use crate::trace::Trace;
    use dynamo_core::id::PutId;

    fn object(key: usize) -> ObjectKey {
        ObjectKey::parse("b", &format!("k{key}")).unwrap()
    }

    fn get(key: usize, r: Option<Quorum>, pr: Option<Quorum>) -> Operation {
        let timeout = Duration::from_secs(1);
        Operation::Get(GetOperation {
            object: object(key),
            trace: Trace::default(),
            options: ReadOptions { r, pr, ..ReadOptions::default() },
            timeout,
        })
    }

    fn put(key: usize, bytes: usize, w: Option<WriteQuorum>) -> Operation {
        Operation::Put(PutOperation {
            has_idempotency_key: false,
            object: object(key),
            trace: Trace::default(),
            put_id: PutId(7),
            content: PutContent::Value {
                bytes: vec![b'x'; bytes].into(),
                content_type: None,
                meta: Default::default(),
                ttl: None,
                kept_expiry: None,
                exact_expiry: None,
            },
            context: None,
            w,
            pw: None,
            durability: None,
            condition: None,
            unless_deleted: false,
            is_sliding: false,
            timeout: Duration::from_secs(1),
        })
    }

    /// Numbers of calls in each group.
    fn sizes(calls: Vec<Operation>) -> Vec<usize> {
        groups(calls.into_iter().enumerate()).iter().map(|group| group.calls.len()).collect()
    }

    #[test]
    fn groups_end_at_the_limits_and_before_other_parameters() {
        let two = Some(Quorum::Count(2));
        let any = Some(WriteQuorum::Any);
        let many = BATCH_ITEMS_MAX;
        let rows = [
            (vec![], vec![]),
            ((0..2 * many + 1).map(|key| get(key, None, None)).collect(), vec![many, many, 1]),
            ((0..20).map(|key| put(key, 1 << 20, None)).collect(), vec![15, 5]),
            (vec![get(1, None, None), put(2, 1, any), get(3, None, None)], vec![3]),
            (vec![get(1, None, None), get(2, two, None), put(3, 1, None)], vec![1, 2]),
            (vec![put(1, 1, None), put(2, 1, any)], vec![1, 1]),
            (vec![get(1, None, None), get(1, None, None), get(2, None, None)], vec![1, 2]),
            (vec![get(1, None, None), get(2, None, two), get(3, None, two)], vec![1, 2]),
        ];
        for (calls, expected) in rows {
            assert_eq!(sizes(calls), expected);
        }
    }

    proptest! {
        #[test]
        fn every_call_is_in_one_group_in_its_order(
            keys in prop::collection::vec((0_usize..30, any::<bool>(), any::<bool>()), 0..200),
        ) {
            let calls = keys.iter().map(|(key, alone, writes)| {
                let pr = alone.then_some(Quorum::One);
                if *writes { put(*key, 10, None) } else { get(*key, None, pr) }
            });
            let mut next = 0;
            for group in groups(calls.enumerate()) {
                let mut seen = HashSet::new();
                for call in &group.calls {
                    prop_assert_eq!(call.index, next);
                    prop_assert_eq!(call.line.is_some(), group.is_together());
                    prop_assert!(seen.insert(call.operation.object().clone()));
                    next += 1;
                }
            }
            prop_assert_eq!(next, keys.len());
        }
    }
}

//! The puts that a context names. A reader can be shown a version that no disk has yet. If its replica
//! then crashes, only the reader knows of the put, and nothing would connect a second version of it to the
//! write that has replaced the first. So the next write stores and forwards these names.
//!
//! Only versions of cluster version 8 are named, because release 0.9.0 cannot read such a token. A CRDT
//! names nothing: its receipts know its changes.
//!
//! ```text
//! names = count │ ( place of the actor in the clock │ counter │ put id u128 │ fingerprint u128 │ lag of the stamp )*
//! ```

use std::cmp::Reverse;

use crate::binary::{DecodeError, Reader, Writer};
use crate::id::PutId;
use crate::limits::CONTEXT_NAMES_MAX;
use crate::versions::clock::codec::actors;
use crate::versions::clock::dot::Dot;
use crate::versions::clock::dvv::Dvv;
use crate::versions::clock::hlc::Hlc;
use crate::versions::crdt::stored::is_crdt;
use crate::versions::idempotency::cache::AppliedPut;
use crate::versions::record::fingerprint::Fingerprint;
use crate::versions::record::{Record, Sibling};

/// The puts behind the last [`CONTEXT_NAMES_MAX`] versions that a client was shown, the latest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedPuts(Vec<(PutId, AppliedPut)>);

impl NamedPuts {
    /// The names for a reader of `record`.
    pub fn of_record(record: &Record) -> Self {
        if record.siblings().any(is_crdt) {
            return Self::default();
        }
        let mut shown: Vec<&Sibling> = record.siblings().filter(|it| has_name(it)).collect();
        shown.sort_unstable_by_key(|it| Reverse((it.stamp, it.dot)));
        let name = |it: &Sibling| name(it, Fingerprint::of_plain(&it.content));
        Self(shown.into_iter().take(CONTEXT_NAMES_MAX).map(name).collect())
    }

    /// The name for the writer of `own`, whose request had the fingerprint `request`.
    pub(crate) fn of_write(own: Option<&Sibling>, request: Fingerprint) -> Self {
        let own = own.filter(|it| has_name(it) && !is_crdt(it));
        Self(own.map(|it| name(it, Fingerprint::exact(request.exact))).into_iter().collect())
    }

    pub fn ids(&self) -> &[(PutId, AppliedPut)] {
        &self.0
    }

    /// Adds the names of another token.
    pub fn join(&mut self, other: &Self) {
        self.0.extend(&other.0);
        self.0
            .sort_unstable_by_key(|(put, it)| Reverse((it.stamp, it.dot, *put, it.content.exact)));
        self.0.dedup();
        self.0.truncate(CONTEXT_NAMES_MAX);
    }

    /// Writes the names of the context with `clock` and `stamp`. A name whose actor the clock lacks is
    /// left out, because the next write does not replace its version.
    pub(crate) fn write(&self, clock: &Dvv, stamp: Hlc, out: &mut Writer) {
        let placed = self.0.iter().filter_map(|(put, applied)| {
            Some((actors(clock).position(|actor| actor == applied.dot.actor)?, put, applied))
        });
        out.len(placed.clone().count());
        for (place, put, applied) in placed {
            out.len(place);
            out.varint(applied.dot.counter);
            out.u128(put.0);
            out.u128(applied.content.exact);
            out.varint(stamp.0.wrapping_sub(applied.stamp.0));
        }
    }

    pub(crate) fn read(clock: &Dvv, stamp: Hlc, input: &mut Reader) -> Result<Self, DecodeError> {
        let count = input.count(CONTEXT_NAMES_MAX, "name count")?;
        let mut names = Vec::with_capacity(count);
        for _ in 0..count {
            let place = input.count(usize::MAX, "named actor")?;
            let actor = actors(clock).nth(place).ok_or(DecodeError::Invalid("named actor"))?;
            let counter = input.varint()?;
            if counter == 0 {
                return Err(DecodeError::Invalid("named counter"));
            }
            let put = PutId(input.u128()?);
            let content = Fingerprint::exact(input.u128()?);
            let stamp = Hlc(stamp.0.wrapping_sub(input.varint()?));
            names.push((put, AppliedPut { dot: Dot { actor, counter }, content, stamp }));
        }
        Ok(Self(names))
    }
}

/// The copy that a touch makes has an id that no client sends.
fn has_name(sibling: &Sibling) -> bool {
    sibling.provenance.is_some() && sibling.touched_at() == Hlc::default()
}

fn name(sibling: &Sibling, content: Fingerprint) -> (PutId, AppliedPut) {
    (sibling.put_id, AppliedPut::of(sibling, content))
}

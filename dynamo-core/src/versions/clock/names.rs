//! The puts that a context names. A reader can be shown a version that no disk has yet. If its replica
//! then crashes, only the reader knows of the put, and nothing would connect a second version of it to the
//! write that has replaced the first. So the next write stores and forwards these names.
//!
//! Only versions with a provenance are named. A CRDT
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

/// One version of a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPut {
    /// It is the default if it is not to be passed on.
    pub stamp: Hlc,
    pub dot: Dot,
    pub put: PutId,
    /// The exact fingerprint of its content.
    pub content: u128,
}

/// The puts behind the last [`CONTEXT_NAMES_MAX`] versions that a client was shown, the latest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NamedPuts(pub(crate) Vec<NamedPut>);

impl NamedPuts {
    pub fn ids(&self) -> &[NamedPut] {
        &self.0
    }

    /// Adds the names of another token.
    pub fn join(&mut self, other: &Self) {
        self.0.extend(&other.0);
        self.0.sort_unstable_by_key(|name| Reverse(*name));
        self.0.dedup();
        self.0.truncate(CONTEXT_NAMES_MAX);
    }

    /// Writes the names of the context with `clock` and `stamp`. A name whose actor the clock lacks is
    /// left out, because the next write does not replace its version.
    pub(crate) fn write(&self, clock: &Dvv, stamp: Hlc, out: &mut Writer) {
        let placed = self.0.iter().filter_map(|name| {
            Some((actors(clock).position(|actor| actor == name.dot.actor)?, name))
        });
        out.len(placed.clone().count());
        for (place, name) in placed {
            out.len(place);
            out.varint(name.dot.counter);
            out.u128(name.put.0);
            out.u128(name.content);
            out.varint(stamp.0.wrapping_sub(name.stamp.0));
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
            let content = input.u128()?;
            let stamp = Hlc(stamp.0.wrapping_sub(input.varint()?));
            names.push(NamedPut { stamp, dot: Dot { actor, counter }, put, content });
        }
        Ok(Self(names))
    }
}

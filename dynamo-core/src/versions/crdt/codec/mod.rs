//! The storage format of a CRDT. The ordinary value size limit applies.
//!
//! ```text
//! first   = 1:u8 request:u128 nodes list(actor counter) content
//! second  = 2:u8 request:u128 dots actors list(dot write) since content list(dots since content)
//!           list(removal)
//! dots    = nodes list(actor first last) list(retired-actor)       actors = nodes list(actor)
//! content = field list(mark expiry) list(receipt)
//! field   = list(mark shape) list(member dot) list(share) [list(folded)]² [list(name field)]³
//! mark    = stamp dot                                              dot = actor-index counter
//! share   = actor-index [run]² sum-counter [[first]² amount list(increment)] list(increment)
//! receipt = dot turn name seconds replaced is-lasting:u8           write = name seconds flags:u8
//! removal = dot time dots shared list(list(name) part)             folded = dot dot amount
//! ```
//!
//! The first format is only read.
//! ² Only in the second format. ³ In the first format only the object itself has fields.
//!
//! A share has no sum if its counter is 0. An increment has its counter and its amount. In the
//! first format the name of its write and `is-repeated` follow. The second format lists each write
//! once, in the order of their dots. Its flags are 1 if it is repeated, and 2 if it has an
//! idempotency key.
//!
//! A requested expiry is listed twice, first with stamp 0. The last mark is the expiry.
//!
//! Earlier lives are listed oldest first.
//!
//! A removal has seen nearly the same dots as its CRDT, including an entry for each former host. So
//! `shared` has a bit for each run and retired actor of the CRDT, lowest bit first, and its `dots`
//! has only the others.
//!
//! `request` is the exact fingerprint of the write that created the version. It identifies the
//! attempts of that write, which produce different CRDT states.
//!
//! A receipt with an alias is listed twice: first with the alias as its name, then with its own name.

mod read;
mod write;

pub use self::read::decode;
pub(super) use self::read::decode_seen;
pub use self::write::encode;
use super::Format;

/// The content type of a stored state. No put may use it.
pub const CRDT_CONTENT_TYPE: &str = "application/vnd.atoll.state";

/// The first byte of a CRDT that is written.
const VERSION: u8 = 2;

fn format_of(bytes: &[u8]) -> Option<Format> {
    match *bytes.first()? {
        1 => Some(Format::First),
        VERSION => Some(Format::Second),
        _ => None,
    }
}

/// The fingerprint in the head of a CRDT; `None` if the bytes have no such head.
pub(super) fn request_of(bytes: &[u8]) -> Option<u128> {
    let rest = format_of(bytes).and(bytes.get(1..))?;
    rest.first_chunk().map(|request| u128::from_be_bytes(*request))
}

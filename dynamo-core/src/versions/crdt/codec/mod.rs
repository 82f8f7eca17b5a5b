//! The storage format of a CRDT. The ordinary value size limit applies.
//!
//! ```text
//! first   = 1:u8 request:u128 nodes list(actor counter) content
//! second  = 2:u8 request:u128 dots actors list(dot write) since content list(dots since content)
//!           list(removal)
//! third   = as the second, with 3:u8
//! dots    = nodes list(actor first last) list(retired-actor)       actors = nodes list(actor)
//! content = field list(mark expiry [written]⁴) list(receipt) [removed retired list(floor)]⁴
//! field   = list(mark shape) list(member dot) list(share) [list(folded)]² [list(name field)]³
//! mark    = stamp dot                                              dot = actor-index counter
//! share   = actor-index [run]² sum-counter [[first]² amount list(increment)] list(increment) [totals]⁴
//! totals  = flags:u8 [origin amount] [sealed seconds first last amount]
//! floor   = place run counter origin amount seconds
//! receipt = dot turn name seconds replaced flags:u8 [put:u128 list(place amount)]⁴
//! write   = name seconds flags:u8
//! removal = dot time dots shared list(list(name) part) [nodes context-totals]⁴
//! folded = dot dot amount
//! ```
//!
//! The first two formats are only read.
//! ² Not in the first format. ³ In the first format only the object itself has fields. ⁴ Only in the third.
//!
//! A share has no sum if its counter is 0. An increment has its counter and its amount. In the
//! first format the name of its write and `is-repeated` follow. The second format lists each write
//! once, in the order of their dots. Its flags are 1 if it is repeated, and 2 if it has an
//! idempotency key.
//!
//! The third format doubles the counter of an increment, and adds 1 if it is void. The second stores
//! the amount 0 instead. The flags of `totals` are 1 if the running total is not simply that of the
//! share's content, and 2 if void increments were sealed. The time of a floor is the difference to the
//! floor before it. The flags of a receipt are 1 if it is lasting, and 2 if it has the id of a retry.
//!
//! A requested expiry is listed twice, first with stamp 0.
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
mod together;
mod write;

pub use self::read::decode;
pub(super) use self::read::decode_current;
pub(super) use self::together::decode_together;
pub use self::write::encode;
use super::Format;

/// The content type of a stored state. No put may use it.
pub const CRDT_CONTENT_TYPE: &str = "application/vnd.atoll.state";

/// The flags of a share.
const HAS_TOTAL: u8 = 1;
const HAS_VOIDED: u8 = 2;

/// The flags of a receipt.
const IS_LASTING: u8 = 1;
const IS_RETRY: u8 = 2;

fn format_of(bytes: &[u8]) -> Option<Format> {
    match *bytes.first()? {
        1 => Some(Format::First),
        2 => Some(Format::Second),
        3 => Some(Format::Third),
        _ => None,
    }
}

/// The fingerprint in the head of a CRDT; `None` if the bytes have no such head.
pub(super) fn request_of(bytes: &[u8]) -> Option<u128> {
    let rest = format_of(bytes).and(bytes.get(1..))?;
    rest.first_chunk().map(|request| u128::from_be_bytes(*request))
}

//! The rules of one replica. The storage node and both simulators look up the facts, call these
//! functions, and store or send the result.
//!
//! | module | subject |
//! |---|---|
//! | [`read`] | its reply to a read, with the hints that it keeps |
//! | [`accept`] | whether it stores a record, keeps it as a hint, or refuses it |
//! | [`key_claims`] | which conditional write may use a key |
//! | [`reap`] | whether it removes a record, or shortens its clock |
//! | [`stray`] | when it hands over a copy that does not belong to it |
//! | [`damage`] | what it does with an unreadable record, and when it counts again for that key |
//! | [`feed`] | its index of the changes of a bucket |
//!
//! Not here: how two records are merged ([`crate::versions::apply::merge`]).

pub mod accept;
pub mod damage;
pub mod feed;
pub mod key_claims;
pub mod read;
pub mod reap;
pub mod stray;

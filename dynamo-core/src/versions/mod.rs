//! Versions of an object, and the work of one replica with them (paper section 4.4).
//!
//! Each layer imports only from those above it in this table; `tests/architecture` checks that.
//!
//! | layer | subject |
//! |---|---|
//! | [`clock`] | dots, version vectors, timestamps and causal contexts |
//! | [`record`] | the siblings of one key, their join and their stored form |
//! | [`crdt`] | counters, sets, registers and maps, and the values that a reader sees |
//! | [`lww`] | last write wins: ranks, the winner, void attempts and the reserve |
//! | [`claims`] | one winner among conditional writes |
//! | [`idempotency`] | recognizing the attempts of one write |
//! | [`apply`] | a write at its coordinator, and a merge at a replica |
//! | [`messages`] | between a coordinator, its callers and the replicas |
//! | [`client_view`] | the siblings, tags and contexts in a response |
//! | [`conditions`] | `If-Match` and `If-None-Match` |
//! | [`name_state`] | if a key is listed: alive, expiring or deleted |
//!
//! Not here: the number of replicas that have to respond ([`crate::requests`]).
//!
//! Invariants:
//! - A dot identifies one value forever. Expiry replaces its bytes without changing any digest.
//! - A start uses the time in milliseconds as its epoch, which exceeds all earlier epochs even after
//!   a lost disk or a restored snapshot.
//! - A clock never covers less than before: a marker replaces the entries of old epochs.
//! - A join of CRDTs is never stored under an old dot. A deleted CRDT is an expired state that
//!   records what the delete observed.
//! - A put also supersedes equal values. Only merges can grow a record beyond the sibling limits.

pub mod apply;
pub mod claims;
pub mod client_view;
pub mod clock;
pub mod conditions;
pub mod crdt;
pub mod idempotency;
pub mod lww;
pub mod messages;
pub mod name_state;
pub mod record;

//! Versions of an object, and the work of one replica with them (paper section 4.4).
//!
//! Each layer imports only from those above it in this table; `tests/architecture` checks that.
//!
//! | layer | subject |
//! |---|---|
//! | [`clock`] | dots, version vectors, timestamps and causal contexts |
//! | [`record`] | the siblings of one key, their join and their stored form |
//! | [`crdt`] | counters, sets, registers and maps, and the values that a reader sees |
//! | [`idempotency`] | recognizing the attempts of one write |
//! | [`apply`] | a write at its coordinator, and a merge at a replica |
//! | [`messages`] | between a coordinator, its callers and the replicas |
//! | [`client_view`] | the siblings, tags and contexts in a response |
//! | [`conditions`] | `If-Match` and `If-None-Match` |
//! | [`name_state`] | if a key is listed: alive, expiring or deleted |
//!
//! Not here: the number of replicas that have to respond ([`crate::requests`]).

pub mod apply;
pub mod client_view;
pub mod clock;
pub mod conditions;
pub mod crdt;
pub mod idempotency;
pub mod messages;
pub mod name_state;
pub mod record;

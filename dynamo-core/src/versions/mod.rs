//! Versions of an object, and the work of one replica with them (paper section 4.4).
//!
//! | module | subject |
//! |---|---|
//! | [`clock`] | dots, version vectors, siblings, contexts |
//! | [`codec`] | their binary forms |
//! | [`actor`] | the name under which a replica mints versions |
//! | [`replica`] | put, merge and read on one record |
//! | [`minting`] | a put together with the node's epoch and memory |
//! | [`dedup_cache`] | recent puts, so that a repeated one is not applied twice |
//! | [`repetition`] | if a write is a repetition, and which writes must ask |
//! | [`lost_writes`] | last-write-wins versions that have just lost |
//! | [`blind_delete`] | a delete without a context |
//! | [`generation`] | deletes that win over concurrent writes |
//! | [`state`] | counters, sets, registers and maps |
//! | [`edit`] | changes and touches |
//! | [`growth`] | equal siblings, and the limits of a record |
//! | [`conditions`] | `If-Match` and `If-None-Match` |
//! | [`expiry`] | the time at which a written value expires |
//! | [`client_view`] | the siblings that a client is shown |
//! | [`name_state`] | if a key is listed: alive, expiring or deleted |
//! | [`messages`] | between a coordinator, its callers and the replicas |
//!
//! Not here: the number of replicas that have to answer ([`crate::requests`]).

pub mod actor;
pub mod blind_delete;
pub mod client_view;
pub mod clock;
pub mod codec;
pub mod conditions;
pub mod dedup_cache;
pub mod edit;
pub mod expiry;
pub mod generation;
pub mod growth;
pub mod lost_writes;
pub mod messages;
pub mod minting;
pub mod name_state;
pub mod repetition;
pub mod replica;
pub mod state;

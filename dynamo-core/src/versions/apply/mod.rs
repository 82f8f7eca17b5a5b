//! Changes of one record at one replica. The functions are pure. The caller must read the record
//! and store the result in one transaction, with no other change to the key in between.
//!
//! A write enters at [`minting`]. [`put`] accepts or refuses it, and hands it to one of three modules, which
//! makes its version.
//!
//! | module | subject |
//! |---|---|
//! | [`command`] | a client's write |
//! | [`minting`] | the node's epoch and deduplication cache, around a write |
//! | [`put`] | replays, refusals and the new dot |
//! | `siblings` | the version of a plain put or delete in a bucket with siblings |
//! | `last_write` | the same where the last write wins, and that of a plain touch |
//! | `crdt` | the version of a change, a touch or a delete of a CRDT |
//! | `accepted` | what these three share |
//! | [`edit`] | the stored value that a change or a touch is for |
//! | `expansion` | a write with a shortened context |
//! | [`blind_delete`] | a delete without a context |
//! | [`delete_wins`] | deletes that win over concurrent writes |
//! | [`growth`] | equal siblings, and the limits of a record |
//! | [`merge`] | a record from another replica |
//! | [`shed`] | reclaiming the space of expired values |

mod accepted;
pub mod blind_delete;
pub mod command;
mod crdt;
pub mod delete_wins;
pub mod edit;
mod expansion;
pub mod growth;
mod last_write;
pub mod merge;
pub mod minting;
pub mod put;
pub mod shed;
mod siblings;

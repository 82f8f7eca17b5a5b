//! Changes of one record at one replica. The functions are pure. The caller must read the record
//! and store the result in one transaction, with no other change to the key in between.
//!
//! | module | subject |
//! |---|---|
//! | [`command`] | a client's write |
//! | [`proposal`] | its rank in a last-write-wins bucket |
//! | `ranking` | what a proposal means for one attempt |
//! | [`put`] | its new version, at the coordinator |
//! | [`minting`] | the same with the node's epoch and deduplication cache |
//! | [`edit`] | changes and touches |
//! | `expansion` | a write with a shortened context |
//! | [`blind_delete`] | a delete without a context |
//! | [`delete_wins`] | deletes that win over concurrent writes |
//! | [`growth`] | equal siblings, and the limits of a record |
//! | [`merge`] | a record from another replica |
//! | [`shed`] | reclaiming the space of expired values, and of a reserve |

pub mod blind_delete;
pub mod command;
pub mod delete_wins;
pub mod edit;
mod expansion;
pub mod growth;
pub mod merge;
pub mod minting;
pub mod proposal;
pub mod put;
mod ranking;
pub mod shed;

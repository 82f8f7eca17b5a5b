//! Versions of one key: write events, sets of them, and records that can be compared and joined.
//!
//! | module | content |
//! |---|---|
//! | [`dot`] | the name of one write event |
//! | [`dvv`] | a set of write events: version vector plus loose dots |
//! | [`record`] | clock and siblings of one key, and their join |
//! | [`hlc`] | hybrid timestamps for last-write-wins |
//! | [`context`] | the opaque, authenticated token that clients carry |
//! | [`digest`] | canonical digests of records and version sets |
//! | [`truncate`] | keeping clocks short without losing causality |
//! | [`expired`] | the mark that is left of an expired value |
//! | [`twin`] | two versions of one put |

pub mod context;
pub mod digest;
pub mod dot;
pub mod dvv;
pub mod expired;
pub mod hlc;
pub mod record;
pub mod truncate;
pub mod twin;

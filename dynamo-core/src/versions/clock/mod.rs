//! Write events, sets of them, and their times.
//!
//! | module | content |
//! |---|---|
//! | [`dot`] | the name of one write event |
//! | [`dvv`] | a set of write events: version vector plus loose dots |
//! | [`actor`] | the name under which a replica mints dots |
//! | [`seen`] | the dots that a CRDT has seen |
//! | [`totals`] | the running totals of the counters that a reader was shown |
//! | [`hlc`] | hybrid timestamps for last-write-wins |
//! | [`generation`] | the latest winning delete that a version has seen |
//! | [`rank`] | the order of last-write-wins versions |
//! | [`codec`] | the binary form of a clock |
//! | [`context`] | the opaque, authenticated token that clients carry |
//! | [`names`] | the puts that a context names |
//! | [`shortened`] | the token of a context that is too long to be listed |

pub mod actor;
pub mod codec;
pub mod context;
pub mod dot;
pub mod dvv;
pub mod generation;
pub mod hlc;
pub mod names;
pub mod rank;
pub mod seen;
pub mod shortened;
pub mod totals;

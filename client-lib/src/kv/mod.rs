//! Objects: results of gets, content of puts, and the two forms in which they are sent.
//!
//! | module | noun |
//! |---|---|
//! | [`version`] | one version, and the set of concurrent ones |
//! | [`evidence`] | details about the work of the cluster for an answer |
//! | [`get`], [`put`], [`update`] | the calls, as builders |
//! | [`change`] | a change of a counter, set, register or map |
//! | [`batch`] | many calls in one request |
//! | [`keys`], [`watch`] | the keys of a bucket, and the states of an object, one after the other |
//! | [`feed`], [`entry`] | the changes of a bucket; a key with its state |
//! | [`warnings`] | the log of a feed or watch that is retrying |
//! | [`operation`] | the calls as plain values, once built |
//! | [`routed`], [`query`] | their form on the router's HTTP API |

pub(crate) mod batch;
pub(crate) mod bucket;
pub(crate) mod change;
pub(crate) mod entry;
pub(crate) mod evidence;
pub(crate) mod feed;
mod finite;
pub(crate) mod get;
pub(crate) mod keys;
pub(crate) mod operation;
pub(crate) mod put;
pub(crate) mod query;
pub(crate) mod routed;
pub(crate) mod update;
pub(crate) mod version;
pub(crate) mod warnings;
pub(crate) mod watch;

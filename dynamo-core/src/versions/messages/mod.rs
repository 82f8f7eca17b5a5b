//! Messages about one object.
//!
//! | module | between |
//! |---|---|
//! | [`coordinate`] | a router or a client library, and a coordinator |
//! | [`operations`] | a router and a coordinator: many of those in one message |
//! | [`watch`] | as the first, for a get that waits |
//! | [`replica`], [`record`], [`placement`] | a coordinator and the replicas |
//! | [`version7`] | the cluster and a client that cannot read its records |

pub mod coordinate;
pub mod operations;
pub mod placement;
mod recent_puts;
pub mod record;
pub mod replica;
pub mod version7;
pub mod watch;

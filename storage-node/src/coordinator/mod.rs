//! Request coordination (paper section 5): one client request is one pure state machine from
//! `dynamo_core::requests::quorum`, and a driver that performs its effects.
//!
//! | module | what |
//! |---|---|
//! | [`operation`] | a get, put or edit as its sender states it |
//! | [`group`] | runs the operations of one message in one task |
//! | [`request`] | the common part of all requests: ring, object, deadline |
//! | `driver` | runs one operation: its events, its timer, its end, and its remaining work |
//! | `mailbox` | the queue of its events |
//! | [`get`], [`put`] | perform the effects of the two state machines |
//! | [`watch`] | a get that waits until there is something new |
//! | [`mod@write`] | a put, delete, change or touch: decodes its message, and builds the response |
//! | `steps` | performs the effects of its `WriteOp` |
//! | `timeline` | the times of the replicas, for the slow-operation log |
//! | [`refusal`] | failures as problem documents |
//!
//! A request continues in the background after its response: late replies, repairs, replicas for
//! fallbacks. Its deadline ends this work. If the local store answers a write later than that, the
//! work ends then.

mod driver;
pub mod get;
pub mod group;
mod mailbox;
pub mod operation;
pub mod put;
pub mod refusal;
pub mod request;
mod steps;
mod timeline;
pub mod watch;
pub mod write;

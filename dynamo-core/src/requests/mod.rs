//! One get or put over several replicas (paper sections 4.5 and 4.6).
//!
//! | module | subject |
//! |---|---|
//! | [`admission`] | whether a router starts an operation, queues it or refuses it |
//! | [`budget`] | the limit for hedges and early fallbacks |
//! | [`routing`] | the node that coordinates a request |
//! | [`mod@write`] | the steps of a put, delete, change or touch at its coordinator |
//! | [`quorum`] | the request itself: nodes to ask, time to respond, replicas to repair |
//! | [`failure_detector`] | the failure detector: which peers are reachable and prompt |
//! | [`listing`] | the keys of a bucket, joined from the pages of several nodes |
//! | [`feed`] | the changes of a bucket since a cursor |
//! | [`freshness`] | the probability that a read sees a recent write |
//! | [`expiry_guard`] | the requests that a host refuses while it doubts its clock |
//! | [`coverage`] | how much of a bucket the reachable nodes can serve |

pub mod admission;
pub mod budget;
pub mod coverage;
pub mod expiry_guard;
pub mod failure_detector;
pub mod feed;
pub mod freshness;
pub mod listing;
pub mod quorum;
pub mod routing;
pub mod write;

//! The transport of one call to the cluster: a request that can be repeated, the endpoints, the
//! retries, and the loop that connects them.
//!
//! | module | noun |
//! |---|---|
//! | [`exchange`] | the request, response and errors of one HTTP exchange with one address |
//! | [`http`](self::http) | the exchanges of a client |
//! | [`connect`], [`pool`] | new connections, and idle ones |
//! | [`tls`] | trust in `https://` endpoints |
//! | [`endpoints`] | the addresses, and the suspect ones among them |
//! | [`addresses`] | the order of the IP addresses of one name |
//! | [`outage`] | the failures of a region since its last success |
//! | [`policy`], [`backoff`] | what is retried, and when |
//! | [`call`] | one call: attempts over several addresses until one answers |
//!
//! Not here: the meaning of the requests.

mod addresses;
pub(crate) mod backoff;
mod budget;
pub(crate) mod call;
pub(crate) mod connect;
pub(crate) mod endpoints;
pub(crate) mod exchange;
pub(crate) mod http;
mod outage;
mod policy;
mod pool;
pub(crate) mod probe;
mod tls;

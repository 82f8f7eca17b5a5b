//! The transport of one call to the cluster: a request that can be repeated, the endpoints, the
//! retries, and the loop that connects them.
//!
//! | module | noun |
//! |---|---|
//! | [`exchange`] | one HTTP exchange with one address |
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
pub(crate) mod endpoints;
pub(crate) mod exchange;
mod outage;
mod policy;
pub(crate) mod probe;
pub(crate) mod tls;

//! The base that every Atoll service shares: HTTP server, peer client, configuration, telemetry,
//! readiness.
//!
//! Nothing here knows about replication, versions or ownership. A decision of the protocol belongs
//! in `dynamo-core`, a route in the service that serves it.
//!
//! The modules are layers. Each imports only from those that come before it in this table.
//!
//! | module | contents |
//! |---|---|
//! | [`limits`], [`text`] | limits with their reasons; bytes as text |
//! | [`time`], [`rng`] | the only clock and the only random generator of a process |
//! | [`readiness`], [`shutdown`] | start and stop of a process |
//! | `allocator` | jemalloc, behind the feature `jemalloc` that every program has by default |
//! | [`config`] | defaults < file < environment < flags, refused with one clear line |
//! | `process` | CPU, memory and file descriptors of the process |
//! | [`mod@metrics`], [`window`] | tables of metrics on an injected registry, and their recent values |
//! | [`run_error`] | the reason for a service to end |
//! | [`disk`] | private files, files that show damage, files that are read again when they change |
//! | [`expiry`] | when to warn of certificates and API keys that expire |
//! | [`tls`] | certificates that are replaced while the process runs, handshakes with limits |
//! | [`kubernetes`] | requests to the Kubernetes API from inside a pod |
//! | [`telemetry`] | logs and traces |
//! | [`audit`] | the audit log of changes, as a chain of lines |
//! | `pipe` | one connection that carries many calls at a time |
//! | [`http`] | accept loop with limits, strict requests, bodies, the one error table |
//! | [`auth`] | API keys of clients |
//! | [`bulk_deletes`] | audit entries for clients that delete many objects |
//! | [`peer`] | calls between processes: identity, pool, deadlines, known outcomes |
//! | [`ring_watch`] | the newest snapshot of something that is long-polled, cached on disk |
//! | [`launch`] | the `main` that all services share |

// The unit tests get the allocator through `test-support`, which links this crate once more.
#[cfg(all(feature = "jemalloc", not(test), any(target_os = "linux", target_os = "macos")))]
mod allocator;
pub mod audit;
pub mod auth;
pub mod bulk_deletes;
pub mod config;
pub mod disk;
pub mod expiry;
pub mod http;
pub mod kubernetes;
pub mod launch;
pub mod limits;
pub mod metrics;
pub mod peer;
mod pipe;
mod process;
pub mod readiness;
pub mod ring_watch;
pub mod rng;
pub mod run_error;
pub mod shutdown;
pub mod telemetry;
pub mod text;
pub mod time;
pub mod tls;
pub mod window;

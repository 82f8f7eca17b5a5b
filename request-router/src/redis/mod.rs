//! The listener for Redis clients, RESP2 and RESP3. It translates
//! their commands to [operations](crate::operations), and refuses what these cannot promise.
//!
//! | module | does |
//! |---|---|
//! | [`wire`], `reply`, `failure` | bytes to commands; replies and errors to bytes |
//! | `table`, `command`, `unsupported` | the commands and their arguments; the reasons for refusals |
//! | `connection`, `backlog`, `memory` | reads, writes, and the limits of time and memory |
//! | `session`, `transaction` | the key, database and `MULTI` of a connection |
//! | `pipeline`, `permit` | the order of commands and of their replies; their scopes and rates |
//! | `refusals` | the log and the metric of refused commands |
//! | `spring` | the writes of Spring Session that must not create a key |
//! | `run`, `strings`, `collections`, `scan`, `cursors`, `glob` | a command as operations |
//! | `sentinel`, `failover`, `switch` | discovery for Sentinel clients; when clients must change routers |
//! | `info` | the sections of `INFO` |
//! | `reads` | the last reads of each key, in place of contexts |
//! | `database` | the bucket behind a number |
//!
//! Invariants: `TRYAGAIN` is said only if nothing was applied. Nil is said only for a confirmed
//! absence. Under load a command waits, because frameworks take an error for a logout.

mod backlog;
mod collections;
mod command;
mod connection;
mod cursors;
mod database;
mod exclusive;
mod failover;
mod failure;
mod glob;
mod info;
mod memory;
mod permit;
mod pipeline;
mod reads;
mod refusals;
mod replies;
mod reply;
mod run;
mod scan;
mod sentinel;
mod session;
mod spring;
mod strings;
pub(crate) mod switch;
mod table;
mod transaction;
mod unsupported;
pub mod wire;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;

use prometheus::IntCounter;
use service_kit::auth::address_rate::AddressRate;
use service_kit::config::Invalid;
use service_kit::http::accept::{Endpoint, Protocol, Stream};

pub use self::collections::{hash_change, set_change};
use self::cursors::Cursors;
use self::database::Database;
pub(crate) use self::database::DatabaseSetup;
use self::failover::Failover;
use self::failure::{Cause, Failure};
pub use self::glob::key_matches;
use self::info::KeyCounts;
use self::reads::RecentReads;
use self::refusals::RefusalLog;
use self::reply::Reply;
use self::table::{COMMANDS, Name};
use crate::limits::REDIS_API_KEYS_WAIT;
use crate::state::App;

/// The state that all Redis connections of a router share.
#[derive(Debug)]
pub struct Redis {
    app: App,
    /// The address for Sentinel clients, if the settings have one.
    advertised: Option<Endpoint>,
    failover: Failover,
    databases: Vec<Database>,
    /// The rate of addresses, shared with HTTP.
    rate: AddressRate,
    cursors: Cursors,
    key_counts: KeyCounts,
    reads: RecentReads,
    refusal_log: RefusalLog,
    /// Number of connections so far.
    connections: AtomicI64,
    /// The counter of successes for each row of [`COMMANDS`].
    successes: Vec<IntCounter>,
}

impl Redis {
    /// A listener with the settings of `app`.
    ///
    /// Fails if a database is no bucket.
    pub fn new(app: App, rate: AddressRate) -> Result<Self, Invalid> {
        let commands = &app.metrics.redis.commands;
        // Create each result at the start, so that alerts see the first failure as an increase.
        for cause in Cause::ALL {
            for name in ["get", "set"] {
                commands.with_label_values(&[name, cause.as_str()]);
            }
        }
        let successes = COMMANDS.iter().map(|row| commands.with_label_values(&[row.name, "ok"]));
        Ok(Self {
            advertised: app.config.redis.advertised()?,
            failover: Failover::default(),
            databases: app.config.redis.buckets()?.into_iter().map(Database::new).collect(),
            successes: successes.collect(),
            cursors: Cursors::default(),
            key_counts: KeyCounts::default(),
            reads: RecentReads::default(),
            refusal_log: RefusalLog::default(),
            connections: AtomicI64::new(0),
            rate,
            app,
        })
    }

    /// Counts the result of a command, and makes it a reply.
    fn conclude(&self, name: Name, result: Result<Reply, Failure>) -> Reply {
        match result {
            Ok(reply) => {
                if let Name::Supported(row) = name {
                    self.successes[row].inc();
                }
                reply
            }
            Err(failure) => {
                let labels = [name.as_str(), failure.cause.as_str()];
                self.app.metrics.redis.commands.with_label_values(&labels).inc();
                Reply::Error(failure.text)
            }
        }
    }
}

impl Protocol for Redis {
    fn full(&self) -> &'static [u8] {
        b"-ERR max number of clients reached, for this router or for this address \
          (limits.connections_per_address)\r\n"
    }

    fn speak(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        client: SocketAddr,
        dialed: Endpoint,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let eviction = self.failover.eviction(&self.app.serving.borrow(), client.ip());
        if let Some(failure) = eviction {
            return Box::pin(async move { self.refuse(stream, client.ip(), failure).await });
        }
        Box::pin(async move {
            // Some clients take any error of `AUTH` for a wrong password. The keys come with the ring.
            if self.app.keys.as_ref().is_some_and(|keys| !keys.knows_cluster()) {
                let ring = tokio::time::timeout(REDIS_API_KEYS_WAIT, self.app.watch.first());
                self.app.shutdown.unless_requested(ring).await;
            }
            connection::serve(&self, stream, client.ip(), dialed).await;
        })
    }
}

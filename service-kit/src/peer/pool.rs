//! Keep-alive connections to one address. The newest idle one is used first, so that surplus ones
//! grow old and are closed.
//!
//! Not here: the messages, and the meaning of a failure ([`super::PeerClient`]).

use std::sync::Arc;

use dynamo_core::id::NodeId;
use dynamo_core::time::Mono;
use http::HeaderValue;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::auth::Stream;
use super::config::PeerConfig;
use super::connection::Connection;
use super::identity::LastHeader;
use super::piped::Piped;
use crate::time::Clock;

/// A connection that is not in use.
struct Idle {
    connection: Connection,
    since: Mono,
}

/// The connections to one address.
pub(super) struct Pool {
    /// The address as the value of `Host`.
    pub(super) host: HeaderValue,
    /// One permit per connection that may be in use at once.
    pub(super) slots: Arc<Semaphore>,
    /// The permit for a handshake to continue after its call has given up.
    pub(super) abandoned: Semaphore,
    /// The stream of signed messages to the address.
    pub(super) stream: Stream,
    /// The pipe to the address.
    pub(super) piped: Piped,
    /// The node that messages were last addressed to, and the header that names it.
    pub(super) receiver: LastHeader<NodeId>,
    idle: Mutex<Vec<Idle>>,
}

impl Pool {
    pub(super) fn new(host: HeaderValue, config: &PeerConfig) -> Self {
        Self {
            host,
            slots: Arc::new(Semaphore::new(config.connections_max)),
            abandoned: Semaphore::new(1),
            stream: Stream::new(),
            piped: Piped::default(),
            receiver: LastHeader::default(),
            idle: Mutex::new(Vec::new()),
        }
    }

    /// Takes the newest usable connection.
    pub(super) fn take(&self, clock: &Clock, config: &PeerConfig) -> Option<Connection> {
        let now = clock.mono();
        let mut idle = self.idle.lock();
        while let Some(Idle { connection, since }) = idle.pop() {
            if !connection.is_closed()
                && now.since(since) < config.idle_timeout
                && now.since(connection.opened) < config.connection_age_max
            {
                return Some(connection);
            }
        }
        None
    }

    /// Returns a connection after its response was read to the end.
    pub(super) fn put(&self, connection: Connection, clock: &Clock, config: &PeerConfig) {
        if connection.is_closed() {
            return;
        }
        let now = clock.mono();
        let mut idle = self.idle.lock();
        if idle.len() >= config.idle_max {
            // The oldest is first, and the least likely to be usable.
            idle.remove(0);
        }
        idle.push(Idle { connection, since: now });
    }

    /// Drops connections that are too old to be used. True if none is left.
    pub(super) fn sweep(&self, clock: &Clock, config: &PeerConfig) -> bool {
        let now = clock.mono();
        let mut idle = self.idle.lock();
        idle.retain(|idle| {
            !idle.connection.is_closed() && now.since(idle.since) < config.idle_timeout
        });
        idle.is_empty() && self.slots.available_permits() == config.connections_max
    }

    /// Drops the connections that are not in use.
    pub(super) fn clear(&self) {
        self.piped.close();
        self.idle.lock().clear();
    }

    pub(super) fn idle_len(&self) -> usize {
        self.idle.lock().len()
    }
}

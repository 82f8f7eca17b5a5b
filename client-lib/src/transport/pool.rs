//! The idle connections to one endpoint.
//!
//! After a failover, a load balancer resets or ignores all connections that it had. So a failed or
//! overdue attempt closes the idle ones, and its retry opens a new one. The pools of hyper and
//! reqwest cannot do that without also losing the connections in use.

use std::collections::VecDeque;
use std::time::Instant;

use parking_lot::Mutex;

use crate::limits::{IDLE_CONNECTIONS_MAX, IDLE_TIMEOUT};
use crate::transport::connect::{Connection, Usage};

#[derive(Default)]
pub(super) struct Pool(Mutex<State>);

#[derive(Default)]
struct State {
    requests: VecDeque<Idle>,
    watches: VecDeque<Idle>,
    discarded_at: Option<Instant>,
}

struct Idle {
    connection: Connection,
    since: Instant,
}

impl Idle {
    fn is_usable(&self) -> bool {
        !self.connection.is_closed() && self.since.elapsed() < IDLE_TIMEOUT
    }
}

impl State {
    fn idle(&mut self, usage: Usage) -> &mut VecDeque<Idle> {
        match usage {
            Usage::Requests => &mut self.requests,
            Usage::Watches => &mut self.watches,
        }
    }
}

impl Pool {
    /// The connection that was used last, so that those which are not needed expire.
    pub(super) fn take(&self, usage: Usage) -> Option<Connection> {
        let mut state = self.0.lock();
        let mut latest_first = std::iter::from_fn(|| state.idle(usage).pop_back());
        latest_first.find(Idle::is_usable).map(|idle| idle.connection)
    }

    pub(super) fn put(&self, usage: Usage, connection: Connection) {
        let mut state = self.0.lock();
        let idle = state.idle(usage);
        if idle.len() >= IDLE_CONNECTIONS_MAX {
            idle.pop_front();
        }
        idle.push_back(Idle { connection, since: Instant::now() });
    }

    /// Closes the idle connections, because of an attempt that was `sent` then. An attempt from
    /// before the last discard says nothing about them: each has had a response since. So many
    /// attempts that fail together discard only once.
    pub(super) fn discard(&self, sent: Instant) {
        let mut state = self.0.lock();
        if state.discarded_at <= Some(sent) {
            *state = State { discarded_at: Some(Instant::now()), ..State::default() };
        }
    }

    /// Closes the connections that have been idle for too long. True if any is left.
    pub(super) fn expire(&self) -> bool {
        let mut state = self.0.lock();
        state.requests.retain(Idle::is_usable);
        state.watches.retain(Idle::is_usable);
        !state.requests.is_empty() || !state.watches.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, DuplexStream};

    use super::*;

    /// A connection, and the server's end of it.
    async fn open() -> (Connection, DuplexStream) {
        let (near, far) = tokio::io::duplex(64);
        let (connection, io) =
            hyper::client::conn::http1::handshake(TokioIo::new(near)).await.unwrap();
        tokio::spawn(io);
        (connection, far)
    }

    #[tokio::test]
    async fn attempts_that_fail_together_close_the_idle_connections_once() {
        let pool = Pool::default();
        let (idle, mut server_of_idle) = open().await;
        let (in_use, _server_of_in_use) = open().await;
        pool.put(Usage::Watches, idle);
        let sent = Instant::now() - Duration::from_millis(1);
        pool.discard(sent);
        assert_eq!(server_of_idle.read(&mut [0]).await.unwrap(), 0, "it is closed");

        pool.put(Usage::Requests, in_use);
        pool.discard(sent);
        assert!(pool.expire(), "a connection that has had a response since then stays");
        pool.discard(Instant::now());
        assert!(pool.take(Usage::Requests).is_none());
    }

    #[tokio::test]
    async fn a_connection_that_is_closed_or_too_old_is_not_used() {
        let pool = Pool::default();
        let (connection, _server) = open().await;
        let since = Instant::now() - IDLE_TIMEOUT;
        pool.0.lock().requests.push_back(Idle { connection, since });
        let (mut closed, server) = open().await;
        drop(server);
        while closed.ready().await.is_ok() {
            tokio::task::yield_now().await;
        }
        pool.put(Usage::Requests, closed);
        assert!(pool.take(Usage::Requests).is_none());
    }
}

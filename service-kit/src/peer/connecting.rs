//! New connections for calls.
//!
//! Invariant: a peer that is only busy can be reached, however short the calls to it are. So only its
//! kernel must accept a connection within the connect timeout, and one handshake with each address
//! continues after its call has given up. The next call finds that connection in the pool.

use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use super::call::{NotSentReason, PeerError, PeerRequest};
use super::caller::Caller;
use super::connection::Connection;
use super::connector::Connector;
use super::pool::Pool;
use crate::limits::TLS_HANDSHAKE_TIMEOUT;

impl<C: Connector> Caller<C> {
    /// Opens a connection for `request`.
    pub(super) async fn connect(
        self: &Arc<Self>,
        pool: &Arc<Pool>,
        request: &PeerRequest<'_>,
    ) -> Result<Connection, PeerError> {
        let (call, opened) = oneshot::channel();
        tokio::spawn(Arc::clone(self).open_for(call, Arc::clone(pool), request.address.to_owned()));
        let wait = if request.fails_over { self.config.connect_timeout } else { request.timeout };
        match timeout(wait, opened).await {
            Ok(Ok(opened)) => opened.map_err(PeerError::NotSent),
            Ok(Err(_)) | Err(_) => Err(PeerError::NotSent(NotSentReason::ConnectTimeout)),
        }
    }

    async fn open_for(
        self: Arc<Self>,
        mut call: oneshot::Sender<Result<Connection, NotSentReason>>,
        pool: Arc<Pool>,
        address: String,
    ) {
        let mut opening = pin!(self.open(&address));
        let unused = tokio::select! {
            opened = &mut opening => call.send(opened).err(),
            () = call.closed() => match pool.abandoned.try_acquire() {
                Ok(_only_one) => Some(opening.await),
                Err(_) => None,
            },
        };
        if let Some(Ok(connection)) = unused {
            pool.put(connection, &self.clock, &self.config);
        }
    }

    async fn open(&self, address: &str) -> Result<Connection, NotSentReason> {
        let stream = self.stream_to(address).await?;
        let connection = Connection::start(stream, self.clock.mono()).await;
        let connection = connection.map_err(|error| NotSentReason::Connect(error.to_string()))?;
        self.metrics.connects.inc();
        Ok(connection)
    }

    /// Connects to `address`, and completes the TLS handshake if there is one.
    pub(super) async fn stream_to(&self, address: &str) -> Result<C::Stream, NotSentReason> {
        let accepted_by = Instant::now() + self.config.connect_timeout;
        let connecting = self.connector.connect(address, accepted_by);
        match timeout_at(accepted_by + TLS_HANDSHAKE_TIMEOUT, connecting).await {
            Ok(Ok(stream)) => Ok(stream),
            Ok(Err(error)) if error.kind() != ErrorKind::TimedOut => {
                Err(NotSentReason::Connect(error.to_string()))
            }
            Ok(Err(_)) | Err(_) => Err(NotSentReason::ConnectTimeout),
        }
    }
}

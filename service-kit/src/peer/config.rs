//! The bounds of a peer client.

use std::time::Duration;

use dynamo_core::limits::RECORD_MESSAGE_BYTES_MAX;

use crate::limits::{
    PEER_CONNECT_TIMEOUT, PEER_CONNECTION_AGE_MAX, PEER_CONNECTIONS_PER_PEER_MAX,
    PEER_IDLE_PER_PEER_MAX, PEER_IDLE_TIMEOUT, PIPE_SILENCE_MAX,
};

/// Bounds of a client. The reasons are with the constants in [`crate::limits`].
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// Time for the host of a peer to accept a connection, within the deadline of the call.
    pub connect_timeout: Duration,
    /// Idle connections kept per address.
    pub idle_max: usize,
    /// Connections in use at once per address.
    pub connections_max: usize,
    /// Time an idle connection is kept.
    pub idle_timeout: Duration,
    /// Age at which a connection is replaced.
    pub connection_age_max: Duration,
    /// Bytes of a response.
    pub response_bytes_max: usize,
    /// True if an address that is called often gets a pipe.
    pub pipes: bool,
    /// Time without any response after which a pipe gets no more calls.
    pub pipe_silence_max: Duration,
}

impl Default for PeerConfig {
    fn default() -> Self {
        Self {
            connect_timeout: PEER_CONNECT_TIMEOUT,
            idle_max: PEER_IDLE_PER_PEER_MAX,
            connections_max: PEER_CONNECTIONS_PER_PEER_MAX,
            idle_timeout: PEER_IDLE_TIMEOUT,
            connection_age_max: PEER_CONNECTION_AGE_MAX,
            response_bytes_max: RECORD_MESSAGE_BYTES_MAX,
            pipes: false,
            pipe_silence_max: PIPE_SILENCE_MAX,
        }
    }
}

//! Authentication between the processes of a cluster. Each message carries an HMAC-SHA256, made
//! with a key that all hosts share. It covers everything that determines the meaning of the
//! message.
//!
//! | module | contents |
//! |---|---|
//! | [`keyring`] | up to three keys from a file: all are accepted, the first signs |
//! | [`signature`] | the header `x-atoll-auth`, and the data that it signs |
//! | [`replay`] | every signed message is accepted only once |
//! | [`signing`] | the sending side: the state that a client keeps of each receiver |
//! | [`body`] | a body that is checked while it is read |
//!
//! Each receiver draws a random number when it starts. A sender learns it from the receiver's first
//! refusal, and signs it with each message. So a message for one process is useless at another, and
//! after a restart. In the same way a sender learns the time of a receiver with a different clock.
//!
//! Invariant: a handler behind a gate with keys never sees a message, nor the end of a body, with
//! an unchecked signature. A message that is refused here had no effect.
//!
//! Not here: secrecy, and proof that a response comes from the peer: both come from [`crate::tls`].
//! Anybody with a key can send messages in the name of any node.

mod body;
mod keyring;
mod replay;
mod signature;
mod signing;

pub use keyring::PeerKeyring;
pub(super) use signature::BodyHash;
pub(super) use signing::Stream;

use std::path::PathBuf;
use std::sync::Arc;

use axum::extract::Request;
use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::Mutex;
use prometheus::{IntCounterVec, Registry};
use serde::{Deserialize, Serialize};

use crate::config::{Invalid, Protection, Validate};
use crate::disk::reloaded::{ReloadMetrics, Reloaded};
use crate::http::error::{ErrorCode, Problem};
use crate::limits::PEER_SKEW_MAX;
use crate::metrics::PeerAuthMetrics;
use crate::peer::call::PeerResponse;
use crate::rng::OsEntropy;
use crate::run_error::RunError;
use crate::shutdown::Shutdown;
use crate::time::Clock;
use crate::tls::config::TlsConfig;

use body::VerifiedBody;
use replay::{ReplayCheck, Replays};
use signature::{Claim, X_ATOLL_AUTH};

/// The random number of a receiver, in its refusals.
pub(super) const X_ATOLL_RECEIVER: HeaderName = HeaderName::from_static("x-atoll-receiver");

/// The time of a receiver, in its refusals of messages with a different time
/// ([`signature::sign_time`]).
const X_ATOLL_RECEIVER_TIME: HeaderName = HeaderName::from_static("x-atoll-receiver-time");

/// The name of the file in metrics and logs.
const FILE: &str = "peer_keys";

/// The way in which peers authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerAuthMode {
    /// No authentication: every peer that connects is trusted.
    None,
    /// With a key that all hosts of the cluster share.
    Hmac,
}

/// The `[peer_auth]` table of every service. By default peers do not authenticate, and only this
/// host may connect.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PeerAuthConfig {
    /// `hmac`, or `none` for a network that only hosts of the cluster can reach.
    pub mode: Option<PeerAuthMode>,
    /// File with one to three keys, one per line; the first signs.
    pub keys_file: Option<PathBuf>,
}

impl PeerAuthConfig {
    /// The protection of a listener that other hosts can reach: signatures, or the certificates
    /// that `tls` requires.
    pub fn protection(&self, tls: &TlsConfig) -> Protection {
        let signed = self.mode.map(|mode| mode == PeerAuthMode::Hmac);
        let on = if tls.is_mutual() { Some(true) } else { signed };
        Protection { setting: "peer_auth.mode", on }
    }
}

impl Validate for PeerAuthConfig {
    fn validate(&self) -> Result<(), Invalid> {
        match (self.mode, &self.keys_file) {
            (Some(PeerAuthMode::Hmac), None) => {
                let reason = "is required if peer_auth.mode is \"hmac\"";
                Err(Invalid::new("peer_auth.keys_file", reason))
            }
            (Some(PeerAuthMode::None) | None, Some(_)) => {
                let reason = "must be \"hmac\" if peer_auth.keys_file is set; otherwise the keys \
                              would protect nothing";
                Err(Invalid::new("peer_auth.mode", reason))
            }
            _ => Ok(()),
        }
    }
}

/// Signs outgoing messages and checks incoming ones; does neither if peers are not authenticated.
/// Clones share keys and state.
#[derive(Clone, Default)]
pub struct PeerAuth(Option<Arc<HmacState>>);

struct HmacState {
    keys: Arc<Reloaded<PeerKeyring>>,
    clock: Clock,
    /// The random number of this process as a receiver.
    receiver: u64,
    replays: Mutex<Replays>,
    refused: IntCounterVec,
}

/// Reason for refusing a message; a word for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Distrust {
    Missing,
    Malformed,
    UnknownKey,
    OtherReceiver,
    BadSignature,
    ClockSkew {
        /// The stream of the message.
        stream: u64,
    },
    Replayed,
    TooManyStreams,
    Body,
}

impl Distrust {
    fn as_str(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Malformed => "malformed",
            Self::UnknownKey => "unknown_key",
            Self::OtherReceiver => "other_receiver",
            Self::BadSignature => "bad_signature",
            Self::ClockSkew { .. } => "clock_skew",
            Self::Replayed => "replayed",
            Self::TooManyStreams => "too_many_streams",
            Self::Body => "body",
        }
    }

    /// The response. It reveals nothing about keys or the reason, except that the receiver's random
    /// number is missing. That number is no secret.
    fn problem(self) -> Problem {
        match self {
            Self::ClockSkew { .. } => {
                let detail = "the clocks of both hosts differ by more than a minute";
                Problem::new(ErrorCode::ClockSkew, detail)
            }
            Self::TooManyStreams => {
                Problem::new(ErrorCode::Overloaded, "too many processes send messages at once")
            }
            _ => Problem::new(
                ErrorCode::Unauthorized,
                "only processes of the cluster may use this route",
            ),
        }
    }
}

impl PeerAuth {
    /// Peers are not authenticated.
    pub fn off() -> Self {
        Self(None)
    }

    /// Reads the keys for the first time, if the settings enable them.
    ///
    /// Fails if the file is unusable, or metrics are registered already.
    pub fn load(
        config: &PeerAuthConfig,
        clock: Clock,
        registry: &Registry,
        metrics: ReloadMetrics,
    ) -> Result<Self, RunError> {
        config.validate()?;
        let (Some(PeerAuthMode::Hmac), Some(path)) = (config.mode, &config.keys_file) else {
            return Ok(Self::off());
        };
        let keys = Reloaded::load(FILE, path, PeerKeyring::read, metrics)
            .map_err(|reason| Invalid::new("peer_auth.keys_file", reason))?;
        let PeerAuthMetrics { refused } = PeerAuthMetrics::register(registry)?;
        Ok(Self(Some(Arc::new(HmacState {
            keys: Arc::new(keys),
            clock,
            receiver: OsEntropy.next_u64().max(1),
            replays: Mutex::default(),
            refused,
        }))))
    }

    /// True if messages are signed and checked.
    pub fn is_on(&self) -> bool {
        self.0.is_some()
    }

    /// True if a message claims to come from a host. [`Self::check`] verifies the claim.
    pub(super) fn is_claimed(headers: &HeaderMap) -> bool {
        headers.contains_key(X_ATOLL_AUTH)
    }

    /// Reloads the file of the keys when it changes, until the process stops.
    pub async fn follow(self, shutdown: Shutdown) {
        if let Some(shared) = self.0 {
            Arc::clone(&shared.keys).follow(shutdown, || {}).await;
        }
    }

    /// The hash of a body, if messages are signed. It is computed once, even if the body is sent
    /// again.
    pub(super) fn hash(&self, body: &Bytes) -> Option<BodyHash> {
        self.0.as_ref().map(|_| BodyHash::of(body))
    }

    /// Signs a message as the next of `stream`. Must be called right before sending: messages of a
    /// stream may overtake each other only a little.
    pub(super) fn sign<B>(
        &self,
        message: &mut http::Request<B>,
        body: Option<&BodyHash>,
        stream: &Stream,
    ) {
        let (Some(shared), Some(body)) = (&self.0, body) else { return };
        let claim = Claim {
            time: stream.time(shared.clock.wall()),
            stream: stream.id,
            number: stream.next(),
            receiver: stream.receiver(),
        };
        let keys = shared.keys.current();
        let (method, uri, headers) = (message.method(), message.uri(), message.headers());
        let value = claim.sign(keys.first(), method, uri, headers, body);
        message.headers_mut().insert(X_ATOLL_AUTH, value);
    }

    /// Learns from the refusal of a message that was signed for the receiver number `signed_for`.
    /// True if the message should be signed and sent again. It was refused unread, so this is safe
    /// for any message.
    pub(super) fn learn(&self, stream: &Stream, signed_for: u64, refusal: &PeerResponse) -> bool {
        let Some(shared) = &self.0 else { return false };
        let (status, headers) = (refusal.status, &refusal.headers);
        let Some(time) = headers.get(X_ATOLL_RECEIVER_TIME) else {
            return stream.learn(signed_for, status, headers);
        };
        let time = signature::verify_time(&shared.keys.current(), time, stream.id, signed_for);
        if let Some(time) = time {
            stream.learn_time(time, shared.clock.wall());
        }
        time.is_some()
    }

    /// Checks the signature of a message. Its body is checked while it is read.
    ///
    /// # Errors
    /// 401, 409 `clock_skew`, or 503 if too many processes send messages.
    pub(super) fn check(&self, request: Request) -> Result<Request, Problem> {
        let Some(shared) = &self.0 else { return Ok(request) };
        let checked = shared.check(&request);
        let (parts, body) = request.into_parts();
        let forged = || shared.refused.with_label_values(&[Distrust::Body.as_str()]);
        let checked =
            checked.and_then(|hash| VerifiedBody::new(body, hash, forged).ok_or(Distrust::Body));
        match checked {
            Ok(body) => Ok(Request::from_parts(parts, body)),
            Err(distrust) => {
                shared.refused.with_label_values(&[distrust.as_str()]).inc();
                tracing::debug!(reason = distrust.as_str(), "a message failed authentication");
                let problem = match distrust {
                    // The sender learns our receiver number from this, and sends the message again
                    // at once.
                    Distrust::OtherReceiver => distrust.problem().retryable(true),
                    Distrust::ClockSkew { stream } => {
                        let keys = shared.keys.current();
                        let now = shared.clock.wall();
                        let time = signature::sign_time(keys.first(), now, stream, shared.receiver);
                        distrust.problem().header(X_ATOLL_RECEIVER_TIME, time)
                    }
                    _ => distrust.problem(),
                };
                Err(problem.header(X_ATOLL_RECEIVER, HeaderValue::from(shared.receiver)))
            }
        }
    }
}

impl HmacState {
    fn check(&self, request: &Request) -> Result<BodyHash, Distrust> {
        let value = request.headers().get(X_ATOLL_AUTH).ok_or(Distrust::Missing)?;
        let presented = signature::Presented::parse(value).ok_or(Distrust::Malformed)?;
        let keys = self.keys.current();
        let key = keys.find(presented.key).ok_or(Distrust::UnknownKey)?;
        if !presented.verify(key, request.method(), request.uri(), request.headers()) {
            return Err(Distrust::BadSignature);
        }
        let Claim { time, stream, number, receiver } = presented.claim;
        if receiver != self.receiver {
            return Err(Distrust::OtherReceiver);
        }
        let now = self.clock.wall();
        if now.since(time).max(time.since(now)) > PEER_SKEW_MAX {
            return Err(Distrust::ClockSkew { stream });
        }
        let mut replays = self.replays.lock();
        match replays.take(stream, number, self.clock.mono()) {
            ReplayCheck::New => Ok(presented.body),
            ReplayCheck::Seen => Err(Distrust::Replayed),
            ReplayCheck::Full => Err(Distrust::TooManyStreams),
        }
    }
}

impl std::fmt::Debug for PeerAuth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.is_on() { "PeerAuth(hmac)" } else { "PeerAuth(off)" })
    }
}

#[cfg(test)]
mod tests;

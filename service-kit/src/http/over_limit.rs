//! The response to a connection that exceeds a limit. A plain write and close would often lose it:
//! the kernel resets a connection that is closed with unread bytes, and HTTP clients discard a
//! response that arrives before their request.

use std::io;

use dynamo_core::wire::headers::PROXY_RETRIES;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::accept::Stream;
use super::error::{ErrorCode, Problem};
use super::refusal::closing_response;
use super::slots::Exceeded;
use crate::limits::{LINGER, REFUSAL_SILENCE};

/// Bytes of a refused request that are read and dropped in one read.
const DROPPED_AT_ONCE: usize = 8 * 1024;

/// What a listener sends to a connection that exceeds a limit.
#[derive(Debug, Clone, Copy)]
pub(super) enum Refusal {
    /// A problem document, as the response to the first request.
    Http,
    /// These bytes, at once.
    Fixed(&'static [u8]),
}

impl Refusal {
    /// `request` is what has arrived so far. Clients shrink their pools after a 503. A proxy that
    /// retries would eject the router for it, so it gets a 429.
    pub(super) fn bytes(self, exceeded: Exceeded, request: &[u8]) -> Vec<u8> {
        let detail = match (self, exceeded) {
            (Self::Fixed(bytes), _) => return bytes.to_vec(),
            (Self::Http, Exceeded::PerAddress(max)) => format!(
                "this address has its maximum of {max} connections; open fewer, or raise the \
                 setting limits.connections_per_address"
            ),
            (Self::Http, Exceeded::Total(max)) => format!(
                "this port has its maximum of {max} connections; open fewer, or add hosts (a low \
                 limit of open files, ulimit -n, lowers the maximum)"
            ),
        };
        let (problem, header) = (Problem::new(ErrorCode::Overloaded, detail), PROXY_RETRIES);
        let mut names = request.windows(header.len());
        let is_proxy = names.any(|name| name.eq_ignore_ascii_case(header.as_bytes()));
        closing_response(if is_proxy { problem.for_client() } else { problem })
    }

    /// Sends the refusal, and drops what the client sends until it closes the connection.
    pub(super) async fn deliver(self, mut stream: Box<dyn Stream>, exceeded: Exceeded) {
        let delivery = async {
            let mut scratch = vec![0; DROPPED_AT_ONCE];
            if matches!(self, Self::Http) {
                // A silent client gets the response too.
                timeout(REFUSAL_SILENCE, stream.read(&mut scratch)).await.ok().transpose()?;
            }
            stream.write_all(&self.bytes(exceeded, &scratch)).await?;
            stream.shutdown().await?;
            while timeout(REFUSAL_SILENCE, stream.read(&mut scratch)).await?? > 0 {}
            io::Result::Ok(())
        };
        if let Err(error) = timeout(LINGER, delivery).await.unwrap_or_else(|late| Err(late.into()))
        {
            tracing::debug!(%error, "a refused client did not close its connection");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_per_address_is_named_by_its_setting() {
        let response =
            String::from_utf8(Refusal::Http.bytes(Exceeded::PerAddress(7), b"")).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 503 ") && head.contains("retry-after: 1"), "{head}");
        let problem: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(problem["outcome"], "not_applied");
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains(" 7 ") && detail.ends_with("limits.connections_per_address"));
    }

    #[test]
    fn a_retrying_proxy_gets_429() {
        let request = b"GET / HTTP/1.1\r\nX-Atoll-Proxy-Retries: true\r\n\r\n";
        assert!(Refusal::Http.bytes(Exceeded::Total(7), request).starts_with(b"HTTP/1.1 429 "));
    }
}

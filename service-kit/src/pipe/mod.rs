//! One connection between two processes that carries many requests at a time.
//!
//! A request of its own over HTTP costs more than most requests do: a head to write and to parse, a
//! system call for each direction, and a connection that nobody else can use meanwhile. A pipe
//! begins as an HTTP/1.1 request with `Upgrade: atoll-pipe/1`. After it both sides send frames. All
//! frames that are ready leave in one write, and answers come in any order.
//!
//! The requests are those of HTTP, with method, path, headers and body. They pass the same checks
//! and routes, so a handler does not notice. A host that does not know pipes answers the opening
//! with an ordinary refusal, and gets single requests.
//!
//! | module | contents |
//! |---|---|
//! | [`frame`] | the form of the frames |
//! | [`wire`] | frames in and out of a connection |
//! | [`caller`] | the side that asks |
//! | [`server`] | the side that answers |
//!
//! Not here: when a pipe is opened and what its failures mean ([`crate::peer`]), and the handling of
//! a request ([`crate::http`]).

mod caller;
mod frame;
mod server;
mod wire;

use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderValue};

pub use caller::BodySink;
pub(crate) use caller::{Pipe, PipeError, PipeLimits, fits};
pub(crate) use server::{Answer, serve};

/// The path of the request that opens a pipe.
pub(crate) const PIPE_PATH: &str = "/v1/pipe";

/// The protocol that the request asks for, with the version of the frames.
const PROTOCOL: &str = "atoll-pipe/1";

/// Adds the headers that ask for a pipe, or agree to one.
pub(crate) fn announce(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(PROTOCOL));
}

/// True if the headers ask for a pipe, or agree to one.
pub(crate) fn is_announced(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|protocol| protocol == PROTOCOL)
}

//! The collection of an array reply, such as that of `MGET` or `KEYS`.

use service_kit::http::body::ByteReservation;

use super::failure::Failure;
use super::reply::Reply;
use crate::limits::{REDIS_PIPELINE_BYTES_MAX, REDIS_REPLY_BYTES_MAX};
use crate::state::App;

/// A reply of many parts that is being collected, within its limit and the memory of the router.
#[derive(Debug)]
pub(super) struct Replies<'a> {
    app: &'a App,
    all: Vec<Reply>,
    bytes: usize,
    memory: Vec<ByteReservation>,
}

impl<'a> Replies<'a> {
    pub(super) fn new(app: &'a App) -> Self {
        Self { app, all: Vec::new(), bytes: 0, memory: Vec::new() }
    }

    pub(super) fn push(&mut self, reply: Reply) -> Result<(), Failure> {
        self.bytes += reply.size();
        if self.bytes > REDIS_REPLY_BYTES_MAX {
            return Err(Failure::unsupported(format_args!(
                "the reply would have more than {REDIS_REPLY_BYTES_MAX} bytes; ask for fewer keys"
            )));
        }
        if self.bytes > 2 * REDIS_PIPELINE_BYTES_MAX {
            self.memory.push(self.app.read_ahead.reserve(reply.size())?);
        }
        self.all.push(reply);
        Ok(())
    }

    pub(super) fn into_array(self) -> Reply {
        Reply::Array(self.all)
    }
}

//! Router to coordinator: many operations in one message, each with its own response.
//!
//! ```text
//! message: ( [`OperationLine`] as JSON │ line feed │ bytes of its value )*
//! answer:  ( [`ResponseLine`] as JSON    │ line feed │ bytes of its values )*
//! ```
//! Each line states the length of the bytes behind it. The responses come in the order in which
//! they are ready, so a slow operation holds up no other. The path has the version of this form.
//!
//! Without peer authentication, as in `atoll dev`, curl can send a message:
//!
//! ```sh
//! curl localhost:7710/v1/coordinate/operations --data-binary \
//!     '{"op":{"get":{"bucket":"carts","key":"bob","values":true}}}
//! '
//! ```

use std::borrow::Cow;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::coordinate::{
    ContentDto, EditMessage, GetMessage, GetResponse, PutMessage, PutResponse,
};
use crate::limits::{
    DEADLINE_HOP_MS, FRAME_HEADER_BYTES_MAX, OPERATIONS_MAX, RECORD_MESSAGE_BYTES_MAX,
    TIMEOUT_MS_MAX,
};
use crate::time::{Mono, WallMs};
use crate::versions::clock::context::peek_rank;
use crate::versions::clock::rank::Rank;
use crate::versions::lww::proposal::{Proposal, Subject, WriteKind};
use crate::wire::frame::FrameError;

/// `POST` of operations; returns a stream of their responses.
pub const COORDINATE_OPERATIONS_PATH: &str = "/v1/coordinate/operations";

/// Media type of both bodies.
pub const OPERATIONS_CONTENT_TYPE: &str = "application/vnd.atoll.operations";

/// Bytes of a line, with its end.
const LINE_BYTES_MAX: usize = FRAME_HEADER_BYTES_MAX + 1;

/// One operation on one object.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationMessage {
    Get(GetMessage),
    /// A put or a delete.
    Put(PutMessage),
    /// A change or a touch.
    Edit(EditMessage),
}

impl OperationMessage {
    /// The write as its proposer sees it; `None` for a get.
    pub fn subject(&self, delete_wins: bool) -> Option<Subject> {
        let (write, kind) = match self {
            Self::Get(_) => return None,
            Self::Edit(edit) => (&edit.write, WriteKind::Edit),
            Self::Put(write) if write.content == ContentDto::Tombstone => {
                (write, WriteKind::Delete { is_partial: write.session.is_partial })
            }
            Self::Put(write) => (write, WriteKind::Put),
        };
        let context = write.context.as_deref().map(peek_rank);
        Some(Subject { id: write.put_id, kind, context, delete_wins })
    }

    /// Bytes of the value that belongs to it.
    pub fn value_len(&self) -> usize {
        match self {
            Self::Get(_) => 0,
            Self::Put(write) | Self::Edit(EditMessage { write, .. }) => match write.content {
                ContentDto::Value { len, .. } => len,
                ContentDto::Tombstone => 0,
            },
        }
    }
}

/// One attempt of an operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperationLine<'a> {
    pub op: Cow<'a, OperationMessage>,
    /// Time for it, from the arrival of the message. The deadline of the message holds too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The id of the client's request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Cow<'a, str>>,
    /// Its place in a trace (W3C Trace Context).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<Cow<'a, str>>,
    /// True if another attempt of a write may have been applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// True if `repeated` only stands for an idempotency key: no other attempt is known.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub first: bool,
    /// Time at which the first attempt of a write began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent: Option<WallMs>,
    /// The rank of a write in a last-write-wins bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposal: Option<Proposal>,
}

/// The deadlines of the operations of one message.
///
/// The lines are not rewritten if a message is queued or resent. Only its header has the remaining
/// time, which refers to its longest operation. The difference is the time already spent, for all
/// of its operations.
#[derive(Debug, Clone, Copy)]
pub struct Deadlines {
    arrived: Mono,
    spent: Duration,
    of_message: Option<Mono>,
}

impl Deadlines {
    /// The milliseconds that a sender with `deadline` states at `now`. It keeps time for the response.
    pub fn stated_ms(deadline: Mono, now: Mono) -> u64 {
        let left = u64::try_from(deadline.since(now).as_millis()).unwrap_or(u64::MAX);
        left.saturating_sub(DEADLINE_HOP_MS)
    }

    /// For a message with these [`OperationLine::timeout_ms`], whose head has stated `of_message`.
    pub fn new(
        timeouts_ms: impl IntoIterator<Item = u64>,
        arrived: Mono,
        of_message: Option<Mono>,
    ) -> Self {
        let longest = timeout(timeouts_ms.into_iter().max().unwrap_or(0));
        let spent = of_message.map_or(Duration::ZERO, |end| arrived.plus(longest).since(end));
        Self { arrived, spent, of_message }
    }

    /// The deadline of the operation with `timeout_ms`; `None` if no timeout was given.
    pub fn of(&self, timeout_ms: Option<u64>) -> Option<Mono> {
        let own = timeout_ms.map(|ms| self.arrived.plus(timeout(ms).saturating_sub(self.spent)));
        own.into_iter().chain(self.of_message).min()
    }
}

fn timeout(ms: u64) -> Duration {
    Duration::from_millis(ms.min(TIMEOUT_MS_MAX))
}

/// The response to one operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ResponseLine {
    /// The place of the operation in its message, from 0.
    pub index: usize,
    pub result: OperationResult,
}

/// What became of an operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OperationResult {
    Got(GetResponse),
    Written(PutResponse),
    /// Only for a write with a first proposal.
    Outranked(RankReport),
    Refused(Refusal),
}

/// Asks a router for the second proposal of a write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RankReport {
    /// The rank that the proposal must exceed.
    pub rank: Rank,
    /// The fallbacks that it has relied on.
    pub hinted: u8,
    /// For a delete without a context: what it has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
}

/// A refusal as a request of its own would get it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Refusal {
    pub status: u16,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<(String, String)>,
    /// The problem document.
    pub problem: serde_json::Value,
}

impl OperationResult {
    /// The lengths of the values behind its line.
    fn value_lens(&self) -> impl Iterator<Item = usize> {
        let siblings = match self {
            Self::Got(GetResponse { versions, .. })
            | Self::Written(PutResponse { versions, .. })
                if versions.values =>
            {
                &*versions.siblings
            }
            _ => &[],
        };
        siblings.iter().map(|sibling| sibling.len)
    }
}

/// Adds a line and the values behind it to `out`.
///
/// Fails without adding anything if the line cannot be serialized or is too long.
pub fn encode_line<'a>(
    line: &impl Serialize,
    values: impl IntoIterator<Item = &'a Bytes>,
    out: &mut Vec<u8>,
) -> Result<(), FrameError> {
    let start = out.len();
    let written = serde_json::to_writer(&mut *out, line);
    if written.is_err() || out.len() - start > FRAME_HEADER_BYTES_MAX {
        out.truncate(start);
        return Err(written.map_or_else(FrameError::Header, |()| FrameError::HeaderTooLong));
    }
    out.push(b'\n');
    for value in values {
        out.extend_from_slice(value);
    }
    Ok(())
}

/// The operations of a message, with their values. Line ends behind a value are skipped, and the
/// last line needs none.
///
/// Fails if the message is malformed or has more than [`OPERATIONS_MAX`] operations.
pub fn decode_operations(
    mut message: Bytes,
) -> Result<Vec<(OperationLine<'static>, Bytes)>, FrameError> {
    let mut operations = Vec::new();
    loop {
        message.advance(message.len() - message.trim_ascii_start().len());
        if message.is_empty() {
            return Ok(operations);
        }
        if operations.len() == OPERATIONS_MAX {
            return Err(FrameError::TooManyOperations);
        }
        let end = memchr::memchr(b'\n', &message).map_or(message.len(), |at| at + 1);
        let line: OperationLine<'static> = parse_line(message.get(..end).unwrap_or_default())?;
        message.advance(end);
        let length = line.op.value_len();
        if length > message.len() {
            return Err(FrameError::Body);
        }
        operations.push((line, message.split_to(length)));
    }
}

fn parse_line<T: DeserializeOwned>(line: &[u8]) -> Result<T, FrameError> {
    if line.len() > LINE_BYTES_MAX {
        return Err(FrameError::HeaderTooLong);
    }
    // One check of the whole text is cheaper than one for each of its strings.
    let json = str::from_utf8(line).map_err(<serde_json::Error as serde::de::Error>::custom)?;
    Ok(serde_json::from_str(json)?)
}

/// Reads the responses out of a body that arrives in parts.
#[derive(Debug, Default)]
pub struct ResponseReader {
    /// The part that is being read.
    part: Bytes,
    /// The start of a line, or of the values of `line`, from earlier parts.
    begun: BytesMut,
    /// A line whose values have not all arrived, and their bytes.
    line: Option<(ResponseLine, usize)>,
}

impl ResponseReader {
    /// Adds the next part. Call it once [`Self::take`] has returned `None`.
    pub fn push(&mut self, part: Bytes) {
        debug_assert!(self.part.is_empty(), "the last part is read");
        self.part = part;
    }

    /// The next whole response with its values; `None` if it needs another part.
    ///
    /// Fails if the body is malformed or a response exceeds a limit. The rest is then unreadable.
    pub fn take(&mut self) -> Result<Option<(ResponseLine, Vec<Bytes>)>, FrameError> {
        if self.line.is_none() {
            let end = memchr::memchr(b'\n', &self.part);
            let length = self.begun.len() + end.unwrap_or(self.part.len()) + 1;
            if length > LINE_BYTES_MAX {
                return Err(FrameError::HeaderTooLong);
            }
            let Some(json) = self.bytes(length) else { return Ok(None) };
            let line: ResponseLine = parse_line(&json)?;
            let bytes = line.result.value_lens().fold(0, usize::saturating_add);
            if bytes > RECORD_MESSAGE_BYTES_MAX {
                return Err(FrameError::Body);
            }
            self.line = Some((line, bytes));
        }
        let length = self.line.as_ref().map_or(0, |(_, bytes)| *bytes);
        let Some(mut bytes) = self.bytes(length) else {
            self.begun.reserve(length - self.begun.len());
            return Ok(None);
        };
        Ok(self.line.take().map(|(line, _)| {
            let values = line.result.value_lens().map(|length| bytes.split_to(length)).collect();
            (line, values)
        }))
    }

    /// The next `length` bytes. If fewer have arrived, it keeps them.
    fn bytes(&mut self, length: usize) -> Option<Bytes> {
        if self.begun.is_empty() && length <= self.part.len() {
            return Some(self.part.split_to(length));
        }
        let missing = length - self.begun.len();
        self.begun.extend_from_slice(&self.part.split_to(missing.min(self.part.len())));
        (self.begun.len() == length).then(|| std::mem::take(&mut self.begun).freeze())
    }
}

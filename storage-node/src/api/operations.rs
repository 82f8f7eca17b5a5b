//! Many operations of a router in one message. The sender, its ring and its signature are checked
//! once. Each operation has its own slot, deadline, trace and answer.
//!
//! Invariants: a malformed message has no effect. Each response is sent as soon as it is ready. A
//! router that stops reading blocks no work. If it cancels the message, all its gets are canceled,
//! along with writes that have not started.

use std::convert::Infallible;
use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::versions::apply::command::Attempt as WriteAttempt;
use dynamo_core::versions::messages::operations::{
    Deadlines, OPERATIONS_CONTENT_TYPE, OperationLine, OperationMessage, OperationResult, Refusal,
    ResponseLine, decode_operations, encode_line,
};
use dynamo_core::wire::frame::FrameError;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body::Frame;
use service_kit::http::body::HeldBody;
use service_kit::http::error::{ErrorCode, Outcome, Problem, escape_echo};
use service_kit::limits::PIPE_BODY_BYTES_MAX;
use service_kit::telemetry::trace;
use tokio::sync::mpsc;
use tracing::{Instrument, Span};

use super::Api;
use super::caller::Caller;
use super::coordinate::{attempt, bad_frame};
use crate::coordinator::operation::{self, Attempt};

/// Room for the line of a response before its buffer has to grow.
const LINE_BYTES_USUAL: usize = 512;

/// The result of an operation, and the values behind its line.
type Ended = Result<(OperationResult, Vec<Bytes>), Problem>;

/// Some encoded responses.
struct Part {
    bytes: Bytes,
    is_last: bool,
}

/// `POST /v1/coordinate/operations`.
pub async fn operations(
    State(api): State<Api>,
    caller: Caller,
    request: http::Request<Body>,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let held = api.bodies.read(&head.headers, body).await?;
    api.node.check_coordinator(&head.headers)?;
    let mut operations = decode_operations(held.bytes().clone()).map_err(malformed)?;
    for (line, _) in &mut operations {
        // The clock of a client is not trusted.
        line.proposal.take_if(|proposal| caller.is_client() || !proposal.rank.is_valid());
    }
    // There is at most one part for each operation.
    let (sender, mut parts) = mpsc::unbounded_channel();
    let shared = attempt(&caller, &head.headers);
    let mut work = Box::pin(run_all(api, shared, operations, held, sender));
    // Most messages of gets end with their first part. Only the others need a task of their own.
    let (first, has_ended) = poll_fn(|cx| {
        let has_ended = work.as_mut().poll(cx).is_ready();
        match parts.try_recv().ok() {
            None if !has_ended => Poll::Pending,
            first => Poll::Ready((first, has_ended)),
        }
    })
    .await;
    if !has_ended {
        tokio::spawn(work);
    }
    let body = match first {
        None => Body::empty(),
        Some(Part { bytes, is_last: true }) => Body::from(bytes),
        Some(first) => Body::new(Parts { first: Some(first), parts, has_ended: false }),
    };
    let mut response = Response::new(body);
    let kind = const { HeaderValue::from_static(OPERATIONS_CONTENT_TYPE) };
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

/// The refusal of a message. People may have typed it, so it says what the parser has missed.
fn malformed(error: FrameError) -> Problem {
    let FrameError::Header(cause) = &error else { return bad_frame(error) };
    let cause = cause.to_string();
    let cause = cause.split(" at line ").next().unwrap_or_default();
    let detail = format!("invalid operation line: {}", escape_echo(cause.as_bytes()));
    Problem::new(ErrorCode::BadFrame, detail)
}

/// All work of one message.
async fn run_all(
    api: Api,
    shared: Attempt,
    operations: Vec<(OperationLine<'static>, Bytes)>,
    held: HeldBody,
    parts: mpsc::UnboundedSender<Part>,
) {
    let mut runner = api.node.runner(Arc::clone(&shared.group));
    let timeouts = operations.iter().filter_map(|(line, _)| line.timeout_ms);
    let deadlines = Deadlines::new(timeouts, api.node.clock.mono(), shared.deadline);
    let running = operations.into_iter().map(|(line, value)| {
        let write = WriteAttempt {
            is_retry: line.repeated && !line.first,
            has_idempotency_key: line.first,
            sent: line.sent,
            proposal: line.proposal,
        };
        let trace_id = line.traceparent.as_ref().and_then(|text| trace::trace_id(text.as_bytes()));
        let attempt =
            Attempt { deadline: deadlines.of(line.timeout_ms), write, trace_id, ..shared.clone() };
        // Boxed, because it is moved several times until it runs.
        Box::pin(run_one(&api, attempt, line, value))
    });
    runner.run(answer_all(running, parts)).await;
    drop(held);
    runner.finish().await;
}

/// Runs operations side by side, until all are answered or the router gives up.
async fn answer_all(
    operations: impl IntoIterator<Item = impl Future<Output = Ended>>,
    parts: mpsc::UnboundedSender<Part>,
) {
    let mut running: FuturesUnordered<_> = (operations.into_iter().enumerate())
        .map(|(index, operation)| operation.map(move |ended| (index, ended)))
        .collect();
    let mut given_up = pin!(parts.closed());
    poll_fn(|cx| {
        if given_up.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        let mut out = Vec::new();
        loop {
            let next = running.poll_next_unpin(cx);
            let has_more = matches!(next, Poll::Ready(Some(_)));
            if let Poll::Ready(Some((index, ended))) = next {
                encode_answer(index, ended, running.len(), &mut out);
            }
            let is_last = running.is_empty();
            if !out.is_empty() && (is_last || !has_more || out.len() >= PIPE_BODY_BYTES_MAX) {
                // Fails if the router has just given up.
                parts.send(Part { bytes: std::mem::take(&mut out).into(), is_last }).ok();
            }
            if is_last || !has_more {
                return if is_last { Poll::Ready(()) } else { Poll::Pending };
            }
        }
    })
    .await;
}

async fn run_one(api: &Api, attempt: Attempt, line: OperationLine<'static>, value: Bytes) -> Ended {
    let OperationLine { op, id, traceparent, .. } = line;
    let (op, id) = (op.into_owned(), id.as_deref().unwrap_or_default());
    let name = match op {
        OperationMessage::Get(_) => "coordinate get",
        OperationMessage::Put(_) => "coordinate put",
        OperationMessage::Edit(_) => "coordinate edit",
    };
    let span = trace::operation_span(name, traceparent.as_deref());
    let work = contained(coordinate(api, attempt, op, value), id);
    let ended = work.instrument(span.clone().unwrap_or_else(Span::none)).await;
    if let Some(span) = span {
        trace::end_request(
            &span,
            ended.as_ref().map_or_else(Problem::status, |_| StatusCode::OK),
            id,
        );
    }
    ended
}

/// Turns a panic of one operation into its refusal, so that the others go on.
fn contained(work: impl Future<Output = Ended>, id: &str) -> impl Future<Output = Ended> {
    AssertUnwindSafe(work).catch_unwind().map(move |ended| {
        ended.unwrap_or_else(|_| {
            tracing::error!(request_id = id, "an operation panicked");
            Err(Problem::new(ErrorCode::Internal, "the server failed unexpectedly"))
        })
    })
}

async fn coordinate(api: &Api, attempt: Attempt, op: OperationMessage, value: Bytes) -> Ended {
    let (node, _slot) = (&api.node, api.coordinated.enter()?);
    if attempt.deadline.is_some_and(|deadline| node.clock.remaining(deadline).is_zero()) {
        let detail = "the operation's deadline passed before it started";
        return Err(Problem::new(ErrorCode::DeadlineExceeded, detail).outcome(Outcome::NotApplied));
    }
    // Writes are boxed: inline they would enlarge the future of every get.
    match op {
        OperationMessage::Get(get) => {
            let (answer, values) = operation::get(node, attempt, &get).await?;
            Ok((OperationResult::Got(answer), values))
        }
        OperationMessage::Put(put) => Box::pin(operation::put(node, attempt, put, value)).await,
        OperationMessage::Edit(edit) => Box::pin(operation::edit(node, attempt, edit, value)).await,
    }
}

/// Adds a response to `out`. A new buffer gets room for the `others` that may follow.
fn encode_answer(index: usize, ended: Ended, others: usize, out: &mut Vec<u8>) {
    let (result, values) = ended.unwrap_or_else(|problem| (refused(&problem), Vec::new()));
    let bytes = LINE_BYTES_USUAL + values.iter().map(Bytes::len).sum::<usize>();
    let all = if out.is_empty() { bytes * (others + 1) } else { 0 };
    out.reserve(bytes.max(all.min(PIPE_BODY_BYTES_MAX)));
    if let Err(error) = encode_line(&ResponseLine { index, result }, &values, out) {
        tracing::error!(%error, "failed to encode a response");
        let problem = Problem::new(ErrorCode::Internal, "failed to encode the response");
        let result = refused(&problem.outcome(Outcome::Unknown));
        // A problem is short. Without its line the router would count the response as lost.
        encode_line(&ResponseLine { index, result }, [], out).ok();
    }
}

fn refused(problem: &Problem) -> OperationResult {
    let headers = problem.headers().iter();
    OperationResult::Refused(Refusal {
        status: problem.status().as_u16(),
        headers: headers
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
            .collect(),
        problem: serde_json::from_slice(&problem.to_json()).unwrap_or_default(),
    })
}

/// The body of a response whose operations end at different times.
struct Parts {
    first: Option<Part>,
    parts: mpsc::UnboundedReceiver<Part>,
    has_ended: bool,
}

impl HttpBody for Parts {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let part = match self.first.take() {
            Some(first) => Some(first),
            None => ready!(self.parts.poll_recv(cx)),
        };
        self.has_ended = part.as_ref().is_none_or(|part| part.is_last);
        Poll::Ready(part.map(|part| Ok(Frame::data(part.bytes))))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}

#[cfg(test)]
mod tests {
    use dynamo_core::limits::FRAME_HEADER_BYTES_MAX;
    use dynamo_core::versions::messages::operations::ResponseReader;
    use serde_json::{Value, json};

    use super::*;

    /// An operation whose response has a text of `length`. It panics if there is none.
    async fn operation(length: Option<usize>) -> Ended {
        tokio::task::yield_now().await;
        let problem = json!({"code": "x".repeat(length.expect("a panic on purpose"))});
        let refusal = Refusal { status: 400, headers: Vec::new(), problem };
        Ok((OperationResult::Refused(refusal), Vec::new()))
    }

    #[tokio::test]
    async fn a_panic_or_an_answer_beyond_the_limit_costs_only_its_own_operation() {
        let lengths = [Some(1), None, Some(FRAME_HEADER_BYTES_MAX), Some(2)];
        let (sender, mut parts) = mpsc::unbounded_channel();
        answer_all(lengths.map(|length| contained(operation(length), "")), sender).await;
        let (mut reader, mut seen) = (ResponseReader::default(), [const { Value::Null }; 4]);
        while let Some(part) = parts.recv().await {
            reader.push(part.bytes);
            while let Some((ResponseLine { index, result }, _)) = reader.take().unwrap() {
                let OperationResult::Refused(Refusal { problem, .. }) = result else { continue };
                seen[index] = json!([problem["code"], problem["outcome"]]);
            }
        }
        let unknown = json!(["internal", "unknown"]);
        assert_eq!(seen, [json!(["x", null]), unknown.clone(), unknown, json!(["xx", null])]);
    }
}

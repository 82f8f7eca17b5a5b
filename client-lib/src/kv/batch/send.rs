//! Sends one group of calls, parses the response line by line, and retries when safe.
//!
//! | failure | next step |
//! |---|---|
//! | the request fails for a while, in all its attempts | its calls fail |
//! | a call fails for a while, applied or not | a request with only such calls |
//! | the request is refused for good | each call alone, so that each has its own result |

use std::time::{Duration, Instant};

use bytes::Bytes;
use dynamo_core::wire::headers;
use http::{Method, StatusCode};
use tokio::task::JoinSet;

use super::plan::{Group, Parameters, Planned};
use super::{BatchAnswer, Operation, line};
use crate::client::Client;
use crate::error::{Error, Outcome};
use crate::kv::operation::{GetOperation, PutOperation};
use crate::kv::query::Query;
use crate::limits::{ALONE_MAX, BATCH_ROUNDS_MAX, OUTAGE_NOTICE_TIME};
use crate::trace::Trace;
use crate::transport::exchange::{DeadlineHeader, Kind, Pace, Request};

/// Responses by the index of their call.
type Answers = [Option<Result<BatchAnswer, Error>>];

/// Makes the calls of `group`, and puts their responses in place.
pub(super) async fn send(
    client: &Client,
    group: Group,
    deadline: Instant,
    answer_bytes_max: Option<usize>,
    trace: &Trace,
    answers: &mut Answers,
) {
    if !group.is_together() {
        return make_alone(client, group.calls, trace, answers).await;
    }
    let Group { mut calls, parameters, .. } = group;
    for round in 1..=BATCH_ROUNDS_MAX {
        let timeout = deadline.saturating_duration_since(Instant::now());
        let repeated = calls.iter().any(|call| is_in_doubt(call, answers));
        match attempt(client, &calls, parameters, repeated, timeout, answer_bytes_max, trace).await
        {
            Ok((lines, in_doubt)) => {
                for (call, line) in calls.iter().zip(lines) {
                    let answer = line::read(&call.operation, line);
                    settle(call, answer.map_err(|error| error.or_unknown(in_doubt)), answers);
                }
            }
            Err(error) => {
                for call in &calls {
                    settle(call, Err(error.clone()), answers);
                }
                if may_succeed_alone(&error, answer_bytes_max.is_some()) {
                    calls.retain(|call| !is_in_doubt(call, answers));
                    make_alone(client, calls, trace, answers).await;
                }
                return;
            }
        }
        calls.retain(|call| error_of(call, answers).is_some_and(Error::retryable));
        let errors = calls.iter().filter_map(|call| error_of(call, answers));
        let may_fail_over = client.requires_serving() && errors.clone().any(Error::may_be_outage);
        let Some(mut asked) = errors.map(Error::retry_after).max() else { return };
        if may_fail_over {
            // The rounds last until the routers would have noticed an outage.
            let share = OUTAGE_NOTICE_TIME / u32::try_from(BATCH_ROUNDS_MAX - 1).unwrap_or(1);
            asked = asked.max(share.min(deadline.saturating_duration_since(Instant::now()) / 2));
        }
        if round == BATCH_ROUNDS_MAX || asked >= deadline.saturating_duration_since(Instant::now())
        {
            return;
        }
        tokio::time::sleep(asked).await;
        client.pause(round - 1).await;
        if Instant::now() >= deadline {
            return;
        }
    }
}

/// Sends `calls` in one call. Gives a line for each, and true if another attempt of that call may
/// have applied their writes.
async fn attempt(
    client: &Client,
    calls: &[Planned],
    parameters: Parameters,
    repeated: bool,
    timeout: Duration,
    answer_bytes_max: Option<usize>,
    trace: &Trace,
) -> Result<(Vec<Bytes>, bool), Error> {
    let mut request = request(calls, parameters)?;
    request.trace = trace.clone();
    request.answer_bytes_max = answer_bytes_max.unwrap_or(request.answer_bytes_max);
    if repeated && request.kind == Kind::NamedWrite {
        request.header(headers::REPEATED, "true")?;
    }
    let answer = client.call(&request, timeout, |answer| Ok(answer.clone())).await?;
    if answer.status != StatusCode::OK {
        return Err(Error::refused(&answer, request.kind).or_unknown(answer.in_doubt));
    }
    let lines = lines(&answer.body);
    if lines.len() == calls.len() {
        return Ok((lines, answer.in_doubt));
    }
    let reason = format!("{} lines for a batch of {}", lines.len(), calls.len());
    Err(Error::BadAnswer { reason, outcome: Outcome::Unknown })
}

fn request(calls: &[Planned], parameters: Parameters) -> Result<Request, Error> {
    let mut query = Query::default();
    query.add("r", parameters.reads.flatten());
    let (w, durability) = parameters.writes.unwrap_or_default();
    query.add("w", w);
    query.add("durability", durability);
    let kind = if parameters.writes.is_some() { Kind::NamedWrite } else { Kind::Read };
    let mut request = Request::new(Method::POST, query.behind("/v1/batch".to_owned()), kind);
    request.deadline = DeadlineHeader::Client;
    request.pace = Pace::Batch;
    request.header("content-type", "application/x-ndjson")?;
    let lines: Vec<&[u8]> = calls.iter().filter_map(|call| call.line.as_deref()).collect();
    request.body = lines.concat().into();
    Ok(request)
}

/// The lines of `body`, without their ends. The last one needs none.
fn lines(body: &Bytes) -> Vec<Bytes> {
    let text = body.strip_suffix(b"\n").unwrap_or(body);
    let mut lines = Vec::new();
    let mut start = 0;
    for end in memchr::memchr_iter(b'\n', text).chain([text.len()]) {
        lines.push(body.slice(start..end));
        start = end + 1;
    }
    lines
}

fn error_of<'a>(call: &Planned, answers: &'a Answers) -> Option<&'a Error> {
    answers[call.index].as_ref()?.as_ref().err()
}

fn is_in_doubt(call: &Planned, answers: &Answers) -> bool {
    error_of(call, answers).is_some_and(|error| error.outcome() == Outcome::Unknown)
}

/// Puts the response of `call` in place. An unknown write outcome stays unknown unless it succeeds,
/// and a read never changes anything.
fn settle(call: &Planned, answer: Result<BatchAnswer, Error>, answers: &mut Answers) {
    let was_in_doubt = is_in_doubt(call, answers);
    answers[call.index] = Some(answer.map_err(|error| match call.operation {
        Operation::Get(_) => error.with_outcome(Outcome::NotApplied),
        Operation::Put(_) => error.or_unknown(was_in_doubt),
    }));
}

/// True if the `error` of a whole request may not hit its calls when they are made alone.
/// `is_bounded` is true if the caller has limited the size of the response.
fn may_succeed_alone(error: &Error, is_bounded: bool) -> bool {
    match error {
        _ if error.retryable() => false,
        Error::BadAnswer { .. } => !is_bounded,
        Error::Refused { problem, .. } => !matches!(problem.status, 401 | 403),
        _ => true,
    }
}

/// Makes each call on its own, several at the same time.
async fn make_alone(client: &Client, calls: Vec<Planned>, trace: &Trace, answers: &mut Answers) {
    let mut running = JoinSet::new();
    let mut calls = calls.into_iter();
    loop {
        while running.len() < ALONE_MAX
            && let Some(Planned { index, operation, .. }) = calls.next()
        {
            let client = client.clone();
            let trace = trace.clone();
            running.spawn(async move { (index, make(&client, operation, trace).await) });
        }
        match running.join_next().await {
            Some(Ok((index, answer))) => answers[index] = Some(answer),
            // The call has no response, and its result says so.
            Some(Err(error)) => tracing::error!(%error, "a batch call ended abnormally"),
            None => return,
        }
    }
}

async fn make(client: &Client, operation: Operation, trace: Trace) -> Result<BatchAnswer, Error> {
    match operation {
        Operation::Get(get) => {
            client.get(GetOperation { trace, ..get }).await.map(BatchAnswer::Get)
        }
        Operation::Put(put) => {
            client.put(PutOperation { trace, ..put }).await.map(BatchAnswer::Put)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_body_is_split_at_each_line_feed(text in "[\n\ra{é]{0,100}") {
            let plain: Vec<&str> = text.strip_suffix('\n').unwrap_or(&text).split('\n').collect();
            prop_assert_eq!(lines(&Bytes::from(text.clone())), plain);
        }
    }
}

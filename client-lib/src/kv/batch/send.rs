//! One group of calls on its way: sent, answered line by line, and repeated if that is safe.
//!
//! | failure | next step |
//! |---|---|
//! | no answer, or the request is refused for a while | the same request at another host |
//! | a call fails for a while, applied or not | a request with only such calls |
//! | the request is refused for good | each call alone, so that each has its own result |
//!
//! The last one also serves routers of earlier releases, which know no batches.

use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::{Method, StatusCode};
use tokio::task::JoinSet;

use super::plan::{Group, Parameters, Planned};
use super::{BatchAnswer, Operation, line};
use crate::client::Client;
use crate::error::{Error, Outcome};
use crate::kv::query::Query;
use crate::limits::{ALONE_MAX, BATCH_ROUNDS_MAX, FALLBACK_PAUSE};
use crate::transport::exchange::{Answer, DeadlineHeader, Kind, Request};

/// Answers by the index of their call.
type Answers = [Option<Result<BatchAnswer, Error>>];

/// Makes the calls of `group`, and puts their answers in place.
pub(super) async fn send(
    client: &Client,
    group: Group,
    deadline: Instant,
    answer_bytes_max: Option<usize>,
    answers: &mut Answers,
) {
    if !group.is_together() {
        return make_alone(client, group.calls, answers).await;
    }
    let Group { mut calls, parameters, .. } = group;
    // True if an attempt may have been applied without an answer.
    let mut unsure = false;
    let mut round = 1;
    loop {
        let is_at_first = !client.is_on_fallback();
        // Half of the time is for the first host, half of the rest for the next.
        let timeout = deadline.saturating_duration_since(Instant::now()) / 2;
        let failure =
            match attempt(client, &calls, parameters, unsure, timeout, answer_bytes_max).await {
                Ok(lines) => {
                    let again = take(&calls, lines, &mut unsure, answers);
                    if again.is_empty() {
                        return;
                    }
                    calls.retain(|call| again.contains(&call.index));
                    None
                }
                Err(error) if error.retryable() => {
                    unsure |= error.outcome() == Outcome::Unknown;
                    Some(error)
                }
                Err(error @ Error::BadAnswer { .. }) if answer_bytes_max.is_some() => {
                    return fail(&calls, &error, unsure, answers);
                }
                Err(error) if is_forbidden(&error) => return fail(&calls, &error, unsure, answers),
                Err(error) => {
                    let in_doubt = unsure || error.outcome() == Outcome::Unknown;
                    let is_write = |call: &Planned| matches!(call.operation, Operation::Put(_));
                    let (doubted, alone): (Vec<_>, Vec<_>) =
                        calls.into_iter().partition(|call| in_doubt && is_write(call));
                    fail(&doubted, &error, unsure, answers);
                    return make_alone(client, alone, answers).await;
                }
            };
        let asked =
            failure.as_ref().and_then(Error::problem).and_then(|refusal| refusal.retry_after);
        // Rounds at a region that is about to be left do not count.
        let is_leaving = is_at_first
            && failure.as_ref().is_some_and(|error| client.regions().may_leave_after(error));
        let pause = if is_leaving { FALLBACK_PAUSE } else { asked.unwrap_or_default() };
        if (round == BATCH_ROUNDS_MAX && !is_leaving) || Instant::now() + pause >= deadline {
            // Calls that were refused one by one have their answers.
            if let Some(error) = failure {
                fail(&calls, &error, unsure, answers);
            }
            return;
        }
        tokio::time::sleep(pause).await;
        client.pause(round).await;
        round += usize::from(!is_leaving);
    }
}

/// Sends `calls` once. Gives a line for each.
async fn attempt(
    client: &Client,
    calls: &[Planned],
    parameters: Parameters,
    repeated: bool,
    timeout: Duration,
    answer_bytes_max: Option<usize>,
) -> Result<Vec<Bytes>, Error> {
    let mut request = request(calls, parameters)?;
    request.answer_bytes_max = answer_bytes_max.unwrap_or(request.answer_bytes_max);
    let answer = client.routed_once(&request, repeated, timeout).await?;
    if answer.status != StatusCode::OK {
        return Err(Error::refused(&answer, request.kind));
    }
    let lines = lines(&answer);
    if lines.len() == calls.len() {
        return Ok(lines);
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
    request.header("content-type", "application/x-ndjson")?;
    request.body =
        calls.iter().filter_map(|call| call.line.as_deref()).flatten().copied().collect();
    Ok(request)
}

fn lines(answer: &Answer) -> Vec<Bytes> {
    let body = &answer.body;
    let text = body.strip_suffix(b"\n").unwrap_or(body);
    text.split(|byte| *byte == b'\n').map(|line| body.slice_ref(line)).collect()
}

/// Puts the answers in `lines` in place. Gives the indexes of calls that have failed for a while.
/// `unsure` says that an earlier attempt may have applied them, and is set if this one may have.
fn take(
    calls: &[Planned],
    lines: Vec<Bytes>,
    unsure: &mut bool,
    answers: &mut Answers,
) -> Vec<usize> {
    let (mut again, was_unsure) = (Vec::new(), *unsure);
    for (call, line) in calls.iter().zip(lines) {
        let place = &mut answers[call.index];
        if matches!(place, Some(Ok(_))) {
            continue;
        }
        let answer = line::read(&call.operation, line);
        if let Some(error) = answer.as_ref().err().filter(|error| error.retryable()) {
            again.push(call.index);
            *unsure |= error.outcome() == Outcome::Unknown;
        }
        *place = Some(answer.map_err(|error| about(&call.operation, error, was_unsure)));
    }
    again
}

/// Answers all calls with `error`, except for those that have a result already.
fn fail(calls: &[Planned], error: &Error, unsure: bool, answers: &mut Answers) {
    for call in calls {
        let place = &mut answers[call.index];
        if !matches!(place, Some(Ok(_))) {
            *place = Some(Err(about(&call.operation, error.clone(), unsure)));
        }
    }
}

/// The error with its outcome for one call. Reads never change anything.
fn about(operation: &Operation, error: Error, unsure: bool) -> Error {
    match operation {
        Operation::Get(_) => error.with_outcome(Outcome::NotApplied),
        Operation::Put(_) => error.or_unknown(unsure),
    }
}

/// True if the caller lacks a permission. Calls made alone would be refused as well.
fn is_forbidden(error: &Error) -> bool {
    matches!(error.problem(), Some(refusal) if matches!(refusal.status, 401 | 403))
}

/// Makes each call on its own, several at the same time.
async fn make_alone(client: &Client, calls: Vec<Planned>, answers: &mut Answers) {
    let mut running = JoinSet::new();
    let mut calls = calls.into_iter();
    loop {
        while running.len() < ALONE_MAX
            && let Some(Planned { index, operation, .. }) = calls.next()
        {
            let client = client.clone();
            running.spawn(async move { (index, make(&client, operation).await) });
        }
        match running.join_next().await {
            Some(Ok((index, answer))) => answers[index] = Some(answer),
            // The call has no answer, and its result says so.
            Some(Err(error)) => tracing::error!(%error, "a call of a batch ended abnormally"),
            None => return,
        }
    }
}

async fn make(client: &Client, operation: Operation) -> Result<BatchAnswer, Error> {
    match operation {
        Operation::Get(get) => client.get(get).await.map(BatchAnswer::Get),
        Operation::Put(put) => client.put(put).await.map(BatchAnswer::Put),
    }
}

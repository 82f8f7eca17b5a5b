//! Failures of coordinated requests as problem documents, each with the known outcome.

use dynamo_core::requests::quorum::{
    GetFailure, GetFailureKind, LocalFailure, Outcome as OpOutcome, PutFailure, PutFailureKind,
    ReplicaReport,
};
use dynamo_core::requests::write::WriteFailure;
use dynamo_core::versions::apply::put::PutRefusal;
use dynamo_core::versions::client_view::version_set_etag;
use dynamo_core::versions::clock::context::ContextError;
use dynamo_core::versions::crdt::EditRefusal;
use dynamo_core::versions::crdt::visible::{distinct_count, read_context};
use dynamo_core::versions::record::Record;
use dynamo_core::wire::headers::{CONTEXT, RING_VERSION, SIBLINGS};
use http::header::ETAG;
use http::{HeaderName, HeaderValue, StatusCode};
use service_kit::http::error::{ErrorCode, Outcome, Problem, ReplicaResult};
use service_kit::ring_watch::doubted_clock;

use super::request::Request;
use crate::metrics::RequestEnd;
use crate::node::Node;

impl RequestEnd {
    /// Classifies a failed request for the metrics.
    pub fn of(problem: &Problem) -> Self {
        if problem.code() == ErrorCode::DeadlineExceeded {
            Self::Deadline
        } else if problem.status().is_client_error() {
            Self::Refused
        } else if problem.status() == StatusCode::SERVICE_UNAVAILABLE {
            Self::Unavailable
        } else {
            Self::Failed
        }
    }
}

/// The refusal of a get.
pub fn get_problem(failure: &GetFailure) -> Problem {
    let (code, detail) = match failure.kind {
        GetFailureKind::QuorumUnavailable => {
            (ErrorCode::QuorumUnavailable, "too few replicas of the object can be reached")
        }
        GetFailureKind::AbsenceUnconfirmed => (
            ErrorCode::AbsenceUnconfirmed,
            "too few primaries could confirm that the key is absent",
        ),
        GetFailureKind::Deadline => {
            (ErrorCode::DeadlineExceeded, "too few replicas responded in time")
        }
    };
    // A get changes nothing, even if it fails.
    Problem::new(code, detail)
        .outcome(Outcome::NotApplied)
        .counts(failure.required.into(), failure.got.into())
        .replicas(results(&failure.replicas))
}

/// The refusal of a write.
pub fn write_problem(node: &Node, request: &Request, failure: &WriteFailure) -> Problem {
    let problem = match failure {
        WriteFailure::Read(failure) => get_problem(failure),
        WriteFailure::Condition { seen, failed } => {
            let mut problem = Problem::new(ErrorCode::PreconditionFailed, failed.to_string());
            if let Some(etag) = failed.present {
                problem = with_header(problem, ETAG.as_str(), &format!("\"{etag}\""));
            }
            with_context(problem, node, request, seen)
        }
        WriteFailure::Busy => {
            let detail = "other conditional writes have kept the key busy until the timeout";
            Problem::new(ErrorCode::Conflict, detail)
        }
        WriteFailure::Unproven => {
            let detail = "an earlier attempt is stored, but another write with the same condition \
                          may have succeeded instead; read the key";
            Problem::new(ErrorCode::DeadlineExceeded, detail).outcome(Outcome::Unknown)
        }
        WriteFailure::Touch(refusal) => edit_refused(refusal),
        WriteFailure::OutOfReach => {
            let detail = "no responding replica has all writes that the context covers";
            Problem::new(ErrorCode::QuorumUnavailable, detail).outcome(Outcome::NotApplied)
        }
        WriteFailure::DoubtedClock => doubted_clock(),
        WriteFailure::Store(code) => store_refused(code).outcome(Outcome::NotApplied),
        // Only a router sends first proposals, and it gets a report instead.
        WriteFailure::Outranked(_) => {
            Problem::new(ErrorCode::Internal, "a later version is stored")
        }
        WriteFailure::Put(failure) => put_problem(node, request, failure),
    };
    // Routers decide by the code, and the simulation by the failure.
    debug_assert!(
        failure.outcome() == OpOutcome::Unknown
            || problem.code().may_differ_elsewhere() == failure.may_differ_elsewhere()
    );
    problem
}

fn store_refused(code: &str) -> Problem {
    let code = ErrorCode::parse(code).unwrap_or(ErrorCode::StoreUnavailable);
    Problem::new(code, "the write failed in the coordinator's local store")
}

/// Adds the context of `record`, so that the writer can continue without a read.
fn with_context(problem: Problem, node: &Node, request: &Request, record: &Record) -> Problem {
    let context = read_context(record, Some(node.me));
    match context.map(|context| node.token(&request.object, &context)) {
        Some(Ok(token)) => with_header(problem, CONTEXT, &token),
        _ => problem,
    }
}

fn put_problem(node: &Node, request: &Request, failure: &PutFailure) -> Problem {
    let problem = match &failure.kind {
        PutFailureKind::NotOwner => return not_owner(request),
        PutFailureKind::QuorumUnavailable => {
            Problem::new(ErrorCode::QuorumUnavailable, "too few replicas took the write")
        }
        PutFailureKind::Overtaken => {
            let detail = "too few replicas confirmed that no other conditional write came first";
            Problem::new(ErrorCode::QuorumUnavailable, detail)
        }
        PutFailureKind::Deadline => {
            Problem::new(ErrorCode::DeadlineExceeded, "too few replicas took the write in time")
        }
        PutFailureKind::Local(LocalFailure::Refused(refusal)) => {
            return put_refused(node, request, refusal);
        }
        PutFailureKind::Local(LocalFailure::Store { code }) => store_refused(code),
    };
    let outcome = match failure.outcome {
        OpOutcome::NotApplied => Outcome::NotApplied,
        OpOutcome::Unknown => Outcome::Unknown,
    };
    problem
        .outcome(outcome)
        .counts(failure.required.into(), failure.got.into())
        .replicas(results(&failure.replicas))
}

/// The refusal of a node that may not coordinate writes of this key now.
pub(super) fn not_owner(request: &Request) -> Problem {
    let ring = request.view.version().to_string();
    let detail = format!("this node may not coordinate writes of the key under ring {ring}");
    let problem = Problem::new(ErrorCode::NotOwner, detail);
    with_header(problem, RING_VERSION, &ring)
}

fn put_refused(node: &Node, request: &Request, refusal: &PutRefusal) -> Problem {
    match refusal {
        PutRefusal::TooManySiblings { record } => {
            let now = node.clock.wall();
            let mut problem = Problem::new(ErrorCode::TooManySiblings, refusal.to_string());
            problem = with_context(problem, node, request, record);
            problem = with_header(problem, SIBLINGS, &distinct_count(record, now).to_string());
            match version_set_etag(record, now) {
                Some(etag) => with_header(problem, ETAG.as_str(), &format!("\"{etag}\"")),
                None => problem,
            }
        }
        PutRefusal::Edit(refusal) => edit_refused(refusal),
        PutRefusal::IdempotencyMismatch => {
            Problem::new(ErrorCode::IdempotencyMismatch, refusal.to_string())
        }
        // The coordinator tries again or reports the rank, so these are mistakes in the program.
        PutRefusal::LostCounter { .. } | PutRefusal::Outranked(_) | PutRefusal::Replaced(_) => {
            Problem::new(ErrorCode::Internal, refusal.to_string())
        }
    }
}

/// The refusal of a change or a touch.
fn edit_refused(refusal: &EditRefusal) -> Problem {
    let code = match refusal {
        EditRefusal::OtherType { .. }
        | EditRefusal::Plain
        | EditRefusal::Inconvertible
        | EditRefusal::Siblings
        | EditRefusal::BlindPut(_)
        | EditRefusal::PlainSibling => ErrorCode::WrongType,
        // The coordinator asks and tries again, so this is a mistake in the program.
        EditRefusal::Unasked => ErrorCode::Internal,
        EditRefusal::Deleted => ErrorCode::KeyDeleted,
        EditRefusal::Absent => ErrorCode::NotFound,
        EditRefusal::Overflow
        | EditRefusal::PartlySeen
        | EditRefusal::Restored
        | EditRefusal::TooManyRemovals => ErrorCode::Conflict,
        EditRefusal::TooManyEntries | EditRefusal::TooLarge(_) => ErrorCode::PayloadTooLarge,
    };
    Problem::new(code, refusal.to_string())
}

/// The refusal of a context.
pub fn context_problem(error: ContextError) -> Problem {
    let code = match error {
        ContextError::Version(_) => ErrorCode::ContextVersion,
        ContextError::Invalid | ContextError::TooLong => ErrorCode::BadContext,
    };
    Problem::new(code, error.to_string())
}

/// The refusal if a context does not fit into a token. Long contexts are shortened, so that is a
/// bug, and is logged.
pub fn context_too_long(error: &ContextError) -> Problem {
    tracing::error!(%error, "an object's vector clock is too long for a context");
    Problem::new(ErrorCode::Internal, "the object's vector clock is too long for a context")
        .outcome(Outcome::Unknown)
}

/// Adds a header to a problem. Leaves it out if the value is not valid in a header.
fn with_header(problem: Problem, name: &'static str, value: &str) -> Problem {
    match HeaderValue::from_str(value) {
        Ok(value) => problem.header(HeaderName::from_static(name), value),
        Err(_) => problem,
    }
}

fn results(reports: &[ReplicaReport]) -> Vec<ReplicaResult> {
    reports
        .iter()
        .map(|r| ReplicaResult { node: r.node.to_string(), result: r.result_text() })
        .collect()
}

//! PUT, POST and DELETE of objects. The head of a request is checked completely before its body is
//! read, and the body before anything is sent.

use std::borrow::Borrow;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use dynamo_core::entropy::Entropy;
use dynamo_core::id::PutId;
use dynamo_core::key::ObjectKey;
use http::{HeaderMap, HeaderValue};
use service_kit::auth::scope::Scope;
use service_kit::http::body::{BodyLimits, BodyReader, ByteReservation};
use service_kit::http::error::{ErrorCode, Outcome, Problem};
use service_kit::rng::OsEntropy;
use uuid::Uuid;

use crate::answer::{self, Coordinated};
use crate::api::call::Call;
use crate::operations::{Action, Value, Write, holding};
use crate::refused::Refused;
use crate::request::accept::{Accept, OCTET_STREAM, not_acceptable};
use crate::request::headers::is_unless_deleted;
use crate::request::params::{DELETE_PARAMETERS, POST_PARAMETERS, PUT_PARAMETERS, PutParams};
use crate::request::{conditions, digest, headers, path};
use crate::state::App;

/// Handles a PUT.
pub(super) async fn put(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let (write, params) = head(call, call.object()?, &PUT_PARAMETERS)?;
    let accept = Accept::parse(call.headers())?;
    let value = described_value(call.headers())?;
    let offered = value.content_type.as_deref().unwrap_or(OCTET_STREAM);
    if write.return_body && !accept.takes(offered) {
        return Err(not_acceptable(offered).into());
    }
    let found = read_and_put(call, &write, &params, value, body).await?;
    if write.return_body {
        return Ok(holding(answer::write::with_versions(&found, &accept)?, &found));
    }
    Ok(answer::write::done(&found))
}

/// Handles a POST to a bucket.
pub(super) async fn post(call: &Call<'_>, body: Body) -> Result<Response, Refused> {
    let bucket = path::bucket(call.path(), path::KV_PREFIX)?;
    let key = new_key(call.app, headers::put_id(call.headers())?);
    let (write, params) = head(call, path::named(bucket.as_str(), key)?, &POST_PARAMETERS)?;
    let location = location(&write.object)?;
    let value = described_value(call.headers())?;
    let found = read_and_put(call, &write, &params, value, body).await?;
    Ok(answer::write::created(&found, location))
}

/// Handles a DELETE.
pub(super) async fn delete(call: &Call<'_>) -> Result<Response, Refused> {
    let (write, _) = head(call, call.object()?, &DELETE_PARAMETERS)?;
    let found = call.app.write(&write, Action::Delete, call.origin()).await?;
    Ok(answer::write::done(&found))
}

/// A value as its headers describe it, without its bytes and its time to live.
fn described_value(headers: &HeaderMap) -> Result<Value, Problem> {
    Ok(Value {
        content_type: headers::content_type(headers)?,
        meta: headers::meta(headers)?,
        kept_expires_at: headers::expires_at(headers)?,
        ..Value::default()
    })
}

/// The write that the head of a request asks for. Its method knows the parameters `known`.
pub(super) fn head(
    call: &Call<'_>,
    object: ObjectKey,
    known: &[&'static str],
) -> Result<(Write, PutParams), Problem> {
    let params = PutParams::read(call.query(), call.headers(), &call.props(&object)?, known)?;
    Ok((with_params(call, object, &params)?, params))
}

/// The write that `params` and the headers of a request ask for.
pub(super) fn with_params(
    call: &Call<'_>,
    object: ObjectKey,
    params: &PutParams,
) -> Result<Write, Problem> {
    let name = headers::put_id(call.headers())?;
    let condition = conditions::on_write(call.headers())?;
    // Both reveal stored data: the first shows it, the second confirms guesses.
    if params.return_body || condition.is_some() {
        call.permit(Scope::Read, object.bucket())?;
    }
    let context = headers::context(call.headers())?;
    let mut write = params.write(object, call.started());
    write.session.unless_deleted = is_unless_deleted(call.headers());
    Ok(Write { name, context, condition, ..write })
}

async fn read_and_put(
    call: &Call<'_>,
    write: &Write,
    params: &PutParams,
    value: Value,
    body: Body,
) -> Result<Coordinated, Refused> {
    let (bytes, _in_flight) = read_body(call, write, body).await?;
    digest::check(call.headers(), &bytes)?;
    let value = Value { bytes, expires_at: params.expiry.at(call.app.clock.wall()), ..value };
    call.app.write(write, Action::Put(value), call.origin()).await
}

/// Reads the body of `write`, within its deadline, the limit for values and the memory budget of
/// the process.
pub(super) async fn read_body<'a>(
    call: &Call<'a>,
    write: &Write,
    body: Body,
) -> Result<(Bytes, InFlight<&'a App>), Problem> {
    let app = call.app;
    let mut limits = BodyLimits::up_to(app.config.limits.value_bytes);
    limits.timeout = limits.timeout.min(app.clock.remaining(write.deadline));
    let reader = BodyReader::new(limits, app.budget.clone());
    let (value, reservation) = reader.read(call.headers(), body).await?.into_parts();
    Ok((value, InFlight::new(app, reservation)))
}

/// The memory that a body takes. Dropping it updates the metric, however the request ends.
pub(in crate::api) struct InFlight<A: Borrow<App>> {
    app: A,
    reservation: Option<ByteReservation>,
}

impl<A: Borrow<App>> InFlight<A> {
    pub(in crate::api) fn new(app: A, reservation: ByteReservation) -> Self {
        show_bytes_in_flight(app.borrow());
        Self { app, reservation: Some(reservation) }
    }
}

impl<A: Borrow<App>> Drop for InFlight<A> {
    fn drop(&mut self) {
        drop(self.reservation.take());
        show_bytes_in_flight(self.app.borrow());
    }
}

fn show_bytes_in_flight(app: &App) {
    let bytes = i64::try_from(app.budget.in_use()).unwrap_or(i64::MAX);
    app.metrics.bytes_in_flight.set(bytes);
}

/// The path of a new object on this server.
fn location(object: &ObjectKey) -> Result<HeaderValue, Problem> {
    let path = format!("{}{}/{}", path::KV_PREFIX, object.bucket(), object.key_text());
    HeaderValue::try_from(path).map_err(|_| {
        Problem::new(ErrorCode::Internal, "the new key has no path").outcome(Outcome::NotApplied)
    })
}

/// A new key: the client's own id of the put if it gave one, otherwise a UUID version 7.
fn new_key(app: &App, given: Option<PutId>) -> Bytes {
    let uuid = match given {
        Some(id) => Uuid::from_u128(id.0),
        None => {
            let mut random = [0u8; 10];
            let bits = [OsEntropy.next_u64(), OsEntropy.next_u64()];
            for (to, from) in random.iter_mut().zip(bits.iter().flat_map(|b| b.to_be_bytes())) {
                *to = from;
            }
            uuid::Builder::from_unix_timestamp_millis(app.clock.wall().0, &random).into_uuid()
        }
    };
    Bytes::from(uuid.hyphenated().to_string())
}

//! `/v1/kv/…`: objects. The key is the rest of the raw path, so the path is parsed here and not by
//! the patterns of the routes.

pub(super) mod described;
mod edit;
pub mod list;
mod read;
mod watch;
pub(super) mod write;

use axum::extract::{Request, State};
use axum::response::Response;
use service_kit::http::error::{ErrorCode, Problem};

use described::{
    BucketPath, ChangeQuery, ExpiryQuery, KeyHeaders, ObjectPath, ReadHeaders, ReadQuery,
    SlidingQuery, TouchQuery, ValueHeaders, ValueQuery, WriteHeaders, WriteQuery,
};

use super::call::Call;
use crate::answer::siblings::Siblings;
use crate::openapi::changes::{Change, TypedValue};
use crate::openapi::headers::{DigestHeaders, RepeatedHeader, TimeoutHeader};
use crate::state::App;

/// Read an object
///
/// One value is returned as it was stored. Several siblings are returned as a JSON document, or as
/// `multipart/mixed` if `Accept` asks for it.
#[utoipa::path(get, operation_id = "get_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, ReadQuery, ReadHeaders, TimeoutHeader),
    responses(
        (status = 200, description = "The value as it was stored, with its content type. With \
            X-Atoll-Type it is the JSON of a TypedValue, or with as_change of a Change",
            content(("application/octet-stream"), ("*/*"))),
        (status = 300, description = "Several siblings", content(
            (Siblings = "application/json"), (String = "multipart/mixed"))),
        (status = 304, description = "The client has this version set, by If-None-Match or watch"),
        (status = 400, description = "Malformed request"),
        (status = 404, description = "Absent, or deleted: then with X-Atoll-Deleted and the context"),
        (status = 406, description = "Accept allows none of the available media types"),
        (status = 412, description = "If-Match does not hold"),
        (status = 503, description = "quorum_unavailable or absence_unconfirmed"),
        (status = 504, description = "deadline_exceeded"),
    ))]
pub async fn get(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = read::read(&call).await;
    call.conclude_object(result)
}

/// Read an object's headers
///
/// As GET, without the body.
#[utoipa::path(head, operation_id = "head_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, ReadQuery, ReadHeaders, TimeoutHeader),
    responses(
        (status = 200, description = "There is one value"),
        (status = 300, description = "Several siblings"),
        (status = 304, description = "The client has this version set, by If-None-Match or watch"),
        (status = 400, description = "Malformed request"),
        (status = 404, description = "Absent, or deleted: then with X-Atoll-Deleted and the context"),
        (status = 406, description = "Accept allows none of the available media types"),
        (status = 412, description = "If-Match does not hold"),
        (status = 503, description = "No quorum"),
        (status = 504, description = "The deadline has passed"),
    ))]
pub async fn head(state: State<App>, request: Request) -> Response {
    get(state, request).await
}

/// Store an object
///
/// With the context of an earlier response, the write replaces the versions in that response.
/// Without a context it is a blind write, concurrent with the stored versions. The body is stored
/// as it is.
#[utoipa::path(put, operation_id = "put_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, WriteQuery, ValueQuery, ExpiryQuery, SlidingQuery,
        ("return_body" = Option<bool>, Query, description = "Return the resulting versions."),
        KeyHeaders, WriteHeaders, TimeoutHeader, ValueHeaders, DigestHeaders, RepeatedHeader),
    request_body(content = Vec<u8>, content_type = "application/octet-stream",
        description = "At most 1 MiB; the Content-Type is stored with it"),
    responses(
        (status = 200, description = "return_body: the one resulting value", content_type = "application/octet-stream"),
        (status = 204, description = "Stored; the new context covers this write and what the given one covered"),
        (status = 300, description = "return_body: the resulting siblings", body = Siblings),
        (status = 400, description = "Malformed request; nothing happened"),
        (status = 406, description = "return_body: Accept does not allow the value's type; nothing happened"),
        (status = 409, description = "too_many_siblings, with the context that resolves them"),
        (status = 412, description = "The condition does not hold"),
        (status = 413, description = "The value is too large"),
        (status = 422, description = "The idempotency key was used with another value"),
        (status = 503, description = "quorum_unavailable or overloaded; outcome says whether it may be applied"),
        (status = 504, description = "deadline_exceeded; outcome says whether it may be applied"),
    ))]
pub async fn put(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = write::put(&call, body).await;
    call.conclude_object(result)
}

/// Change a counter, set, register or map
///
/// Such values merge by themselves, and are read as JSON. The first change decides the type. With a
/// context, `remove` and `drop` affect only what that response contained.
#[utoipa::path(post, operation_id = "change_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, WriteQuery, SlidingQuery, ChangeQuery, ValueQuery,
        ("return_body" = Option<bool>, Query, description = "Return the new value."),
        KeyHeaders, WriteHeaders, TimeoutHeader, DigestHeaders, RepeatedHeader),
    request_body(content = Change),
    responses(
        (status = 200, description = "return_body: the new value", body = TypedValue),
        (status = 204, description = "Changed. With return_body: there is no value"),
        (status = 300, description = "return_body: a concurrent put has left siblings", body = Siblings),
        (status = 400, description = "Malformed request; nothing happened"),
        (status = 409, description = "wrong_type, or a counter would overflow; nothing happened"),
        (status = 412, description = "The condition does not hold"),
        (status = 413, description = "The object would be too large"),
        (status = 422, description = "The body is not a valid change, or the idempotency key was used for another change"),
        (status = 501, description = "Some hosts are not upgraded yet"),
        (status = 503, description = "quorum_unavailable or overloaded; outcome says whether it may be applied"),
        (status = 504, description = "deadline_exceeded; outcome says whether it may be applied"),
    ))]
pub async fn change(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = edit::change(&call, body).await;
    call.conclude_object(result)
}

/// Set the expiry of an object
///
/// The value stays as it is. A touch never undoes a delete or a newer write. It is for counters, sets,
/// registers and maps, and for plain values in `lww` buckets.
///
/// In a bucket with `touch_interval_s`, a small extension succeeds without changing the expiry.
#[utoipa::path(patch, operation_id = "touch_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, WriteQuery, TouchQuery, SlidingQuery, KeyHeaders, WriteHeaders, TimeoutHeader, RepeatedHeader),
    responses(
        (status = 200, description = "return_body: the value", content_type = "application/octet-stream"),
        (status = 204, description = "The expiry is set"),
        (status = 300, description = "return_body: a concurrent put has left siblings", body = Siblings),
        (status = 400, description = "Malformed request; nothing happened"),
        (status = 404, description = "There is no value"),
        (status = 409, description = "wrong_type: a plain value in a bucket of siblings"),
        (status = 412, description = "The condition does not hold"),
        (status = 501, description = "Some hosts are not upgraded yet"),
        (status = 503, description = "quorum_unavailable or overloaded; outcome says whether it may be applied"),
        (status = 504, description = "deadline_exceeded; outcome says whether it may be applied"),
    ))]
pub async fn touch(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = edit::touch(&call, body).await;
    call.conclude_object(result)
}

/// Delete an object
///
/// With a context, it deletes the versions that the context covers. Without one, it deletes the
/// versions that the coordinator sees. Deleting an absent key is no error.
#[utoipa::path(delete, operation_id = "delete_object", path = "/v1/kv/{bucket}/{key}", tag = "objects",
    params(ObjectPath, WriteQuery, KeyHeaders, WriteHeaders, TimeoutHeader, RepeatedHeader),
    responses(
        (status = 204, description = "Deleted; the new context is in X-Atoll-Context"),
        (status = 400, description = "Malformed request; nothing happened"),
        (status = 412, description = "The condition does not hold"),
        (status = 503, description = "quorum_unavailable or overloaded; outcome says whether it may be applied"),
        (status = 504, description = "deadline_exceeded; outcome says whether it may be applied"),
    ))]
pub async fn delete(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = write::delete(&call).await;
    call.conclude_object(result)
}

/// Store an object under a new key
///
/// The key is a UUID version 7. With an Idempotency-Key it is derived from that header, so that a
/// retry does not create a second object.
#[utoipa::path(post, operation_id = "create_object", path = "/v1/kv/{bucket}", tag = "objects",
    params(BucketPath, WriteQuery, ValueQuery, ExpiryQuery, WriteHeaders, TimeoutHeader, ValueHeaders,
        DigestHeaders, RepeatedHeader),
    request_body(content = Vec<u8>, content_type = "application/octet-stream",
        description = "At most 1 MiB; the Content-Type is stored with it"),
    responses(
        (status = 201, description = "Stored; Location names it"),
        (status = 400, description = "Malformed request; nothing happened"),
        (status = 413, description = "The value is too large"),
        (status = 422, description = "The idempotency key was used with another value"),
        (status = 503, description = "quorum_unavailable or overloaded; outcome says whether it may be applied"),
        (status = 504, description = "deadline_exceeded; outcome says whether it may be applied"),
    ))]
pub async fn post(State(app): State<App>, request: Request) -> Response {
    let (call, body) = Call::begin(&app, request);
    let result = write::post(&call, body).await;
    call.conclude_object(result)
}

/// `/v1/kv/{bucket}/` names no object, whatever the method.
pub async fn empty_key(State(app): State<App>, request: Request) -> Response {
    let (call, _) = Call::begin(&app, request);
    let result = call
        .object()
        .and_then(|_| Err(Problem::new(ErrorCode::EmptyKey, "a key has at least one byte")));
    call.conclude_object(result)
}

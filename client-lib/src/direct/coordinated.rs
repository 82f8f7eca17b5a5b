//! Calls sent directly to a coordinator, preferably a reachable replica owner.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use dynamo_core::key::ObjectKey;
use dynamo_core::membership::cluster_view::ClusterView;
use dynamo_core::requests::failure_detector::PeerState;
use dynamo_core::requests::routing::{NodeLoad, Purpose, coordinator_order};
use dynamo_core::time::WallMs;
use dynamo_core::versions::apply::delete_wins::SessionHints;
use dynamo_core::versions::clock::context::peek_fastest;
use dynamo_core::versions::messages::coordinate::{
    COORDINATE_GET_PATH, COORDINATE_PUT_PATH, ContentDto, GetMessage, GetResponse, PutMessage,
    PutResponse, SiblingView, VersionsView,
};
use dynamo_core::versions::record::expiry::{AskedExpiry, ExactExpiry, ExpiryRule};
use dynamo_core::wire::frame::{FrameError, Parts, decode_frame, encode_frame};
use dynamo_core::wire::headers;
use http::header::HeaderValue;

use super::Direct;
use super::view::RingView;
use crate::context::Context;
use crate::error::{Error, Outcome};
use crate::kv::evidence::Evidence;
use crate::kv::get::GetResult;
use crate::kv::operation::{GetOperation, PutContent, PutOperation};
use crate::kv::put::PutResult;
use crate::kv::routed::unquoted;
use crate::kv::routed::whole_seconds;
use crate::kv::version::{About, Siblings, Version};
use crate::limits::ATTEMPTS_MAX;
use crate::transport::call::Route;
use crate::transport::exchange::{Kind, wall_now};

/// The route over the first nodes that may coordinate a call.
fn coordinators<'a>(
    direct: &'a Direct,
    view: &ClusterView,
    object: &ObjectKey,
    purpose: Purpose,
    context: Option<&Context>,
) -> Route<'a> {
    let sets = view.replica_sets(object);
    let nodes = &direct.nodes;
    let base = |node| RingView::storage_base(&nodes.http, view, node);
    let load = |node| match base(node) {
        Some(base) => nodes.endpoints.load(&base),
        None => NodeLoad { state: PeerState::Down, slow: false, in_flight: 0, latency_us: 0 },
    };
    let preferred = context.and_then(|context| peek_fastest(context.token()));
    let order = nodes.dice.with(|dice| coordinator_order(&sets, purpose, preferred, load, dice));
    Route {
        prefers_current: true,
        on_retry: Some(direct.view.wake()),
        ..Route::over(order.limited_to(ATTEMPTS_MAX, &sets).filter_map(base))
    }
}

/// A get through a coordinator.
pub(super) async fn get(direct: &Direct, operation: &GetOperation) -> Result<GetResult, Error> {
    let view = direct.view.current().await?;
    let message = GetMessage::new(&operation.object, operation.options);
    let mut request = direct.sender.request(COORDINATE_GET_PATH, &view, Kind::Read)?;
    request.trace = operation.trace.clone();
    request.body = encode_frame(&message, []).map_err(|error| unencodable(&error))?;
    let route = coordinators(direct, &view, &operation.object, Purpose::Read, None);
    let answer = direct.nodes.call(&request, route, operation.timeout).await?;
    if !answer.status.is_success() {
        return Err(Error::refused(&answer, Kind::Read));
    }
    let bad = |error: FrameError| bad_frame(&error, Outcome::NotApplied);
    let (header, parts) = decode_frame::<GetResponse>(answer.body.clone()).map_err(bad)?;
    let evidence = Evidence::of_frame(&header.evidence, answer.text(headers::REQUEST_ID));
    let deleted = header.versions.deleted;
    let count = header.versions.siblings.len();
    let context = header.versions.context.as_deref().map(|token| Context::of_read(token, count));
    let etag = header.versions.etag.as_deref().map(unquoted);
    let versions = versions(header.versions, parts).map_err(bad)?;
    Ok(GetResult { versions, context, deleted, etag, evidence })
}

/// A put or delete through a coordinator.
pub(super) async fn put(direct: &Direct, operation: &PutOperation) -> Result<PutResult, Error> {
    let view = direct.view.current().await?;
    let props = view.bucket(operation.object.bucket());
    let (content, body) = content(&operation.content);
    let session = hints(operation, props.ttl_s);
    let message = PutMessage {
        bucket: operation.object.bucket().as_str().to_owned(),
        key: operation.object.key().clone(),
        put_id: session.put_id(operation.put_id),
        context: operation.context.as_ref().map(|context| context.token().to_owned()),
        content,
        w: operation.w,
        pw: operation.pw,
        durability: operation.durability,
        return_body: false,
        condition: operation.condition.clone(),
        session,
    };
    let mut request = direct.sender.request(COORDINATE_PUT_PATH, &view, Kind::NamedWrite)?;
    request.trace = operation.trace.clone();
    request.body = encode_frame(&message, &body).map_err(|error| unencodable(&error))?;
    if operation.has_idempotency_key && message.is_harmful_twice(props.reconciliation) {
        request.headers.insert(headers::REPEATED, HeaderValue::from_static("true"));
    }
    let context = operation.context.as_ref();
    let route = coordinators(direct, &view, &operation.object, Purpose::Write, context);
    let answer = direct.nodes.call(&request, route, operation.timeout).await?;
    let (header, _) = decode_frame::<PutResponse>(answer.body.clone())
        .map_err(|error| bad_frame(&error, Outcome::Unknown))?;
    Ok(PutResult {
        context: header.versions.context.as_deref().map(Context::from_token),
        etag: header.versions.etag.as_deref().map(unquoted),
        siblings: Some(header.versions.sibling_count),
        put_id: None,
        evidence: Evidence::of_frame(&header.evidence, answer.text(headers::REQUEST_ID)),
    })
}

/// What a router would tell the coordinator about `operation`, in a bucket with `bucket_ttl_s`.
fn hints(operation: &PutOperation, bucket_ttl_s: u64) -> SessionHints {
    let hints = SessionHints { unless_deleted: operation.unless_deleted, ..Default::default() };
    let PutContent::Value { ttl, exact_expiry, .. } = operation.content else { return hints };
    let asked = if operation.is_sliding {
        AskedExpiry::Sliding
    } else {
        AskedExpiry::of(ttl.map(whole_seconds), exact_expiry, bucket_ttl_s)
    };
    SessionHints { expiry: ExpiryRule::of_put(exact_expiry), asked: Some(asked), ..hints }
}

fn content(content: &PutContent) -> (ContentDto, Option<Bytes>) {
    match content {
        PutContent::Value { bytes, content_type, meta, ttl, kept_expiry, exact_expiry } => {
            let expires_at =
                ttl.map(|ttl| wall_now().plus(Duration::from_secs(whole_seconds(ttl))));
            let expires_at = exact_expiry.map_or(expires_at, ExactExpiry::time);
            let meta = meta.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
            let dto = ContentDto::Value {
                len: bytes.len(),
                content_type: content_type.clone(),
                meta,
                expires_at,
                kept_expires_at: *kept_expiry,
            };
            (dto, Some(bytes.clone()))
        }
        PutContent::Delete => (ContentDto::Tombstone, None),
        PutContent::Change { .. } | PutContent::Touch(_) => unreachable!("these go to routers"),
    }
}

/// The versions of a response, each with its value.
fn versions(view: VersionsView, mut parts: Parts) -> Result<Siblings, FrameError> {
    let values = view
        .siblings
        .iter()
        .map(|sibling| parts.take(sibling.len))
        .collect::<Result<Vec<Bytes>, FrameError>>()?;
    parts.finish()?;
    Ok(versions_of(view, values))
}

/// The versions of `view`. `values` has their bytes, in the same order.
pub(super) fn versions_of(view: VersionsView, values: Vec<Bytes>) -> Siblings {
    let version = |(sibling, value): (SiblingView, Bytes)| {
        let version = Version {
            value,
            content_type: sibling.content_type,
            meta: sibling.meta.into_iter().collect(),
            last_modified: Some(system_time(sibling.last_modified)),
            etag: Some(unquoted(&sibling.etag)),
        };
        (version, About { expires_at: sibling.expires_at, kind: sibling.kind })
    };
    let mut versions = Siblings::read(view.siblings.into_iter().zip(values).map(version));
    versions.custom_expiry = view.custom_expiry;
    versions
}

fn system_time(at: WallMs) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(at.0)
}

fn unencodable(error: &FrameError) -> Error {
    Error::Parameter { name: "request".to_owned(), reason: error.to_string() }
}

fn bad_frame(error: &FrameError, outcome: Outcome) -> Error {
    Error::BadAnswer { reason: format!("invalid response frame: {error}"), outcome }
}

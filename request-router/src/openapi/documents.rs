//! Documents that no single type of the router reads or writes: the lines of batches and listings,
//! and the list of buckets.

#![expect(dead_code, reason = "described, never built")]

use std::collections::BTreeMap;

use utoipa::ToSchema;

use super::changes::Change;
use super::shared::ReplicaResult;
use crate::answer::siblings::Sibling;
use crate::api::kv::list::details::ListedKey;

/// One line of a batch.
#[derive(ToSchema)]
pub(crate) struct BatchLine {
    #[schema(inline)]
    op: Operation,
    /// The bucket.
    bucket: String,
    /// The key, percent-encoded as in a path.
    key: String,
    /// The context of an earlier response.
    context: Option<String>,
    /// Names a write, as `Idempotency-Key` does.
    idempotency_key: Option<String>,
    /// For a put: the value as text.
    value: Option<String>,
    /// For a put: the value in base64, in the place of `value`.
    value_base64: Option<String>,
    /// For a put: the content type.
    content_type: Option<String>,
    /// For a put: user metadata.
    meta: Option<BTreeMap<String, String>>,
    /// For a put, change or touch: seconds until the value expires, or a text such as `30m`.
    ttl_s: Option<u64>,
    /// For a put: the expiry to keep unless the line or the bucket has a `ttl_s`, in RFC 3339.
    expires_at: Option<String>,
    /// For a put: the exact expiry in RFC 3339, or `never`, in the place of `ttl_s`. A touch takes only `never`.
    expiry: Option<String>,
    /// The given `ttl_s` or `expiry` counts as the bucket's, so later writes renew it.
    sliding: Option<bool>,
    /// For a change: the body of its POST.
    #[schema(nullable = false)]
    change: Option<Change>,
}

#[derive(ToSchema)]
#[schema(rename_all = "lowercase")]
enum Operation {
    Get,
    Put,
    Delete,
    Change,
    Touch,
}

/// The response to one line of a batch.
#[derive(ToSchema)]
pub(crate) struct BatchAnswerLine<'a> {
    /// The status that the single request would have.
    status: u16,
    /// The context for the next write.
    context: Option<String>,
    /// 204: the number of versions that the key has now, if they are several.
    sibling_count: Option<u32>,
    /// 200: the value, if it is UTF-8 text. With `type` it is the JSON of a `TypedValue`.
    value: Option<String>,
    /// 200: the value in base64, if it is not UTF-8 text.
    value_base64: Option<String>,
    /// 200: the entity tag.
    etag: Option<String>,
    /// 200: the content type.
    content_type: Option<String>,
    /// 200: `counter`, `set`, `register` or `map`; absent for a plain value.
    r#type: Option<String>,
    /// 200: time at which the value was accepted, in RFC 3339.
    last_modified: Option<String>,
    /// 200: time at which the value expires, in RFC 3339.
    expires_at: Option<String>,
    /// 200, 300: the same as the header `X-Atoll-Custom-Expiry`.
    custom_expiry: Option<String>,
    /// 200: user metadata.
    meta: Option<BTreeMap<String, String>>,
    /// 300: the versions.
    siblings: Option<Vec<Sibling<'a>>>,
    /// Refusal: the kind of error, as in a problem document.
    code: Option<String>,
    /// Refusal: one sentence for people.
    detail: Option<String>,
    /// Refusal: `unknown` if a write may have been applied, otherwise `not_applied`.
    outcome: Option<String>,
    /// Refusal: true if the same line may succeed later.
    retryable: Option<bool>,
    /// Refusal: seconds to wait before that.
    retry_after_s: Option<u32>,
    /// Refusal: replies or acknowledgements that were asked for.
    required: Option<u32>,
    /// Refusal: replies or acknowledgements that came.
    got: Option<u32>,
    /// Refusal: the response of each replica; for administrators.
    replicas: Option<Vec<ReplicaResult>>,
    /// 404: true if there was a value.
    deleted: Option<bool>,
}

/// A key with its state.
#[derive(Debug, serde::Serialize, ToSchema)]
pub(crate) struct Entry {
    /// The key, percent-encoded as in a path.
    key: String,
    /// 200 for one version, 300 for several, and in a feed 404 for none.
    status: u16,
    /// The context for the next write.
    context: Option<String>,
    /// 200: the value, if it is UTF-8 text. With `type` it is the JSON of a `TypedValue`.
    value: Option<String>,
    /// 200: the value in base64, if it is not UTF-8 text.
    value_base64: Option<String>,
    /// 200: the entity tag.
    etag: Option<String>,
    /// 200: the content type.
    content_type: Option<String>,
    /// 200: `counter`, `set`, `register` or `map`; absent for a plain value.
    r#type: Option<String>,
    /// 200: time at which the value was accepted, in RFC 3339.
    last_modified: Option<String>,
    /// 200: time at which the value expires, in RFC 3339.
    expires_at: Option<String>,
    /// 200, 300: the same as the header `X-Atoll-Custom-Expiry`.
    custom_expiry: Option<String>,
    /// 200: user metadata.
    meta: Option<BTreeMap<String, String>>,
    /// 300: the versions.
    siblings: Option<Vec<Sibling<'static>>>,
    /// 404: true if the key has expired; absent if it was deleted.
    expired: Option<bool>,
}

/// The response to a poll of a change feed.
#[derive(ToSchema)]
pub(crate) struct FeedPage {
    /// Each key at most once.
    changes: Vec<Entry>,
    /// For the next poll.
    cursor: String,
    /// True if more changes wait. Otherwise pause for a second before the next poll.
    more: bool,
    /// Seconds by which the cursor is behind. It expires at `feed_s`.
    lag_s: u64,
}

/// One line of a listing: a key, or the end.
#[derive(serde::Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum ListingLine {
    Key(ListedKey),
    End(ListingEnd),
}

/// The last line of a listing. Without it the response was cut off.
#[derive(serde::Serialize, ToSchema)]
pub(crate) struct ListingEnd {
    /// Always true.
    done: bool,
    /// False if keys may be missing; otherwise absent.
    complete: Option<bool>,
}

/// The buckets of the cluster.
#[derive(ToSchema)]
pub(crate) struct BucketList {
    /// Properties of buckets that have none of their own.
    #[schema(value_type = Object)]
    defaults: (),
    /// Properties of the other buckets, by name.
    #[schema(value_type = Object)]
    buckets: (),
    /// Each bucket that has objects or properties of its own, in the order of names.
    list: Vec<BucketEntry>,
    /// False if some partitions were not counted. Then buckets may be missing.
    complete: bool,
    /// Hosts that are counting their objects.
    counting: Vec<String>,
    /// Hosts that gave no counts.
    silent: Vec<String>,
    /// Hosts whose release has no counts.
    outdated: Vec<String>,
    /// True if there are more buckets than hosts count; otherwise absent.
    truncated: Option<bool>,
}

/// One bucket.
#[derive(ToSchema)]
struct BucketEntry {
    /// Its name.
    bucket: String,
    /// True if it has its own properties.
    own: bool,
    /// Its own properties, or the defaults.
    #[schema(value_type = Object)]
    props: (),
    /// Keys that have a value, approximately.
    objects: u64,
    /// Bytes of their values in one copy, approximately.
    bytes: u64,
}

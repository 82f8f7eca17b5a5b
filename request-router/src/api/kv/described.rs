//! The parameters and headers of object requests, only for the description of the API. The handlers
//! read them through [`crate::request`]. Tests compare the query parameters with the tables there.

#![expect(dead_code, reason = "described, never built")]

use utoipa::IntoParams;

#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct BucketPath {
    /// 1 to 64 of `a-z`, `0-9`, `.`, `_` and `-`; the first is a letter or digit.
    bucket: String,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct ObjectPath {
    /// 1 to 64 of `a-z`, `0-9`, `.`, `_` and `-`; the first is a letter or digit.
    bucket: String,
    /// 1 to 1,024 bytes, percent-encoded. It is the rest of the path: a raw `/` belongs to it.
    key: String,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadQuery {
    /// Replies to wait for: `1` to `n`, `one`, `quorum` or `all`. Default: the value of the bucket.
    r: Option<String>,
    /// Replies that must come from primaries, in the same form as `r`.
    pr: Option<String>,
    /// Time for the whole request in milliseconds. Default: 2,000, and 30,000 with `watch`.
    #[param(minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
    /// Return 404 even if too few primaries confirm that the key is absent.
    notfound_ok: Option<bool>,
    /// Return a counter, set, register or map as the change that would create it.
    as_change: Option<bool>,
    /// `lww`: return only the latest sibling.
    resolve: Option<String>,
    /// Entity tag of the one sibling to return.
    sibling: Option<String>,
    /// Respond with a JSON document that shows the response of each replica. For administrators.
    explain: Option<bool>,
    /// Wait until there is something that the context does not cover, or until the key exists if
    /// there is no context. 304 if nothing changes in time.
    watch: Option<bool>,
    /// With `watch`: the context, for clients that cannot set headers.
    context: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(super) struct ReadHeaders {
    /// Return 412 unless the version set has one of these entity tags. `*` stands for any existing
    /// value.
    #[param(rename = "If-Match")]
    if_match: Option<String>,
    /// Return 304 if the version set has one of these entity tags. `*` stands for any existing
    /// value. With `watch`: wait while it has one of them.
    #[param(rename = "If-None-Match")]
    if_none_match: Option<String>,
    /// Context of an earlier response: the node that was fastest then is asked first. With `watch`:
    /// the versions that the client has seen.
    #[param(rename = "X-Atoll-Context")]
    context: Option<String>,
}

/// Query parameters of every write.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct WriteQuery {
    /// Acknowledgements to wait for: `1` to `n`, `one`, `quorum`, `all`, or `any` for one copy
    /// anywhere. Default: the value of the bucket.
    w: Option<String>,
    /// Acknowledgements that must come from primaries: `1` to `n`, `one`, `quorum` or `all`.
    pw: Option<String>,
    /// Durability of a copy before it is acknowledged: `fsync` or `buffered`. Default: the value of
    /// the bucket.
    durability: Option<String>,
    /// Short for `durability`; give only one of them.
    dw: Option<String>,
    /// Time for the whole request in milliseconds. Default: 2,000.
    #[param(minimum = 1, maximum = 60000)]
    timeout_ms: Option<u32>,
}

/// Query parameters of writes with a value.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ValueQuery {
    /// Seconds until the value expires, or a time such as `30m`, `12h` or `7d`. Default: the value of the bucket.
    #[param(minimum = 1)]
    ttl_s: Option<u64>,
}

/// Query parameters of writes with a plain value.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ExpiryQuery {
    /// The exact time at which the value expires, in RFC 3339, or `never`. It overrides the TTL of the
    /// bucket, and cannot be combined with `ttl_s`.
    expiry: Option<String>,
}

/// Query parameters of a put to a key, a change and a touch.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SlidingQuery {
    /// The given `ttl_s` or `expiry` counts as the bucket's, so later writes renew it.
    sliding: Option<bool>,
}

/// Query parameters of a change.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ChangeQuery {
    /// Take over a plain JSON number, array of strings or object.
    convert: Option<bool>,
    /// Leave the expiry as it is, even if the bucket has a TTL. It cannot be combined with `ttl_s`.
    keep_expiry: Option<bool>,
}

/// Query parameters of a touch.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct TouchQuery {
    /// Seconds until the value expires, or a time such as `30m`. Default: the value of the bucket.
    #[param(minimum = 1)]
    ttl_s: Option<u64>,
    /// `never` removes the expiry. It cannot be combined with `ttl_s`.
    expiry: Option<String>,
    /// Respond with the value.
    return_body: Option<bool>,
}

/// Headers of every write.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(super) struct WriteHeaders {
    /// For imports: in a bucket with `delete_wins`, a write without a context then loses against
    /// every stored delete.
    #[param(rename = "X-Atoll-Unless-Deleted")]
    unless_deleted: Option<bool>,
    /// Up to 255 characters that name this write: repetitions with the same key are applied once.
    #[param(rename = "Idempotency-Key")]
    idempotency_key: Option<String>,
}

/// Headers of writes to a key that the client names.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(super) struct KeyHeaders {
    /// Context of an earlier response about this key. The write replaces the versions in that
    /// answer.
    #[param(rename = "X-Atoll-Context")]
    context: Option<String>,
    /// Return 412 unless the version set has one of these entity tags. `*` stands for any existing
    /// value. The coordinator compares with the versions that a quorum of replicas has at that
    /// moment. It is not a lock: two writers with the same condition can both succeed and leave two
    /// siblings.
    #[param(rename = "If-Match")]
    if_match: Option<String>,
    /// Return 412 if the version set has one of these entity tags. `*` stands for any existing
    /// value. This is not a lock either: two writers can both create a key.
    #[param(rename = "If-None-Match")]
    if_none_match: Option<String>,
}

/// Headers of writes with a value.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(super) struct ValueHeaders {
    /// Your own metadata, stored and returned with the value: any name after `X-Atoll-Meta-`, at
    /// most 4 KiB together.
    #[param(rename = "X-Atoll-Meta-*")]
    meta: Option<String>,
    /// Time at which the value expires, as returned by a read. The new value keeps it, unless
    /// `ttl_s` or the bucket sets another.
    #[param(rename = "X-Atoll-Expires-At")]
    expires_at: Option<String>,
}

"""The calls about one object, as plans. Their signatures and docstrings are those of the methods of a bucket."""

from collections.abc import Mapping

from ._attempt import REPEATED, Call
from ._call import Caller
from ._conditions import Seen, condition_headers, require_value
from ._encoding import (
    Durability,
    Duration,
    Expiry,
    Key,
    Quorum,
    Value,
    WriteQuorum,
    encode_expiry,
    encode_key,
    encode_value,
    expiry_fields,
    name_write,
)
from ._results import META_PREFIX, GetResult, WriteResult, parse_get, parse_write
from ._steps import Plan
from ._tracing import traced


class BaseBucket:
    """The common part of the synchronous and the asynchronous bucket."""

    def __init__(self, caller: Caller, name: str) -> None:
        if not name:
            raise ValueError("a bucket needs a name")
        self.name = name
        self._caller = caller
        self._path = f"/v1/kv/{encode_key(name)}"

    def _object_path(self, key: Key) -> str:
        return f"{self._path}/{encode_key(key)}"

    def _call[T](self, operation: str, call: Call[T], timeout: float | None) -> Plan[T]:
        return traced(self._caller.call(call, timeout), operation, self.name)


def get(
    bucket: BaseBucket, key: Key, *, r: Quorum | None = None, pr: Quorum | None = None, notfound_ok: bool | None = None, timeout: float | None = None
) -> Plan[GetResult]:
    """Reads a key. A missing key is not an error."""
    query = {"r": r, "pr": pr, "notfound_ok": notfound_ok}
    return bucket._call("get", Call("GET", bucket._object_path(key), parse_get, query, may_be_absent=True), timeout)


def put(
    bucket: BaseBucket,
    key: Key,
    value: Value,
    *,
    context: Seen | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Duration | None = None,
    expires_at: Expiry | None = None,
    if_match: Seen | None = None,
    if_absent: bool = False,
    w: WriteQuorum | None = None,
    pw: Quorum | None = None,
    durability: Durability | None = None,
    idempotency_key: str | None = None,
    timeout: float | None = None,
) -> Plan[WriteResult]:
    """Stores `bytes` as they are, a `str` as UTF-8, and anything else as JSON.

    The value replaces the versions that `context` covers. It becomes a sibling of all others, unless the bucket is `lww`. `if_match` and
    `if_absent` are not locks: two writers can both pass them.

    `context` and `if_match` take a read, or its context and its ETag. If that read found nothing, `if_match` means that the key must still be absent.

    The first of `ttl`, `expires_at` and the bucket's TTL decides the expiry. With `expires_at="never"`, the value has none.
    """
    body, described = encode_content(value, content_type, meta)
    headers = {**condition_headers(context, if_match, if_absent), **write_headers(idempotency_key), **described}
    query = {"w": w, "pw": pw, "durability": durability, **expiry_fields(ttl, encode_expiry(expires_at))}
    return bucket._call("put", Call("PUT", bucket._object_path(key), parse_write, query, headers, body, is_write=True), timeout)


def delete(
    bucket: BaseBucket,
    key: Key,
    *,
    context: Seen | None = None,
    if_match: Seen | None = None,
    w: WriteQuorum | None = None,
    pw: Quorum | None = None,
    durability: Durability | None = None,
    idempotency_key: str | None = None,
    timeout: float | None = None,
) -> Plan[WriteResult]:
    """Deletes the versions that `context` covers. Without a context it deletes what a read finds.

    If `context` or `if_match` comes from a read that found nothing, the call raises `ValueError`.
    """
    require_value("delete", context, if_match)
    query = {"w": w, "pw": pw, "durability": durability}
    headers = {**condition_headers(context, if_match), **write_headers(idempotency_key)}
    return bucket._call("delete", Call("DELETE", bucket._object_path(key), parse_write, query, headers, is_write=True), timeout)


def encode_content(value: Value, content_type: str | None, meta: Mapping[str, str] | None) -> tuple[bytes, dict[str, str]]:
    """The body of a put, and the headers that describe it."""
    body, content_type = encode_value(value, content_type)
    return body, {"content-type": content_type, **{META_PREFIX + name: text for name, text in (meta or {}).items()}}


def write_headers(idempotency_key: str | None) -> dict[str, str | None]:
    return {
        "idempotency-key": name_write(idempotency_key),
        # If the caller supplied the idempotency key, an earlier call may have sent this write.
        REPEATED: None if idempotency_key is None else "true",
    }

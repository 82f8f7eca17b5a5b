"""The calls about one object, as plans. Their signatures and docstrings are those of the methods of a bucket."""

import enum
from collections.abc import Callable, Mapping
from typing import TypeVar

from . import _limits as limits
from ._attempt import REPEATED, Call
from ._call import Caller, backoff, sleep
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
    encode_time,
    encode_value,
    expiry_fields,
    name_write,
)
from ._errors import AtollError
from ._results import CONTEXT, EXPIRES_AT, META_PREFIX, GetResult, Version, WriteResult, parse_get, parse_get_for_update, parse_write
from ._steps import Plan
from ._tracing import traced

T = TypeVar("T")


class Update(enum.Enum):
    """Special return values for the merge function of `update`."""

    KEEP = enum.auto()
    DELETE = enum.auto()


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

    def _call(self, operation: str, call: Call[T], timeout: float | None) -> Plan[T]:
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

    Pass the result of a read as `context` and `if_match`. If that read found nothing, `if_match` means that the key must still be absent.

    The first of `ttl`, `expires_at` and the bucket's TTL decides the expiry. With `expires_at="never"`, the value has none.
    """
    body, described = _encode_content(value, content_type, meta)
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

    Pass the result of a read as `context` or `if_match`. If that read found nothing, the call raises `ValueError`.
    """
    require_value("delete", context, if_match)
    query = {"w": w, "pw": pw, "durability": durability}
    headers = {**condition_headers(context, if_match), **write_headers(idempotency_key)}
    return bucket._call("delete", Call("DELETE", bucket._object_path(key), parse_write, query, headers, is_write=True), timeout)


def update(
    bucket: BaseBucket,
    key: Key,
    merge: Callable[[tuple[Version, ...]], Value | Update],
    *,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    ttl: Duration | None = None,
    r: Quorum | None = None,
    w: WriteQuorum | None = None,
    timeout: float | None = None,
) -> Plan[WriteResult]:
    """Reads a key, passes its siblings to `merge`, and writes the result in their place.

    `merge` receives zero or more versions, and may be called again after a conflict. It returns a value, `Update.DELETE` or `Update.KEEP`.
    Unless `ttl` is given, the value keeps the expiry of what was read, and one that came from the bucket's TTL is renewed. It has only the
    `meta` that is given. `timeout` is for each read and each write. A counter, set, register or map is refused with `wrong_type`.
    """
    path = bucket._object_path(key)
    conflicts = 0
    while True:
        read, custom_expiry = yield from bucket._call("get", Call("GET", path, parse_get_for_update, {"r": r}, may_be_absent=True), timeout)
        if kind := next((version.type for version in read.siblings if version.type), None):
            raise AtollError(f"the key has a {kind}, and `update` would turn it into a plain value: use `change`", "wrong_type")
        value = merge(read.siblings)
        if value is None:
            raise TypeError("the function of update returned None: return a value, Update.KEEP or Update.DELETE")
        # A delete without a context would remove a value that was written after the read.
        if value is Update.KEEP or (value is Update.DELETE and not read):
            return WriteResult(read.context, read.etag, len(read.siblings))
        if isinstance(value, Update):
            write = delete(bucket, key, context=read.context, w=w, timeout=timeout)
        else:
            body, described = _encode_content(value, content_type, meta)
            # Unlike the parameter `expiry`, the header yields to the bucket's TTL, so a session keeps sliding.
            headers = {CONTEXT: read.context, EXPIRES_AT: encode_time(read.expires_at), **write_headers(None), **described}
            query = {"w": w, **expiry_fields(ttl, custom_expiry)}
            write = bucket._call("put", Call("PUT", path, parse_write, query, headers, body, is_write=True), timeout)
        try:
            return (yield from write)
        except AtollError as error:
            conflicts += 1
            # If the write may have happened, another round could apply `merge` twice.
            if error.code not in ("too_many_siblings", "conflict") or error.outcome == "unknown" or conflicts == limits.UPDATE_ROUNDS:
                raise
            yield sleep(backoff(conflicts, error.retry_after))


def _encode_content(value: Value, content_type: str | None, meta: Mapping[str, str] | None) -> tuple[bytes, dict[str, str]]:
    """The body of a put, and the headers that describe it."""
    body, content_type = encode_value(value, content_type)
    return body, {"content-type": content_type, **{META_PREFIX + name: text for name, text in (meta or {}).items()}}


def write_headers(idempotency_key: str | None) -> dict[str, str | None]:
    return {
        "idempotency-key": name_write(idempotency_key),
        # If the caller supplied the idempotency key, an earlier call may have sent this write.
        REPEATED: None if idempotency_key is None else "true",
    }

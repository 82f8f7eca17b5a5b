"""The read, merge and write of `update`, as a plan. Its signature and docstring are those of the method of a bucket."""

import enum
import json
from collections.abc import Callable, Mapping
from typing import NamedTuple, NoReturn

from . import _limits as limits
from ._attempt import Call
from ._call import backoff, sleep
from ._conditions import condition_headers
from ._encoding import Duration, Key, Quorum, Value, WriteQuorum, encode_time, expiry_fields
from ._errors import AtollError
from ._objects import BaseBucket, delete, encode_content, write_headers
from ._results import EXPIRES_AT, GetResult, Version, WriteResult, parse_get, parse_write
from ._steps import Plan, Response

# The write was refused because of another one, so a new merge can succeed.
_CONFLICTS = ("too_many_siblings", "conflict", "precondition_failed")


class Update(enum.Enum):
    """Special return values for the merge function of `update`."""

    KEEP = enum.auto()
    DELETE = enum.auto()


class _Found(NamedTuple):
    read: GetResult
    # The expiry that a put must ask for, or else the bucket's TTL would replace it.
    custom_expiry: str | None
    is_lww: bool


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

    `merge` receives zero or more versions, and returns a value, `Update.DELETE` or `Update.KEEP`. It is called again after a conflict, and in
    a `lww` bucket if the key has changed since the read.

    Unless `ttl` is given, the value keeps the expiry of what was read, and one that came from the bucket's TTL is renewed. Unless `meta` is
    given, it keeps that of the newest sibling. Unless `content_type` is given, it also keeps that sibling's content type, but a value that is
    stored as JSON keeps only a JSON type, such as `application/ld+json`. Text and bytes keep a JSON type only if they are JSON.

    `timeout` is for each read and each write. A counter, set, register or map is refused with `wrong_type`.
    """
    path = bucket._object_path(key)
    basis: GetResult | None = None
    conflicts = 0
    while True:
        read, custom_expiry, is_lww = yield from bucket._call("get", Call("GET", path, _parse_found, {"r": r}, may_be_absent=True), timeout)
        if kind := next((version.type for version in read.siblings if version.type), None):
            raise AtollError(f"the key has a {kind}, and `update` would turn it into a plain value: use `change`", "wrong_type")
        # If the value was deleted between two rounds, the write keeps the earlier context, so that a session bucket refuses it.
        if read or not basis or not is_lww:
            basis = read
        value = merge(read.siblings)
        if value is None:
            raise TypeError("the function of update returned None: return a value, Update.KEEP or Update.DELETE")
        if value is Update.KEEP or (value is Update.DELETE and not read):
            return WriteResult(read.context, read.etag, len(read.siblings))
        condition = read if is_lww else None
        if isinstance(value, Update):
            write = delete(bucket, key, context=basis, if_match=condition, w=w, timeout=timeout)
        else:
            body, described = _encode_replacement(read, value, content_type, meta)
            # Unlike the parameter `expiry`, the header yields to the bucket's TTL, so a session keeps sliding.
            headers = {**condition_headers(basis, condition), EXPIRES_AT: encode_time(read.expires_at), **write_headers(None), **described}
            query = {"w": w, **expiry_fields(ttl, custom_expiry)}
            write = bucket._call("put", Call("PUT", path, parse_write, query, headers, body, is_write=True), timeout)
        try:
            return (yield from write)
        except AtollError as error:
            conflicts += 1
            # If the write may have happened, another round could apply `merge` twice.
            if error.code not in _CONFLICTS or error.outcome == "unknown" or conflicts == limits.UPDATE_ROUNDS:
                raise
            yield sleep(backoff(conflicts, error.retry_after))


def _parse_found(response: Response) -> _Found:
    headers = response.headers
    return _Found(parse_get(response), headers.get("x-atoll-custom-expiry"), headers.get("x-atoll-reconciliation") == "lww")


def _encode_replacement(read: GetResult, value: Value, content_type: str | None, meta: Mapping[str, str] | None) -> tuple[bytes, dict[str, str]]:
    if not read:
        return encode_content(value, content_type, meta)
    newest = max(read.siblings, key=lambda version: (version.last_modified, version.etag))
    if _suits(newest.content_type or "", value):
        content_type = content_type or newest.content_type
    return encode_content(value, content_type, newest.meta if meta is None else meta)


def _suits(content_type: str, value: Value) -> bool:
    if not isinstance(value, str | bytes | bytearray | memoryview):
        return _is_json(content_type)
    if _is_json(content_type):
        try:
            json.loads(value if isinstance(value, str) else str(value, "utf-8"), parse_int=str, parse_constant=_refuse_constant)
        except (ValueError, RecursionError):
            return False
    return True


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON has no {name}")


def _is_json(content_type: str) -> bool:
    name = content_type.partition(";")[0].strip().lower()
    return name == "application/json" or name.endswith("+json")

"""The read, merge and write of `update`, as a plan. Its signature and docstring are those of the method of a bucket."""

import enum
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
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
# Too few replicas responded. The cluster checks a condition with the bucket's quorums, which may be higher than the caller's.
_UNCHECKED = ("quorum_unavailable", "absence_unconfirmed")
_OTHER_CHARSET = re.compile(r'(;\s*charset=)(?!"?utf-8\b)("[^"]*"|[^;"]*)', re.IGNORECASE)

# The body of a put and the headers that describe it, or `None` for a delete.
_Replacement = tuple[bytes, dict[str, str]] | None


class Update(enum.Enum):
    """Special return values for the merge function of `update`."""

    KEEP = enum.auto()
    DELETE = enum.auto()


class _Found(NamedTuple):
    read: GetResult
    # The expiry that a put must ask for, or else the bucket's TTL would replace it.
    custom_expiry: str | None
    is_lww: bool
    # A copy of all that a touch leaves unchanged.
    content: list[object]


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
    a `lww` bucket if the value has changed since the read.

    Unless `ttl` is given, the value keeps the expiry of what was read, and one that came from the bucket's TTL is renewed. Unless `meta` is
    given, it keeps that of the newest sibling. Unless `content_type` is given, it also keeps that sibling's content type, but a value that is
    stored as JSON keeps only a JSON type, such as `application/ld+json`. Text and bytes keep a JSON type only if they are JSON.

    `timeout` is for each read and each write. A counter, set, register or map is refused with `wrong_type`.
    """
    steps = _Steps(bucket, key, ttl, r, w, timeout)
    conflicts = 0
    while True:
        found = yield from steps.read()
        read = found.read
        if kind := next((version.type for version in read.siblings if version.type), None):
            raise AtollError(f"the key has a {kind}, and `update` would turn it into a plain value: use `change`", "wrong_type")
        value = merge(read.siblings)
        if value is None:
            raise TypeError("the function of update returned None: return a value, Update.KEEP or Update.DELETE")
        if value is Update.KEEP or (value is Update.DELETE and not read):
            return WriteResult(read.context, read.etag, len(read.siblings))
        replacement = None if isinstance(value, Update) else _encode_replacement(read, value, content_type, meta)
        result = yield from steps.store(found, replacement)
        if isinstance(result, WriteResult):
            return result
        conflicts += 1
        if conflicts == limits.UPDATE_ROUNDS:
            raise result
        yield sleep(backoff(conflicts, result.retry_after))


@dataclass(repr=False)
class _Steps:
    """The reads and writes of one update."""

    bucket: BaseBucket
    key: Key
    ttl: Duration | None
    r: Quorum | None
    w: WriteQuorum | None
    timeout: float | None
    # The read whose context a write has.
    basis: GetResult | None = None
    resends: int = 0

    def read(self) -> Plan[_Found]:
        call = Call("GET", self.bucket._object_path(self.key), _parse_found, {"r": self.r}, may_be_absent=True)
        return self.bucket._call("get", call, self.timeout)

    def store(self, merged: _Found, replacement: _Replacement) -> Plan[WriteResult | AtollError]:
        """Writes the result of one merge, and repeats that while the value is unchanged. It returns an error that calls for a new merge."""
        found = merged
        is_guarded = merged.is_lww
        has_quorum = self.r is not None or self.w is not None
        while True:
            try:
                return (yield from self._write(found, replacement, is_guarded))
            except AtollError as error:
                is_unchecked = is_guarded and has_quorum and error.code in _UNCHECKED
                # If the write may have happened, another one could apply the merge twice.
                if error.outcome == "unknown" or not (is_unchecked or error.code in _CONFLICTS):
                    raise
                refusal = error
            if not (is_unchecked or (is_guarded and refusal.code == "precondition_failed")):
                return refusal
            etag = found.read.etag
            found = yield from self.read()
            if is_unchecked and found.read.etag == etag:
                is_guarded = False
            elif found.content == merged.content and self.resends < limits.UPDATE_RESENDS:
                self.resends += 1
            else:
                return refusal

    def _write(self, found: _Found, replacement: _Replacement, is_guarded: bool) -> Plan[WriteResult]:
        read = found.read
        # If the value was deleted between two rounds, the write keeps the earlier context, so that a session bucket refuses it.
        if read or not self.basis or not found.is_lww:
            self.basis = read
        condition = read if is_guarded else None
        if replacement is None:
            return delete(self.bucket, self.key, context=self.basis, if_match=condition, w=self.w, timeout=self.timeout)
        body, described = replacement
        # Unlike the parameter `expiry`, the header yields to the bucket's TTL, so a session keeps sliding.
        headers = {**condition_headers(self.basis, condition), EXPIRES_AT: encode_time(read.expires_at), **write_headers(None), **described}
        query = {"w": self.w, **expiry_fields(self.ttl, found.custom_expiry)}
        call = Call("PUT", self.bucket._object_path(self.key), parse_write, query, headers, body, is_write=True)
        return self.bucket._call("put", call, self.timeout)


def _parse_found(response: Response) -> _Found:
    headers = response.headers
    read = parse_get(response)
    content: list[object] = [(version.value, version.type, version.content_type, dict(version.meta)) for version in read.siblings]
    return _Found(read, headers.get("x-atoll-custom-expiry"), headers.get("x-atoll-reconciliation") == "lww", content)


def _encode_replacement(read: GetResult, value: Value, content_type: str | None, meta: Mapping[str, str] | None) -> tuple[bytes, dict[str, str]]:
    if not read:
        return encode_content(value, content_type, meta)
    newest = max(read.siblings, key=lambda version: (version.last_modified, version.etag))
    if _suits(newest.content_type or "", value):
        content_type = content_type or _with_charset_of(value, newest.content_type)
    return encode_content(value, content_type, newest.meta if meta is None else meta)


def _suits(content_type: str, value: Value) -> bool:
    if not isinstance(value, str | bytes | bytearray | memoryview):
        return _is_json(content_type)
    if _is_json(content_type):
        try:
            json.loads(value if isinstance(value, str) else str(value, "utf-8"), parse_int=str, parse_constant=_refuse_constant)
        except ValueError, RecursionError:
            return False
    return True


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON has no {name}")


def _with_charset_of(value: Value, content_type: str | None) -> str | None:
    """The client encodes text and JSON as UTF-8, whatever the charset of the old value."""
    if content_type is None or isinstance(value, bytes | bytearray | memoryview):
        return content_type
    return _OTHER_CHARSET.sub(r"\1utf-8", content_type)


def _is_json(content_type: str) -> bool:
    name = content_type.partition(";")[0].strip().lower()
    return name == "application/json" or name.endswith("+json")

"""Changes of counters, sets, registers and maps, and touches, as plans. Their signatures and docstrings are those of the methods of a bucket."""

from collections.abc import Callable, Mapping
from typing import Any, Literal, TypedDict, Unpack

from ._attempt import REPEATED, Call
from ._conditions import Seen, condition_headers, context_for_change, needs_absent_key, require_value
from ._encoding import Durability, Duration, Key, Quorum, WriteQuorum, encode_json, encode_ttl, expiry_fields
from ._objects import BaseBucket, write_headers
from ._results import GetResult, WriteResult, parse_state, parse_touch, parse_write
from ._steps import Plan, Response


class CounterChange(TypedDict):
    increment: int


class SetChange(TypedDict, total=False):
    add: list[str]
    remove: list[str]


class RegisterChange(TypedDict):
    set: Any


class MapChange(TypedDict, total=False):
    update: Mapping[str, AnyChange]
    drop: list[str]


AnyChange = CounterChange | SetChange | RegisterChange | MapChange


class Options(TypedDict, total=False):
    """They mean the same as the arguments of `put`."""

    if_match: Seen | None
    w: WriteQuorum | None
    pw: Quorum | None
    durability: Durability | None
    idempotency_key: str | None
    timeout: float | None


class ChangeOptions(Options, total=False):
    context: Seen | None
    ttl: Duration | None
    if_absent: bool
    convert: bool


def change(bucket: BaseBucket, key: Key, change: AnyChange, **options: Unpack[ChangeOptions]) -> Plan[WriteResult]:
    """Updates a CRDT: a counter, set, register or map. Concurrent updates merge, and the first determines the type.

    Maps nest up to four deep. `set` with a whole number also assigns a counter. `context` limits `remove`, `drop` and an assignment to what
    that read has shown. Without `ttl`, only an expiry from the bucket's TTL is renewed. With `convert` it first converts a plain JSON value: an
    integer to a counter, an array of strings to a set, an object to a map.

    If the read that `context` comes from found nothing, a change with `remove` or `drop` raises `ValueError`, and one with `set` is applied
    only if the key is still absent.
    """
    return _change(bucket, key, change, parse_write, None, **options)


def change_and_get(bucket: BaseBucket, key: Key, change: AnyChange, **options: Unpack[ChangeOptions]) -> Plan[GetResult]:
    """Like `change`, and returns the new value with its context."""
    return _change(bucket, key, change, parse_state, True, **options)


def touch(bucket: BaseBucket, key: Key, *, ttl: Duration | None = None, expires_at: Literal["never"] | None = None, **options: Unpack[Options]) -> Plan[bool]:
    """Sets the expiry and nothing else. Returns false if the key has no value. It never undoes a delete or a newer write.

    The default is the bucket's TTL, and `expires_at="never"` removes the expiry. A plain value can be touched only in a `lww` bucket.
    """
    return _send(bucket, key, None, parse_touch, touch_fields(ttl, expires_at), None, False, **options)


def touch_and_get(
    bucket: BaseBucket, key: Key, *, ttl: Duration | None = None, expires_at: Literal["never"] | None = None, **options: Unpack[Options]
) -> Plan[GetResult]:
    """Like `touch`, and returns what `get` would."""
    return _send(bucket, key, None, parse_state, {**touch_fields(ttl, expires_at), "return_body": True}, None, False, **options)


def touch_fields(ttl: Duration | None, expires_at: Literal["never"] | None) -> dict[str, int | str | None]:
    if ttl is not None and not ttl:
        raise ValueError('ttl must be more than 0 seconds; to remove the expiry, pass expires_at="never"')
    if expires_at not in (None, "never"):
        raise ValueError('in a touch, expires_at can only be "never"; for a time, pass ttl')
    return expiry_fields(ttl, expires_at)


def _change[T](
    bucket: BaseBucket,
    key: Key,
    change: AnyChange,
    parse: Callable[[Response], T],
    return_body: bool | None,
    /,
    *,
    context: Seen | None = None,
    ttl: Duration | None = None,
    if_absent: bool = False,
    convert: bool = False,
    **options: Unpack[Options],
) -> Plan[T]:
    query = {"ttl_s": encode_ttl(ttl), "return_body": return_body, "convert": True if convert else None}
    body = encode_json(change)
    if_absent = if_absent or needs_absent_key(change, context)
    return _send(bucket, key, body, parse, query, context_for_change(change, context, options.get("if_match")), if_absent, **options)


def _send[T](
    bucket: BaseBucket,
    key: Key,
    body: bytes | None,
    parse: Callable[[Response], T],
    query: Mapping[str, object],
    context: str | None,
    if_absent: bool,
    /,
    *,
    if_match: Seen | None = None,
    w: WriteQuorum | None = None,
    pw: Quorum | None = None,
    durability: Durability | None = None,
    idempotency_key: str | None = None,
    timeout: float | None = None,
) -> Plan[T]:
    """Sends a change, or a touch if there is no `body`."""
    is_touch = body is None
    if is_touch:
        require_value("touch", if_match)
    headers = {
        **condition_headers(context, if_match, if_absent),
        **write_headers(idempotency_key),
        "content-type": None if is_touch else "application/json",
    }
    if not is_touch:
        # A change looks for an earlier call anyway. A counter remembers only a few retries, which first attempts must not displace.
        del headers[REPEATED]
    query = {**query, "w": w, "pw": pw, "durability": durability}
    call = Call("PATCH" if is_touch else "POST", bucket._object_path(key), parse, query, headers, body, is_write=True, may_be_absent=is_touch)
    return bucket._call("touch" if is_touch else "change", call, timeout)

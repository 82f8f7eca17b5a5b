"""Turns arguments into what HTTP carries. An argument that it cannot carry raises `ValueError` or `TypeError`."""

import json
import math
import re
import secrets
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Literal
from urllib.parse import quote, unquote, urlencode

Key = str | bytes
Value = bytes | str | float | Mapping[str, Any] | list[Any] | tuple[Any, ...]
Duration = float | timedelta
Expiry = datetime | Literal["never"]
Quorum = int | Literal["one", "quorum", "all"]
WriteQuorum = Quorum | Literal["any"]
Durability = Literal["fsync", "buffered"]


_PLAIN_KEY = re.compile(r"[\w.~-]+", re.ASCII)
_HEADER_NAME = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_HEADER_VALUE = re.compile(r"[\t -~]*")
_JSON = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False)


def without_content[S, T](convert: Callable[[S], T], content: S) -> T:
    """`convert(content)`. The `repr` of a Unicode error has the whole key or value, so the error is raised again without it."""
    error: UnicodeError
    try:
        return convert(content)
    except UnicodeEncodeError as full:
        error = UnicodeEncodeError(full.encoding, "", full.start, full.end, full.reason)
    except UnicodeDecodeError as full:
        error = UnicodeDecodeError(full.encoding, b"", full.start, full.end, full.reason)
    raise error


def key_bytes(key: Key) -> bytes:
    if not isinstance(key, str | bytes):
        raise TypeError(f"a key must be str or bytes, not {type(key).__name__}")
    return without_content(lambda text: text.encode(errors="surrogateescape"), key) if isinstance(key, str) else key


def encode_key(key: Key) -> str:
    """The key as one segment of a path. URLs drop the segments `.` and `..`, so these are escaped."""
    text = key if type(key) is str and _PLAIN_KEY.fullmatch(key) else quote(key_bytes(key), safe="")
    return text.replace(".", "%2E") if text in (".", "..") else text


def decode_key(text: str) -> str:
    return unquote(text, errors="surrogateescape")


def encode_json(value: object) -> bytes:
    text = _JSON.encode(value)
    # The encoder has refused any cycle.
    pending = [value]
    while pending:
        part = pending.pop()
        if isinstance(part, dict):
            # Like the encoder, this uses `items`, which a subclass may override.
            fields = dict(part.items())
            _check_names(fields)
            pending.extend(fields.values())
        elif isinstance(part, (list, tuple)):
            pending.extend(part)
    return without_content(str.encode, text)


def _check_names(fields: Mapping[Any, object]) -> None:
    if set(map(type, fields)) <= {str}:
        return
    if len(json.loads(json.dumps(dict.fromkeys(fields)))) < len(fields):
        raise ValueError('two keys of a dict are the same in JSON, like 1 and "1", so one of their values would be lost')


def encode_value(value: Value, content_type: str | None) -> tuple[bytes, str]:
    """The bytes to store, and their content type."""
    if value is None:
        raise TypeError("the value must not be None")
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value), content_type or "application/octet-stream"
    if isinstance(value, str):
        return without_content(str.encode, value), content_type or "text/plain; charset=utf-8"
    return encode_json(dict(value) if isinstance(value, Mapping) else value), content_type or "application/json"


def encode_ttl(ttl: Duration | None) -> int | None:
    if ttl is None:
        return None
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    if not 0 < seconds < math.inf:
        raise ValueError(f"ttl must be more than 0 seconds, not {seconds}")
    return math.ceil(seconds)


def encode_time(time: datetime | None) -> str | None:
    if time is None:
        return None
    if time.utcoffset() is None:
        raise ValueError("expires_at needs a time zone")
    return time.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def encode_expiry(expires_at: Expiry | None) -> str | None:
    if expires_at is None or isinstance(expires_at, datetime):
        return encode_time(expires_at)
    if expires_at != "never":
        raise ValueError('expires_at must be a datetime or "never"')
    return expires_at


def expiry_fields(ttl: Duration | None, expiry: str | None) -> dict[str, int | str | None]:
    """The parameters of a put or touch, or the fields of its line in a batch. A router refuses to get both, so the TTL wins here."""
    return {"expiry": expiry} if ttl is None else {"ttl_s": encode_ttl(ttl)}


def name_write(idempotency_key: str | None) -> str:
    # It reads the random source of the system, so forked processes never get the same keys.
    return secrets.token_hex(16) if idempotency_key is None else idempotency_key


def encode_query(parameters: Mapping[str, object]) -> str:
    """The query with its `?`. It leaves out `None`."""
    given = {name: str(value).lower() if isinstance(value, bool) else value for name, value in parameters.items() if value is not None}
    return f"?{urlencode(given)}" if given else ""


def encode_headers(headers: Mapping[str, str | None]) -> dict[str, str]:
    """The headers that are not `None`. Errors never show a value: it may be a secret."""
    given = {name: value for name, value in headers.items() if value is not None}
    for name, value in given.items():
        if not _HEADER_NAME.fullmatch(name):
            raise ValueError(f"{name!r} is not a valid header name")
        if not isinstance(value, str):
            raise TypeError(f"{name} must be str, not {type(value).__name__}")
        if not _HEADER_VALUE.fullmatch(value) or value != value.strip():
            raise ValueError(f"{name} must be printable ASCII, without leading or trailing spaces")
    return given

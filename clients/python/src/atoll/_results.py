"""The results of reads and writes, and their parsers."""

import base64
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Any, Literal

from ._encoding import decode_key, without_content
from ._errors import NotFoundError, SiblingsError
from ._steps import Response

CONTEXT = "x-atoll-context"
EXPIRES_AT = "x-atoll-expires-at"
META_PREFIX = "x-atoll-meta-"
# Precedes the token in the context of a read that found nothing.
ABSENT_MARK = "~"

_RAISE: Any = object()
_MONTHS = {name: f"{number:02}" for number, name in enumerate(("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"), 1)}
_HTTP_TIME = re.compile(rf"[A-Z][a-z][a-z], (\d\d) ({'|'.join(_MONTHS)}) (2\d\d\d) ([01]\d:\d\d:\d\d|2[0-3]:\d\d:\d\d) GMT", re.ASCII)


@dataclass(frozen=True)
class Version:
    """One value of a key, as it was stored. The names in `meta` are in lower case.

    `type` is `None` for a plain value. A value with a type is JSON, and `change` writes it.
    """

    value: bytes
    content_type: str | None
    meta: Mapping[str, str]
    etag: str | None
    last_modified: datetime | None
    expires_at: datetime | None
    type: Literal["counter", "set", "register", "map"] | None = None

    @property
    def text(self) -> str:
        """The value as UTF-8."""
        return without_content(bytes.decode, self.value)

    def json(self) -> Any:
        """The value as JSON."""
        return without_content(json.loads, self.value)


@dataclass(frozen=True)
class GetResult:
    """The state of a key. It is true if the key has any value. Pass it to a write as `context` or `if_match`.

    Attributes:
        siblings: The versions: none, one, or several that were written concurrently.
        context: Stands for these versions. A write with it replaces them, and no others.
        etag: For `if_match`. It is empty if the key has no value, and for siblings in a batch, listing or feed.
        deleted: True if the key had a value, and the cluster still knows of its deletion.
    """

    siblings: tuple[Version, ...]
    context: str
    etag: str = ""
    deleted: bool = False

    def __bool__(self) -> bool:
        return bool(self.siblings)

    @property
    def version(self) -> Version:
        """The only version. Raises `NotFoundError` if there is none, and `SiblingsError` if there are several."""
        if not self.siblings:
            raise NotFoundError("the key has no value", "not_found")
        if len(self.siblings) > 1:
            raise SiblingsError(f"the key has {len(self.siblings)} concurrent values: merge `siblings`, for example with `update`", "siblings")
        return self.siblings[0]

    @property
    def value(self) -> bytes:
        """The bytes of `version`."""
        return self.version.value

    @property
    def text(self) -> str:
        """`version` as UTF-8."""
        return self.version.text

    def json(self, default: Any = _RAISE) -> Any:
        """`version` as JSON. If the key has no value and `default` is given, `default`."""
        return self.version.json() if self or default is _RAISE else default

    @property
    def expires_at(self) -> datetime | None:
        """When the last version expires. `None` if one never does."""
        times = [version.expires_at for version in self.siblings if version.expires_at]
        return max(times, default=None) if len(times) == len(self.siblings) else None


@dataclass(frozen=True)
class WriteResult:
    """A write that the cluster has acknowledged.

    Attributes:
        context: Covers this write and the context that came with it. After a change, it covers only the latter.
        etag: For `if_match`. `None` if the write left siblings, for a change, and in a batch.
        sibling_count: The number of versions that the key has now, as far as the coordinator knows.
    """

    context: str | None
    etag: str | None
    sibling_count: int


def context_of_read(token: str, siblings: tuple[Version, ...]) -> str:
    return ABSENT_MARK + token if token and not siblings else token


def parse_get(response: Response) -> GetResult:
    if response.status not in (200, 300, 304, 404):
        raise ValueError("unexpected status for a read")
    return parse_state(response)


def parse_state(response: Response) -> GetResult:
    """The state of a key after a read, or after a write that returns it."""
    _check_context(response)
    headers = response.headers
    etag = _etag(response)
    siblings: tuple[Version, ...] = ()
    if response.status == 300:
        siblings = tuple(map(parse_version, response.json()["siblings"]))
    elif response.status == 200:
        meta = {name.removeprefix(META_PREFIX): value for name, value in headers.items() if name.startswith(META_PREFIX)}
        modified = _http_time(headers["last-modified"]) if "last-modified" in headers else None
        expires_at = _time(headers.get(EXPIRES_AT))
        kind: Any = headers.get("x-atoll-type")
        siblings = (Version(response.body, headers.get("content-type"), meta, etag, modified, expires_at, kind),)
    return GetResult(siblings, context_of_read(headers.get(CONTEXT, ""), siblings), etag or "", headers.get("x-atoll-deleted") == "true")


def parse_write(response: Response) -> WriteResult:
    _check_context(response)
    return WriteResult(response.headers.get(CONTEXT), _etag(response), int(response.headers.get("x-atoll-siblings", 0)))


def parse_touch(response: Response) -> bool:
    _check_context(response)
    return response.status != 404


def _check_context(response: Response) -> None:
    """The page of a proxy or a captive portal must not count as a value or an acknowledgement."""
    if response.status not in (204, 304, 404) and CONTEXT not in response.headers:
        raise ValueError("no context")


@dataclass(frozen=True)
class KeyDetails:
    """A key of a listing. The other attributes are `None` if the key could not be read in time.

    Attributes:
        siblings: The number of versions; 0 if the key has since been deleted.
        bytes: The size of all versions, as a get returns them.
        stored_bytes: Their stored size. For a CRDT it includes metadata, which counts toward the size limit.
        content_type: Set if all versions have the same, like `type`.
    """

    key: str
    siblings: int | None
    bytes: int | None
    stored_bytes: int | None
    content_type: str | None
    type: Literal["counter", "set", "register", "map"] | None
    last_modified: datetime | None
    expires_at: datetime | None


def parse_details(document: Mapping[str, Any]) -> KeyDetails:
    get = document.get
    sizes = get("siblings"), get("bytes"), get("stored_bytes")
    return KeyDetails(decode_key(document["key"]), *sizes, get("content_type"), get("type"), _time(get("last_modified")), _time(get("expires_at")))


@dataclass(frozen=True, kw_only=True)
class Entry(GetResult):
    """A key with its state, from a feed or a listing. It is false if the key was deleted, or has `expired`."""

    key: str
    expired: bool = False


def parse_entry(document: Mapping[str, Any]) -> Entry:
    get = document.get
    siblings = tuple(map(parse_version, {200: [document], 300: get("siblings", ()), 404: ()}[document["status"]]))
    context = context_of_read(get("context", ""), siblings)
    return Entry(siblings, context, get("etag", ""), not siblings, key=decode_key(document["key"]), expired=get("expired", False))


@dataclass(frozen=True)
class FeedPage:
    """A page of a change feed.

    Attributes:
        changes: The latest state of each changed key. A state may come again in a later page.
        cursor: Save it after handling the changes, also if there are none. An old one expires.
        more: False once the consumer has caught up.
        lag_s: Seconds by which the cursor is behind.
    """

    changes: tuple[Entry, ...]
    cursor: str
    more: bool
    lag_s: int


def parse_feed_page(response: Response) -> FeedPage:
    page = response.json()
    return FeedPage(tuple(map(parse_entry, page["changes"])), page["cursor"], page["more"], page["lag_s"])


def parse_version(document: Mapping[str, Any]) -> Version:
    value = document["value"].encode() if "value" in document else base64.b64decode(document["value_base64"], validate=True)
    times = _time(document.get("last_modified")), _time(document.get("expires_at"))
    return Version(value, document.get("content_type"), document.get("meta", {}), document.get("etag"), *times, document.get("type"))


def _etag(response: Response) -> str | None:
    tag: str | None = response.headers.get("etag")
    return tag and tag.removeprefix("W/").strip('"')


def _http_time(text: str) -> datetime:
    """The general parser takes three times as long as this for the form that routers send."""
    if match := _HTTP_TIME.fullmatch(text):
        day, month, year, clock = match.groups()
        return datetime.fromisoformat(f"{year}-{_MONTHS[month]}-{day}T{clock}Z")
    return parsedate_to_datetime(text)


def _time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None

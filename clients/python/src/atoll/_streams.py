"""Listings, feeds and watches. Each keeps its position outside its plans, so it can go on after an error or a cancellation."""

import itertools
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Protocol

from . import _clock as clock
from . import _limits as limits
from ._attempt import Call
from ._call import backoff, jittered, sleep
from ._conditions import Seen, context_of
from ._encoding import Key, Quorum, decode_key, encode_key, key_bytes
from ._errors import AtollError
from ._objects import BaseBucket, get
from ._results import CONTEXT, Entry, FeedPage, GetResult, KeyDetails, parse_details, parse_entry, parse_feed_page, parse_get
from ._steps import Lane, Plan, Response
from ._tracing import traced


class Stream[T](Protocol):
    def advance(self) -> Plan[T | None]:
        """The next item, or `None` at the end."""


def list_keys(
    bucket: BaseBucket,
    prefix: Key | None = None,
    *,
    start: Key | None = None,
    end: Key | None = None,
    reverse: bool = False,
    page_size: int | None = None,
    r: Quorum | None = None,
    timeout: float | None = None,
) -> Stream[str]:
    """Lists the keys with `prefix`, from `start` (inclusive) to `end` (exclusive), in byte order. `reverse` lists the same keys from the last one.

    Pages are fetched as they are needed, each within `timeout`. Bytes that are not UTF-8 appear as in `os.listdir`, and all calls accept such keys.
    """
    return _Listing(bucket, {**_range(prefix, start, end, reverse), "limit": page_size, "r": r}, timeout, lambda page: map(decode_key, page["keys"]))


def list_details(
    bucket: BaseBucket,
    prefix: Key | None = None,
    *,
    start: Key | None = None,
    end: Key | None = None,
    reverse: bool = False,
    page_size: int | None = None,
    r: Quorum | None = None,
    timeout: float | None = None,
) -> Stream[KeyDetails]:
    """Like `list`, with the size, type, siblings and times of each key. It costs the cluster one read per key, and needs the `read` scope too."""
    query: dict[str, object] = {**_range(prefix, start, end, reverse), "limit": page_size, "r": r, "details": True}
    return _Listing(bucket, query, timeout, lambda page: map(parse_details, page["details"]))


def list_values(
    bucket: BaseBucket,
    prefix: Key | None = None,
    *,
    start: Key | None = None,
    end: Key | None = None,
    reverse: bool = False,
    page_size: int | None = None,
    r: Quorum | None = None,
    timeout: float | None = None,
) -> Stream[Entry]:
    """Like `list`, with the state of each key. It needs the `read` scope too. Each key of a page costs a read, so set `page_size` if you need only a few."""
    query: dict[str, object] = {**_range(prefix, start, end, reverse), "limit": page_size, "r": r, "values": True}
    return _Listing(bucket, query, timeout, lambda page: map(parse_entry, page["values"]))


def _range(prefix: Key | None, start: Key | None, end: Key | None, reverse: bool) -> dict[str, object]:
    bounds = {name: key_bytes(key) for name, key in {"prefix": prefix, "start": start, "end": end}.items() if key is not None}
    return {**bounds, "reverse": reverse or None}


def feed(
    bucket: BaseBucket, cursor: str | None = None, *, shard: str | None = None, page_size: int | None = None, timeout: float | None = None
) -> Stream[FeedPage]:
    """Yields the pages of the bucket's change feed after `cursor`, indefinitely. Without a cursor, it starts with all existing keys.

    Once it has caught up, there is a page a second, which may be empty. `shard="2/8"` selects the second of eight parts of the keys.
    After the error `cursor_expired`, start again with an empty copy. Once a router has responded, transient failures are logged and retried.
    """
    return _Feed(bucket, {"cursor": cursor, "shard": shard, "limit": page_size}, timeout)


def watch(bucket: BaseBucket, key: Key, *, context: Seen | None = None, r: Quorum | None = None) -> Stream[GetResult]:
    """Yields the current state of a key, then each update, indefinitely. With `context`, it starts at the first state not covered by it.

    Updates may be coalesced, but the last state is never missed. After the first state, transient failures are logged and retried.
    """
    return _Watch(bucket, key, context, r)


class _Listing[T]:
    def __init__(self, bucket: BaseBucket, query: dict[str, object], timeout: float | None, entries: Callable[[Any], Iterable[T]]) -> None:
        self._bucket = bucket
        self._query = query
        self._timeout = timeout
        self._entries = entries
        self._keys: deque[T] = deque()
        self._cursor: str | None = ""

    def advance(self) -> Plan[T | None]:
        # A page may be empty and still have a cursor.
        while not self._keys and self._cursor is not None:
            self._keys, self._cursor = yield from traced(self._fetch_page(), "list", self._bucket.name)
        return self._keys.popleft() if self._keys else None

    def _fetch_page(self) -> Plan[tuple[deque[T], str | None]]:
        caller, failures = self._bucket._caller, 0
        while True:
            call = Call("GET", self._bucket._path, self._parse_page, {**self._query, "cursor": self._cursor}, is_batch="values" in self._query)
            try:
                return (yield from caller.call(call, self._timeout))
            except AtollError as error:
                pause = backoff(failures, error.retry_after)
                failures += 1
                if not error.retryable or failures == limits.ROUNDS or pause >= caller.timeout_or_default(self._timeout):
                    raise
            yield sleep(pause)

    def _parse_page(self, response: Response) -> tuple[deque[T], str | None]:
        page = response.json()
        return deque(self._entries(page)), page.get("cursor")


class _Feed:
    def __init__(self, bucket: BaseBucket, query: dict[str, object], timeout: float | None) -> None:
        self._bucket = bucket
        self._path = f"/v1/feeds/{encode_key(bucket.name)}"
        self._query = query
        self._timeout = timeout
        self._due = clock.now()
        self._has_reached_router = False

    def advance(self) -> Plan[FeedPage]:
        while True:
            if (pause := self._due - clock.now()) > 0:
                yield sleep(pause)
            try:
                page = yield from self._bucket._call("feed", Call("GET", self._path, parse_feed_page, self._query, is_batch=True), self._timeout)
            except AtollError as error:
                self._due = clock.now() + min(max(error.retry_after or 0, limits.FEED_PAUSE), limits.TIMEOUT_MAX)
                self._has_reached_router |= error.request_id is not None
                if not (error.retryable and self._has_reached_router):
                    raise
                self._bucket._caller.warnings.report("feed", self._bucket.name, error)
                continue
            self._query["cursor"], self._has_reached_router = page.cursor, True
            self._due = clock.now() + (0 if page.more else limits.FEED_PAUSE)
            return page


class _Watch:
    def __init__(self, bucket: BaseBucket, key: Key, context: Seen | None, r: Quorum | None) -> None:
        self._bucket = bucket
        self._key = key
        self._r = r
        self._context = context_of(context)
        self._has_state = context is not None

    def advance(self) -> Plan[GetResult]:
        state = yield from self._wait() if self._has_state else get(self._bucket, self._key, r=self._r)
        self._context = context_of(state)
        self._has_state = True
        return state

    def _wait(self) -> Plan[GetResult]:
        path, query = self._bucket._object_path(self._key), {"watch": True, "r": self._r}
        poll = limits.WATCH_POLL if self._bucket._caller.regions.fallback is None else limits.WATCH_POLL_WITH_FALLBACK
        failures = itertools.count()
        while True:
            call = Call("GET", path, _parse_poll, query, {CONTEXT: self._context}, lane=Lane.WATCH, may_be_absent=True)
            try:
                changed, state = yield from self._bucket._call("watch", call, jittered(poll))
            except AtollError as error:
                if not error.retryable:
                    raise
                self._bucket._caller.warnings.report("watch", self._bucket.name, error)
                yield sleep(min(backoff(next(failures), error.retry_after), limits.TIMEOUT_MAX))
                continue
            if changed:
                return state
            self._context = context_of(state) or self._context
            failures = itertools.count()


def _parse_poll(response: Response) -> tuple[bool, GetResult]:
    return response.status != 304, parse_get(response)

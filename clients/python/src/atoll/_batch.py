"""Batches: operations as lines, split into requests within the router's limits, with a result for each."""

import base64
import copy
import json
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from functools import lru_cache, partial
from typing import Any, ClassVar, Literal

from . import _clock as clock
from . import _limits as limits
from ._attempt import REPEATED, Call, may_be_outage
from ._call import Caller, backoff, sleep
from ._changes import AnyChange, touch_fields
from ._client import BaseClient
from ._conditions import Seen, context_for_change, context_of, needs_absent_key, require_value
from ._encoding import (
    Durability,
    Duration,
    Expiry,
    Key,
    Quorum,
    Value,
    WriteQuorum,
    encode_expiry,
    encode_json,
    encode_key,
    encode_ttl,
    encode_value,
    expiry_fields,
    name_write,
)
from ._errors import AtollError, BatchError, refusal
from ._results import GetResult, WriteResult, context_of_read, parse_version
from ._steps import Plan, Response
from ._tracing import traced

_JSON = json.JSONDecoder()


@dataclass(frozen=True)
class Operation[T](ABC):
    """One operation of a batch. Its fields mean the same as the arguments of the single call."""

    bucket: str
    key: Key

    @abstractmethod
    def _fields(self) -> dict[str, Any]:
        """The fields of its line, other than bucket and key."""

    @abstractmethod
    def _parse(self, line: Mapping[str, Any]) -> T:
        """The result in its response line. Raises `AtollError` for a refusal."""


@dataclass(frozen=True)
class Get(Operation[GetResult]):
    """Reads a key in a batch."""

    def _fields(self) -> dict[str, Any]:
        return {"op": "get"}

    def _parse(self, line: Mapping[str, Any]) -> GetResult:
        if line["status"] == 200:
            return GetResult((parse_version(line),), line.get("context", ""), line.get("etag", ""))
        if line["status"] == 300 or line["code"] == "not_found":
            siblings = tuple(map(parse_version, line.get("siblings", ())))
            return GetResult(siblings, context_of_read(line.get("context", ""), siblings), deleted=line.get("deleted", False))
        raise refusal(line["status"], line)


@dataclass(frozen=True)
class _Named[T](Operation[T]):
    _: KW_ONLY
    idempotency_key: str | None = None


@dataclass(frozen=True)
class _Write(_Named[WriteResult]):
    # A line has the number of versions only if they are several.
    _usual_count: ClassVar[int] = 1

    def _parse(self, line: Mapping[str, Any]) -> WriteResult:
        if line["status"] >= 300:
            raise refusal(line["status"], line)
        return WriteResult(line.get("context"), None, line.get("sibling_count", self._usual_count))


@dataclass(frozen=True)
class Put(_Write):
    """Stores a value in a batch."""

    value: Value
    _: KW_ONLY
    context: Seen | None = None
    content_type: str | None = None
    meta: Mapping[str, str] | None = None
    ttl: Duration | None = None
    expires_at: Expiry | None = None

    def _fields(self) -> dict[str, Any]:
        body, content_type = encode_value(self.value, self.content_type)
        return {
            "op": "put",
            "value_base64": base64.b64encode(body).decode(),
            "context": context_of(self.context),
            "content_type": content_type,
            "meta": dict(self.meta) if self.meta else None,
            **expiry_fields(self.ttl, encode_expiry(self.expires_at)),
        }


@dataclass(frozen=True)
class Delete(_Write):
    """Deletes a key in a batch."""

    _: KW_ONLY
    context: Seen | None = None

    _usual_count = 0

    def _fields(self) -> dict[str, Any]:
        require_value("delete", self.context)
        return {"op": "delete", "context": context_of(self.context)}


@dataclass(frozen=True)
class Change(_Write):
    """Changes a counter, set, register or map in a batch."""

    change: AnyChange
    _: KW_ONLY
    context: Seen | None = None
    ttl: Duration | None = None

    def _fields(self) -> dict[str, Any]:
        if needs_absent_key(self.change, self.context):
            raise ValueError("the read found nothing, so `set` needs a condition, which a batch cannot send: use `Bucket.change`")
        return {"op": "change", "change": self.change, "context": context_for_change(self.change, self.context), "ttl_s": encode_ttl(self.ttl)}


@dataclass(frozen=True)
class Touch(_Named[bool]):
    """Sets the expiry of a key in a batch. The result is false if the key has no value."""

    _: KW_ONLY
    ttl: Duration | None = None
    expires_at: Literal["never"] | None = None

    def _fields(self) -> dict[str, Any]:
        return {"op": "touch", **touch_fields(self.ttl, self.expires_at)}

    def _parse(self, line: Mapping[str, Any]) -> bool:
        if line["status"] < 300:
            return True
        if line["code"] == "not_found":
            return False
        raise refusal(line["status"], line)


# The lines of a batch have few buckets.
_encode_bucket = lru_cache(maxsize=16, typed=True)(encode_json)


class _Line:
    """A pending operation. A write uses the same idempotency key in all attempts."""

    def __init__(self, operation: Operation[object], default_name: str, is_batch_named: bool) -> None:
        self.operation = operation
        self.name: str | None = None
        self.is_repeated = False
        if isinstance(operation, _Named):
            self.name = default_name if operation.idempotency_key is None else operation.idempotency_key
            self.is_repeated = (is_batch_named or operation.idempotency_key is not None) and not isinstance(operation, Change)
        self.object = operation.bucket, encode_key(operation.key)
        if type(operation) is Get:
            # An encoded key needs no escapes in JSON.
            self.encoded = b'{"bucket":%b,"key":"%b","op":"get"}\n' % (_encode_bucket(operation.bucket), self.object[1].encode())
        else:
            fields = {"bucket": self.object[0], "key": self.object[1], "idempotency_key": self.name, **operation._fields()}
            self.encoded = encode_json({name: value for name, value in fields.items() if value is not None}) + b"\n"
        self.maybe_applied = False
        self.result: Any = None

    def settle(self, result: object, maybe_applied: bool) -> None:
        if isinstance(result, AtollError):
            result = copy.copy(result)
            self.maybe_applied |= maybe_applied
            result.outcome = "unknown" if self.maybe_applied and self.name is not None else "not_applied"
            result.idempotency_key = self.name
        self.result = result


def batch[T](
    client: BaseClient,
    operations: Iterable[Operation[T]],
    *,
    r: Quorum | None = None,
    w: WriteQuorum | None = None,
    durability: Durability | None = None,
    idempotency_key: str | None = None,
    timeout: float | None = None,
) -> Plan[list[T]]:
    """Runs any number of operations in few requests, and returns their results in the same order. Raises `BatchError` if any fails.

    A batch is not atomic and has no order, so it may contain a key only once. `timeout` is for each request of up to 1,000 operations, with
    its retries. The default is ten times the client's timeout, and at most 60 seconds.

    A write without an idempotency key of its own gets one that is made of the batch's `idempotency_key` and its position.
    """
    name = name_write(idempotency_key)
    if name == "":
        raise ValueError("the idempotency key is empty")
    lines = [_Line(operation, f"{name}-{position}", idempotency_key is not None) for position, operation in enumerate(operations)]
    positions: dict[tuple[str, str], int] = {}
    for position, line in enumerate(lines):
        if (earlier := positions.setdefault(line.object, position)) != position:
            raise ValueError(f"a batch may name a key only once: the operations at index {earlier} and {position} have the same bucket and key")
    if timeout is None:
        timeout = min(client._caller.timeout * limits.BATCH_TIMEOUT_FACTOR, limits.TIMEOUT_MAX)
    buckets = {line.operation.bucket for line in lines}
    plan = _send_all(client._caller, lines, name, {"r": r, "w": w, "durability": durability}, timeout)
    yield from traced(plan, "batch", buckets.pop() if len(buckets) == 1 else None, len(lines))
    return [line.result for line in lines]


def _send_all(caller: Caller, lines: list[_Line], name: str, query: Mapping[str, object], timeout: float) -> Plan[None]:
    try:
        for group in _groups(lines):
            yield from _send(caller, group, query, timeout)
    except AtollError as error:
        unsent = AtollError(f"not sent, because an earlier request of the batch failed with {error.code}", "not_sent", retryable=True)
        for line in lines:
            if line.result is None:
                line.settle(unsent, maybe_applied=False)
    _raise_failures(lines, name)


def _groups(lines: list[_Line]) -> Iterator[list[_Line]]:
    group: list[_Line] = []
    size = 0
    for line in lines:
        if group and (len(group) == limits.BATCH_LINES_MAX or size + len(line.encoded) > limits.BATCH_BYTES_MAX):
            yield group
            group, size = [], 0
        group.append(line)
        size += len(line.encoded)
    if group:
        yield group


def _send(caller: Caller, lines: list[_Line], query: Mapping[str, object], timeout: float) -> Plan[None]:
    """Completes the lines, resending retryable ones with the same idempotency keys. Raises if a whole request fails."""
    deadline = clock.now() + caller.timeout_or_default(timeout)
    for attempt in range(limits.ROUNDS):
        body = b"".join(line.encoded for line in lines)
        is_write = any(line.name is not None for line in lines)
        is_repeated = any(line.is_repeated or line.maybe_applied for line in lines)
        headers = {"content-type": "application/x-ndjson", REPEATED: "true" if is_repeated else None}
        call = Call("POST", "/v1/batch", partial(_parse_lines, lines), query, headers, body, is_write=is_write, is_batch=True)
        try:
            results = yield from caller.call(call, timeout)
        except AtollError as error:
            for line in lines:
                line.settle(error, call.maybe_applied)
            raise
        for line, result in zip(lines, results, strict=True):
            line.settle(result, call.maybe_applied or (isinstance(result, AtollError) and result.outcome == "unknown"))
        lines = [line for line in lines if isinstance(line.result, AtollError) and line.result.retryable]
        pause = max((backoff(attempt, line.result.retry_after) for line in lines), default=0)
        if caller.regions.target.requires_serving and any(may_be_outage(line.result) for line in lines):
            # The rounds last until the routers would have noticed an outage.
            pause = max(pause, min(limits.OUTAGE_NOTICE_TIME / (limits.ROUNDS - 1), (deadline - clock.now()) / 2))
        if not lines or attempt + 1 == limits.ROUNDS or clock.now() + pause >= deadline:
            return
        yield sleep(pause)
        timeout = deadline - clock.now()
        if timeout <= 0:
            return


def _parse_lines(lines: list[_Line], response: Response) -> list[object]:
    results = []
    for line, text in zip(lines, response.body.splitlines(), strict=True):
        try:
            results.append(line.operation._parse(_JSON.decode(text.decode())))
        except AtollError as error:
            results.append(error)
    return results


def _raise_failures(lines: list[_Line], name: str) -> None:
    failures = [line.result for line in lines if isinstance(line.result, AtollError)]
    if not failures:
        return
    written = any(isinstance(line.result, WriteResult) or line.result is True for line in lines) or any(failure.outcome == "unknown" for failure in failures)
    detail = f"{len(failures)} of {len(lines)} operations failed, the first with {failures[0].code}: {failures[0].detail}"
    # With a new idempotency key, a repetition would apply the successful writes twice.
    retryable = not written and all(failure.retryable for failure in failures)
    error = BatchError(detail, "batch_failed", outcome="unknown" if written else "not_applied", retryable=retryable)
    if any(line.name is not None for line in lines):
        error.idempotency_key = name
    error.results = [line.result for line in lines]
    raise error

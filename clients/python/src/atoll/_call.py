"""One call: attempts at one endpoint after the other, until one answers or the time is over.

The logic of the client does no I/O. It is written as plans: generators that yield `Send` and `Sleep`, and return their result.
`_sync` and `_async` run them.

Every write has a name, and the cluster applies a named write once. So these are repeated:
- a request without a response, or with that of a proxy which cannot reach the router;
- a refusal with 421 or 429, or with 503 unless the write may have been applied.

A single write that missed its quorum half way is reported, and not repeated. `_batch` repeats such a line.

With a fallback, a call that gets no answer from the first region goes on until that answers or is gone. It then begins anew in the region in use.
"""

import itertools
import random
import time
from collections import deque
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

import httpx

from . import _limits as limits
from ._encoding import encode_headers, encode_query
from ._errors import AtollError, refusal
from ._regions import Region, Regions
from ._results import CONTEXT

T = TypeVar("T")

REPEATED = "x-atoll-repeated"


@dataclass(frozen=True)
class Send:
    """Asks the runner of a plan for the response. The runner sends `httpx.RequestError` in its place if there is none."""

    request: httpx.Request
    is_watch: bool


@dataclass(frozen=True)
class Sleep:
    seconds: float


@dataclass(frozen=True)
class Done(Generic[T]):
    result: T


Plan = Generator[Send | Sleep, Any, T]


def resume(plan: Plan[T], reply: object = None) -> Send | Sleep | Done[T]:
    """Gives a plan the reply to its last step, and returns its next one."""
    try:
        return plan.send(reply)
    except StopIteration as end:
        return Done(end.value)


@dataclass
class Call(Generic[T]):
    """A request that can be sent to any endpoint, any number of times."""

    method: str
    path: str
    parse: Callable[[httpx.Response], T]
    query: Mapping[str, object] = field(default_factory=dict)
    headers: Mapping[str, str | None] = field(default_factory=dict)
    body: bytes | None = None
    is_write: bool = False
    is_watch: bool = False
    # True if `not_found` is a result for `parse`, and no refusal.
    may_be_absent: bool = False
    # Set once an attempt may have been applied. No later refusal can then promise that nothing was.
    maybe_applied: bool = False


class Caller:
    """Makes the calls of one client. Threads may share it."""

    def __init__(self, regions: Regions, headers: Mapping[str, str], timeout: float) -> None:
        self.timeout = _checked(timeout)
        self.regions = regions
        self._headers = headers

    def call(self, call: Call[T], timeout: float | None = None) -> Plan[T]:
        deadline = time.monotonic() + (self.timeout if timeout is None else _checked(timeout))
        errors: list[AtollError] = []
        while True:
            region = self.regions.in_use
            if done := (yield from self._call_in(region, call, deadline, errors)):
                return done.result
            if region is self.regions.in_use or not _is_repeatable(errors[-1]) or time.monotonic() >= deadline:
                break
        # A refusal says more than a host that is away.
        failure = next((error for error in reversed(errors) if error.code != "unreachable"), errors[-1])
        failure.outcome = "unknown" if call.maybe_applied else "not_applied"
        failure.idempotency_key = call.headers.get("idempotency-key")
        raise failure

    def look_for_first(self) -> Plan[bool]:
        """Whether the client is back in the first region, after asking its next endpoint if all partitions have a quorum."""
        first = self.regions.first
        endpoint = first.route()[0]
        try:
            is_ready = yield from self._probe(endpoint, "/v1/cluster/health", _has_all_quorums, limits.HEALTH_TIMEOUT)
        except AtollError as error:
            # A router that will not tell must not keep the client away for ever.
            is_ready = error.status is not None and error.status < 500
        if is_ready:
            self.regions.note_answer(first, is_ready=True)
        is_back = self.regions.in_use is first
        # Another router may reach more nodes, so the next look asks that.
        (first.trust if is_back else first.avoid)(endpoint)
        return is_back

    def _probe(self, endpoint: str, path: str, parse: Callable[[httpx.Response], T], wait: float) -> Plan[T]:
        # In the pool of watches it waits for no connection. It leaves none open, as the client may be closed meanwhile.
        call = Call("GET", path, parse, headers={"connection": "close"}, is_watch=True)
        return self._attempt(call, self.regions.first, endpoint, wait, wait)

    def _ping(self, wait: float) -> Plan[bool]:
        """Whether the next endpoint of the first region answers. A refusal is an answer too."""
        first = self.regions.first
        endpoint = first.route()[0]
        try:
            yield from self._probe(endpoint, "/v1/ping", lambda _: None, wait)
        except AtollError as error:
            if _is_unanswered(error):
                return False
        first.trust(endpoint)
        return True

    def _call_in(self, region: Region, call: Call[T], deadline: float, errors: list[AtollError]) -> Plan[Done[T] | None]:
        """Makes attempts while `region` is in use. If none succeeds, `errors` has their failures."""
        route = deque(region.route())
        attempts = 1 if call.is_watch else max(limits.ATTEMPTS, len(route))
        may_leave = self.regions.may_leave(region)
        answers_pings = False
        for attempt in itertools.count():
            left = max(deadline - time.monotonic(), 0.001)
            # A frozen host accepts connections and stays silent. Half of the time is kept for the hosts after it, or for the fallback.
            is_fallback_next = may_leave and not call.is_watch and not answers_pings and left / 2 > limits.GONE_AFTER
            wait = left / 2 if is_fallback_next or attempt + 1 < min(attempts, len(route)) else left + limits.RESPONSE_GRACE
            try:
                return Done((yield from self._attempt(call, region, route[0], left, wait)))
            except AtollError as failure:
                errors.append(error := failure)
            route.rotate(-1)
            call.maybe_applied |= error.outcome == "unknown"
            if may_leave and _is_unanswered(error):
                # A slow request or a long poll does not show whether the region is there. A ping does.
                if call.is_watch or isinstance(error.__cause__, httpx.TimeoutException):
                    answers_pings = yield from self._ping_until(time.monotonic() + self.timeout if call.is_watch else deadline)
                    route = deque(region.route())
                pause = 0 if attempt + 1 < len(route) else limits.UNANSWERED_PAUSE
            elif _is_repeatable(error) and attempt + 1 < attempts:
                pause = backoff(attempt, error)
            else:
                break
            if region is not self.regions.in_use or time.monotonic() + pause >= deadline:
                break
            yield Sleep(pause)
            if region is not self.regions.in_use:
                break
        return None

    def _ping_until(self, deadline: float) -> Plan[bool]:
        """True as soon as the first region answers. False if it is gone, or the time is over."""
        next_ping = 0.0
        while self.regions.in_use is self.regions.first and max(next_ping, time.monotonic()) + limits.UNANSWERED_PAUSE < deadline:
            yield Sleep(max(next_ping - time.monotonic(), 0))
            now = time.monotonic()
            next_ping = now + limits.UNANSWERED_PAUSE
            # Two silent pings leave almost half of the time to the fallback.
            if (yield from self._ping(min(max(deadline - now, limits.UNANSWERED_PAUSE) / 3, limits.PING_TIMEOUT))):
                return True
        return False

    def _attempt(self, call: Call[T], region: Region, endpoint: str, left: float, wait: float) -> Plan[T]:
        # With this mark the coordinator first asks the replicas whether they have the write.
        repeated = "true" if call.maybe_applied else call.headers.get(REPEATED)
        headers = {**self._headers, **call.headers, REPEATED: repeated, "x-atoll-timeout-ms": str(max(int(left * 1000), 1))}
        request = httpx.Request(
            call.method,
            endpoint + call.path + encode_query(call.query),
            headers=encode_headers(headers),
            content=call.body,
            extensions={"timeout": httpx.Timeout(wait, connect=min(wait, limits.CONNECT_TIMEOUT)).as_dict()},
        )
        response: httpx.Response | httpx.RequestError = yield Send(request, call.is_watch)
        if isinstance(response, httpx.RequestError):
            if not isinstance(response, httpx.PoolTimeout):
                self.regions.note_failure(region, endpoint)
            raise _unanswered(call, endpoint, response) from response
        error = None if response.is_success or response.status_code in (300, 304) else _refused(call, response)
        if error is not None and _is_from_proxy(error):
            self.regions.note_failure(region, endpoint)
        else:
            self.regions.note_answer(region)
        if error is None:
            region.trust(endpoint)
        elif not (call.may_be_absent and error.code == "not_found"):
            raise error
        try:
            return call.parse(response)
        except (ValueError, LookupError, TypeError) as cause:
            detail = f"the response of {endpoint} is not that of an Atoll router: {cause!r}"
            raise AtollError(detail, "bad_response", outcome="unknown" if call.is_write else "not_applied") from cause


def backoff(failures: int, error: AtollError) -> float:
    """Seconds to wait after `error`, which had so many failures before it."""
    bound = min(limits.BACKOFF_BASE * 2 ** min(failures, 16), limits.BACKOFF_MAX)
    return (error.retry_after or 0) + random.uniform(0, bound)


def _checked(timeout: float) -> float:
    if not 0 < timeout <= limits.TIMEOUT_MAX:
        raise ValueError(f"timeout must be more than 0 and at most {limits.TIMEOUT_MAX:g} seconds, not {timeout}")
    return timeout


def _has_all_quorums(response: httpx.Response) -> bool:
    health = response.json()
    return bool(health["partitions_quorum_ok"] == health["partitions"])


def _is_from_proxy(error: AtollError) -> bool:
    return error.code in ("http_502", "http_503", "http_504")


def _is_unanswered(error: AtollError) -> bool:
    """True if the endpoint has failed. Busy connections of the client are not its failure."""
    cause = error.__cause__
    return _is_from_proxy(error) or (isinstance(cause, httpx.RequestError) and not isinstance(cause, httpx.PoolTimeout))


def _is_repeatable(error: AtollError) -> bool:
    if error.status is None or _is_from_proxy(error):
        return error.retryable
    return error.status in (421, 429, 503) and error.outcome == "not_applied"


def _unanswered(call: Call[T], endpoint: str, cause: httpx.RequestError) -> AtollError:
    was_sent = not isinstance(cause, httpx.ConnectError | httpx.ConnectTimeout | httpx.PoolTimeout)
    if isinstance(cause, httpx.PoolTimeout):
        code, detail = "timeout", f"all {limits.CONNECTIONS_MAX} connections of the client stayed busy"
    elif isinstance(cause, httpx.ReadTimeout | httpx.WriteTimeout):
        code, detail = "timeout", f"{endpoint} did not answer in time"
    else:
        code, detail = "unreachable", f"{endpoint}: {str(cause) or type(cause).__name__}"
    return AtollError(detail, code, outcome="unknown" if was_sent and call.is_write else "not_applied", retryable=True)


def _refused(call: Call[T], response: httpx.Response) -> AtollError:
    status = response.status_code
    try:
        error = refusal(status, response.json())
    except (ValueError, LookupError, AttributeError):
        detail = "the response has no problem document; is the endpoint an Atoll router?"
        error = refusal(status, {"code": f"http_{status}", "detail": detail, "retryable": status in (429, 502, 503, 504)})
    if not call.is_write:
        error.outcome = "not_applied"
    if (seconds := response.headers.get("retry-after", "")).isdecimal():
        error.retry_after = int(seconds)
    error.context = response.headers.get(CONTEXT)
    return error

"""What the reply to one attempt means: the first table of docs/retries.md."""

import enum
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from . import _limits as limits
from ._errors import AtollError, Outcome, refusal
from ._results import CONTEXT
from ._steps import Done, Lane, NoResponse, Response, Send

HEDGE = "x-atoll-hedge"
REPEATED = "x-atoll-repeated"
REQUIRE_SERVING = "x-atoll-require-serving"


@dataclass(repr=False)
class Call[T]:
    """A request that can be sent to any endpoint, any number of times."""

    method: str
    path: str
    parse: Callable[[Response], T]
    query: Mapping[str, object] = field(default_factory=dict)
    headers: Mapping[str, str | None] = field(default_factory=dict)
    body: bytes | None = None
    is_write: bool = False
    is_batch: bool = False
    lane: Lane = Lane.CALL
    # True if `not_found` is a result for `parse`, and no error.
    may_be_absent: bool = False
    # Set once an attempt may have been applied. No later error can then promise that nothing was.
    maybe_applied: bool = False

    @property
    def grace(self) -> float:
        return limits.LONG_RESPONSE_GRACE if self.is_batch or self.lane is Lane.WATCH else limits.RESPONSE_GRACE


class Source(enum.IntEnum):
    """Where a failure comes from. A call reports the highest."""

    NETWORK = enum.auto()
    # The client does not trust the certificate. Unlike other failures to connect, this will not pass.
    CERTIFICATE = enum.auto()
    PROXY = enum.auto()
    ROUTER = enum.auto()


@dataclass(frozen=True)
class Failure:
    error: AtollError
    source: Source
    is_retried: bool
    # True if the router refused the request because of `REQUIRE_SERVING`.
    is_not_serving: bool = False

    @property
    def is_shed(self) -> bool:
        return self.error.status == 429 and self.error.code == "overloaded"

    @property
    def is_endpoint_down(self) -> bool:
        return self.source < Source.PROXY or (self.source is Source.PROXY and self.error.status in (502, 503, 504))


def judge[T](call: Call[T], send: Send) -> Done[T] | Failure:
    reply = send.reply
    assert reply is not None
    outcome: Outcome = "unknown" if call.is_write and send.is_sent else "not_applied"
    if isinstance(reply, NoResponse):
        error = AtollError(f"{send.endpoint}: {reply.reason}", "unreachable", outcome=outcome, retryable=True)
        return Failure(error, Source.CERTIFICATE if reply.is_untrusted else Source.NETWORK, is_retried=True)
    if not (200 <= reply.status <= 300 or (reply.status == 304 and call.lane is Lane.WATCH)):
        failure = _refused(call, reply)
        if not (call.may_be_absent and failure.error.code == "not_found"):
            return failure
    try:
        return Done(call.parse(reply))
    except ValueError, LookupError, TypeError, AttributeError:
        # The cause is left out, as it may quote the response.
        detail = f"the response of {send.endpoint} is not from an Atoll router (status {reply.status})"
        return Failure(AtollError(detail, "bad_answer", outcome=outcome), Source.PROXY, is_retried=False)


def may_be_outage(error: AtollError) -> bool:
    """True for the errors of a router that has not yet noticed an outage of its region."""
    return error.code in ("quorum_unavailable", "absence_unconfirmed", "store_unavailable", "not_ready")


def is_connection_limit(reply: Response | NoResponse) -> bool:
    """True if the router had too many connections to accept this one."""
    if isinstance(reply, NoResponse):
        # A router that has no capacity for a TLS handshake closes the connection.
        return reply.is_closed_in_handshake
    problem = _problem(reply) if reply.status == 503 else None
    return problem is not None and problem.code == "overloaded" and "connections" in str(problem.detail)


def _refused[T](call: Call[T], response: Response) -> Failure:
    status = response.status
    problem = _problem(response)
    detail = "the response has no problem document; is the endpoint an Atoll router?"
    error = problem or refusal(status, {"code": f"http_{status}", "detail": detail, "retryable": status in (429, 502, 503, 504)})
    if not call.is_write:
        error.outcome = "not_applied"
    if (seconds := response.headers.get("retry-after", "")).isdecimal():
        error.retry_after = float(seconds)
    error.context = response.headers.get(CONTEXT)
    if problem is None:
        return Failure(error, Source.PROXY, error.retryable)
    is_retried = error.retryable and (status == 429 or (status in (421, 503) and error.outcome == "not_applied"))
    return Failure(error, Source.ROUTER, is_retried, is_not_serving=status == 503 and "x-atoll-not-serving" in response.headers)


def _problem(response: Response) -> AtollError | None:
    if response.headers.get("content-type", "").partition(";")[0].strip().lower() != "application/problem+json":
        return None
    try:
        document = response.json()
    except ValueError:
        return None
    return refusal(response.status, document) if isinstance(document, dict) and isinstance(document.get("code"), str) else None

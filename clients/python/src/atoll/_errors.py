"""The exceptions of the client."""

import re
import string
from collections.abc import Mapping, Sequence
from typing import Any, Literal
from urllib.parse import quote, unquote

Outcome = Literal["not_applied", "unknown"]

_MAYBE_APPLIED = "the write may have happened"
_PARTLY_APPLIED = "some writes of the batch may have happened"
_NOT_APPLIED = "nothing was written"
_MESSAGE = re.compile(
    rf"(?P<code>[^\s:]*): (?P<detail>.*) \((?P<outcome>{_MAYBE_APPLIED}|{_PARTLY_APPLIED}|{_NOT_APPLIED})"
    r"(?P<retryable>; retryable)?(; idempotency key (?P<key>\S*))?\)",
    re.DOTALL,
)
# A message escapes the spaces of an idempotency key, so that no key can pass for an outcome.
_UNESCAPED = string.punctuation.replace("%", "")


class AtollError(Exception):
    """A call failed.

    Attributes:
        code: The cluster's code of the refusal, or one of the client: `unreachable`, `timeout`, `bad_answer`, `http_<status>`.
        outcome: `not_applied` if nothing was changed, `unknown` if the write may have happened.
        retryable: True if the same call may succeed later.
        status: The HTTP status, if there was a response.
        request_id: The request ID in the cluster's logs.
        retry_after: Seconds that the cluster asks the caller to wait.
        context: The key's context, if the refusal has one.
        idempotency_key: The idempotency key of the failed write. Retry with it, and it is applied once.

    The message states the code, the outcome, `retryable` and the idempotency key. Task queues rebuild an error from its message alone,
    which restores these four.
    """

    # An error whose message states no outcome may be what is left of any other.
    outcome: Outcome = "unknown"

    def __init__(self, detail: str, code: str = "", *, outcome: Outcome | None = None, retryable: bool = False) -> None:
        super().__init__(detail)
        self.detail = detail
        self.code = code
        self.outcome = outcome or ("not_applied" if code or retryable else self.outcome)
        self.retryable = retryable
        self.status: int | None = None
        self.request_id: str | None = None
        self.retry_after: float | None = None
        self.context: str | None = None
        self.idempotency_key: str | None = None
        if outcome is None and (message := _MESSAGE.fullmatch(str(detail))):
            self._restore(message)

    def _restore(self, message: re.Match[str]) -> None:
        self.outcome = "not_applied" if message["outcome"] == _NOT_APPLIED else "unknown"
        # An application's error with a code of its own only quotes the message.
        if self.code:
            return
        self.code = message["code"]
        self.detail = message["detail"]
        self.retryable = self.retryable or message["retryable"] is not None
        self.idempotency_key = message["key"] and unquote(message["key"])

    @property
    def args(self) -> tuple[Any, ...]:
        """The message. It is composed now, because a call sets some attributes after creating the error."""
        # The constructor of an application's subclass may expect something else.
        if "args" in vars(self) or type(self).__init__ is not AtollError.__init__:
            return super().args
        return (AtollError.__str__(self),)

    @args.setter
    def args(self, args: tuple[Any, ...]) -> None:
        vars(self)["args"] = tuple(args)
        Exception.__init__(self, *vars(self)["args"])

    def __str__(self) -> str:
        maybe_applied = _PARTLY_APPLIED if self.code == "batch_failed" else _MAYBE_APPLIED
        facts = [maybe_applied if self.outcome == "unknown" else _NOT_APPLIED]
        if self.retryable:
            facts.append("retryable")
        if self.idempotency_key is not None:
            facts.append(f"idempotency key {quote(str(self.idempotency_key), _UNESCAPED)}")
        return f"{self.code}: {self.detail} ({'; '.join(facts)})"


class NotFoundError(AtollError):
    """A single value was expected, but the key has none. The code is `not_found`."""

    outcome = "not_applied"


class SiblingsError(AtollError):
    """A single value was expected, but the key has siblings. The code is `siblings`."""

    outcome = "not_applied"


class BatchError(AtollError):
    """Operations of a batch failed. The code is `batch_failed`.

    `results` has a result or an `AtollError` for each operation, in their order.
    `outcome` is `not_applied` only if no write of the batch can have happened.
    Repeat the batch with this error's `idempotency_key`, and each write is applied once.
    """

    results: Sequence[object] = ()


def refusal(status: int, problem: Mapping[str, Any]) -> AtollError:
    """The error for a problem document, or for a line of a batch."""
    # A 429 is `unknown` if a proxy may have made an earlier attempt.
    unknown = problem.get("outcome") == "unknown" if status == 429 else status >= 500 and problem.get("outcome") != "not_applied"
    error = AtollError(problem.get("detail", ""), problem["code"], outcome="unknown" if unknown else "not_applied", retryable=problem.get("retryable") is True)
    error.status = status
    error.request_id = problem.get("request_id")
    error.retry_after = problem.get("retry_after_s")
    error.context = problem.get("context")
    return error

"""The exceptions of the client."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal

Outcome = Literal["not_applied", "unknown"]


class _BadAnswer(str):
    """The code `bad_answer`. It also equals `bad_response`, which programs for earlier releases test for, also in sets."""

    def __eq__(self, other: object) -> bool:
        return other in ("bad_answer", "bad_response") if type(other) is not _BadAnswer else True

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash("bad_response")


BAD_ANSWER: str = _BadAnswer("bad_answer")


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
    """

    def __init__(self, detail: str, code: str = "", *, outcome: Outcome = "not_applied", retryable: bool = False) -> None:
        super().__init__(detail)
        self.detail = detail
        self.code = code
        self.outcome = outcome
        self.retryable = retryable
        self.status: int | None = None
        self.request_id: str | None = None
        self.retry_after: float | None = None
        self.context: str | None = None
        self.idempotency_key: str | None = None

    def __str__(self) -> str:
        doubt = " (the write may have happened)" if self.outcome == "unknown" else ""
        return f"{self.code}: {self.detail}{doubt}"


class NotFoundError(AtollError):
    """A single value was expected, but the key has none. The code is `not_found`."""


class SiblingsError(AtollError):
    """A single value was expected, but the key has siblings. The code is `siblings`."""


class BatchError(AtollError):
    """Operations of a batch failed. The code is `batch_failed`.

    `results` has a result or an `AtollError` for each operation, in their order.
    `outcome` is `not_applied` only if no write of the batch can have happened.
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

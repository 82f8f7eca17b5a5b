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

_FACTS = ("outcome", "retryable", "status", "request_id", "retry_after", "context", "idempotency_key")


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

    `type(error)(*error.args)` has the same attributes, also if `args` has passed through JSON, as in a task queue.
    """

    # An error that has only a text may be what is left of any other.
    outcome: Outcome = "unknown"

    def __init__(self, detail: str, code: str = "", *rest: Any, outcome: Outcome | None = None, retryable: bool = False) -> None:
        """`rest` is for rebuilding an error from its `args`."""
        super().__init__(detail, *rest[1:])
        self.detail = detail
        self.code = code
        if outcome or code or retryable:
            self.outcome = outcome or "not_applied"
        self.retryable = retryable
        self.status: int | None = None
        self.request_id: str | None = None
        self.retry_after: float | None = None
        self.context: str | None = None
        self.idempotency_key: str | None = None
        if rest:
            self._restore(rest[0])

    @property
    def args(self) -> tuple[Any, ...]:
        """The text, the code and the other attributes. They are read now, because a call sets some of them after creating the error."""
        given = super().args
        # The constructor of an application's subclass may not accept more.
        if not given or type(self).__init__ is not AtollError.__init__:
            return given
        return given[0], str(self.code), self._facts(), *given[1:]

    @args.setter
    def args(self, args: tuple[Any, ...]) -> None:
        args = tuple(args)
        if args[1:3] == (self.code, self._facts()):
            args = args[:1] + args[3:]
        Exception.__init__(self, *args)

    def _facts(self) -> dict[str, Any]:
        return {name: value for name, value in vars(self).items() if name in _FACTS}

    def _restore(self, facts: Mapping[str, Any]) -> None:
        if not isinstance(facts, Mapping):
            raise TypeError("outcome and retryable are keyword arguments")
        vars(self).update({name: facts[name] for name in _FACTS if name in facts})
        if self.code == "bad_answer":
            self.code = BAD_ANSWER

    def __str__(self) -> str:
        doubt = " (the write may have happened)" if vars(self).get("outcome") == "unknown" else ""
        return f"{self.code}: {self.detail}{doubt}"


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
    """

    results: Sequence[object] = ()

    def _facts(self) -> dict[str, Any]:
        # That module imports this one.
        from ._results import describe_result

        return super()._facts() | {"results": [describe_result(result) for result in self.results]}

    def _restore(self, facts: Mapping[str, Any]) -> None:
        from ._results import restore_result

        super()._restore(facts)
        self.results = [restore_result(description) for description in facts.get("results", ())]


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

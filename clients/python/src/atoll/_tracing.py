"""A span for each call, if the application has set up OpenTelemetry. Nothing here imports it before the application has.

A span has no key, value, URL or error message: a message may name a key.
"""

import contextlib
import functools
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ._encoding import encode_headers
from ._errors import AtollError
from ._steps import Done, Lane, Plan, Response, Send, resume

if TYPE_CHECKING:
    from opentelemetry.trace import Span, Tracer, TracerProvider


def traced[T](plan: Plan[T], operation: str, bucket: str | None, batch_size: int | None = None) -> Plan[T]:
    """The same plan, with one span for all its attempts."""
    trace = sys.modules.get("opentelemetry.trace")
    # Another thread may still be importing the module.
    if trace is None or not hasattr(trace, "get_tracer_provider"):
        return plan
    provider = trace.get_tracer_provider()
    if isinstance(provider, trace.ProxyTracerProvider):
        return plan
    return _in_span(plan, _CallSpan(_tracer(provider), operation, bucket, batch_size))


@functools.lru_cache(maxsize=1)
def _tracer(provider: TracerProvider) -> Tracer:
    return provider.get_tracer("atoll-client")


def _in_span[T](plan: Plan[T], span: _CallSpan) -> Plan[T]:
    with contextlib.closing(span), contextlib.closing(plan):
        try:
            while not isinstance(wait := resume(plan), Done):
                attempts = [send for send in wait.sends if send.lane is not Lane.PROBE]
                span.note_attempts(attempts)
                yield wait
                span.note_replies(attempts)
        except AtollError as error:
            span.fail(str(error.code))
            raise
        except Exception as error:
            span.fail(type(error).__qualname__)
            raise
    return wait.result


class _CallSpan:
    """It starts with the first attempt, so a call with invalid arguments has none. It never becomes the current span, because plans interleave."""

    def __init__(self, tracer: Tracer, operation: str, bucket: str | None, batch_size: int | None) -> None:
        self._tracer = tracer
        self._name = operation if bucket is None else f"{operation} {bucket}"
        self._attributes: dict[str, str | int] = {"db.system.name": "atoll", "db.operation.name": operation}
        if bucket is not None:
            self._attributes["db.collection.name"] = bucket
        if batch_size is not None:
            self._attributes["db.operation.batch.size"] = batch_size
        self._span: Span | None = None
        self._headers: dict[str, str] = {}
        self._known: Sequence[Send] = ()

    def note_attempts(self, attempts: Sequence[Send]) -> None:
        """Adds the trace's headers to the attempts that are new."""
        for send in attempts:
            if send in self._known:
                continue
            server: dict[str, str | int] = {"server.address": send.endpoint.host, "server.port": send.endpoint.port}
            if self._span is None:
                self._start(server)
            else:
                self._span.set_attributes(server)
            send.headers = {**send.headers, **encode_headers(self._headers)}
        self._known = attempts

    def note_replies(self, attempts: Sequence[Send]) -> None:
        for send in attempts:
            if self._span is not None and isinstance(send.reply, Response):
                self._span.set_attribute("db.response.status_code", str(send.reply.status))

    def fail(self, error_type: str) -> None:
        from opentelemetry.trace import Status, StatusCode

        if self._span is not None:
            self._span.set_attribute("error.type", error_type)
            self._span.set_status(Status(StatusCode.ERROR))

    def close(self) -> None:
        if self._span is not None:
            self._span.end()

    def _start(self, server: dict[str, str | int]) -> None:
        from opentelemetry.trace import SpanKind, set_span_in_context
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        self._span = self._tracer.start_span(self._name, kind=SpanKind.CLIENT, attributes=self._attributes | server)
        # The application's own propagators could send baggage, or a format that routers do not read.
        TraceContextTextMapPropagator().inject(self._headers, set_span_in_context(self._span))

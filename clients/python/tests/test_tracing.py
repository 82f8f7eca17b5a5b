"""The spans of calls, with the real OpenTelemetry SDK. tests/applications in the repository follows a trace to the replicas."""

import asyncio
import json
import subprocess
import sys
from pathlib import Path

import pytest
from atoll import AsyncClient, AtollError, BatchError, Change, Get, Put
from cluster import PATIENCE, until
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from scripted import Scene

STEPS = json.loads((Path(__file__).parents[2] / "retry-cases.json").read_text())["steps"]
KEY = "the-secret-key"


@pytest.fixture
def spans(monkeypatch):
    """Returns the finished spans. The global provider can be set only once in a process, so this replaces its getter."""
    exporter = InMemorySpanExporter()
    provider = TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(trace, "get_tracer_provider", lambda: provider)
    return exporter.get_finished_spans


def test_each_operation_has_a_span_without_its_key(spans, cluster, client, bucket, name):
    assert not bucket.get(KEY)
    assert not bucket.touch(KEY, ttl=60)
    bucket.delete(KEY)
    bucket.change(KEY, {"increment": 1}, w="all")
    bucket.put(f"{KEY}-2", KEY, w="all")
    assert len(list(bucket.list(KEY))) == 2
    client.batch([Get(name, KEY), Put(name, f"{KEY}-3", KEY)])
    operations = ["get", "touch", "delete", "change", "put", "list", "batch"]
    assert [span.name for span in spans()] == [f"{operation} {name}" for operation in operations]
    for span, operation in zip(spans(), operations, strict=True):
        assert (span.kind, span.instrumentation_scope.name, span.status.is_unset) == (trace.SpanKind.CLIENT, "atoll-client", True)
        assert {"db.system.name": "atoll", "db.operation.name": operation, "db.collection.name": name}.items() <= span.attributes.items()
        assert span.attributes["server.port"] in cluster.ports
        assert KEY not in span.to_json()
    assert spans()[0].attributes["db.response.status_code"] == "404"
    assert spans()[-1].attributes["db.operation.batch.size"] == 2


def test_each_poll_has_a_span(spans, cluster, bucket, name):
    cluster.enable_feed(name)
    old = bucket.put(KEY, "old").context
    bucket.put(KEY, "new", context=old)
    next(bucket.watch(KEY, context=old))
    next(bucket.feed())
    assert {span.name for span in spans()} == {f"put {name}", f"watch {name}", f"feed {name}"}


def test_a_failure_has_its_code_but_no_message(spans, client, bucket, name):
    bucket.put(KEY, "plain", w="all")
    with pytest.raises(AtollError):
        bucket.put(KEY, "other", if_absent=True)
    with pytest.raises(BatchError):
        client.batch([Change(name, KEY, {"increment": 1}), Get("other", KEY)])
    _, put, batch = spans()
    assert (put.attributes["error.type"], put.attributes["db.response.status_code"]) == ("precondition_failed", "412")
    assert (batch.name, batch.attributes["error.type"]) == ("batch", "batch_failed")
    for span in put, batch:
        assert (span.status.status_code, span.status.description, span.events) == (trace.StatusCode.ERROR, None, ())


def test_all_attempts_continue_the_trace_in_one_span(spans, connect):
    caller = trace.SpanContext(1, 2, is_remote=True, trace_flags=trace.TraceFlags(1), trace_state=trace.TraceState([("vendor", "x")]))
    token = context.attach(baggage.set_baggage("user", "dana", trace.set_span_in_context(trace.NonRecordingSpan(caller))))
    with Scene(STEPS) as scene:
        endpoints = [scene.add([step]) for step in ({"fault": "reset"}, {"fault": "hang"}, "value")]
        connect(endpoints, timeout=10).bucket("b").get(KEY)
    context.detach(token)
    (span,) = spans()
    assert span.parent.span_id == caller.span_id
    assert f"http://{span.attributes['server.address']}:{span.attributes['server.port']}" == endpoints[2]
    sent = [[request.headers.get(name) for name in ("traceparent", "tracestate", "baggage")] for request in scene.requests]
    assert sent == [[f"00-{1:032x}-{span.context.span_id:016x}-01", "vendor=x", None]] * 3


def test_a_cancelled_call_ends_its_span_at_once(spans):
    async def cancel(scene):
        call = asyncio.create_task(AsyncClient(scene.add([{"fault": "hang"}]), timeout=PATIENCE).bucket("b").get(KEY))
        await asyncio.to_thread(until, lambda: scene.requests)
        call.cancel()
        await asyncio.wait([call])
        assert [(span.name, span.status.is_unset) for span in spans()] == [("get b", True)]

    with Scene() as scene:
        asyncio.run(cancel(scene))


@pytest.mark.parametrize("first", ["", "import opentelemetry.trace"])
def test_without_a_provider_nothing_is_imported_or_sent(first):
    with Scene(STEPS) as scene:
        call = f"atoll.Client({scene.add(['value'])!r}, timeout={PATIENCE}).bucket('b').get('k')"
        program = f"{first}\nimport atoll, sys\n{call}\nassert ('opentelemetry' in sys.modules) == {bool(first)}"
        subprocess.run([sys.executable, "-c", program], check=True)
    assert "traceparent" not in scene.requests[0].headers

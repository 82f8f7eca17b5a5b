"""An OpenTelemetry collector (OTLP over HTTP, protobuf), and the checks of a client's trace."""

import gzip
import threading
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest
from opentelemetry.proto.common.v1.common_pb2 import KeyValue
from opentelemetry.proto.trace.v1 import trace_pb2

from tests.support.harness import eventually

CLIENT_SCOPE = "atoll-client"
REQUIRED = {"db.system.name", "db.operation.name", "server.address", "server.port"}
OPTIONAL = {"db.collection.name", "db.operation.batch.size", "db.response.status_code", "error.type"}


@dataclass
class Span:
    service: str
    scope: str
    attributes: dict[str, object]
    message: trace_pb2.Span

    @property
    def name(self) -> str:
        return self.message.name

    @property
    def is_error(self) -> bool:
        return self.message.status.code == trace_pb2.Status.STATUS_CODE_ERROR


def values(attributes: Iterable[KeyValue]) -> dict[str, object]:
    return {pair.key: getattr(pair.value, pair.value.WhichOneof("value") or "string_value") for pair in attributes}


def decode(body: bytes) -> Iterator[Span]:
    for of_resource in ExportTraceServiceRequest.FromString(body).resource_spans:
        service = str(values(of_resource.resource.attributes).get("service.name"))
        for of_scope in of_resource.scope_spans:
            for span in of_scope.spans:
                yield Span(service, of_scope.scope.name, values(span.attributes), span)


class Handler(BaseHTTPRequestHandler):
    server: Collector
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        body = self.read_body()
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        if self.path == "/v1/traces":
            self.server.spans.extend(list(decode(body)))
        self.send_response(200)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"]))
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size)
            self.rfile.readline()
        self.rfile.readline()
        return body

    def log_message(self, format: str, *args: object) -> None:
        pass


class Collector(ThreadingHTTPServer):
    """Keeps the spans that it receives, and ignores metrics and logs."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.spans: list[Span] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def below(self, parent: Span) -> Iterator[Span]:
        """All descendants of a span."""
        for span in list(self.spans):
            if (span.message.trace_id, span.message.parent_span_id) == (parent.message.trace_id, parent.message.span_id):
                yield span
                yield from self.below(span)

    def reaches_replica(self, call: Span) -> bool:
        """Whether a router's span is below the call, a coordinator's below that, and a replica's below that."""
        for router in self.below(call):
            if router.service != "request-router":
                continue
            for message in self.below(router):
                is_to_replica = message.service == "storage-node" and message.message.kind == trace_pb2.Span.SPAN_KIND_CLIENT
                if is_to_replica and any(replica.service == "storage-node" for replica in self.below(message)):
                    return True
        return False


def check_conventions(call: Span, hidden: Iterable[str]) -> None:
    attributes = call.attributes
    assert call.message.kind == trace_pb2.Span.SPAN_KIND_CLIENT, call
    assert REQUIRED <= attributes.keys(), call
    # An SDK or agent may add attributes of its own, such as the thread.
    assert {name for name in attributes if name.startswith(("db.", "url.", "http."))} <= REQUIRED | OPTIONAL, call
    assert attributes["db.system.name"] == "atoll", call
    assert call.name == f"{attributes['db.operation.name']} {attributes.get('db.collection.name', '')}".strip(), call
    assert isinstance(attributes["server.port"], int), call
    assert isinstance(attributes.get("db.response.status_code", ""), str), call
    assert call.is_error == ("error.type" in attributes), call
    assert not call.message.status.message, call
    assert not [text for text in hidden if text in str(call.message)], call


@dataclass
class Traced:
    """A cluster that exports its spans to a collector. `url` is the first router."""

    url: str
    collector: Collector

    @property
    def collector_url(self) -> str:
        return self.collector.url

    def check(self, service_name: str, hidden: Iterable[str] = ()) -> list[Span]:
        """Waits for a trace from a span of the application through the client to a replica. Returns the client's spans in it, oldest first.

        No span of the client may contain one of the `hidden` texts: pass the program's keys and values."""

        def whole_trace() -> list[Span]:
            for application in list(self.collector.spans):
                if application.service == service_name and application.scope != CLIENT_SCOPE:
                    calls = [span for span in self.collector.below(application) if span.scope == CLIENT_SCOPE]
                    if any(self.collector.reaches_replica(call) for call in calls):
                        return calls
            received = {(span.service, span.scope, span.name) for span in list(self.collector.spans)}
            raise LookupError(f"the collector has {sorted(received)}")

        calls: list[Span] = eventually(f"a trace runs from {service_name} to a replica", whole_trace, tolerated=(LookupError,))
        texts = list(hidden)
        for span in list(self.collector.spans):
            if (span.service, span.scope) == (service_name, CLIENT_SCOPE):
                check_conventions(span, texts)
        return sorted(calls, key=lambda call: call.message.start_time_unix_nano)

"""An HTTP proxy between an example and its cluster, which shows the requests and can delay or lose a write."""

import functools
import http.server
import json
import threading
from collections.abc import Callable
from typing import Self

from tests.support.http import Response, request

TIMEOUT_S = 70
# The relay sets these itself.
HOP_HEADERS = {"connection", "content-length", "date", "host", "transfer-encoding"}


class LostRequest(Exception):
    """An action raises it to close the connection instead of passing the write on."""


class Refusal(Exception):
    """An action raises it to respond with this problem. If it `is_applied`, the write is passed on all the same."""

    def __init__(self, status: int, code: str, outcome: str, is_applied: bool = False) -> None:
        self.is_applied = is_applied
        problem = {"status": status, "code": code, "title": code, "detail": "refused by the relay", "outcome": outcome, "retryable": False}
        self.response = Response(status, {"content-type": "application/problem+json"}, json.dumps(problem).encode())


class Relay:
    """Listens at `url` within a `with`. `seen` has the path, headers and body of each request."""

    def __init__(self, upstream: str) -> None:
        self.upstream = upstream
        self.seen: list[str] = []
        self._action: Callable[[], object] | None = None
        self._lock = threading.Lock()
        relay = self

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def forward(self) -> None:
                try:
                    relay._forward(self)
                except LostRequest:
                    self.close_connection = True

            def log_message(self, *_: object) -> None:
                pass

            do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward

        self._server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self) -> Self:
        threading.Thread(target=self._server.serve_forever, args=[0.05], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.shutdown()
        self._server.server_close()

    def before_next_write(self, action: Callable[[], object] | None) -> None:
        """The next write, and any hedge of it, waits until `action` has ended."""
        self._action = action

    def _forward(self, handler: http.server.BaseHTTPRequestHandler) -> None:
        body = handler.rfile.read(int(handler.headers.get("Content-Length", 0)))
        self.seen.append(f"{handler.path}\n{handler.headers}\n{body!r}")
        headers = {name: value for name, value in handler.headers.items() if name.lower() not in HOP_HEADERS}
        pass_on = functools.partial(request, handler.command, self.upstream + handler.path, body or None, headers, TIMEOUT_S)
        try:
            if handler.command != "GET":
                with self._lock:
                    action = self._action
                    self._action = None
                    if action:
                        action()
            response = pass_on()
        except Refusal as refusal:
            if refusal.is_applied:
                pass_on()
            response = refusal.response
        handler.send_response(response.status)
        for name, value in response.headers.items():
            if name not in HOP_HEADERS:
                handler.send_header(name, value)
        if response.status != 204:
            handler.send_header("Content-Length", str(len(response.body)))
        handler.end_headers()
        handler.wfile.write(response.body)

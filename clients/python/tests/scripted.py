"""Servers that follow a script. The `format` in clients/retry-cases.json defines scripts and their steps."""

import contextlib
import json
import socket
import socketserver
import struct
import threading
import time
from dataclasses import dataclass

from proxy import cut

FORGOTTEN_CONNECTIONS = 8


@dataclass
class Request:
    at: float
    headers: dict[str, str]
    body: bytes = b""


class Scene:
    """The servers of one case."""

    def __init__(self, named_steps=None, forgotten=None):
        self.named_steps = named_steps or {}
        self.forgotten = forgotten
        # The connections that have been opened to be forgotten.
        self.kept = []
        self.stack = contextlib.ExitStack()
        self.changed = threading.Condition()
        self.is_over = False
        self.is_later = False
        # The requests of all servers, and those of each.
        self.requests = []
        self.requests_by_server = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.changed:
            self.is_over = True
            self.changed.notify_all()
        self.stack.close()

    def add(self, script):
        """Starts a server, and returns its URL."""
        self.requests_by_server.append(requests := [])
        if script == "refuse":
            bound = self.stack.enter_context(socket.socket())
            bound.bind(("127.0.0.1", 0))
            return f"http://127.0.0.1:{bound.getsockname()[1]}"
        steps = None if script == "not_tls" else [self.named_steps[step] if isinstance(step, str) else step for step in script]
        server = self.stack.enter_context(Server(self, steps, requests))
        return f"{'http' if steps else 'https'}://127.0.0.1:{server.server_address[1]}"

    def wait_for(self, condition, timeout=None):
        with self.changed:
            return self.changed.wait_for(lambda: self.is_over or condition(), timeout)

    def sleep(self, seconds):
        """Follows `time.monotonic`, which the tests replace."""
        end = time.monotonic() + seconds
        while not self.is_over and (left := end - time.monotonic()) > 0:
            self.wait_for(lambda: False, left)


class Server(socketserver.ThreadingTCPServer):
    request_queue_size = 256

    def __init__(self, scene, steps, requests):
        super().__init__(("127.0.0.1", 0), Handler)
        self.scene, self.steps, self.requests = scene, steps, requests
        self.sockets = []
        threading.Thread(target=self.serve_forever, args=(0.005,), daemon=True).start()

    def verify_request(self, request, _):
        self.sockets.append(request)
        return True

    def __exit__(self, *_):
        self.shutdown()
        cut(*self.sockets)
        self.server_close()


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        with contextlib.suppress(OSError):
            if self.server.steps is None:
                self.respond({"status": 400})
            elif first_line := self.rfile.readline():
                self.follow_script(first_line.split()[1])

    def follow_script(self, target):
        scene, steps = self.server.scene, self.server.steps
        lines = iter(lambda: self.rfile.readline().decode().strip(), "")
        request = Request(time.monotonic(), {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)})
        if scene.forgotten and len(scene.kept) < FORGOTTEN_CONNECTIONS:
            self.keep_and_forget()
            return
        is_probe = target in (b"/v1/ping", b"/v1/cluster/health")
        if is_probe:
            step = steps[-1]
        else:
            with scene.changed:
                step = steps[min(len(self.server.requests), len(steps) - 1)]
                self.server.requests.append(request)
                scene.requests.append(request)
                scene.changed.notify_all()
        if scene.is_later and "later" in step:
            step = scene.named_steps[step["later"]]
        if request.headers.get("x-atoll-require-serving") in step.get("refuses", ()):
            step = scene.named_steps["not_serving"]
        elif is_probe and not step.get("down"):
            step = {"status": 200, "body": json.dumps(step["health"]) if "health" in step else ""}
        if not step.get("early"):
            request.body = self.rfile.read(int(request.headers.get("content-length", 0)))
        scene.wait_for(lambda: len(scene.requests) >= step.get("after_requests", 0))
        scene.wait_for(lambda: step.get("fault") != "hang")
        scene.sleep(step.get("delay_ms", 0) / 1000)
        if step.get("fault") not in ("hang", "reset"):
            self.respond(step)

    def keep_and_forget(self):
        scene = self.server.scene
        with scene.changed:
            scene.kept.append(self.request)
            scene.changed.notify_all()
        scene.wait_for(lambda: len(scene.kept) == FORGOTTEN_CONNECTIONS)
        self.write(scene.named_steps["value"], "keep-alive")
        self.rfile.readline()
        scene.wait_for(lambda: scene.forgotten != "hang")
        self.request.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def respond(self, step):
        self.write(step, "close")
        self.request.shutdown(socket.SHUT_WR)
        self.rfile.read()

    def write(self, step, connection):
        headers = {**step.get("headers", {}), "connection": connection}
        body = step.get("body", "") + "".join(json.dumps(line) + "\n" for line in step.get("lines", ()))
        if "problem" in step:
            body, headers["content-type"] = json.dumps(step["problem"]), "application/problem+json"
        headers["content-length"] = len(body.encode()) + (10 if step.get("fault") == "truncate" else 0)
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.wfile.write(f"HTTP/1.1 {step['status']} Scripted\r\n{head}\r\n{body}".encode())

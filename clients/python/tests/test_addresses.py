"""One name for several routers."""

import contextlib
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from atoll import Client
from cluster import PATIENCE

CONNECTIONS = 4


@contextlib.contextmanager
def router(responds):
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            if responds():
                self.wfile.write(b"HTTP/1.1 200 OK\r\nx-atoll-context: c1\r\ncontent-length: 1\r\n\r\nv")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield socket.AF_INET, socket.SOCK_STREAM, 0, "", server.server_address
        finally:
            server.shutdown()


def test_a_hedge_avoids_a_frozen_address_and_its_idle_connections(monkeypatch):
    together = threading.Barrier(CONNECTIONS, timeout=PATIENCE)
    received = []

    def freezes():
        received.append(None)
        return len(received) <= CONNECTIONS and together.wait() >= 0

    with router(freezes) as first, router(lambda: True) as second, ThreadPoolExecutor(CONNECTIONS) as threads:
        resolve = socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest, **named: [first, second] if host == "routers.test" else resolve(host, *rest, **named))
        with Client("http://routers.test", timeout=20) as client:
            assert all(threads.map(client.bucket("b").get, ["k"] * CONNECTIONS))
            assert all(client.bucket("b").get("k") for _ in range(10))
    assert len(received) < CONNECTIONS + 5

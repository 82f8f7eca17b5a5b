"""The processes of a machine share a router's limit on connections. Each client has its own connections, so here it stands for a process."""

import asyncio
import contextlib
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
from atoll import AsyncClient, AtollError, _limits
from atoll._endpoints import LastFailure
from cluster import PATIENCE, open_sockets, until
from proxy import Proxy
from scripted import Scene
from shedding import despite_shedding, despite_shedding_async

CASES = json.loads((Path(__file__).parents[2] / "retry-cases.json").read_text())
REFUSAL = CASES["steps"]["connection_limit"]
VALUE = {"status": 200, "headers": {"x-atoll-context": "c1"}, "body": "v"}


class Gate(Proxy):
    """Applies a limit before a real router, which has none for loopback. It counts the connections that it accepts."""

    request_queue_size = 1024

    def __init__(self, port, limit=256):
        self.free = threading.Semaphore(limit)
        self.accepted = 0
        super().__init__(port, losses=0)

    def finish_request(self, request, address):
        if not self.free.acquire(blocking=False):
            body = json.dumps(REFUSAL["problem"])
            head = f"content-type: application/problem+json\r\ncontent-length: {len(body)}\r\nretry-after: 1\r\nconnection: close"
            with contextlib.suppress(OSError):
                request.sendall(f"HTTP/1.1 503 Refused\r\n{head}\r\n\r\n{body}".encode())
                while request.recv(65536):
                    pass
            return
        self.accepted += 1
        request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            super().finish_request(request, address)
        finally:
            self.free.release()


async def burst(client, count):
    await asyncio.gather(*(despite_shedding_async(lambda: client.bucket("b").get("k")) for _ in range(count)))


def test_an_idle_client_keeps_few_connections(connect, cluster, name):
    before, start = open_sockets(), threading.Barrier(40)
    bucket = connect(cluster.endpoints[0]).bucket(name)
    context = bucket.put("k", "old").context

    def work(_):
        start.wait()
        despite_shedding(lambda: bucket.get("k"))
        if start.wait() == 0:
            despite_shedding(lambda: bucket.put("k", "new", context=context, idempotency_key=name))
        return next(bucket.watch("k", context=context)).text

    with ThreadPoolExecutor(40) as pool:
        assert set(pool.map(work, range(40))) == {"new"}
    assert 0 < len(open_sockets() - before) <= 256 // 18


@pytest.mark.nightly
def test_bursts_that_follow_each_other_reuse_connections(cluster, monkeypatch):
    # So the result does not depend on the speed of the machine.
    monkeypatch.setattr(_limits, "GROWTH_INTERVAL", PATIENCE)

    async def main(gate):
        async with AsyncClient(gate.endpoint, timeout=PATIENCE) as client:
            for _ in range(10):
                await burst(client, 64)

    with Gate(cluster.ports[0]) as gate:
        asyncio.run(main(gate))
    assert gate.accepted <= 2 * _limits.CONNECTIONS_MAX


def test_busy_clients_share_the_limit(cluster):
    async def work(gate):
        async with AsyncClient(gate.endpoint, timeout=PATIENCE) as client:
            await burst(client, 64)

    with Gate(cluster.ports[0], limit=12) as gate, ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda _: asyncio.run(work(gate)), range(4)))


def test_a_client_that_has_all_connections_lets_another_in(cluster):
    async def keep_busy(client, done):
        while not done.is_set():
            await burst(client, 1)

    async def main(gate):
        done = asyncio.Event()
        async with AsyncClient(gate.endpoint, timeout=PATIENCE) as first, AsyncClient(gate.endpoint, timeout=PATIENCE) as second:
            load = asyncio.gather(*(keep_busy(first, done) for _ in range(32)))
            try:
                await asyncio.to_thread(until, lambda: gate.accepted >= 32)
                await burst(second, 16)
            finally:
                done.set()
                await load

    with Gate(cluster.ports[0], limit=32) as gate:
        asyncio.run(main(gate))


def test_refused_connections_of_concurrent_calls_are_no_attempts(connect):
    with Scene() as scene, ThreadPoolExecutor() as pool:
        bucket = connect(scene.add([{**REFUSAL, "after_requests": 2}] * 2 * _limits.ATTEMPTS + [VALUE])).bucket("b")
        assert [read.text for read in pool.map(bucket.get, "ab")] == ["v", "v"]


def test_writes_that_never_get_a_connection_are_not_applied(cluster):
    async def main(gate):
        async with AsyncClient(gate.endpoint, timeout=1) as client:
            return await asyncio.gather(*(client.bucket("b").put("k", "v") for _ in range(8)), return_exceptions=True)

    with Gate(cluster.ports[0], limit=0) as gate:
        errors = asyncio.run(main(gate))
    assert all(isinstance(error, AtollError) and error.retryable for error in errors)
    # A stall of the machine can leave an attempt open at the deadline.
    assert all((error.code, error.outcome) == ("overloaded", "not_applied") or error.code == "timeout" for error in errors)


def test_a_connection_that_is_closed_in_the_tls_handshake_counts_as_refused(shared_cluster):
    closings = iter(range(2 * _limits.ATTEMPTS))

    class Closing(Gate):
        def finish_request(self, request, address):
            if next(closings, None) is None:
                super().finish_request(request, address)

    async def main(gate, data):
        settings = {"api_key": (data / "admin-key").read_text(), "ca_file": data / "ca.crt", "timeout": PATIENCE}
        async with AsyncClient(gate.endpoint.replace("http", "https"), **settings) as client:
            await burst(client, 2)

    cluster = shared_cluster(True)
    with Closing(cluster.ports[0]) as gate:
        asyncio.run(main(gate, cluster.data))


def test_requests_that_fail_together_discard_idle_connections_once(monkeypatch):
    failure = LastFailure()
    for now, started_at, expected in [(10, 5, 10), (11, 6, 10), (13, 12, 13)]:
        with monkeypatch.context() as patch:
            patch.setattr("atoll._endpoints.clock", SimpleNamespace(now=lambda now=now: now))
            failure.note(started_at)
        assert failure.at == expected

"""Fixtures. A test that takes `connect`, `client` or `bucket` runs twice: with `Client` and with `AsyncClient`."""

import asyncio
import contextlib
import functools
import inspect
import socket
import threading
import uuid

import pytest
from atoll import AsyncBucket, AsyncClient, Client, _limits, _regions
from clock import Clock
from cluster import IS_NIGHTLY, PATIENCE, Cluster

# Tests give each endpoint a part by its position.
RANDOM_TURN, _regions.first_turn = _regions.first_turn, lambda: 0


def pytest_runtest_setup(item):
    if item.get_closest_marker("nightly") and not IS_NIGHTLY:
        pytest.skip("it is left to the nightly run")


class Awaited:
    """Shows an object of the asynchronous client as a synchronous one. Its calls run on a loop in another thread."""

    def __init__(self, target, loop):
        self.target = target
        self.loop = loop

    def wait(self, result):
        if inspect.iscoroutine(result):
            return asyncio.run_coroutine_threadsafe(result, self.loop).result()
        return Awaited(result, self.loop) if isinstance(result, AsyncBucket) or hasattr(result, "__anext__") else result

    def __getattr__(self, name):
        member = getattr(self.target, name)
        return (lambda *args, **kwargs: self.wait(member(*args, **kwargs))) if callable(member) else member

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self.wait(anext(self.target))
        except StopAsyncIteration:
            raise StopIteration from None


@pytest.fixture(scope="session", autouse=True)
def clock():
    with pytest.MonkeyPatch.context() as patch:
        now = Clock().now
        patch.setattr("time.monotonic", now)
        patch.setattr("atoll._clock.now", now)
        yield


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda secure: stack.enter_context(Cluster(tmp_path_factory.mktemp("shared"), secure, hosts=3 if IS_NIGHTLY else 1)))


@pytest.fixture(scope="module")
def cluster(request, shared_cluster):
    """A module that stops hosts replaces this with a cluster of its own."""
    return shared_cluster(getattr(request.module, "SECURE", False))


@pytest.fixture(autouse=True)
def late_hedges(request, monkeypatch):
    """A real router that stalls must not cause a hedge, which would change what a test counts."""
    if "cluster" in request.fixturenames:
        monkeypatch.setattr(_limits, "HEDGE_DELAY_MIN", PATIENCE)


@pytest.fixture(scope="session")
def loop():
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    yield loop
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.fixture(params=["sync", "async"])
def connect(request, loop):
    clients = []

    def connect(endpoints, timeout=PATIENCE, **settings):
        client = (Client if request.param == "sync" else AsyncClient)(endpoints, timeout=timeout, **settings)
        clients.append(client if request.param == "sync" else Awaited(client, loop))
        return clients[-1]

    yield connect
    for client in clients:
        client.close()


@pytest.fixture
def client(connect, cluster):
    return connect(cluster.endpoints)


@pytest.fixture
def closed_port():
    """An endpoint that refuses connections. The port stays bound, so that nobody else gets it."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture
def name():
    """The name of an empty bucket."""
    return uuid.uuid4().hex


@pytest.fixture
def bucket(client, name):
    return client.bucket(name)

"""The fallback to a second region. The bucket `where` is region-local, so what a client reads shows where it is."""

import asyncio
import contextlib
import gc
import math
import re
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from atoll import AsyncClient, AtollError, Client, Get
from cluster import PATIENCE, Cluster, until
from proxy import Proxy, cut
from scripted import Scene

pytestmark = pytest.mark.nightly

BAD_GATEWAY = b"HTTP/1.1 502 Bad Gateway\r\nconnection: close\r\nretry-after: 3600\r\n\r\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("regions"), two_regions=True) as cluster:
        for endpoint in cluster.endpoints:
            cluster.atoll("bucket", "set", "where", "--regions", "none", "--endpoint", endpoint)
        for endpoint, region in zip(cluster.endpoints, ["first", "second"], strict=True):
            with Client(endpoint, timeout=PATIENCE) as client:
                client.bucket("where").put("k", region)
        yield cluster


@pytest.fixture
def late_hedges():
    """Here a hedge is what starts a failover."""


@pytest.fixture
def first(cluster):
    with Proxy(cluster.ports[0], losses=0) as proxy:
        yield proxy


@pytest.fixture
def second(cluster):
    with Proxy(cluster.ports[1], losses=0) as proxy:
        yield proxy


@pytest.fixture
def client(connect, first, second, monkeypatch):
    monkeypatch.setattr("atoll._limits.PING_INTERVAL", 0.1)
    monkeypatch.setattr("atoll._limits.WATCH_POLL_WITH_FALLBACK", 0.7)
    return connect(first.endpoint, fallback_endpoints=second.endpoint)


def where(client, **options):
    return client.bucket("where").get("k", **options).text


def take_away(proxy):
    proxy.losses = math.inf
    cut(*proxy.sockets)


def test_all_calls_go_to_the_fallback_and_come_back(client, first, name):
    assert (where(client), client.is_on_fallback) == ("first", False)
    first.substitute = BAD_GATEWAY
    take_away(first)
    began = time.monotonic()
    assert (where(client), client.is_on_fallback) == ("second", True)
    assert time.monotonic() - began >= 0.5

    bucket = client.bucket(name)
    bucket.put("a", "1")
    bucket.update("a", lambda siblings: siblings[0].text + "2")
    bucket.change("b", {"increment": 1})
    assert bucket.touch("b", ttl=3600)
    bucket.delete("b")
    assert (list(bucket.list()), client.batch([Get(name, "a")])[0].text) == (["a"], "12")
    assert name.encode() not in first.sent

    first.losses = 0
    until(lambda: not client.is_on_fallback)
    assert where(client) == "first"


def test_a_write_in_doubt_is_repeated_under_its_name(client, first, second, name):
    take_away(first)
    assert client.bucket(name).change_and_get("k", {"increment": 1}).json() == 1
    assert len(set(re.findall(rb"idempotency-key: (\w+)", first.sent + second.sent))) == 1
    assert b"x-atoll-repeated: true" in second.sent


def test_without_both_regions_outcomes_are_true_and_the_first_is_found_again(connect, first, closed_port, name, monkeypatch):
    monkeypatch.setattr("atoll._limits.PING_INTERVAL", 0.1)
    client = connect(first.endpoint, fallback_endpoints=closed_port)
    take_away(first)
    for _ in range(2):
        with pytest.raises(AtollError) as raised:
            client.bucket(name).put("k", "v")
        assert (raised.value.code, raised.value.outcome) == ("unreachable", "unknown")
    first.losses = 0
    assert where(client) == "first"


@pytest.mark.parametrize(("fault", "count"), [("refuses", 3), ("is frozen", 1), ("drops packets", 3)])
def test_the_first_call_of_a_client_reaches_the_fallback_in_its_time(connect, fault, count):
    with contextlib.ExitStack() as sockets, Scene() as scene:
        endpoints = []
        for _ in range(count):
            host = sockets.enter_context(socket.socket())
            host.bind(("127.0.0.1", 0))
            if fault != "refuses":
                host.listen(0 if fault == "drops packets" else 16)
            if fault == "drops packets":
                # The queue of the listener is full with this one.
                sockets.enter_context(socket.create_connection(host.getsockname()))
            endpoints.append(f"http://127.0.0.1:{host.getsockname()[1]}")
        # A real router may need more than the time that is left.
        fallback = scene.add([{"status": 200, "headers": {"x-atoll-context": "c1"}, "body": "second"}])
        assert where(connect(endpoints, fallback_endpoints=fallback), timeout=2) == "second"


def test_short_failures_move_nobody(client, first, second, monkeypatch):
    monkeypatch.setattr("atoll._limits.GONE_AFTER", 3600)
    first.losses = 4
    assert where(client) == "first"
    monkeypatch.setattr("atoll._limits.GONE_AFTER", 0.1)
    first.losses = 1
    assert (where(client), second.sent) == ("first", b"")


def test_one_endpoint_that_answers_keeps_the_region(connect, first, second, closed_port, monkeypatch):
    monkeypatch.setattr("atoll._limits.GONE_AFTER", 0)
    assert where(connect([closed_port, first.endpoint], fallback_endpoints=second.endpoint)) == "first"


def test_a_call_that_waits_for_frozen_storage_fails_over(client, cluster):
    cluster.atoll("dev", "pause", 1, "--service", "storage-node")
    try:
        assert where(client, timeout=20) == "second"
    finally:
        cluster.atoll("dev", "resume", 1, "--service", "storage-node")
    until(lambda: not client.is_on_fallback)


def serves(endpoint):
    with Client(endpoint) as client, contextlib.suppress(AtollError):
        return where(client)


def test_a_region_without_storage_is_left_until_it_has_caught_up(client, connect, cluster, first, closed_port, name):
    stranded = connect(first.endpoint, fallback_endpoints=closed_port)
    cluster.atoll("dev", "cut")
    try:
        cluster.atoll("dev", "stop", 1, "--kill", "--service", "storage-node")
        try:
            assert where(client) == "second"
            client.bucket(name).put("k", "written in the outage")
        finally:
            cluster.atoll("dev", "start", 1, "--service", "storage-node")
            until(lambda: serves(cluster.endpoints[0]))
        assert where(stranded) == "first"
        stranded.close()
        first.sent = b""
        until(lambda: first.sent.count(b"GET /v1/") >= 3 or not client.is_on_fallback)
        assert where(client) == "second"
    finally:
        cluster.atoll("dev", "heal")
    until(lambda: not client.is_on_fallback)
    assert (where(client), client.bucket(name).get("k").text) == ("first", "written in the outage")


def test_busy_connections_move_nobody(connect, first, second, monkeypatch):
    monkeypatch.setattr("atoll._limits.GONE_AFTER", 0)
    monkeypatch.setattr("atoll._limits.CONNECTIONS_MAX", 0)
    client = connect(first.endpoint, fallback_endpoints=second.endpoint)
    with pytest.raises(AtollError, match="stayed busy"):
        where(client, timeout=0.2)
    assert not client.is_on_fallback


def test_a_quiet_watch_moves_nobody(connect, cluster, first, second, name, monkeypatch):
    monkeypatch.setattr("atoll._limits.WATCH_POLL_WITH_FALLBACK", 0.7)
    here = connect(cluster.endpoints[0]).bucket(name)
    context = here.update("k", lambda _: "old").context
    states = connect(first.endpoint, fallback_endpoints=second.endpoint).bucket(name).watch("k", context=context)
    with ThreadPoolExecutor() as pool:
        pool.submit(next, states)
        until(lambda: first.sent.count(b"watch=") >= 2 or second.sent)
        here.put("k", "new", context=context)
    assert second.sent == b""


def test_a_watch_follows_the_client(client, connect, cluster, first, second, name):
    here, there = (connect(endpoint).bucket("where") for endpoint in cluster.endpoints)
    states = client.bucket("where").watch(name)
    assert not next(states)
    with ThreadPoolExecutor() as pool:
        state = pool.submit(next, states)
        until(lambda: b"watch=" in first.sent)
        take_away(first)
        there.put(name, "second")
        assert state.result().text == "second"

        second.sent = b""
        state = pool.submit(next, states)
        until(lambda: b"watch=" in second.sent)
        here.put(name, "first")
        first.losses = 0
        assert state.result().text == "first"


def test_an_async_client_returns_although_its_event_loops_are_short(first, second, monkeypatch):
    monkeypatch.setattr("atoll._limits.PING_INTERVAL", 0.1)
    client = AsyncClient(first.endpoint, fallback_endpoints=second.endpoint, timeout=PATIENCE)
    take_away(first)
    assert asyncio.run(client.bucket("where").get("k")).text == "second"
    first.losses = 0
    until(lambda: asyncio.run(client.bucket("where").get("k")).text == "first")
    asyncio.run(client.aclose())


@pytest.mark.parametrize("is_closed", [True, False])
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_the_pings_end_with_the_client(cluster, closed_port, is_closed, monkeypatch):
    monkeypatch.setattr("atoll._limits.PING_INTERVAL", 0.1)
    before = set(threading.enumerate())
    client = Client(closed_port, fallback_endpoints=cluster.endpoints[1], timeout=PATIENCE)
    assert where(client) == "second"
    (pinger,) = set(threading.enumerate()) - before
    assert pinger.daemon
    if is_closed:
        client.close()
    else:
        del client
    until(lambda: gc.collect() >= 0 and not pinger.is_alive())
    gc.collect()


@pytest.mark.parametrize("empty", [None, [], ""])
def test_an_empty_fallback_is_none(connect, first, empty):
    take_away(first)
    with pytest.raises(AtollError):
        where(connect(first.endpoint, fallback_endpoints=empty))
    assert first.sent.count(b"GET") == 3

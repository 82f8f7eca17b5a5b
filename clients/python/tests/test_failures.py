"""Lost responses, and hosts that are stopped or frozen."""

import contextlib
import math
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from atoll import AtollError, BatchError, Change, Client, Get, Put
from cluster import PATIENCE, Cluster, until
from proxy import Proxy

pytestmark = pytest.mark.nightly

LINE_IN_DOUBT = b'HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{"status":504,"code":"timeout","outcome":"unknown","retryable":true}\n'


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("failures")) as cluster:
        yield cluster


@contextlib.contextmanager
def fault(cluster, begin, end, *hosts):
    for host in hosts:
        cluster.atoll("dev", *begin.split(), host)
    try:
        yield
    finally:
        for host in hosts:
            cluster.atoll("dev", *end.split(), host)
        until(lambda: is_whole(cluster))


def is_whole(cluster):
    with contextlib.suppress(AtollError):
        for endpoint in cluster.endpoints:
            with Client(endpoint) as client:
                client.bucket("probe").get("k", pr="all")
        return True


@pytest.fixture
def other(cluster, name):
    """The bucket, as another program sees it."""
    with Client(cluster.endpoints, timeout=PATIENCE) as client:
        yield client.bucket(name)


@pytest.mark.parametrize("in_batch", [False, True])
def test_a_write_with_a_lost_response_is_applied_once(connect, cluster, name, other, in_batch):
    # Applied a second time, the write would come back as a sibling of the one that replaced it.
    with Proxy(cluster.ports[0], on_loss=lambda: other.update("k", lambda siblings: siblings[0].text + ", replaced")) as proxy:
        client = connect([proxy.endpoint, cluster.endpoints[1]])
        client.batch([Put(name, "k", "first")]) if in_batch else client.bucket(name).put("k", "first")
    assert other.get("k").text == "first, replaced"


def test_a_repeated_delete_spares_a_later_value(connect, cluster, name, other):
    other.put("k", "old")
    with Proxy(cluster.ports[0], on_loss=lambda: other.put("k", "new")) as proxy:
        connect([proxy.endpoint, cluster.endpoints[1]]).bucket(name).delete("k")
    assert other.get("k").text == "new"


def test_if_all_responses_are_lost_the_caller_can_repeat_the_write(connect, cluster, name, other):
    with Proxy(cluster.ports[0], losses=3) as proxy:
        bucket = connect(proxy.endpoint).bucket(name)
        with pytest.raises(AtollError) as raised:
            bucket.put("k", "first")
        error = raised.value
        assert (error.code, error.outcome, error.retryable) == ("unreachable", "unknown", True)
        assert re.findall(r"idempotency-key: (\w+)", proxy.sent.decode()) == [error.idempotency_key] * 3
        assert proxy.sent.count(b"x-atoll-repeated") == 2
        other.update("k", lambda _: "second")
        bucket.put("k", "first", idempotency_key=error.idempotency_key)
    assert other.get("k").text == "second"


def test_in_a_lost_batch_only_writes_are_in_doubt(connect, cluster, name):
    with Proxy(cluster.ports[0], losses=3) as proxy, pytest.raises(BatchError) as raised:
        connect(proxy.endpoint).batch([Get(name, "a"), Put(name, "b", "v")])
    assert [(error.outcome, bool(error.idempotency_key)) for error in raised.value.results] == [("not_applied", False), ("unknown", True)]


def test_a_line_in_doubt_is_repeated_and_counts_once(connect, cluster, name, other):
    with Proxy(cluster.ports[0], substitute=LINE_IN_DOUBT) as proxy:
        connect(proxy.endpoint).batch([Change(name, "k", {"increment": 1})])
    assert (proxy.sent.count(b"x-atoll-repeated"), other.get("k").json()) == (1, 1)


def test_a_listing_goes_on_after_an_error(connect, cluster, name, other):
    for key in "abc":
        other.put(key, "")
    with Proxy(cluster.ports[0], losses=0) as proxy:
        keys = connect(proxy.endpoint).bucket(name).list(page_size=1)
        assert next(keys) == "a"
        proxy.losses = math.inf
        with pytest.raises(AtollError):
            next(keys)
        proxy.losses = 0
        assert list(keys) == ["b", "c"]


def test_all_calls_go_on_while_a_host_is_stopped(connect, cluster, name, other):
    def fresh():
        """A client that asks the first host first."""
        return connect(cluster.endpoints)

    context = other.put("k", "1", w="all").context
    with ThreadPoolExecutor() as pool:
        state = pool.submit(next, fresh().bucket(name).watch("k", context=context))
        with fault(cluster, "stop --kill", "start", 1):
            fresh().bucket(name).put("k", "2", context=context)
            assert state.result().text == fresh().bucket(name).get("k").text == "2"
            assert fresh().batch([Get(name, "k")])[0].text == "2"
            assert list(fresh().bucket(name).list()) == ["k"]


def test_a_missed_quorum_is_reported(connect, cluster, name):
    with fault(cluster, "stop --kill --service storage-node", "start --service storage-node", 3):
        with pytest.raises(AtollError) as raised:
            connect(cluster.endpoints).bucket(name).put("k", "v", pw="all")
        assert (raised.value.code, raised.value.status, raised.value.retryable) == ("quorum_unavailable", 503, True)
        assert raised.value.idempotency_key

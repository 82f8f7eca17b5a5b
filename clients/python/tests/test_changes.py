"""Counters, sets, registers and maps, and touches."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

import pytest
from atoll import AtollError, BatchError, Change, Client, Get, Put, Touch
from cluster import PATIENCE
from proxy import Proxy

DAY = 86_400


def add(item):
    return lambda carts, key, _=None: carts.change(key, {"update": {item: {"increment": 1}}})


def check_out(carts, key, context):
    carts.delete(key, context=context)


def drop_book(carts, key, context):
    carts.change(key, {"drop": ["book"]}, context=context)


def days_left(read):
    return read.expires_at and round((read.expires_at - datetime.now(UTC)) / timedelta(days=1))


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [(add("book"), add("book"), {"book": 3}), (check_out, add("pen"), {"pen": 1}), (check_out, add("book"), {"book": 1}), (drop_book, add("pen"), {"pen": 1})],
    ids=["two books", "checkout and pen", "checkout and book", "drop and pen"],
)
def test_two_tabs_change_a_cart_at_the_same_time(cluster, name, one, other, expected):
    with ExitStack() as stack, ThreadPoolExecutor(4) as rounds, ThreadPoolExecutor(4) as tabs:
        hosts = [stack.enter_context(Client(endpoint, timeout=PATIENCE)).bucket(name) for endpoint in cluster.endpoints]

        def play(n):
            first, second, third = (hosts[(n + step) % 3] for step in range(3))
            key = str(n)
            add("book")(third, key)
            context = first.get(key).context
            tab = tabs.submit(other, second, key, context)
            one(first, key, context)
            tab.result()
            return third.get(key).json(default=None)

        assert list(rounds.map(play, range(100))) == [expected] * 100


def test_each_type_is_changed_and_read(bucket):
    for kind, first, second, expected in [
        ("counter", {"increment": 2**62}, {"increment": -1}, 2**62 - 1),
        ("set", {"add": ["é", "b", "a"]}, {"remove": ["b"]}, ["a", "é"]),
        ("register", {"set": 1}, {"set": {"a": None}}, {"a": None}),
        ("map", {"update": {"a": {"set": 1}}}, {"update": {"b": {"add": ["x"]}}, "drop": ["a"]}, {"b": ["x"]}),
    ]:
        bucket.change(kind, first, ttl=DAY, if_absent=True)
        for read in bucket.change_and_get(kind, second), bucket.get(kind):
            assert (read.json(), read.version.type, days_left(read)) == (expected, kind, 1)


def test_a_quantity_in_a_nested_map_is_assigned(bucket):
    def book(**fields):
        return {"update": {"book": {"update": fields}}}

    shown = bucket.change_and_get("k", book(quantity={"increment": 5}, cover={"set": "hard"}))
    bucket.change("k", book(quantity={"increment": 1}))
    for _ in range(2):
        bucket.change("k", book(quantity={"set": 3}), context=shown.context)
    assert bucket.get("k").json() == {"book": {"cover": "hard", "quantity": 4}}


def test_a_removal_from_a_missing_object_gives_no_value(bucket):
    assert not bucket.change_and_get("k", {"remove": ["a"]})


def test_a_context_limits_a_removal(bucket):
    seen = bucket.change_and_get("k", {"add": ["a"]})
    bucket.change("k", {"add": ["b"]})
    bucket.change("k", {"remove": ["a", "b"]}, context=seen.context)
    assert bucket.get("k").json() == ["b"]


def test_an_increment_with_a_lost_response_counts_once(connect, cluster, bucket, name):
    with Proxy(cluster.port(0)) as proxy:
        assert connect([proxy.endpoint, cluster.endpoint(1)]).bucket(name).change_and_get("k", {"increment": 1}).json() == 1
    with Proxy(cluster.port(1)) as proxy:
        connect([proxy.endpoint, cluster.endpoint(2)]).batch([Change(name, "k", {"increment": 10})])
    with Proxy(cluster.port(2), losses=3) as proxy:
        behind = connect(proxy.endpoint).bucket(name)
        with pytest.raises(AtollError) as raised:
            behind.change("k", {"increment": 100})
        behind.change("k", {"increment": 100}, idempotency_key=raised.value.idempotency_key)
        # The first attempt of a change is never marked, even with the caller's idempotency key.
        assert (raised.value.outcome, proxy.sent.count(b"x-atoll-repeated: true")) == ("unknown", 2)
    assert bucket.get("k", r="all").json() == 111


def test_a_touch_sets_only_the_expiry(cluster, bucket, name):
    cluster.make_lww(name)
    bucket.put("k", "alice", ttl=DAY, meta={"m": "x"})
    assert bucket.touch("k", ttl=timedelta(days=3)) is True
    assert days_left(bucket.get("k")) == 3
    for zero in (0, timedelta()):
        with pytest.raises(ValueError, match="more than 0"):
            bucket.touch("k", ttl=zero)
    read = bucket.touch_and_get("k", expires_at="never")
    assert (read.text, read.version.meta, read.version.type, read.expires_at) == ("alice", {"m": "x"}, None, None)
    bucket.delete("k")
    assert bucket.touch("k", ttl=DAY) is False
    assert not bucket.touch_and_get("k", ttl=DAY)
    assert not bucket.get("k")


def test_a_batch_changes_and_touches(client, bucket, name):
    client.batch([Change(name, "a", {"increment": 2}, ttl=DAY), Change(name, "b", {"add": ["x"]}), Put(name, "plain", "v")])
    assert client.batch([Touch(name, "b", ttl=2 * DAY), Touch(name, "missing", ttl=DAY)]) == [True, False]
    reads = client.batch([Get(name, "a"), Get(name, "b")])
    assert [(read.json(), read.version.type, days_left(read)) for read in reads] == [(2, "counter", 1), (["x"], "set", 2)]
    bucket.change("b", {"add": ["y"]})
    client.batch([Change(name, "b", {"remove": ["x", "y"]}, context=reads[1].context)])
    assert bucket.get("b").json() == ["y"]
    with pytest.raises(BatchError) as raised:
        client.batch([Touch(name, "a", expires_at="never"), Change(name, "plain", {"increment": 1})])
    touched, refused = raised.value.results
    assert (touched, refused.code, raised.value.outcome) == (True, "wrong_type", "unknown")


def test_refusals_change_nothing(bucket):
    bucket.change("counter", {"increment": 1})
    bucket.put("plain", "v")
    for code, call in [
        ("wrong_type", lambda: bucket.update("counter", lambda _: pytest.fail("the function was called"))),
        ("wrong_type", lambda: bucket.change("counter", {"add": ["a"]})),
        ("wrong_type", lambda: bucket.put("counter", "v")),
        ("wrong_type", lambda: bucket.change("plain", {"increment": 1})),
        ("wrong_type", lambda: bucket.touch("plain", ttl=DAY)),
        ("conflict", lambda: bucket.change("counter", {"increment": 2**63 - 1})),
        ("unprocessable", lambda: bucket.change("counter", {"increment": 0.5})),
        ("precondition_failed", lambda: bucket.change("counter", {"increment": 1}, if_absent=True)),
        ("bad_parameter", lambda: bucket.touch("counter")),
    ]:
        with pytest.raises(AtollError) as raised:
            call()
        assert (raised.value.code, raised.value.outcome) == (code, "not_applied")
    with pytest.raises(TypeError, match="tll"):
        bucket.change("counter", {"increment": 1}, tll=5)
    counter = bucket.get("counter")
    assert (counter.json(), counter.version.type, bucket.get("plain").text) == (1, "counter", "v")


@pytest.mark.parametrize(
    ("plain", "change", "expected"),
    [(2, {"increment": 1}, 3), (["a"], {"add": ["b"]}, ["a", "b"]), ({"book": 2}, {"update": {"book": {"increment": 1}}}, {"book": 3})],
    ids=["counter", "set", "map"],
)
def test_a_change_converts_a_plain_value_only_if_asked(bucket, plain, change, expected):
    for key in "ab":
        bucket.put(key, plain, w="all")
    with pytest.raises(AtollError, match="wrong_type"):
        bucket.change("a", change, convert=False)
    bucket.change("a", change, convert=True)
    assert bucket.get("a").json() == bucket.change_and_get("b", change, convert=True).json() == expected

"""Listings, feeds, batches, watches, and the examples of the docs."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from atoll import AsyncClient, AtollError, BatchError, Delete, Get, Put, WriteResult, _limits
from cluster import PATIENCE, until
from proxy import Proxy


def test_a_listing_goes_through_all_pages(client, bucket):
    keys = [f"{folder}/{n:02}" for folder in "ab" for n in range(12)]
    client.batch(Put(bucket.name, key, "") for key in keys)
    client.batch(Delete(bucket.name, key) for key in keys[2:9])
    assert list(bucket.list(page_size=2)) == keys[:2] + keys[9:]
    assert list(bucket.list("b/", page_size=5)) == keys[12:]
    assert list(bucket.list(start="a/11", end="b/02", page_size=1)) == keys[11:14]
    assert list(bucket.list("c")) == []


def test_a_listing_has_the_details_of_its_keys(bucket):
    bucket.put("a b", "one", ttl=600)
    bucket.change("map", {"update": {"book": {"increment": 1}}})
    plain, crdt = bucket.list_details(page_size=1)
    assert (plain.key, plain.siblings, plain.bytes, plain.stored_bytes, plain.type) == ("a b", 1, 3, 3, None)
    assert plain.last_modified < plain.expires_at
    assert (crdt.type, crdt.bytes, crdt.expires_at) == ("map", len('{"book":1}'), None)
    assert crdt.stored_bytes > crdt.bytes
    assert list(bucket.list_details("c")) == []


def test_a_listing_has_values_and_goes_in_reverse(client, bucket):
    client.batch(Put(bucket.name, key, key) for key in ("a 1", "a 2", "a 3", "b"))
    assert list(bucket.list(end="b", reverse=True, page_size=2)) == ["a 3", "a 2", "a 1"]
    assert [(entry.key, entry.text) for entry in bucket.list_values("a", start="a 2", reverse=True, page_size=1)] == [("a 3", "a 3"), ("a 2", "a 2")]


def test_a_feed_continues_from_its_cursor(cluster, bucket):
    def follow(pages, wanted):
        seen = {}
        for _, page in zip(range(120), pages, strict=False):
            seen |= {change.key: (sorted(version.value for version in change.siblings), change.expired) for change in page.changes}
            if wanted.items() <= seen.items() and not page.more:
                return page.cursor
        raise AssertionError(seen)

    with pytest.raises(AtollError, match="feed_disabled"):
        next(bucket.feed())
    for key in ("a b", "gone", "same"):
        bucket.put(key, "1", w="all")
    cluster.enable_feed(bucket.name)
    cursor = follow(bucket.feed(page_size=1), dict.fromkeys(("a b", "gone", "same"), ([b"1"], False)))
    bucket.put("a b", b"\xff")
    bucket.delete("gone")
    bucket.put("short", "", ttl=1)
    follow(bucket.feed(cursor), {"a b": ([b"1", b"\xff"], False), "gone": ([], False), "short": ([], True)})
    with pytest.raises(AtollError, match="bad_parameter"):
        next(bucket.feed(cursor, shard="1/2"))
    cluster.enable_feed(bucket.name, 700)
    with pytest.raises(AtollError, match="cursor_expired"):
        next(bucket.feed(cursor))


def test_a_feed_reports_a_wrong_endpoint(connect, closed_port):
    with pytest.raises(AtollError, match="unreachable"):
        next(connect(closed_port).bucket("any").feed())


def test_a_batch_has_the_results_of_single_calls(client, bucket, name):
    assert client.batch([]) == []
    client.batch([Put(name, "one", {"a": 1}, ttl=3600, meta={"m": "x"}), Put(name, "two", b"\xff"), Put(name, "gone", "v")], w="all")
    written, deleted = client.batch([Put(name, "two", "line\n\u2028"), Delete(name, "gone")])
    assert (written.sibling_count, deleted.sibling_count) == (2, 0)
    one, two, gone, never = client.batch(Get(name, key) for key in ("one", "two", "gone", "never"))
    assert (one.json(), one.version.meta, one.expires_at) == ({"a": 1}, {"m": "x"}, bucket.get("one").expires_at)
    assert {version.value for version in two.siblings} == {b"\xff", "line\n\u2028".encode()}
    assert (bool(gone), gone.deleted, bool(never), never.deleted) == (False, True, False, False)
    client.batch([Put(name, "two", "merged", context=two.context)])
    assert bucket.get("two").text == "merged"


def test_a_batch_is_cut_to_the_limits_of_a_request(client, bucket, name):
    bucket.put("1000", "last")
    assert [bool(read) for read in client.batch(Get(name, str(n)) for n in range(1001))] == [False] * 1000 + [True]
    assert len(client.batch((Put(name, f"large{n}", bytes(2**20)) for n in range(13)), durability="buffered")) == 13


def test_a_failed_operation_fails_the_batch(client, name):
    client.batch([Put(name, "taken", "v", idempotency_key="once")], w="all")
    with pytest.raises(BatchError) as raised:
        client.batch([Put(name, "fine", "v"), Put(name, "taken", "other", idempotency_key="once")])
    fine, refused = raised.value.results
    assert isinstance(fine, WriteResult) and (refused.code, refused.outcome) == ("idempotency_mismatch", "not_applied")
    assert (raised.value.outcome, raised.value.retryable) == ("unknown", False)
    assert "the write may have happened" not in str(raised.value)
    rebuilt = BatchError(str(raised.value))
    assert (rebuilt.code, rebuilt.outcome) == ("batch_failed", "unknown")
    assert rebuilt.idempotency_key == raised.value.idempotency_key is not None


def test_a_repeated_batch_puts_once(client, bucket, name):
    for _ in range(2):
        client.batch([Put(name, "k", "v")], w="all", idempotency_key=name)
    assert [version.text for version in bucket.get("k").siblings] == ["v"]


def test_a_malformed_batch_changes_nothing(client, bucket, name):
    with pytest.raises(ValueError, match="only once"):
        client.batch([Put(name, "k", "v"), Get(name, b"k")])
    with pytest.raises(BatchError) as raised:
        client.batch([Put("No Good", "k", "v"), *(Put(name, str(n), "v") for n in range(1000))])
    assert raised.value.outcome == "not_applied" and raised.value.results[-1].code == "not_sent"
    assert list(bucket.list()) == []


def test_a_watch_gives_each_state(bucket):
    states = bucket.watch("k")
    assert not next(states)
    first = bucket.put("k", "1")
    assert next(states).text == "1"
    bucket.put("k", "2")
    assert len(next(states).siblings) == 2
    assert len(next(bucket.watch("k", context=first.context)).siblings) == 2
    bucket.delete("k")
    assert next(states).deleted


def test_a_watch_outlasts_polls_without_a_change(connect, cluster, bucket, monkeypatch):
    monkeypatch.setattr(_limits, "WATCH_POLL", 0.1)
    context = bucket.put("k", "1").context
    with ThreadPoolExecutor() as pool, Proxy(cluster.ports[0], losses=0) as proxy:
        state = pool.submit(next, connect(proxy.endpoint).bucket(bucket.name).watch("k", context=context))
        until(lambda: proxy.sent.count(b"watch=true") >= 3)
        bucket.put("k", "2", context=context)
        assert state.result().text == "2"


def test_a_watch_raises_what_will_not_pass(bucket):
    with pytest.raises(AtollError, match="bad_context"):
        next(bucket.watch("k", context="nonsense"))


def test_a_cancelled_watch_goes_on(cluster, name):
    async def main():
        async with AsyncClient(cluster.endpoints, timeout=PATIENCE) as client:
            states = client.bucket(name).watch("k")
            await anext(states)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(states), 0.2)
            await client.bucket(name).put("k", "v")
            assert (await anext(states)).text == "v"

    asyncio.run(main())

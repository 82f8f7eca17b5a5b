"""The result of a read as a context or a condition. No condition is ever dropped."""

from functools import partial

import pytest
from atoll import AtollError, Change, Delete, Get, Put, Touch

NESTED_DROP = {"update": {"lines": {"drop": ["book"]}}}
NESTED_REMOVE = {"update": {"lines": {"update": {"book": {"remove": ["theirs"]}}}}}
THEIRS = {"update": {"lines": {"update": {"book": {"add": ["theirs"]}}}}}


def is_outdated(write):
    with pytest.raises(AtollError) as raised:
        write()
    return raised.value.code == "precondition_failed"


def absent_reads(bucket):
    """The reads of a key that never existed, and of a deleted one."""
    bucket.put("deleted", "old")
    bucket.delete("deleted")
    return {key: bucket.get(key) for key in ("new", "deleted")}


def test_every_kind_of_read_serves_as_context_and_condition(cluster, client, bucket):
    cluster.enable_feed(bucket.name)

    def from_feed():
        etag = bucket.get("k").etag
        return next(entry for page in bucket.feed() for entry in page.changes if entry.etag == etag)

    for read_it in [
        from_feed,
        lambda: bucket.get("k"),
        lambda: bucket.change_and_get("k", {"add": ["seen"]}, w="all"),
        lambda: bucket.touch_and_get("k", ttl=600, w="all"),
        lambda: client.batch([Get(bucket.name, "k")])[0],
        lambda: next(bucket.list_values()),
        lambda: next(bucket.watch("k")),
    ]:
        bucket.change("k", {"add": ["seen"]}, w="all")
        read = read_it()
        bucket.change("k", {"add": ["later"]}, if_match=read, w="all")
        assert is_outdated(lambda read=read: bucket.delete("k", if_match=read))
        assert is_outdated(lambda read=read: bucket.touch("k", ttl=60, if_match=read))
        bucket.change("k", {"remove": ["seen", "later"]}, context=read)
        assert bucket.get("k").json() == ["later"]
        bucket.change("k", {"remove": ["later"]}, w="all")


def test_a_batch_takes_reads_as_contexts(client, bucket, name):
    for key in ("put", "change", "delete"):
        bucket.change(key, {"add": ["seen"]}, w="all")
    reads = {entry.key: entry for entry in bucket.list_values()}
    for key in ("change", "delete"):
        bucket.change(key, {"add": ["later"]})
    removal = Change(name, "change", {"remove": ["seen", "later"]}, context=reads["change"])
    client.batch([Put(name, "put", ["later"], context=reads["put"]), removal, Delete(name, "delete", context=reads["delete"])])
    assert [bucket.get(key).json() for key in reads] == [["later"]] * 3


def test_a_read_that_found_nothing_lets_only_the_first_write_pass(bucket):
    for key, read in absent_reads(bucket).items():
        assert read.etag == ""
        bucket.change(key, {"set": {"drop": ["only a value"]}}, context=read, if_match=read)
        assert is_outdated(lambda key=key, read=read: bucket.put(key, "mine", context=read, if_match=read))
        assert is_outdated(lambda key=key, read=read: bucket.change(key, {"set": "mine"}, if_match=read))
        assert bucket.get(key).json() == {"drop": ["only a value"]}


def test_a_read_that_found_nothing_removes_nothing(cluster, client, bucket, name):
    # Here a delete takes later values too, even with the context of a tombstone.
    cluster.make_lww(name)
    reads = absent_reads(bucket)
    for key, read in reads.items():
        bucket.change(key, THEIRS)
        for argument in ("context", "if_match"):
            with pytest.raises(ValueError, match="found nothing"):
                bucket.delete(key, **{argument: read})
        with pytest.raises(ValueError, match="found nothing"):
            bucket.touch(key, ttl=1, if_match=read)
        with pytest.raises(ValueError, match="found nothing"):
            client.batch([Put(name, "unsent", "v"), Delete(name, key, context=read)])
    for removal in (NESTED_DROP, NESTED_REMOVE, {"drop": ["lines"]}):
        for key, read in reads.items():
            for argument in ("context", "if_match"):
                with pytest.raises(ValueError, match="found nothing"):
                    bucket.change(key, removal, **{argument: read})
            with pytest.raises(ValueError, match="found nothing"):
                client.batch([Change(name, key, removal, context=read)])
    assert {entry.key: entry.json() for entry in bucket.list_values()} == {key: {"lines": {"book": ["theirs"]}} for key in reads}


def test_a_read_that_found_nothing_erases_no_increments(client, bucket, name):
    def nested(change):
        return {"update": {"lines": {"update": {"book": change}}}}

    reads = absent_reads(bucket)
    absent = reads["new"]
    for key, wrap in {"counter": dict, "map": nested}.items():
        with pytest.raises(ValueError, match="found nothing"):
            client.batch([Put(name, "unsent", "v"), Change(name, key, wrap({"set": 0}), context=absent)])
        bucket.change(key, wrap({"set": 0}), context=absent)
        theirs = bucket.change_and_get(key, wrap({"increment": 5}), context=absent)
        for call in (bucket.change, bucket.change_and_get):
            assert is_outdated(partial(call, key, wrap({"set": 0}), context=absent))
        assert bucket.get(key).json() == theirs.json()
    assert not bucket.get("unsent")

    bucket.change("deleted", {"increment": 5})
    assert is_outdated(partial(bucket.change, "deleted", {"set": 1}, context=reads["deleted"]))
    assert bucket.get("deleted").json() == 5

    named_set = {"update": {"set": {"increment": 1}}}
    client.batch([Change(name, "named", named_set, context=absent)])
    assert bucket.change_and_get("named", named_set, context=absent).json() == {"set": 2}


def test_a_read_with_siblings_keeps_its_condition_or_is_refused(client, bucket, name):
    bucket.put("k", "1", w="all")
    bucket.put("k", "2", w="all")
    for without_etag in (client.batch([Get(name, "k")])[0], next(bucket.list_values())):
        with pytest.raises(ValueError, match="no ETag"):
            bucket.put("k", "merged", if_match=without_etag)
        assert is_outdated(partial(bucket.put, "k", "merged", if_match=without_etag.etag))
        with pytest.raises(ValueError):
            bucket.delete("k", if_match=without_etag.etag)
    read = bucket.get("k")
    bucket.put("k", "merged", if_match=read)
    assert is_outdated(lambda: bucket.put("k", "again", if_match=read))
    assert bucket.get("k").text == "merged"


def test_every_kind_of_absent_read_marks_its_context(cluster, client, bucket, name):
    cluster.enable_feed(name)
    read = absent_reads(bucket)["deleted"]
    entry = next(entry for page in bucket.feed() for entry in page.changes if not entry)
    for one in (read, entry, client.batch([Get(name, "deleted")])[0], next(bucket.watch("deleted"))):
        assert one.context.startswith("~")
    client.batch([Put(name, "deleted", "again", context=read.context)])
    assert next(bucket.watch("deleted", context=read.context)).text == "again"


def test_a_watch_starts_after_a_read(bucket):
    read = bucket.get("k")
    for text in ("first", "second"):
        watches = [bucket.watch("k", context=seen) for seen in (read, read.context)]
        bucket.put("k", text, context=read)
        for states in watches:
            read = next(states)
            assert read.text == text


def test_a_condition_that_a_call_cannot_send_is_refused(client, bucket, name):
    written = bucket.put("k", "v")
    read = bucket.get("k")
    for call in [
        lambda: bucket.get("k", if_match=read),
        lambda: bucket.delete("k", if_absent=True),
        lambda: bucket.delete("k", if_match=written),
        lambda: bucket.delete("k", context=written),
        lambda: bucket.delete("k", context=False),
        lambda: bucket.touch("k", ttl=1, context=read),
        lambda: bucket.touch_and_get("k", ttl=1, if_absent=True),
        lambda: bucket.update("k", lambda _: "new", context=read),
        lambda: bucket.update("k", lambda _: "new", if_match=read),
        lambda: client.batch([Delete(name, "k")], if_match=read),
        lambda: Put(name, "k", "new", if_absent=True),
        lambda: Put(name, "k", "new", if_match=read),
        lambda: Change(name, "k", {"set": 1}, if_match=read),
        lambda: Delete(name, "k", if_match=read),
        lambda: Touch(name, "k", context=read),
    ]:
        with pytest.raises(TypeError):
            call()
    for call in [
        lambda: bucket.put("k", "new", if_match=read, if_absent=True),
        lambda: bucket.change("other", {"set": 1, "if_match": read.etag}),
    ]:
        with pytest.raises(AtollError) as raised:
            call()
        assert raised.value.outcome == "not_applied"
    assert [(entry.key, entry.etag) for entry in bucket.list_values()] == [("k", read.etag)]

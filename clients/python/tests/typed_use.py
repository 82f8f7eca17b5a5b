"""What a type checker sees of the installed package. It is checked, and never run. An `ignore` that is not needed fails."""

from collections.abc import AsyncIterator, Iterator
from typing import assert_type

from atoll import AsyncClient, Change, Client, Delete, Get, GetResult, Put, Touch, Update, WriteResult


def synchronous(client: Client) -> None:
    bucket = client.bucket("b")
    assert_type(Client("http://a", fallback_endpoints=["http://b"]).is_on_fallback, bool)
    client.is_on_fallback = True  # type: ignore[misc]
    assert_type(bucket.get("k", r="all"), GetResult)
    assert_type(bucket.put(b"k", {"a": 1}, ttl=5), WriteResult)
    assert_type(bucket.update("k", lambda siblings: siblings[0].value if siblings else Update.KEEP), WriteResult)
    assert_type(bucket.list("a"), Iterator[str])
    assert_type(client.batch([Get("b", "k")]), list[GetResult])
    assert_type(client.batch([Put("b", "k", "v"), Delete("b", "l")]), list[WriteResult])
    assert_type(bucket.change("k", {"update": {"a": {"increment": 1}, "b": {"add": ["x"]}, "c": {"set": None}}, "drop": ["d"]}, ttl=5), WriteResult)
    bucket.change("k", {"update": {"a": {"update": {"b": {"update": {"c": {"increment": 1}}}, "d": {"set": 3}}, "drop": ["e"]}}})
    bucket.change("k", {"update": {"a": {"update": {"b": 1}}}})  # type: ignore[dict-item]
    assert_type(bucket.change_and_get("k", {"remove": ["x"]}, context=None, w=1), GetResult)
    assert_type(bucket.touch("k", ttl=5), bool)
    assert_type(client.batch([Change("b", "k", {"increment": 1})]), list[WriteResult])
    assert_type(client.batch([Touch("b", "k", ttl=5)]), list[bool])
    read = bucket.get("k")
    bucket.put("k", "v", context=read, if_match=read)
    bucket.change("k", {"drop": ["a"]}, context=read, if_match=read)
    client.batch(Delete("b", entry.key, context=entry) for entry in bucket.list_values())
    bucket.delete("k", if_match=read.version)  # type: ignore[arg-type]
    bucket.change("k", {"add": "x"})  # type: ignore[typeddict-item]
    bucket.touch("k", tll=5)  # type: ignore[call-arg]
    bucket.get("k", r="most")  # type: ignore[arg-type]
    bucket.put("k", "v", expires_at="never")
    bucket.put("k", "v", expires_at="soon")  # type: ignore[arg-type]
    bucket.put("k", None)  # type: ignore[arg-type]


async def asynchronous(client: AsyncClient) -> None:
    bucket = client.bucket("b")
    assert_type(await bucket.get("k"), GetResult)
    assert_type(await bucket.touch_and_get("k"), GetResult)
    assert_type(bucket.watch("k"), AsyncIterator[GetResult])
    assert_type(await client.batch([Get("b", "k")]), list[GetResult])
    bucket.delete("k")  # type: ignore[unused-coroutine]
    await client.close()

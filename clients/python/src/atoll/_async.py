"""The asynchronous client, for asyncio."""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, Concatenate, Self

from . import _asyncio, _batch, _changes, _objects, _streams, _update
from ._client import BaseClient
from ._objects import BaseBucket
from ._pool import Pools, wait_for_slot
from ._slots import Ticket
from ._steps import Plan
from ._streams import Stream


def _method[**P, T](make_plan: Callable[Concatenate[Any, P], Plan[T]]) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    @functools.wraps(make_plan)
    async def method(self: AsyncClient | AsyncBucket, /, *args: P.args, **kwargs: P.kwargs) -> T:
        client = self if isinstance(self, AsyncClient) else self._client
        pools = client._pools
        slots, ticket = client._call_slots.get(), Ticket(asyncio.get_running_loop())
        try:
            await _asyncio.drive(wait_for_slot(slots, ticket))
            return await client._run(make_plan(self, *args, **kwargs), pools)
        finally:
            slots.leave(ticket)

    return method


def _iterator[**P, T](make_stream: Callable[Concatenate[Any, P], Stream[T]]) -> Callable[Concatenate[Any, P], AsyncIterator[T]]:
    @functools.wraps(make_stream)
    def method(self: AsyncBucket, /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        return _Items(self._client, make_stream(self, *args, **kwargs))

    return method


class AsyncClient(BaseClient):
    """Connections to a cluster. Tasks, event loops and forked processes may share it. Close it, or use it in an `async with` block."""

    batch = _method(_batch.batch)

    def bucket(self, name: str) -> AsyncBucket:
        """The bucket of this name. Buckets need not be created."""
        return AsyncBucket(self, name)

    async def close(self) -> None:
        """Closes the connections of this process, and ends its listings, feeds and watches. A later call opens new connections."""
        self._close()

    async def aclose(self) -> None:
        """The same as `close`, under the name that `contextlib.aclosing` calls."""
        await self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _run[T](self, plan: Plan[T], pools: Pools) -> T:
        return await _asyncio.run(self._with_way_back(plan, pools), pools)


class AsyncBucket(BaseBucket):
    """The objects of one bucket. Returned by `AsyncClient.bucket`."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        super().__init__(client._caller, name)
        self._client = client

    get = _method(_objects.get)
    put = _method(_objects.put)
    delete = _method(_objects.delete)
    update = _method(_update.update)
    change = _method(_changes.change)
    change_and_get = _method(_changes.change_and_get)
    touch = _method(_changes.touch)
    touch_and_get = _method(_changes.touch_and_get)
    list = _iterator(_streams.list_keys)
    list_details = _iterator(_streams.list_details)
    list_values = _iterator(_streams.list_values)
    feed = _iterator(_streams.feed)
    watch = _iterator(_streams.watch)


class _Items[T](AsyncIterator[T]):
    """Unlike a generator, it does not look finished after an error or a cancellation."""

    def __init__(self, client: AsyncClient, stream: Stream[T]) -> None:
        self._client = client
        self._pools = client._pools
        self._stream = stream

    async def __anext__(self) -> T:
        item = await self._client._run(self._stream.advance(), self._pools)
        if item is None:
            raise StopAsyncIteration
        return item

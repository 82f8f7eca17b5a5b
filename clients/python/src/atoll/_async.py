"""The asynchronous client: it runs plans on asyncio."""

import asyncio
import functools
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

import httpx

from . import _batch, _changes, _limits, _objects, _streams
from ._call import Done, Plan, Send, Sleep, resume
from ._connection import BaseClient
from ._objects import BaseBucket
from ._streams import Stream

P = ParamSpec("P")
T = TypeVar("T")


def _method(make_plan: Callable[Concatenate[Any, P], Plan[T]]) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    @functools.wraps(make_plan)
    async def method(self: "AsyncClient | AsyncBucket", /, *args: P.args, **kwargs: P.kwargs) -> T:
        async with self._turns:
            return await self._run(make_plan(self, *args, **kwargs))

    return method


def _iterator(make_stream: Callable[Concatenate[Any, P], Stream[T]]) -> Callable[Concatenate[Any, P], AsyncIterator[T]]:
    @functools.wraps(make_stream)
    def method(self: "AsyncBucket", /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        return _Items(self, make_stream(self, *args, **kwargs))

    return method


class AsyncClient(BaseClient[httpx.AsyncClient]):
    """Connections to a cluster. Make one for an event loop, and share it between tasks. Close it, or use it in an `async with` block."""

    batch = _method(_batch.batch)

    _pinger: asyncio.Task[None] | None = None

    def bucket(self, name: str) -> "AsyncBucket":
        """The bucket of this name. Buckets need not be created."""
        return AsyncBucket(self, name)

    async def aclose(self) -> None:
        """Closes all connections."""
        await self._calls.aclose()
        await self._watches.aclose()
        if self._pinger is not None and self._pinger.cancel():
            await asyncio.wait([self._pinger])

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    @functools.cached_property
    def _turns(self) -> asyncio.Semaphore:
        # Calls wait here, before their time begins. In the pool of httpx each waiting request makes all others slower.
        return asyncio.Semaphore(_limits.ASYNC_CALLS_MAX)

    def _open_pool(self, **settings: Any) -> httpx.AsyncClient:
        return httpx.AsyncClient(transport=httpx.AsyncHTTPTransport(**settings), trust_env=False)

    async def _run(self, plan: Plan[T]) -> T:
        step = resume(plan)
        while not isinstance(step, Done):
            step = resume(plan, await self._perform(step))
            if self.is_on_fallback and (self._pinger is None or self._pinger.done()):
                self._pinger = asyncio.create_task(_ping_while_gone(weakref.ref(self)))
        return step.result

    async def _perform(self, step: Send | Sleep) -> httpx.Response | httpx.RequestError | None:
        if isinstance(step, Sleep):
            await asyncio.sleep(step.seconds)
            return None
        try:
            return await self._pool_for(step).send(step.request)
        except httpx.RequestError as error:
            return error


async def _ping_while_gone(reference: weakref.ref[AsyncClient]) -> None:
    """Ends when the first region is back, or the client is closed or dropped."""
    while True:
        await asyncio.sleep(_limits.PING_INTERVAL)
        client = reference()
        if client is None or client._watches.is_closed or not client.is_on_fallback or await client._run(client._caller.look_for_first()):
            return
        del client


class AsyncBucket(BaseBucket):
    """The objects of one bucket. `AsyncClient.bucket` makes it."""

    def __init__(self, client: AsyncClient, name: str) -> None:
        super().__init__(client._caller, name)
        self._run = client._run
        self._turns = client._turns

    get = _method(_objects.get)
    put = _method(_objects.put)
    delete = _method(_objects.delete)
    update = _method(_objects.update)
    change = _method(_changes.change)
    change_and_get = _method(_changes.change_and_get)
    touch = _method(_changes.touch)
    touch_and_get = _method(_changes.touch_and_get)
    list = _iterator(_streams.list_keys)
    watch = _iterator(_streams.watch)


class _Items(AsyncIterator[T]):
    """Unlike a generator, it does not look finished after an error or a cancellation."""

    def __init__(self, bucket: AsyncBucket, stream: Stream[T]) -> None:
        self._bucket = bucket
        self._stream = stream

    async def __anext__(self) -> T:
        item = await self._bucket._run(self._stream.advance())
        if item is None:
            raise StopAsyncIteration
        return item

"""The synchronous client."""

import functools
from collections.abc import Callable, Iterator
from typing import Any, Concatenate, Self

from . import _batch, _blocking, _changes, _objects, _streams, _update
from ._client import BaseClient
from ._objects import BaseBucket
from ._pool import Pools
from ._steps import Plan
from ._streams import Stream


def _method[**P, T](make_plan: Callable[Concatenate[Any, P], Plan[T]]) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(make_plan)
    def method(self: Client | Bucket, /, *args: P.args, **kwargs: P.kwargs) -> T:
        client = self if isinstance(self, Client) else self._client
        return client._run(make_plan(self, *args, **kwargs), client._pools)

    return method


def _iterator[**P, T](make_stream: Callable[Concatenate[Any, P], Stream[T]]) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @functools.wraps(make_stream)
    def method(self: Bucket, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return _Items(self._client, make_stream(self, *args, **kwargs))

    return method


class Client(BaseClient):
    """Connections to a cluster. Threads and forked processes may share it. Close it, or use it in a `with` block."""

    batch = _method(_batch.batch)

    def bucket(self, name: str) -> Bucket:
        """The bucket of this name. Buckets need not be created."""
        return Bucket(self, name)

    def close(self) -> None:
        """Closes the connections of this process, and ends its listings, feeds and watches. A later call opens new connections."""
        self._close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run[T](self, plan: Plan[T], pools: Pools) -> T:
        return _blocking.run(self._with_way_back(plan, pools), pools)


class Bucket(BaseBucket):
    """The objects of one bucket. Returned by `Client.bucket`."""

    def __init__(self, client: Client, name: str) -> None:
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


class _Items[T](Iterator[T]):
    """Unlike a generator, it does not look finished after an error."""

    def __init__(self, client: Client, stream: Stream[T]) -> None:
        self._client = client
        self._pools = client._pools
        self._stream = stream

    def __next__(self) -> T:
        item = self._client._run(self._stream.advance(), self._pools)
        if item is None:
            raise StopIteration
        return item

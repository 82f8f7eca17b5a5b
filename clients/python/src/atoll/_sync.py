"""The synchronous client: it runs plans on the caller's thread."""

import contextlib
import functools
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

import httpx

from . import _batch, _changes, _limits, _objects, _streams
from ._call import Done, Plan, Send, Sleep, resume
from ._connection import BaseClient
from ._objects import BaseBucket
from ._streams import Stream

P = ParamSpec("P")
T = TypeVar("T")


def _method(make_plan: Callable[Concatenate[Any, P], Plan[T]]) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(make_plan)
    def method(self: "Client | Bucket", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._run(make_plan(self, *args, **kwargs))

    return method


def _iterator(make_stream: Callable[Concatenate[Any, P], Stream[T]]) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @functools.wraps(make_stream)
    def method(self: "Bucket", /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return _Items(self, make_stream(self, *args, **kwargs))

    return method


class Client(BaseClient[httpx.Client]):
    """Connections to a cluster. Make one for a process, and share it between threads. Close it, or use it in a `with` block."""

    batch = _method(_batch.batch)

    _pinger: threading.Thread | None = None
    _pinger_lock = threading.Lock()

    def bucket(self, name: str) -> "Bucket":
        """The bucket of this name. Buckets need not be created."""
        return Bucket(self, name)

    def close(self) -> None:
        """Closes all connections."""
        self._calls.close()
        self._watches.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _open_pool(self, **settings: Any) -> httpx.Client:
        return httpx.Client(transport=httpx.HTTPTransport(**settings), trust_env=False)

    def _run(self, plan: Plan[T]) -> T:
        step = resume(plan)
        while not isinstance(step, Done):
            step = resume(plan, self._perform(step))
            if self.is_on_fallback:
                self._start_pinger()
        return step.result

    def _start_pinger(self) -> None:
        # A process that is ending or has too many threads starts none. The call goes on, and the next one tries again.
        with self._pinger_lock, contextlib.suppress(RuntimeError):
            # A fork ends the thread too.
            if self._pinger is None or not self._pinger.is_alive():
                self._pinger = threading.Thread(target=_ping_while_gone, args=(weakref.ref(self),), name="atoll-ping", daemon=True)
                self._pinger.start()

    def _perform(self, step: Send | Sleep) -> httpx.Response | httpx.RequestError | None:
        if isinstance(step, Sleep):
            time.sleep(step.seconds)
            return None
        try:
            return self._pool_for(step).send(step.request)
        except httpx.RequestError as error:
            return error


def _ping_while_gone(reference: weakref.ref[Client]) -> None:
    """Ends when the first region is back, or the client is closed or dropped."""
    # That is what httpx raises for a closed pool.
    with contextlib.suppress(RuntimeError):
        while True:
            time.sleep(_limits.PING_INTERVAL)
            client = reference()
            if client is None or not client.is_on_fallback or client._run(client._caller.look_for_first()):
                return
            del client


class Bucket(BaseBucket):
    """The objects of one bucket. `Client.bucket` makes it."""

    def __init__(self, client: Client, name: str) -> None:
        super().__init__(client._caller, name)
        self._run = client._run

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


class _Items(Iterator[T]):
    """Unlike a generator, it does not look finished after an error."""

    def __init__(self, bucket: Bucket, stream: Stream[T]) -> None:
        self._bucket = bucket
        self._stream = stream

    def __next__(self) -> T:
        item = self._bucket._run(self._stream.advance())
        if item is None:
            raise StopIteration
        return item

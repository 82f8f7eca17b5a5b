"""On a busy machine the router sheds a part of a burst. These repeat such a call, and no other: one that gets no connection has another status."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from atoll import AtollError
from cluster import PATIENCE


def _raise_unless_shed(error: AtollError) -> None:
    if (error.code, error.status) != ("overloaded", 429):
        raise error


def despite_shedding[T](call: Callable[[], T]) -> T:
    for _ in range(PATIENCE):
        try:
            return call()
        except AtollError as error:
            _raise_unless_shed(error)
        time.sleep(1)
    return call()


async def despite_shedding_async[T](call: Callable[[], Awaitable[T]]) -> T:
    for _ in range(PATIENCE):
        try:
            return await call()
        except AtollError as error:
            _raise_unless_shed(error)
        await asyncio.sleep(1)
    return await call()

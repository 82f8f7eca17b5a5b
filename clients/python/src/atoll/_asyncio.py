"""Runs plans on the running event loop, with a task for each request. Nothing stays bound to the loop after a plan has ended."""

import asyncio
import contextlib
import math
import socket
import time
from functools import partial
from typing import TypeVar

from . import _limits as limits
from ._pool import Pools
from ._steps import Connect, Done, Exchange, Plan, Queue, Read, Resolve, Send, Step, Write, from_system, resume

T = TypeVar("T")


async def run(plan: Plan[T], pools: Pools) -> T:
    loop = asyncio.get_running_loop()
    tasks: dict[Send, asyncio.Task[None]] = {}
    try:
        while not isinstance(wait := resume(plan), Done):
            await _cancel([tasks.pop(send) for send in list(tasks) if send not in wait.sends])
            for send in wait.sends:
                if send not in tasks:
                    tasks[send] = loop.create_task(drive(pools.exchange(send, loop)), name="atoll-request")
            seconds = max(wait.until - time.monotonic(), 0)
            if tasks:
                for task in (await asyncio.wait(tasks.values(), timeout=seconds, return_when=asyncio.FIRST_COMPLETED))[0]:
                    task.result()
            else:
                await asyncio.sleep(seconds)
    except GeneratorExit:
        # The event loop was dropped with this call and its tasks. Nothing can be awaited any more.
        raise
    except BaseException:
        await _cancel(list(tasks.values()))
        raise
    # The plan has its result, and a listing or a watch has moved on. An `await` here could be cancelled, and would lose the result.
    for task in tasks.values():
        task.cancel()
    return wait.result


async def _cancel(tasks: list[asyncio.Task[None]]) -> None:
    """If this is cancelled too, the tasks still end: their cleanup never waits."""
    if running := [task for task in tasks if task.cancel()]:
        await asyncio.wait(running)


async def drive(exchange: Exchange[T]) -> T:
    with contextlib.closing(exchange):
        step = resume(exchange)
        while not isinstance(step, Done):
            step = resume(exchange, await _perform_in_time(step))
        return step.result


async def _perform_in_time(step: Step) -> object:
    timeout = asyncio.timeout(None if step.until == math.inf else step.until - time.monotonic())
    try:
        async with timeout:
            return await _perform(step, asyncio.get_running_loop())
    except OSError as error:
        return TimeoutError() if timeout.expired() else from_system(error)


async def _perform(step: Step, loop: asyncio.AbstractEventLoop) -> object:
    match step:
        case Queue():
            woken = asyncio.Event()
            step.ticket.wake = partial(_wake, loop, woken)
            return step.ticket.is_admitted or await woken.wait()
        case Resolve():
            return await loop.getaddrinfo(step.host, step.port, type=socket.SOCK_STREAM)
        case Connect():
            await loop.sock_connect(step.socket, step.address)
            return None
        case Write():
            await loop.sock_sendall(step.socket, step.data)
            return len(step.data)
        case Read():
            return await loop.sock_recv(step.socket, limits.CHUNK_BYTES)


def _wake(loop: asyncio.AbstractEventLoop, woken: asyncio.Event) -> None:
    # The loop may have been closed.
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(woken.set)

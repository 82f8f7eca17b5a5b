"""Runs plans on the running event loop, with a task for each request. Nothing stays bound to the loop after a plan has ended."""

import asyncio
import contextlib
import math
import socket
import threading
from collections.abc import Callable
from functools import partial

from . import _clock as clock
from . import _limits as limits
from ._pool import Pools
from ._steps import Connect, Done, Exchange, Plan, Queue, Read, Resolve, Send, Step, Write, from_system, resume


async def run[T](plan: Plan[T], pools: Pools) -> T:
    loop = asyncio.get_running_loop()
    tasks: dict[Send, asyncio.Task[None]] = {}
    try:
        while not isinstance(wait := resume(plan), Done):
            await _cancel([tasks.pop(send) for send in list(tasks) if send not in wait.sends])
            for send in wait.sends:
                if send not in tasks:
                    tasks[send] = loop.create_task(drive(pools.exchange(send, loop)), name="atoll-request")
            await _wait_for_any(loop, list(tasks.values()), wait.until)
    except GeneratorExit:
        # The event loop was dropped with this call and its tasks. Nothing can be awaited any more.
        raise
    except BaseException:
        await _cancel(list(tasks.values()))
        raise
    finally:
        plan.close()
    # The plan has its result, and a listing or a watch has moved on. An `await` here could be cancelled, and would lose the result.
    for task in tasks.values():
        task.cancel()
    return wait.result


async def _wait_for_any(loop: asyncio.AbstractEventLoop, tasks: list[asyncio.Task[None]], until: float) -> None:
    """Waits until a task has ended, or the time has come. Raises the exception of a task."""
    alarm = loop.create_future()
    timer = _call_at(loop, until, alarm.cancel)
    try:
        await asyncio.wait([alarm, *tasks], return_when=asyncio.FIRST_COMPLETED)
    finally:
        timer.cancel()
    for task in tasks:
        if task.done():
            task.result()


def _call_at(loop: asyncio.AbstractEventLoop, until: float, callback: Callable[[], object]) -> asyncio.TimerHandle | threading.Timer:
    """Under freezegun, the callback may still run just after the timer was cancelled."""
    seconds = max(until - clock.now(), 0)
    if not clock.is_loop_frozen():
        return loop.call_later(seconds, callback)
    timer = threading.Timer(seconds, _call_soon, (loop, callback))
    timer.daemon = True
    timer.start()
    return timer


async def _cancel(tasks: list[asyncio.Task[None]]) -> None:
    """If this is cancelled too, the tasks still end: their cleanup never waits."""
    if running := [task for task in tasks if task.cancel()]:
        await asyncio.wait(running)


async def drive[T](exchange: Exchange[T]) -> T:
    with contextlib.closing(exchange):
        step = resume(exchange)
        while not isinstance(step, Done):
            step = resume(exchange, await _perform_in_time(step))
        return step.result


async def _perform_in_time(step: Step) -> object:
    loop = asyncio.get_running_loop()
    timeout = asyncio.timeout(None)
    timer = None if step.until == math.inf else _call_at(loop, step.until, partial(_expire, timeout))
    try:
        async with timeout:
            return await _perform(step, loop)
    except OSError as error:
        return TimeoutError() if timeout.expired() else from_system(error)
    finally:
        if timer is not None:
            timer.cancel()


def _expire(timeout: asyncio.Timeout) -> None:
    # The step may have ended.
    with contextlib.suppress(RuntimeError):
        timeout.reschedule(-math.inf)


async def _perform(step: Step, loop: asyncio.AbstractEventLoop) -> object:
    match step:
        case Queue():
            woken = asyncio.Event()
            step.ticket.wake = partial(_call_soon, loop, woken.set)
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


def _call_soon(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    # The loop may have been closed.
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)

"""Runs plans on the caller's thread. It starts no thread for parallel attempts: it polls their sockets together."""

import contextlib
import errno
import os
import select
import socket
import threading
import time
from collections.abc import Sequence
from functools import partial

from . import _clock as clock
from . import _limits as limits
from ._pool import Pools
from ._steps import Connect, Done, Exchange, Plan, Queue, Read, Resolve, Send, Step, Wait, Write, from_system, resume

_BLOCKED = object()


def run[T](plan: Plan[T], pools: Pools) -> T:
    jobs: dict[Send, _Job] = {}
    try:
        while not isinstance(wait := resume(plan), Done):
            for send in [send for send in jobs if send not in wait.sends]:
                jobs.pop(send).exchange.close()
            for send in wait.sends:
                if send not in jobs:
                    jobs[send] = _Job(pools.exchange(send, None))
                    jobs[send].advance(None)
            _work(list(jobs.values()), wait)
        return wait.result
    finally:
        for job in jobs.values():
            job.exchange.close()
        plan.close()


class _Job:
    """An exchange, and the step at which it is blocked."""

    step: Step

    def __init__(self, exchange: Exchange[None]) -> None:
        self.exchange = exchange
        self.is_done = False

    def advance(self, reply: object) -> None:
        while reply is not _BLOCKED:
            step = resume(self.exchange, reply)
            if isinstance(step, Done):
                self.is_done = True
                return
            self.step = step
            # A response is seldom there yet.
            reply = _BLOCKED if isinstance(step, Read) else _try(step, is_ready=False)


def _work(jobs: Sequence[_Job], wait: Wait) -> None:
    while True:
        steps = []
        until = wait.until
        for job in jobs:
            if job.is_done:
                return
            steps.append(job.step)
            until = min(until, job.step.until)
        for job, is_ready in zip(jobs, _wait_for_any(steps, max(until - clock.now(), 0)), strict=True):
            if is_ready:
                job.advance(_try(job.step, is_ready=True))
            elif clock.now() >= job.step.until:
                job.advance(TimeoutError())
        if clock.now() >= wait.until:
            return


def _try(step: Step, is_ready: bool) -> object:
    """The reply to a step, or `_BLOCKED`."""
    try:
        match step:
            case Read():
                return step.socket.recv(limits.CHUNK_BYTES)
            case Write():
                return step.socket.send(step.data)
            case Queue():
                return None if is_ready else _BLOCKED
            case Resolve():
                return socket.getaddrinfo(step.host, step.port, type=socket.SOCK_STREAM)
            case Connect():
                code = step.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) if is_ready else step.socket.connect_ex(step.address)
                if code in (errno.EINPROGRESS, errno.EWOULDBLOCK, errno.EINTR):
                    return _BLOCKED
                return OSError(code, os.strerror(code)) if code else None
    except BlockingIOError:
        return _BLOCKED
    except OSError as error:
        return from_system(error)


def _wait_for_any(steps: Sequence[Step], seconds: float) -> list[bool]:
    """Which steps can go on."""
    if len(steps) == 1 and isinstance(only := steps[0], Read):
        return [bool(_poll({only.socket: False}, seconds))]
    tickets = [step.ticket for step in steps if isinstance(step, Queue)]
    sockets = {step.socket: not isinstance(step, Read) for step in steps if isinstance(step, (Connect, Write, Read))}
    ready = []
    if sockets:
        # A thread cannot wait for both a socket and a lock.
        ready = _poll(sockets, min(seconds, limits.SLOT_POLL_INTERVAL) if tickets else seconds)
    elif tickets:
        woken = threading.Lock()
        woken.acquire()
        for ticket in tickets:
            ticket.wake = partial(_release, woken)
        if not any(ticket.is_admitted for ticket in tickets):
            woken.acquire(timeout=seconds)
    else:
        time.sleep(seconds)
    return [step.ticket.is_admitted if isinstance(step, Queue) else not isinstance(step, Resolve) and step.socket in ready for step in steps]


def _release(lock: threading.Lock) -> None:
    with contextlib.suppress(RuntimeError):
        lock.release()


def _poll(sockets: dict[socket.socket, bool], seconds: float) -> list[socket.socket]:
    """The sockets that are ready, each for writing if its flag is set, otherwise for reading."""
    by_descriptor = {one.fileno(): one for one in sockets}
    # The child of a fork closes the sockets that it inherits. Their next step reports that.
    if -1 in by_descriptor:
        return [one for one in sockets if one.fileno() < 0]
    if not hasattr(select, "poll"):
        writers = [one for one, is_write in sockets.items() if is_write]
        return [one for some in select.select([one for one in sockets if one not in writers], writers, writers, seconds) for one in some]
    poll = select.poll()
    for descriptor, one in by_descriptor.items():
        poll.register(descriptor, select.POLLOUT if sockets[one] else select.POLLIN)
    return [by_descriptor[descriptor] for descriptor, _ in poll.poll(seconds * 1000)]

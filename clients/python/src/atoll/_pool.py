"""The connections of a client.

A connection returns to its pool only after its response was read to the end. Whatever else ends a request closes the connection:
an error, a cancellation, or an exception from a signal handler. So no request can read the response to another.
"""

import asyncio
import math
import ssl
import sys
import time

from . import _limits as limits
from ._endpoints import Endpoint
from ._http import Connection
from ._process import PerProcess
from ._slots import Slots, Ticket
from ._steps import Exchange, Lane, Queue, Send

Loop = asyncio.AbstractEventLoop | None


class _Pool:
    """The connections of one lane to one endpoint. One is opened only if none is idle, so they are never more than the slots."""

    def __init__(self, lane: Lane) -> None:
        counts = {Lane.CALL: limits.CONNECTIONS_MAX, Lane.WATCH: limits.WATCHES_MAX, Lane.WATCH_CHECK: limits.WATCH_CHECKS_MAX, Lane.PROBE: limits.PROBES_MAX}
        self.slots = Slots(counts[lane])
        self.watching: list[Connection] = []
        # Each with the event loop that used it last. The oldest is first.
        self._idle: list[tuple[Connection, Loop]] = []

    def take(self, loop: Loop) -> Connection | None:
        while (oldest := self._idle[:1]) and _idle_time(oldest[0][0]) > self._idle_timeout():
            self._discard(oldest[0])
        while True:
            try:
                connection, last_loop = self._idle.pop()
            except IndexError:
                return None
            # On Windows a socket stays bound to its first event loop.
            if (last_loop is loop or sys.platform != "win32") and connection.is_quiet():
                return connection
            connection.close()

    def give_back(self, connection: Connection, loop: Loop) -> None:
        self._idle.append((connection, loop))

    def close(self) -> None:
        for entry in self._idle[:]:
            self._discard(entry)
        for connection in self.watching[:]:
            connection.interrupt()

    def _idle_timeout(self) -> float:
        return limits.IDLE_TIMEOUT if len(self._idle) <= limits.IDLE_MAX else min(limits.IDLE_TIMEOUT, limits.SURPLUS_IDLE_TIMEOUT)

    def _discard(self, entry: tuple[Connection, Loop]) -> None:
        try:
            self._idle.remove(entry)
        except ValueError:
            # Another thread has taken it.
            return
        entry[0].close()


def _idle_time(connection: Connection) -> float:
    since = connection.idle_since
    return 0 if since is None else time.monotonic() - since


class Pools:
    """Threads and event loops may share it. Each process has its own connections."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self.is_closed = False
        self._tls = tls
        self._pools = PerProcess(dict[tuple[Endpoint, Lane], _Pool])

    def close(self) -> None:
        """Calls that are in flight still get their responses. Watches do not."""
        self.is_closed = True
        for pool in list(self._pools.get().values()):
            pool.close()

    def exchange(self, send: Send, loop: Loop) -> Exchange[None]:
        """Sets the reply of `send`. The runner must close the generator if it does not run it to its end."""
        if send.lane is not Lane.WATCH:
            yield from self._in_lane(send.lane, send, loop, math.inf)
            return
        yield from self._in_lane(Lane.WATCH, send, loop, time.monotonic() + limits.WATCH_CHECK_INTERVAL)
        if send.reply is None:
            yield from self._in_lane(Lane.WATCH_CHECK, send, loop, math.inf)

    def _in_lane(self, lane: Lane, send: Send, loop: Loop, queue_until: float) -> Exchange[None]:
        pools, key = self._pools.get(), (send.endpoint, lane)
        pool = pools.get(key) or pools.setdefault(key, _Pool(lane))
        ticket = Ticket(loop)
        try:
            if (yield from wait_for_slot(pool.slots, ticket, queue_until)):
                send.started_at = time.monotonic()
                yield from self._on_connection(pool, lane, send, loop)
            # If a signal handler raises during this call, the second call completes it.
            pool.slots.leave(ticket)
        finally:
            pool.slots.leave(ticket)

    def _on_connection(self, pool: _Pool, lane: Lane, send: Send, loop: Loop) -> Exchange[None]:
        deadline = min(send.deadline, time.monotonic() + limits.WATCH_CHECK_TIMEOUT) if lane is Lane.WATCH_CHECK else send.deadline
        connection = pool.take(loop) or Connection(send.endpoint, self._tls, has_keepalive=lane is Lane.WATCH)
        is_kept = False
        try:
            if lane is Lane.WATCH:
                pool.watching.append(connection)
            if self.is_closed:
                raise RuntimeError("the client has been closed")
            send.reply = yield from connection.exchange(send, deadline)
            is_kept = connection.idle_since is not None
        finally:
            if connection in pool.watching:
                pool.watching.remove(connection)
            if is_kept:
                pool.give_back(connection, loop)
            else:
                connection.close()
        if self.is_closed:
            pool.close()


def wait_for_slot(slots: Slots, ticket: Ticket, until: float = math.inf) -> Exchange[bool]:
    """Whether the ticket was admitted in time. In either case it must leave afterwards."""
    slots.enter(ticket)
    patience = limits.SWEEP_INTERVAL
    while not ticket.is_admitted and (now := time.monotonic()) < until:
        yield Queue(ticket, min(now + patience, until))
        if not ticket.is_admitted:
            slots.sweep()
        patience *= 2
    return ticket.is_admitted

"""The connections of a client.

A connection returns to its pool only after its response was read to the end. Whatever else ends a request closes the connection:
an error, a cancellation, or an exception from a signal handler. So no request can read the response to another.

No code of the client runs while the process is idle. So surplus connections are closed when a request ends, and not after some time.
"""

import asyncio
import math
import ssl
import sys
from functools import partial

from . import _clock as clock
from . import _limits as limits
from ._api_key import ApiKey
from ._attempt import is_connection_limit
from ._endpoints import Endpoint
from ._http import Connection
from ._process import PerProcess
from ._share import Share
from ._slots import Slots, Ticket
from ._steps import Exchange, Lane, NoResponse, Queue, Send

Loop = asyncio.AbstractEventLoop | None


class _Pool:
    """The connections of one lane to one endpoint. One is opened only if none is idle, so they are never more than the slots."""

    def __init__(self, lane: Lane) -> None:
        counts = {Lane.CALL: limits.CONNECTIONS_MAX, Lane.WATCH: limits.WATCHES_MAX, Lane.WATCH_CHECK: limits.WATCH_CHECKS_MAX, Lane.PROBE: limits.PROBES_MAX}
        self._is_for_calls = lane is Lane.CALL
        self._share = Share(counts[lane])
        self._crowded_until = 0.0
        self.slots = Slots(self._share.size)
        self.openings = Slots(lambda: limits.OPENINGS_MAX)
        self.watching: list[Connection] = []
        # Each with the event loop that used it last. The oldest is first.
        self._idle: list[tuple[Connection, Loop]] = []

    @property
    def is_reduced(self) -> bool:
        return self._is_for_calls and self._share.size() < limits.CONNECTIONS_MAX

    def take(self, loop: Loop) -> Connection | None:
        while (oldest := self._idle[:1]) and _idle_time(oldest[0][0]) > limits.IDLE_TIMEOUT:
            self._discard(oldest[0])
        while True:
            try:
                connection, last_loop = self._idle.pop()
            except IndexError:
                return None
            # On Windows a socket stays bound to its first event loop.
            if (last_loop is loop or sys.platform != "win32") and connection.is_quiet() and not connection.is_avoided():
                return connection
            connection.close()

    def give_back(self, connection: Connection, loop: Loop) -> None:
        self._idle.append((connection, loop))

    def note_refusal(self) -> bool:
        """Whether the refused request has other calls or connections to wait for."""
        tickets, now = self.slots.tickets(), clock.now()
        if not (self._is_for_calls and (len(tickets) > 1 or self._idle or now < self._crowded_until)):
            return False
        self._crowded_until = now + limits.REFUSAL_MEMORY
        self._share.note_refusal(sum(ticket.has_connection for ticket in tickets) + len(self._idle))
        return True

    def trim(self) -> None:
        """Closes the idle connections that the remaining requests are unlikely to need, and those beyond the share."""
        tickets = self.slots.tickets()
        idle_max = limits.IDLE_MAX if self._is_for_calls else limits.WATCH_IDLE_MAX
        if len(tickets) + len(self._idle) <= idle_max:
            return
        in_use = sum(ticket.has_connection for ticket in tickets)
        while len(self._idle) > max(idle_max, len(tickets)) and (oldest := self._idle[:1]):
            self._discard(oldest[0])
            if self._is_for_calls:
                self._share.note_surplus()
        if self._is_for_calls:
            self._share.offer(in_use + len(self._idle))
            while in_use + len(self._idle) > max(self._share.size(), idle_max) and (oldest := self._idle[:1]):
                self._discard(oldest[0])

    def close(self) -> None:
        for entry in self._idle[:]:
            self._discard(entry)
        for connection in self.watching[:]:
            connection.interrupt()

    def _discard(self, entry: tuple[Connection, Loop]) -> None:
        try:
            self._idle.remove(entry)
        except ValueError:
            # Another thread has taken it.
            return
        entry[0].close()


def _idle_time(connection: Connection) -> float:
    since = connection.idle_since
    return 0 if since is None else clock.now() - since


class Pools:
    """Threads and event loops may share it. Each process has its own connections."""

    def __init__(self, tls: ssl.SSLContext | None, key: ApiKey) -> None:
        self.is_closed = False
        self._tls = tls
        self._key = key
        self._pools = PerProcess(dict[tuple[Endpoint, Lane], _Pool])

    def successor(self) -> Pools:
        """Empty pools with the same settings."""
        return Pools(self._tls, self._key)

    def close(self) -> None:
        """Calls that are in flight still get their responses. Watches do not."""
        self.is_closed = True
        for pool in list(self._pools.get().values()):
            pool.close()

    def exchange(self, send: Send, loop: Loop) -> Exchange[None]:
        """Sets the reply of `send`. The runner must close the generator if it does not run it to its end."""
        return self._watch(send, loop) if send.lane is Lane.WATCH else self._in_lane(send.lane, send, loop, math.inf)

    def _watch(self, send: Send, loop: Loop) -> Exchange[None]:
        yield from self._in_lane(Lane.WATCH, send, loop, clock.now() + limits.WATCH_CHECK_INTERVAL)
        if send.reply is None:
            yield from self._in_lane(Lane.WATCH_CHECK, send, loop, math.inf)

    def _in_lane(self, lane: Lane, send: Send, loop: Loop, queue_until: float) -> Exchange[None]:
        pools, key = self._pools.get(), (send.endpoint, lane)
        pool = pools.get(key) or pools.setdefault(key, _Pool(lane))
        ticket = Ticket(loop)
        try:
            pool.slots.enter(ticket)
            if ticket.is_admitted or (yield from _wait_in_queue(pool.slots, ticket, queue_until, limits.GROWTH_POLL_INTERVAL if pool.is_reduced else None)):
                send.started_at = clock.now()
                ticket.has_connection = True
                yield from self._on_connection(pool, lane, send, loop)
                ticket.has_connection = False
                send.is_crowded_out = send.reply is not None and is_connection_limit(send.reply) and pool.note_refusal()
            # If a signal handler raises during this call, the second call completes it.
            pool.slots.leave(ticket)
        finally:
            pool.slots.leave(ticket)
            pool.trim()

    def _on_connection(self, pool: _Pool, lane: Lane, send: Send, loop: Loop) -> Exchange[None]:
        deadline = min(send.deadline, clock.now() + limits.WATCH_CHECK_TIMEOUT) if lane is Lane.WATCH_CHECK else send.deadline
        connection = pool.take(loop) or Connection(send.endpoint, self._tls, self._key, has_keepalive=lane is Lane.WATCH)
        is_kept = False
        opening = Ticket(loop)
        opening.has_left = connection.idle_since is not None
        try:
            if not opening.has_left:
                yield from wait_for_slot(pool.openings, opening)
            if lane is Lane.WATCH:
                pool.watching.append(connection)
            if self.is_closed:
                raise RuntimeError("the client has been closed")
            send.reply = yield from connection.exchange(send, deadline, partial(pool.openings.leave, opening))
            is_kept = connection.idle_since is not None
            # If a new connection is refused, the idle ones are all that still works.
            if send.is_sent and isinstance(send.reply, NoResponse):
                send.endpoint.last_failure.note(send.started_at)
            # If a signal handler raises during this call, the second call completes it.
            pool.openings.leave(opening)
        finally:
            pool.openings.leave(opening)
            if connection in pool.watching:
                pool.watching.remove(connection)
            if is_kept:
                pool.give_back(connection, loop)
            else:
                connection.close()
        if self.is_closed:
            pool.close()


def wait_for_slot(slots: Slots, ticket: Ticket) -> Exchange[None]:
    """The ticket must leave afterwards, also if this is cancelled."""
    slots.enter(ticket)
    yield from _wait_in_queue(slots, ticket, math.inf, None)


def _wait_in_queue(slots: Slots, ticket: Ticket, until: float, first_look: float | None) -> Exchange[bool]:
    """Whether the ticket was admitted in time."""
    patience = first_look or limits.SWEEP_INTERVAL
    while not ticket.is_admitted and (now := clock.now()) < until:
        yield Queue(ticket, min(now + patience, until))
        if not ticket.is_admitted:
            slots.sweep()
        patience *= 2
    return ticket.is_admitted

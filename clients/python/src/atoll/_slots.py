"""A limit on concurrent requests that threads and event loops can share.

It is a list of tickets in the order of their arrival, and the first ones are admitted. It has no lock and no counter: each change is one atomic
operation on the list, and may be repeated. So an exception from a signal handler, which can be raised anywhere, leaves it intact.
"""

import asyncio
from collections.abc import Callable

from . import _clock as clock
from . import _limits as limits


class Ticket:
    def __init__(self, loop: asyncio.AbstractEventLoop | None) -> None:
        self.loop = loop
        self.is_admitted = False
        self.has_left = False
        self.has_connection = False
        # A runner sets this before it reads `is_admitted` and waits. Any thread may call it, also more than once.
        self.wake: Callable[[], object] = lambda: None


class Slots:
    """`count` returns the number of slots, which may change. If it shrinks, admitted tickets stay admitted."""

    def __init__(self, count: Callable[[], float]) -> None:
        self._count = count
        self._tickets: list[Ticket] = []
        self._next_sweep = 0.0

    def tickets(self) -> list[Ticket]:
        return self._tickets[:]

    def enter(self, ticket: Ticket) -> None:
        self._tickets.append(ticket)
        self._admit()

    def leave(self, ticket: Ticket) -> None:
        if not ticket.has_left:
            self._remove(ticket)
            self._admit()
            ticket.has_left = True

    def sweep(self) -> None:
        """Hands out new slots, and those of tasks whose event loop has stopped. If it runs again, they go on beyond the limit."""
        if clock.now() >= self._next_sweep:
            self._next_sweep = clock.now() + limits.SWEEP_INTERVAL / 2
            for ticket in self._tickets[:]:
                if ticket.loop is not None and not ticket.loop.is_running():
                    self._remove(ticket)
                    ticket.is_admitted = True
        self._admit()

    def _remove(self, ticket: Ticket) -> None:
        try:
            self._tickets.remove(ticket)
        except ValueError:
            # It has never entered, or has been removed already.
            return

    def _admit(self) -> None:
        if not self._tickets:
            return
        front = self._tickets[: int(self._count())]
        # Tickets are admitted in their order, so those that still wait are the last ones.
        first = len(front)
        while first and not front[first - 1].is_admitted:
            first -= 1
        for ticket in front[first:]:
            ticket.is_admitted = True
            ticket.wake()

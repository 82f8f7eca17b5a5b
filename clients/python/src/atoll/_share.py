"""How many connections a client may use at one router. All processes of a machine share the router's limit, and cannot see each other.

The number shrinks on the events below, and grows back with time. It has no lock: if threads overwrite each other's change, one event is lost.
"""

from . import _clock as clock
from . import _limits as limits


class Share:
    def __init__(self, maximum: int) -> None:
        self._maximum = maximum
        # The size, and the time from which it grows.
        self._base: tuple[float, float] = (maximum, 0.0)
        self._next_offer = clock.now() + limits.OFFER_INTERVAL

    def size(self) -> float:
        size, grows_from = self._base
        return min(size + max(clock.now() - grows_from, 0) / limits.GROWTH_INTERVAL, self._maximum)

    def note_surplus(self) -> None:
        """A connection was closed after a burst. If bursts follow each other closely, they learn to reuse the connections that stay."""
        self._shrink(max(self.size() - 1, limits.IDLE_MAX))

    def note_refusal(self, in_use: int) -> None:
        """The router refused a connection. Calls wait for those that it has accepted, and half of these are left to other processes."""
        # Refusals come in bursts, and only the first one halves the share.
        is_first = clock.now() >= self._base[1]
        size = min(in_use, max(in_use // 2, limits.IDLE_MAX)) if is_first else in_use
        self._shrink(max(size, 1), limits.REFUSAL_PAUSE if is_first else 0)

    def offer(self, in_use: int) -> None:
        """Gives up some connections from time to time. Otherwise a process that has them all would never notice that others are refused."""
        if (now := clock.now()) >= self._next_offer:
            self._next_offer = now + limits.OFFER_INTERVAL
            if in_use > 2 * limits.IDLE_MAX:
                self._shrink(in_use * (1 - limits.OFFER_FRACTION))

    def _shrink(self, size: float, pause: float = 0) -> None:
        self._base = min(size, self.size()), max(self._base[1], clock.now() + pause)

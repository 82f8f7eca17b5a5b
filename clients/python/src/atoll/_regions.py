"""Which endpoints a client asks: those of its first region, or while that is gone those of its fallback."""

import itertools
import time
from collections.abc import Sequence

from . import _limits as limits
from ._endpoints import Endpoint


class Region:
    """The endpoints of one cluster. They take turns. Threads may share it: a race only changes who is asked first."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self.endpoints = frozenset(endpoints)
        self._avoid_until = dict.fromkeys(endpoints, 0.0)
        self._turns = itertools.count()

    def route(self) -> list[Endpoint]:
        """All endpoints, in the order in which the next call asks them."""
        now = time.monotonic()
        healthy = [endpoint for endpoint, until in self._avoid_until.items() if until <= now]
        avoided = sorted((endpoint for endpoint in self._avoid_until if endpoint not in healthy), key=self._avoid_until.__getitem__)
        first = next(self._turns) % max(len(healthy), 1)
        return healthy[first:] + healthy[:first] + avoided

    def avoid(self, endpoint: Endpoint) -> None:
        self._avoid_until[endpoint] = time.monotonic() + limits.AVOID_TIME

    def trust(self, endpoint: Endpoint) -> None:
        self._avoid_until[endpoint] = 0.0


class Regions:
    """The first region is gone if all its endpoints have failed, over `GONE_AFTER` and with no response in between.

    Its routers may be up before its storage nodes. So a response alone brings it back only if the fallback does not respond either.

    It has no lock, which a fork could copy while it is held. If threads race, the result is the same as in one order of their events.
    """

    def __init__(self, endpoints: Sequence[Endpoint], fallback_endpoints: Sequence[Endpoint]) -> None:
        self.first = self.in_use = Region(endpoints)
        self.fallback = Region(fallback_endpoints) if fallback_endpoints else None
        # The first failure of each endpoint since the last response of the region.
        self._failed_at: dict[Endpoint, float] = {}
        self._responded_at = 0.0
        self._fallback_responds = True

    @property
    def is_first_failing(self) -> bool:
        """True if all endpoints of the first region have failed since its last response."""
        return len(self._failed_at) == len(self.first.endpoints)

    def may_leave(self, region: Region) -> bool:
        return region is self.first and self.fallback is not None

    def note_response(self, region: Region, endpoint: Endpoint, is_ready: bool = False) -> None:
        region.trust(endpoint)
        if region is self.fallback:
            self._fallback_responds = True
        elif self.in_use is self.first:
            self._failed_at, self._responded_at = {}, time.monotonic()
        elif is_ready or not self._fallback_responds:
            self._failed_at, self._responded_at = {}, time.monotonic()
            self.in_use = self.first

    def note_failure(self, region: Region, endpoint: Endpoint, since: float | None = None) -> None:
        """`since` is when an endpoint that stays silent was asked."""
        region.avoid(endpoint)
        if region is self.fallback:
            self._fallback_responds = False
        elif self.in_use is self.first and self.fallback is not None:
            now, failed_at = time.monotonic(), self._failed_at
            failed_at.setdefault(endpoint, now if since is None else max(since, self._responded_at))
            if len(failed_at) == len(region.endpoints) and now - min(failed_at.copy().values()) >= limits.GONE_AFTER:
                self._fallback_responds = True
                self.in_use = self.fallback

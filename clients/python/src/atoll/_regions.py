"""Which endpoints a client asks: those of its first region, or while that is gone those of its fallback."""

import itertools
import threading
import time
from collections.abc import Sequence

from . import _limits as limits


class Region:
    """The endpoints of one cluster. They take turns. Threads may share it: a race only changes who is asked first."""

    def __init__(self, endpoints: Sequence[str]) -> None:
        self.endpoints = frozenset(endpoints)
        self._avoid_until = dict.fromkeys(endpoints, 0.0)
        self._turns = itertools.count()

    def route(self) -> list[str]:
        """All endpoints, in the order in which the next call asks them."""
        now = time.monotonic()
        healthy = [endpoint for endpoint, until in self._avoid_until.items() if until <= now]
        avoided = sorted((endpoint for endpoint in self._avoid_until if endpoint not in healthy), key=self._avoid_until.__getitem__)
        first = next(self._turns) % max(len(healthy), 1)
        return healthy[first:] + healthy[:first] + avoided

    def avoid(self, endpoint: str) -> None:
        self._avoid_until[endpoint] = time.monotonic() + limits.AVOID_TIME

    def trust(self, endpoint: str) -> None:
        self._avoid_until[endpoint] = 0.0


class Regions:
    """The first region is gone if all its endpoints have failed, over `GONE_AFTER` and with no answer in between.

    Its routers may be up before its storage nodes. So an answer alone brings it back only if the fallback does not answer either.
    """

    def __init__(self, endpoints: Sequence[str], fallback_endpoints: Sequence[str]) -> None:
        self.first = self.in_use = Region(endpoints)
        self.fallback = Region(fallback_endpoints) if fallback_endpoints else None
        self._lock = threading.Lock()
        # The first failure of each endpoint since the last answer of the region.
        self._failed_at: dict[str, float] = {}
        self._fallback_answers = True

    def may_leave(self, region: Region) -> bool:
        return region is self.first and self.fallback is not None

    def note_answer(self, region: Region, is_ready: bool = False) -> None:
        with self._lock:
            if region is self.fallback:
                self._fallback_answers = True
            elif is_ready or self.in_use is self.first or not self._fallback_answers:
                self._failed_at.clear()
                self.in_use = self.first

    def note_failure(self, region: Region, endpoint: str) -> None:
        region.avoid(endpoint)
        with self._lock:
            if region is self.fallback:
                self._fallback_answers = False
            elif self.in_use is self.first and self.fallback is not None:
                now = time.monotonic()
                self._failed_at.setdefault(endpoint, now)
                if self._failed_at.keys() == region.endpoints and now - min(self._failed_at.values()) >= limits.GONE_AFTER:
                    self.in_use = self.fallback
                    self._fallback_answers = True

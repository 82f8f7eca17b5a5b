"""Which endpoints a client asks: those of its first region, or while that cannot serve those of its fallback."""

import itertools
import random
from collections.abc import Sequence
from typing import NamedTuple

from . import _clock as clock
from . import _limits as limits
from ._endpoints import Endpoint
from ._process import PerProcess


def first_turn() -> int:
    """Clients start at different endpoints, and so do the children of a fork."""
    return random.SystemRandom().getrandbits(16)


class Outage:
    """Failures in a row. An outage is confirmed when all endpoints have failed, over `GONE_AFTER`."""

    def __init__(self, endpoints: int) -> None:
        self._endpoints = endpoints
        self._failed_at: dict[Endpoint, float] = {}
        self.last_success_at = clock.now()
        self.first_refusal_at = 0.0
        self.refusing: set[Endpoint] = set()
        self.is_confirmed = False

    @property
    def have_all_failed(self) -> bool:
        return len(self._failed_at) == self._endpoints

    def note_failure(self, endpoint: Endpoint, since: float | None = None) -> None:
        now = clock.now()
        self._failed_at.setdefault(endpoint, now if since is None else max(since, self.last_success_at))
        if self.have_all_failed and now - min(self._failed_at.copy().values()) >= limits.GONE_AFTER:
            self.is_confirmed = True


class Region:
    """The endpoints of one cluster, used round-robin. Thread-safe: a race only changes which is tried first."""

    def __init__(self, endpoints: Sequence[Endpoint]) -> None:
        self.endpoints = frozenset(endpoints)
        self._avoid_until = dict.fromkeys(endpoints, 0.0)
        self._turns = PerProcess(lambda: itertools.count(first_turn()))
        self._probed = itertools.cycle(self._avoid_until.copy())
        # A refusal to serve counts as a failure for the first, and as a success for the second.
        self.not_serving = Outage(len(self.endpoints))
        self.not_responding = Outage(len(self.endpoints))

    def route(self) -> list[Endpoint]:
        """All endpoints, in the order in which the next call asks them."""
        if len(self.endpoints) == 1:
            return list(self.endpoints)
        now = clock.now()
        healthy: list[Endpoint] = []
        avoided: list[Endpoint] = []
        for endpoint, until in self._avoid_until.items():
            (healthy if until <= now else avoided).append(endpoint)
        avoided.sort(key=lambda endpoint: (endpoint not in self.not_serving.refusing, self._avoid_until[endpoint]))
        first = next(self._turns.get()) % max(len(healthy), 1)
        return healthy[first:] + healthy[:first] + avoided

    @property
    def is_last_resort(self) -> bool:
        """True if no router serves, but some respond."""
        return self.not_serving.first_refusal_at > 0 and self.not_serving.have_all_failed

    def next_to_probe(self) -> Endpoint:
        """Avoided endpoints have their turn too, since any router may be the first to serve again."""
        return next(self._probed)

    def avoid(self, endpoint: Endpoint) -> None:
        self._avoid_until[endpoint] = clock.now() + limits.AVOID_TIME

    def note_response(self, endpoint: Endpoint, sent_at: float, requires_serving: bool) -> None:
        self._avoid_until[endpoint] = 0.0
        self.not_responding = Outage(len(self.endpoints))
        # A router still finishes the requests that it accepted before it noticed an outage.
        if requires_serving and sent_at >= self.not_serving.first_refusal_at:
            self.not_serving = Outage(len(self.endpoints))

    def note_refusal(self, endpoint: Endpoint) -> None:
        self.not_responding = Outage(len(self.endpoints))
        outage = self.not_serving
        outage.first_refusal_at = outage.first_refusal_at or clock.now()
        outage.refusing.add(endpoint)
        outage.note_failure(endpoint)
        # If no router serves, one that responds is the best there is.
        self._avoid_until[endpoint] = 0.0 if outage.is_confirmed else clock.now() + limits.AVOID_TIME

    def note_failure(self, endpoint: Endpoint, since: float | None = None) -> None:
        """`since` is when an endpoint that stays silent was asked."""
        self.avoid(endpoint)
        self.not_serving.refusing.discard(endpoint)
        self.not_responding.note_failure(endpoint, since)
        self.not_serving.note_failure(endpoint, since)


class Target(NamedTuple):
    """Where calls go."""

    # `None` stands for all regions of the client. There is then nothing to fail over to.
    region: Region | None
    requires_serving: bool = False

    @property
    def outage(self) -> Outage | None:
        """Calls go elsewhere when it is confirmed."""
        if self.region is None:
            return None
        return self.region.not_serving if self.requires_serving else self.region.not_responding

    @property
    def is_failing(self) -> bool:
        return (outage := self.outage) is not None and outage.have_all_failed


_ANYWHERE = Target(None)


class Regions:
    """Calls go to a region that serves, or else to one that responds, or else to both.

    It has no lock, which a fork could copy while it is held. If threads race, the next response or probe corrects the result.
    """

    def __init__(self, endpoints: Sequence[Endpoint], fallback_endpoints: Sequence[Endpoint]) -> None:
        self.first = Region(endpoints)
        self.fallback = Region(fallback_endpoints) if fallback_endpoints else None
        self.all = [self.first, self.fallback] if self.fallback else [self.first]
        # True from a call in the fallback until the first region has caught up.
        self.is_first_behind = False
        self._caught_up_at = 0.0

    @property
    def target(self) -> Target:
        if self.fallback is not None:
            for region in reversed(self.all) if self.is_first_behind else self.all:
                if not region.not_serving.is_confirmed:
                    return Target(region, requires_serving=True)
            for region in self.all:
                if not region.not_responding.is_confirmed:
                    return Target(region)
        return _ANYWHERE

    @property
    def prefers_serving(self) -> bool:
        """True if a client without a fallback requires serving. A single endpoint may be a proxy, which chooses for it."""
        return self.fallback is None and len(self.first.endpoints) > 1 and not self.first.is_last_resort

    def is_gone(self, region: Region) -> bool:
        """True if only a probe can show that the region serves again."""
        return region.is_last_resort if self.fallback is None else region.not_serving.is_confirmed

    @property
    def needs_probes(self) -> bool:
        if self.fallback is None:
            return self.first.is_last_resort
        return self.is_first_behind or any(map(self.is_gone, self.all))

    def of(self, endpoint: Endpoint) -> Region:
        return self.first if self.fallback is None or endpoint in self.first.endpoints else self.fallback

    def of_target(self, target: Target) -> list[Region]:
        return [target.region] if target.region else self.all

    def note_silence(self, endpoint: Endpoint) -> None:
        """Notes an attempt that is overdue. With a fallback, pings decide whether its endpoint has failed."""
        if self.fallback is None:
            self.first.note_failure(endpoint)
        else:
            self.of(endpoint).avoid(endpoint)

    def note_call(self, endpoint: Endpoint, sent_at: float) -> None:
        if self.of(endpoint) is self.fallback and sent_at > self._caught_up_at:
            self.is_first_behind = True

    def note_caught_up(self) -> None:
        self._caught_up_at, self.is_first_behind = clock.now(), False

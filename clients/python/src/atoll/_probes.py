"""Requests that show whether a region serves."""

import math
from collections.abc import Mapping
from typing import Any

from . import _clock as clock
from . import _limits as limits
from ._attempt import REQUIRE_SERVING, Call, Failure, judge
from ._endpoints import Endpoint
from ._regions import Region, Regions, Target
from ._steps import Done, Lane, Plan, Send, Wait

_PING = Call("GET", "/v1/ping", lambda _: None)
_HEALTH: Call[dict[str, Any]] = Call("GET", "/v1/cluster/health", lambda response: {**response.json()})


def _probe(path: str, endpoint: Endpoint, headers: Mapping[str, str], timeout: float, required: str = "region") -> Send:
    # It leaves no connection open, so each probe also shows whether the endpoint accepts new ones.
    return Send(endpoint, Lane.PROBE, "GET", path, {**headers, REQUIRE_SERVING: required, "connection": "close"}, None, clock.now() + timeout)


def note_result(regions: Regions, send: Send, result: Done[Any] | Failure | None) -> bool:
    """Records the result of an attempt or a ping; `None` is a silent ping. Returns whether a router accepted the request."""
    region = regions.of(send.endpoint)
    if result is None:
        send.note_silence()
    if result is None or (isinstance(result, Failure) and result.is_endpoint_down):
        region.note_failure(send.endpoint, since=send.started_at if send.lane is Lane.PROBE else None)
    elif isinstance(result, Failure) and result.is_not_serving:
        region.note_refusal(send.endpoint)
    else:
        region.note_response(send.endpoint, send.started_at or 0, REQUIRE_SERVING in send.headers)
        return True
    return False


class Pings:
    """The pings of one call. They go to all endpoints of its target, until one succeeds or the target is left."""

    def __init__(self, regions: Regions, target: Target, headers: Mapping[str, str], time_left: float) -> None:
        self._regions = regions
        self._target = target
        self._headers = headers
        self._outage = target.outage
        self._due_at: dict[Endpoint, float] = {}
        # Half of the time is kept for the other region.
        self._timeout = min(max(time_left / 2, limits.UNANSWERED_PAUSE), limits.PING_TIMEOUT)
        self.sends: list[Send] = []

    def begin(self) -> None:
        if self._regions.fallback is not None and not (self._due_at or self.sends):
            self._due_at = {endpoint: 0.0 for region in self._regions.of_target(self._target) for endpoint in region.endpoints}
            self._outage = self._target.outage

    def next_event(self, now: float) -> float:
        """The pings of another call may decide at any time."""
        return now + limits.UNANSWERED_PAUSE if self._due_at or self.sends else math.inf

    def update(self, now: float) -> None:
        for send in list(self.sends):
            if send.started_at is None or (send.reply is None and now < send.started_at + self._timeout):
                continue
            self.sends.remove(send)
            note_result(self._regions, send, None if send.reply is None else judge(_PING, send))
            self._due_at[send.endpoint] = send.started_at + limits.UNANSWERED_PAUSE
        # Any success replaces the outage.
        if self._target.outage is not self._outage or self._regions.target != self._target:
            self._due_at, self.sends = {}, []
        for endpoint in [endpoint for endpoint, due_at in self._due_at.items() if now >= due_at]:
            del self._due_at[endpoint]
            self.sends.append(_probe(_PING.path, endpoint, self._headers, self._timeout))


def look_for_recovery(regions: Regions, headers: Mapping[str, str]) -> Plan[None]:
    """Pings the next endpoint of each region that does not serve, and checks whether the first region has caught up."""
    for region in regions.all:
        if regions.is_gone(region):
            # No call waits for this ping, so it has time for a slow handshake.
            send = _probe(_PING.path, region.next_to_probe(), headers, 2 * limits.PING_TIMEOUT)
            yield Wait(send.deadline, [send])
            note_result(regions, send, None if send.reply is None else judge(_PING, send))
    if regions.is_first_behind and not regions.first.not_serving.is_confirmed and (yield from _has_caught_up(regions, headers)):
        regions.note_caught_up()


def _has_caught_up(regions: Regions, headers: Mapping[str, str]) -> Plan[bool]:
    first = yield from _health(regions.first, headers, "caught-up")
    if first is None or first.get("status") == "unavailable":
        return False
    # The list is missing if a proxy hides the document.
    if first.get("regions") != []:
        return True
    # A rebuilt cluster has no link yet, so it does not know what it lacks.
    fallback = yield from _health(regions.all[-1], headers, "region")
    return fallback is not None and not fallback.get("regions")


def _health(region: Region, headers: Mapping[str, str], required: str) -> Plan[dict[str, Any] | None]:
    """The health document. It is empty if a proxy hides the route, which must not prevent failback."""
    send = _probe(_HEALTH.path, region.route()[0], headers, limits.HEALTH_TIMEOUT, required)
    yield Wait(send.deadline, [send])
    result = None if send.reply is None else judge(_HEALTH, send)
    if isinstance(result, Done):
        return result.result
    return {} if result is not None and result.error.status in (403, 404) else None

"""Requests that show whether the first region is there. Only a client with a fallback sends them."""

import math
import time
from collections.abc import Mapping

from . import _limits as limits
from ._attempt import Call, Failure, judge
from ._endpoints import Endpoint
from ._regions import Region, Regions
from ._steps import Lane, Plan, Response, Send, Wait

_PING = Call("GET", "/v1/ping", lambda _: None)


def _has_all_quorums(response: Response) -> bool:
    health = response.json()
    return bool(health["partitions_quorum_ok"] == health["partitions"])


_HEALTH = Call("GET", "/v1/cluster/health", _has_all_quorums)


def _probe(path: str, endpoint: Endpoint, headers: Mapping[str, str], timeout: float) -> Send:
    # It leaves no connection open, so each probe also shows whether the endpoint accepts new ones.
    return Send(endpoint, Lane.PROBE, "GET", path, {**headers, "connection": "close"}, None, time.monotonic() + timeout)


class Pings:
    """The pings of one call. They go to all endpoints of the first region, until one responds or the region is left."""

    def __init__(self, regions: Regions, headers: Mapping[str, str]) -> None:
        self._regions = regions
        self._headers = headers
        self._due_at: dict[Endpoint, float] = {}
        # Each open ping, with its timeout.
        self.sends: dict[Send, float] = {}

    def begin(self, region: Region) -> None:
        if self._regions.may_leave(region) and not (self._due_at or self.sends):
            self._due_at = dict.fromkeys(region.endpoints, 0.0)

    def next_event(self, now: float) -> float:
        """The pings of another call may decide at any time."""
        return now + limits.UNANSWERED_PAUSE if self._due_at or self.sends else math.inf

    def update(self, now: float, deadline: float) -> None:
        first, has_response = self._regions.first, False
        for send, timeout in list(self.sends.items()):
            if send.started_at is None or (send.reply is None and now < send.started_at + timeout):
                continue
            del self.sends[send]
            if send.reply is None or (isinstance(result := judge(_PING, send), Failure) and result.is_endpoint_down):
                self._regions.note_failure(first, send.endpoint, since=send.started_at)
                self._due_at[send.endpoint] = send.started_at + limits.UNANSWERED_PAUSE
            else:
                self._regions.note_response(first, send.endpoint)
                has_response = True
        if has_response or self._regions.in_use is not first:
            self._due_at, self.sends = {}, {}
        for endpoint in [endpoint for endpoint, due_at in self._due_at.items() if now >= due_at]:
            del self._due_at[endpoint]
            # Half of the remaining time is kept for the fallback.
            timeout = min(max((deadline - now) / 2, limits.UNANSWERED_PAUSE), limits.PING_TIMEOUT)
            self.sends[_probe(_PING.path, endpoint, self._headers, timeout)] = timeout


def look_for_first(regions: Regions, headers: Mapping[str, str]) -> Plan[None]:
    """Asks the next endpoint of the first region whether all partitions have a quorum. If so, the client returns there."""
    first = regions.first
    send = _probe(_HEALTH.path, first.route()[0], headers, limits.HEALTH_TIMEOUT)
    yield Wait(send.deadline, [send])
    result = None if send.reply is None else judge(_HEALTH, send)
    if isinstance(result, Failure) and not result.is_endpoint_down:
        # A router that will not tell must not keep the client away for ever.
        regions.note_response(first, send.endpoint, is_ready=result.error.status is not None and result.error.status < 500)
    elif result is not None and not isinstance(result, Failure):
        regions.note_response(first, send.endpoint, is_ready=result.result)
    if regions.in_use is not first:
        # Another router may reach more nodes, so the next look asks that one.
        first.avoid(send.endpoint)

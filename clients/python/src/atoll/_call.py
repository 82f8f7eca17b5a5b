"""One call, as clients/README.md defines it: attempts at the endpoints, until one succeeds or the time is over.

This is a plan, and does no I/O: see `_steps`.
"""

import math
import random
from collections import deque
from collections.abc import Mapping

from . import _clock as clock
from . import _limits as limits
from ._attempt import HEDGE, REPEATED, REQUIRE_SERVING, Call, Failure, Source, judge, may_be_outage
from ._budget import RetryBudget
from ._encoding import encode_headers, encode_query
from ._endpoints import Endpoint
from ._errors import AtollError
from ._probes import Pings, note_result
from ._regions import Regions, Target
from ._steps import Done, Lane, Plan, Send, Wait
from ._warnings import RetryWarnings

# It has no state that a fork could copy, or that the application could seed.
_random = random.SystemRandom()


class Caller:
    """Makes the calls of one client. Threads may share it."""

    def __init__(self, regions: Regions, headers: Mapping[str, str], timeout: float) -> None:
        self.timeout = _checked(timeout)
        self.regions = regions
        self.headers = encode_headers(headers)
        self.budget = RetryBudget()
        self.warnings = RetryWarnings()

    def timeout_or_default(self, timeout: float | None) -> float:
        return self.timeout if timeout is None else _checked(timeout)

    def call[T](self, call: Call[T], timeout: float | None = None) -> Plan[T]:
        return _Attempts(self, call, self.timeout_or_default(timeout)).run()


class _Attempts[T]:
    def __init__(self, caller: Caller, call: Call[T], timeout: float) -> None:
        self._call = call
        self._regions = caller.regions
        self._probe_headers = caller.headers
        self._headers = {**caller.headers, **encode_headers(call.headers)} if call.headers else caller.headers
        self._budget = caller.budget
        self._began_at = clock.now()
        self._deadline = self._began_at + timeout
        self._hedge_delay = timeout / 2 if call.is_batch else min(max(timeout / 10, limits.HEDGE_DELAY_MIN), timeout / 2)
        self._time_for_pings = call.grace if call.lane is Lane.WATCH else timeout - self._hedge_delay
        self._open: list[Send] = []
        self._silent: set[Send] = set()
        self._failures: list[Failure] = []
        self._final: AtollError | None = None
        self._was_shed = False
        self._was_crowded_out = False
        self._enter(caller.regions.target)

    def _enter(self, target: Target) -> None:
        self._target = target
        self._route: deque[Endpoint] = deque()
        for region in self._regions.of_target(target):
            self._route += region.route()
        self._pings = Pings(self._regions, target, self._probe_headers, self._time_for_pings)
        # Until then the routers may still notice an outage. Attempts continue until one starts later.
        self._noticed_by = 0.0
        self._last_attempt_at = 0.0
        # True if the last failure counts toward a failover. A response to another call may have reset the region's count.
        self._is_failing = False
        self._count = 0
        # Without a fallback: whether the last attempt required serving, and how many such refusals do not count as attempts.
        self._prefers_serving = self._regions.prefers_serving
        self._free_refusals = len(self._route) if self._prefers_serving else 0
        # When the next attempt is due.
        self._next_at = 0.0

    def run(self) -> Plan[T]:
        self._budget.note_call()
        self._start()
        while True:
            yield Wait(self._next_event(), [*self._open, *self._pings.sends])
            done = self._read_replies()
            if done is not None or self._is_over():
                break
        self._call.maybe_applied |= self._call.is_write and any(send.is_sent for send in self._open)
        if done is None:
            raise self._error()
        return done.result

    def _is_over(self) -> bool:
        """Acts on the time that has passed, and starts the next attempt if it is due."""
        now = clock.now()
        self._note_silence(now)
        self._pings.update(now)
        if self._final is not None and not (self._call.is_write and any(send.is_sent for send in self._open)):
            return True
        if now >= self._deadline:
            return now >= self._deadline + self._call.grace or not any(send.is_sent for send in self._open)
        # Open attempts may finish in a region that still serves.
        may_stay = self._open and self._target.requires_serving and not self._target.is_failing
        if (target := self._regions.target) != self._target and not may_stay:
            self._open = [send for send in self._open if send.is_sent and self._call.lane is not Lane.WATCH]
            self._silent.update(self._open)
            self._enter(target)
        if now >= self._due_at():
            is_hedge = self._count > 0 and not self._is_paused
            if is_hedge and not self._budget.spend_unless_served(self._call.is_write, self._began_at):
                self._next_at = now + limits.HEDGE_RECHECK
            else:
                self._start()
        return not self._open and self._due_at() == math.inf

    def _due_at(self) -> float:
        """When the next attempt starts, unless something happens before."""
        if self._final is not None or self._next_at >= self._deadline:
            return math.inf
        may_fail_over = self._is_failing or self._target.is_failing or self._last_attempt_at < self._noticed_by
        is_exhausted = self._has_used_attempts() and not may_fail_over
        return math.inf if is_exhausted or not any(map(self._is_free, self._route)) else self._next_at

    def _has_used_attempts(self) -> bool:
        return self._count >= max(limits.ATTEMPTS, len(self._route))

    def _is_free(self, endpoint: Endpoint) -> bool:
        # A single endpoint may be a load balancer, which can send a second attempt to another router.
        return sum(send.endpoint == endpoint for send in self._open) < (2 if len(self._route) == 1 else 1)

    def _start(self) -> None:
        if self._prefers_serving != self._regions.prefers_serving:
            self._prefers_serving, self._route = not self._prefers_serving, deque(self._regions.first.route())
        while self._open and not self._is_free(self._route[0]):
            self._route.rotate(-1)
        call = self._call
        # With this header the coordinator first asks the replicas whether they have the write.
        headers = {**self._headers, REPEATED: "true"} if call.is_write and (call.maybe_applied or self._open) else self._headers
        if self._open:
            headers = {**headers, HEDGE: "true"}
        if self._target.requires_serving or self._prefers_serving:
            headers = {**headers, REQUIRE_SERVING: "region"}
        self._last = Send(self._route[0], call.lane, call.method, call.path + encode_query(call.query), headers, call.body, self._deadline)
        self._open.append(self._last)
        self._route.rotate(-1)
        self._count += 1
        self._last_attempt_at = clock.now()
        self._next_at = math.inf
        self._is_paused = False

    def _silent_at(self, send: Send, now: float) -> float:
        if self._call.lane is Lane.WATCH:
            return self._deadline + limits.RESPONSE_GRACE
        return (now if send.started_at is None else send.started_at) + self._hedge_delay

    def _note_silence(self, now: float) -> None:
        for send in self._open:
            if send not in self._silent and send.started_at is not None and now >= self._silent_at(send, now):
                self._silent.add(send)
                send.note_silence()
                self._regions.note_silence(send.endpoint)
                # A slow request does not show whether the region is there. A ping does.
                self._pings.begin()
                if send is self._last and not self._is_paused:
                    self._next_at = now
        # A router may notice an outage only after the first pings.
        if self._is_stuck() and (outage := self._target.outage) and now >= outage.last_success_at + limits.OUTAGE_PAUSE:
            self._pings.begin()

    def _is_stuck(self) -> bool:
        return self._target.region is not None and any(send in self._silent and send.endpoint in self._route for send in self._open)

    def _next_event(self) -> float:
        now = clock.now()
        end = self._deadline if now < self._deadline else self._deadline + self._call.grace
        if self._is_stuck():
            end = min(end, now + limits.UNANSWERED_PAUSE)
        for send in self._open:
            if send not in self._silent and (send.started_at is not None or now < self._deadline):
                end = min(end, self._silent_at(send, now))
        return min(end, self._due_at() if now < self._deadline else end, self._pings.next_event(now))

    def _read_replies(self) -> Done[T] | None:
        done = None
        for send in [send for send in self._open if send.reply is not None]:
            self._open.remove(send)
            result = judge(self._call, send)
            if note_result(self._regions, send, result):
                self._regions.note_call(send.endpoint, send.started_at or 0)
            # A proxy may end a poll only because it is long, and a router may be the only one that does not serve.
            elif self._call.lane is Lane.WATCH or (isinstance(result, Failure) and result.is_not_serving):
                self._pings.begin()
            if isinstance(result, Failure):
                self._note_failure(result, send)
            else:
                self._budget.note_success(self._call.is_write, send.started_at or 0)
                done = done or result
        return done

    def _note_failure(self, failure: Failure, send: Send) -> None:
        error = failure.error
        self._call.maybe_applied |= error.outcome == "unknown"
        self._failures.append(failure)
        if not failure.is_retried:
            self._final = self._final or error
        # A late failure in a region that was left is no reason for another attempt in the new one.
        if send.endpoint not in self._route:
            return
        if failure.is_not_serving and self._free_refusals:
            self._count, self._free_refusals = self._count - 1, self._free_refusals - 1
        if send.is_crowded_out:
            self._count = max(self._count - 1, 0)
            self._was_crowded_out = True
        if self._target.requires_serving and may_be_outage(error):
            self._noticed_by = self._noticed_by or clock.now() + limits.OUTAGE_NOTICE_TIME
        # The first router that sheds load may be the only busy one.
        tries_other = failure.is_shed and not self._was_shed and len(self._route) > 1
        self._count, self._was_shed = self._count - tries_other, self._was_shed or failure.is_shed
        retry_after = None if failure.is_not_serving or tries_other else error.retry_after
        self._is_failing = self._target.region is not None and (failure.is_endpoint_down or failure.is_not_serving)
        if self._is_failing and (self._target.is_failing or self._has_used_attempts()):
            pause = limits.UNANSWERED_PAUSE
        elif send.is_crowded_out:
            pause = backoff(len(self._failures) - 1, None)
        elif self._noticed_by and self._has_used_attempts():
            pause = backoff(0, max(retry_after or 0, limits.OUTAGE_PAUSE))
        else:
            pause = backoff(self._count - 1, retry_after if error.status == 429 or self._count >= len(self._route) else None)
        self._next_at = max(clock.now() + pause, self._next_at if self._is_paused else 0)
        self._is_paused = True
        if self._due_at() < math.inf and not send.is_crowded_out and not self._pay_for_retry(failure):
            self._next_at = math.inf

    def _pay_for_retry(self, failure: Failure) -> bool:
        if failure.is_shed:
            return self._budget.spend()
        # These add no load to the cluster, or lead to a failover.
        is_free = failure.source is not Source.ROUTER or failure.is_not_serving or failure.error.status == 429 or self._noticed_by > 0
        return is_free or self._budget.spend_unless_served(self._call.is_write, self._began_at)

    def _error(self) -> AtollError:
        reported = max(reversed(self._failures), key=lambda failure: failure.source, default=None)
        if self._final is not None:
            error = self._final
        elif self._open and (not self._was_crowded_out or any(send.is_sent for send in self._open)):
            send = next(iter(self._open))
            detail = f"all connections to {send.endpoint} stayed busy" if send.started_at is None else f"{send.endpoint} did not respond in time"
            if reported is not None and reported.source is Source.CERTIFICATE:
                detail += f"; before that, {reported.error.detail}"
            error = AtollError(detail, "timeout", retryable=True)
        else:
            assert reported is not None
            error = reported.error
        error.outcome = "unknown" if self._call.maybe_applied else "not_applied"
        error.idempotency_key = self._call.headers.get("idempotency-key")
        return error


def backoff(failures: int, retry_after: float | None) -> float:
    """Seconds to wait after a failure that had so many failures before it."""
    bound = min(limits.BACKOFF_BASE * 2 ** min(max(failures, 0), 16), limits.BACKOFF_MAX)
    return (retry_after or 0) + _random.uniform(0, bound)


def jittered(seconds: float) -> float:
    return _random.uniform(seconds / 2, seconds)


def sleep(seconds: float) -> Wait:
    return Wait(clock.now() + seconds)


def _checked(timeout: float) -> float:
    if not 0 < timeout <= limits.TIMEOUT_MAX:
        raise ValueError(f"timeout must be more than 0 and at most {limits.TIMEOUT_MAX:g} seconds, not {timeout}")
    return timeout

"""A monotonic clock that stands still while this process does. On it, a stall of the machine ends no timeout."""

import threading
import time

TICK = 0.01
# The clock advances by at most this much between two ticks.
GAP_MAX = 0.04

real_time = time.monotonic


class Clock:
    def __init__(self) -> None:
        # The real time of the last tick, and the time that was skipped before it. They change together.
        self._state = real_time(), 0.0
        threading.Thread(target=self._tick, daemon=True).start()

    def now(self) -> float:
        ticked_at, skipped = self._state
        return min(real_time(), ticked_at + GAP_MAX) - skipped

    def _tick(self) -> None:
        while True:
            time.sleep(TICK)
            ticked_at, skipped = self._state
            now = real_time()
            self._state = now, skipped + max(now - ticked_at - GAP_MAX, 0)

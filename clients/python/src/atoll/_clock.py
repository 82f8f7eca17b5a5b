"""The clock of all timeouts. It runs on when an application's test stops `time.monotonic` with freezegun."""

import sys
import time
from collections.abc import Callable
from functools import partial

now: Callable[[], float]
if sys.platform == "win32":
    # freezegun also replaces the function in the variables of modules, but not inside other objects.
    now = partial(time.monotonic)
else:
    now = partial(time.clock_gettime, time.CLOCK_MONOTONIC)


def is_loop_frozen() -> bool:
    """True under freezegun, which by default stops the timers of event loops too."""
    return getattr(time.monotonic, "__module__", None) == "freezegun.api"

"""Logs the errors that feeds and watches retry indefinitely, because the application never receives them."""

import logging

from . import _clock as clock
from . import _limits as limits
from ._errors import AtollError

# It has no NullHandler, so a program that does not configure logging gets the warnings on stderr.
_logger = logging.getLogger("atoll")


class RetryWarnings:
    """Logs each combination of operation, bucket and error code once per interval, however many watches share it.

    There is no lock, which a fork could leave locked. A race between threads only repeats a warning.
    """

    def __init__(self) -> None:
        self._quiet_until: dict[tuple[str, str, str], float] = {}

    def report(self, operation: str, bucket: str, error: AtollError) -> None:
        now = clock.now()
        cause = (operation, bucket, error.code)
        if now < self._quiet_until.get(cause, now):
            return
        recent = {other: until for other, until in self._quiet_until.items() if now < until}
        self._quiet_until = recent | {cause: now + limits.WARNING_INTERVAL}
        _logger.warning("an Atoll %s of bucket %s is retrying: %s", operation, bucket, str(error))

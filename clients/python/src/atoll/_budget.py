"""The budget for retries and hedges, as clients/README.md defines it."""

import math

from . import _clock as clock
from . import _limits as limits


class RetryBudget:
    """It has no lock, which a fork could copy while it is held. If threads race, it is off by a few attempts."""

    def __init__(self) -> None:
        self._left = float(limits.BUDGET_BURST)
        self._refilled_at = clock.now()
        # The end of the last prompt success, of reads and of writes.
        self._prompt_at = {False: -math.inf, True: -math.inf}

    def note_call(self) -> None:
        self._left = min(self._left + 1 / limits.BUDGET_CALLS_PER_ATTEMPT, limits.BUDGET_BURST)

    def note_success(self, is_write: bool, sent_at: float) -> None:
        if (now := clock.now()) - sent_at < limits.PROMPT_TIME:
            self._prompt_at[is_write] = now

    def spend(self) -> bool:
        """Takes one attempt. False if there is none."""
        now = clock.now()
        left = min(self._left + (now - self._refilled_at) * limits.BUDGET_PER_SECOND, limits.BUDGET_BURST)
        self._left, self._refilled_at = left - (left >= 1), now
        return left >= 1

    def spend_unless_served(self, is_write: bool, began_at: float) -> bool:
        """The attempt is free if similar calls succeed promptly, because then only a part of the cluster is in trouble."""
        return self._prompt_at[is_write] >= began_at - limits.PROMPT_MEMORY or self.spend()

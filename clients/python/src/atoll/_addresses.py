"""The addresses of an endpoint's name. A frozen router still accepts connections, so in the resolver's order every hedge would return to it."""

import math
from typing import Any

from . import _clock as clock


class Addresses:
    """Threads may share it. Each change replaces the dictionary or one of its values, so it needs no lock."""

    def __init__(self) -> None:
        # When each current address last left a request unanswered.
        self._silent_at: dict[object, float] = {}

    def order(self, resolved: list[Any]) -> list[Any]:
        """Sorts a result of `socket.getaddrinfo`, with the address that was silent most recently last."""
        silent_at = {entry[4]: self._silent_at.get(entry[4], -math.inf) for entry in resolved}
        self._silent_at = silent_at
        return sorted(resolved, key=lambda entry: silent_at[entry[4]])

    def note_silence(self, address: object) -> None:
        if len(self._silent_at) > 1 and address in self._silent_at:
            self._silent_at[address] = clock.now()

"""Judges what a key holds in the end by its writes, and by the guarantees of docs/reliability.md."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

OK, UNKNOWN, NOT_APPLIED = "ok", "unknown", "not_applied"
SIBLINGS, LWW, SESSIONS = "jobs", "lww-jobs", "sessions"


@dataclass(slots=True)
class Write:
    """A put of a unique value, or a delete if `value` is empty. Its times are those of the whole call, with all attempts.

    `seen` has the values of the read whose context it sent, and `read_at` is the end of that read."""

    value: str
    began: float
    ended: float
    outcome: str = OK
    seen: Sequence[str] = ()
    read_at: float = math.inf
    is_hinted: bool = False
    is_during_move: bool = False

    @property
    def is_blind_delete(self) -> bool:
        return not self.value and not self.seen


@dataclass(slots=True)
class History:
    """The writes of one key."""

    bucket: str
    writes: list[Write]

    def is_after(self, later: Write, earlier: Write) -> bool:
        """Whether an application expects `later` to replace `earlier`."""
        if earlier.value in later.seen:
            return True
        if later.outcome != OK or later is earlier:
            return False
        if self.bucket == SESSIONS and not later.value and earlier.value and earlier.read_at < later.began:
            # A logout beats every save that is based on a read from before it.
            return True
        return earlier.outcome == OK and earlier.ended < later.began and (self.bucket != SIBLINGS or later.is_blind_delete)

    def must_replace(self, later: Write, earlier: Write) -> bool:
        """Whether Atoll guarantees it. Sloppy quorums order two writes only without fallbacks and moves."""
        if not self.is_after(later, earlier):
            return False
        if self.bucket == SESSIONS:
            return True
        if earlier.value in later.seen:
            return self.bucket == SIBLINGS or not earlier.is_hinted
        return not any(write.is_hinted or write.is_during_move for write in (earlier, later))

    def successors(self, put: Write, final: Sequence[str]) -> list[Write]:
        """The writes that must replace `put`, and were applied: they were acknowledged, or a read has shown them."""
        shown = {*final, *(value for write in self.writes for value in write.seen)}
        return [write for write in self.writes if (write.outcome == OK or write.value in shown) and self.must_replace(write, put)]

    def is_last(self, put: Write) -> bool:
        """Whether `put` is acknowledged, and no write can rightly replace it."""
        others = [write for write in self.writes if write is not put and write.outcome != NOT_APPLIED]
        if put.outcome != OK or any(self.is_after(write, put) for write in others):
            return False
        if self.bucket == SIBLINGS:
            return all(write.outcome == OK and write.ended < put.began for write in others if write.is_blind_delete)
        return all(self.must_replace(put, write) for write in others)

    def findings(self, final: Sequence[str]) -> Iterator[tuple[str, bool]]:
        """What an application would not expect of the final values, each with whether it breaks a guarantee."""
        puts = {write.value: write for write in self.writes if write.value}
        if len(set(final)) < len(final):
            yield "a put is stored twice", True
        for value in set(final):
            put = puts.get(value)
            if put is None or put.outcome == NOT_APPLIED:
                yield "a value was never written, or was refused", True
            elif self.successors(put, final):
                yield "a deleted or replaced value stays", True
            elif any(write.outcome == OK and self.is_after(write, put) for write in self.writes):
                yield "a value stays after a write with a fallback, or during a move", False
        if any(value not in final and self.is_last(put) for value, put in puts.items()):
            if any(write.is_blind_delete and write.outcome != NOT_APPLIED for write in self.writes):
                # The limit retry-applied-twice: a second attempt of that delete can remove a later write.
                yield "a value is missing after an earlier delete without a context", False
            else:
                yield "an acknowledged value is lost", True

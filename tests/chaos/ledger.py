"""What was written to each key, and which answers a read of it may give. A key has one writer, who reads before each write and sends the
context of that read. Each put has a value of its own. Writes are acknowledged by a majority of the key's own replicas."""

import dataclasses
import math
from collections.abc import Collection

from tests.chaos.workloads import OK, REFUSED, UNKNOWN

ABSENT, STALE, BACK, INVENTED = "called absent", "write not seen", "deleted or replaced, and back", "refused or never written"


@dataclasses.dataclass
class Write:
    """A put, or a delete if it has no value. Its outcome is unknown until it has ended."""

    value: str | None
    replaces: Collection[str]
    began: float
    ended: float = math.inf
    outcome: str = UNKNOWN


@dataclasses.dataclass
class History:
    """The writes of one key, in order."""

    writes: list[Write] = dataclasses.field(default_factory=list)
    # When an operator accepted the loss of its only copy.
    lost_at: float = math.inf

    def judge(self, values: Collection[str] | None, began: float, ended: float, may_be_stale: bool = False) -> str | None:
        """What is wrong with the answer of a read, if anything. `values` is None for a key in a listing, which shows no values.

        A read that counts fallbacks `may_be_stale`. Not even such a read may call a living key absent.
        """
        writes = [write for write in self.writes if write.began < ended and write.outcome != REFUSED]
        void_before = self.lost_at if self.lost_at < ended else -math.inf
        acknowledged = [at for at, write in enumerate(writes) if write.outcome == OK and write.ended < began and write.began > void_before]
        # The last acknowledged write, and those that may have followed it.
        current = {write.value for write in writes[acknowledged[-1]:]} if acknowledged else {None, *(write.value for write in writes)}
        if values is not None and not values:
            return None if None in current else ABSENT
        written = {write.value for write in writes} - {None}
        replaced = {value for at in acknowledged for value in writes[at].replaces}
        if not (written if values is None else written.issuperset(values)):
            return INVENTED
        if may_be_stale:
            return None
        if values is None:
            return None if written - replaced else BACK
        if replaced.intersection(values):
            return BACK
        return None if None in current or current.intersection(values) else STALE

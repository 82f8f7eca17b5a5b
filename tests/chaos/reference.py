"""The reference of `test_aged.py`: every operation on a key, and what the key must hold once all replicas are equal.

Each add, increment of a cart, put and login creates a *token* that no other operation creates. So a read shows exactly which operations
it has seen, and a removal with the context of that read must remove exactly those tokens. Time is counted in days."""

import collections
import dataclasses
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from tests.chaos.workloads import OK, REFUSED, UNKNOWN

CARTS, LISTS, NOTES, SESSIONS, VIEWS = "carts", "lists", "notes", "sessions", "views"
LOST, BACK, INVENTED, COUNTED, LARGE = "lost", "removed or expired, and back", "refused or never written", "counted too often", "too large"
# What is written on one day is still there so many days later, and has expired the day after.
LIFE_DAYS = 2

# A clock of ten actors takes 300 characters. It is not shortened during a network partition, and eight hosts add an actor a day each.
CONTEXT_CHARS_MAX = 1_500
# The receipts of a CRDT take up to 4 kB.
RECORD_BYTES_BASE, RECORD_BYTES_PER_TOKEN = 4_096, 100
# A map of counters may grow by this factor after its first week.
GROWTH_MAX = 3


class Cut(NamedTuple):
    """A network partition, and its first and last day."""

    first: int
    last: int


class Place(NamedTuple):
    """Where a request was sent. `side` is the side of `cut`."""

    region: str = ""
    cut: Cut | None = None
    side: int = 0

    def is_cut_from(self, other: Place) -> bool:
        """True if both are in the same network partition, on different sides."""
        return self.cut is not None and self.cut == other.cut and self.side != other.side


@dataclasses.dataclass(eq=False)
class Op:
    """One write with all its attempts."""

    verb: str
    day: int
    place: Place = dataclasses.field(default_factory=Place)
    outcome: str = OK
    adds: Collection[str] = ()
    removes: Collection[str] = ()
    # It sets the expiry of its key anew.
    extends: bool = False


class Violation(NamedTuple):
    """What is wrong with a token, a field or a size."""

    what: str
    subject: str


def is_alive(born: int, extensions: Iterable[Op], day: int) -> bool:
    """True if the extensions, in order, keep something from the day `born` alive until `day`."""
    last = born + LIFE_DAYS
    for op in extensions:
        if op.day <= last:
            last = max(last, op.day + LIFE_DAYS)
    return day <= last


@dataclasses.dataclass
class History:
    """The operations on one key, in order, and what the disks have shown of its record."""

    bucket: str
    ops: list[Op] = dataclasses.field(default_factory=list)
    first_week_bytes: int = 0

    def check(self, found: Collection[str], day: int) -> Iterator[Violation]:
        """Compares the tokens of a key with its history."""
        born = {token: at for at, op in enumerate(self.ops) if op.outcome != REFUSED for token in op.adds}
        yield from (Violation(INVENTED, token) for token in found if token not in born)
        for token, at in born.items():
            add, later = self.ops[at], [op for op in self.ops[at + 1 :] if op.outcome != REFUSED]
            removals = [op for op in later if token in op.removes]
            if token in found:
                is_removed = any(op.outcome == OK for op in removals)
                if is_removed or (add.extends and not is_alive(add.day, (op for op in later if op.extends), day)):
                    yield Violation(BACK, token)
            elif add.outcome == OK and not removals:
                sure = [op for op in later if self._surely_extends(op, add, later)]
                if not add.extends or is_alive(add.day, sure, day):
                    yield Violation(LOST, token)

    def check_counts(self, found: Mapping[str, int]) -> Iterator[Violation]:
        """The same for a map of counters, whose operations add 1 to each field that they name."""
        sent = collections.Counter((field, op.outcome) for op in self.ops for field in op.adds)
        for field in sorted({field for field, _ in sent} | found.keys()):
            if found.get(field, 0) < sent[field, OK]:
                yield Violation(LOST, field)
            elif found.get(field, 0) > sent[field, OK] + sent[field, UNKNOWN]:
                yield Violation(COUNTED, field)

    def check_size(self, tokens: int, record_bytes: int, context_chars: int) -> Iterator[Violation]:
        """Size must follow content, not age."""
        if context_chars > CONTEXT_CHARS_MAX:
            yield Violation(LARGE, "context")
        bytes_max = GROWTH_MAX * self.first_week_bytes if self.bucket == VIEWS else RECORD_BYTES_BASE + RECORD_BYTES_PER_TOKEN * tokens
        if record_bytes > bytes_max:
            yield Violation(LARGE, "record")

    @staticmethod
    def _surely_extends(op: Op, add: Op, later: Sequence[Op]) -> bool:
        """An extension need not hold for what it cannot have seen. In a `lww` bucket a touch loses against a concurrent put."""
        is_outdone = op.verb == "touch" and any(other.verb == "save" and other.place.is_cut_from(op.place) for other in later)
        return op.extends and op.outcome == OK and not op.place.is_cut_from(add.place) and not is_outdone

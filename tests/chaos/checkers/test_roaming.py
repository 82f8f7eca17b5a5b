"""The checks in roaming.py accept good histories and reject bad ones."""

import math

import pytest

from tests.chaos.roaming import Carts, Counters, Event, Roaming, Sessions
from tests.chaos.workloads import OK, REFUSED, UNKNOWN

pytestmark = pytest.mark.ci


def write(at: float, verb: str, value: object = None, site: str = "eu", outcome: str = OK) -> Event:
    return Event(verb, value, site, at, at + 0.1, outcome)


def wrong(workload: type[Roaming], writes: list[Event], value: object, at: float = 30, site: str = "eu", met: float = math.inf) -> dict[str, int]:
    """The violations if a read shows `value` after these writes."""
    return dict(+workload.check([*writes, Event("read", value, site, at, at + 0.1, met=met)]))


def test_counters() -> None:
    adds = [write(at, "add", 1) for at in range(5)]
    assert not wrong(Counters, [*adds, write(6, "take", 5)], None)
    assert not wrong(Counters, [*adds, write(6, "take", 3, outcome=REFUSED)], 5)
    assert wrong(Counters, adds, 4) == {"lost": 1}
    assert wrong(Counters, [*adds, write(6, "take", 3)], 5) == {"counted too often": 3}
    doubted = [*adds, write(6, "take", 3, outcome=UNKNOWN)]
    assert [count for count in range(7) if not wrong(Counters, doubted, count)] == [2, 5]


def test_carts() -> None:
    adds = [write(0, "add", "pen 0"), write(1, "add", "pen 1"), write(2, "add", "gift")]
    removed = [*adds, write(3, "remove", {"pen 0", "gift"})]
    full = {"lines": {"pen": 5}, "notes": ["gift"]}
    assert not wrong(Carts, adds, full)
    assert not wrong(Carts, removed, {"lines": {"pen": 4}})
    assert not wrong(Carts, removed, full, met=2.5)
    assert wrong(Carts, removed, full) == {"resurrected: pen 0": 1, "resurrected: gift": 1}
    assert wrong(Carts, removed, None) == {"lost: pen 1": 1}
    assert wrong(Carts, removed, {"lines": {"pen": 8}}) == {"counted too often: pen 1": 1}
    assert wrong(Carts, removed, {"lines": {"pen": 20}}) == {"never added: pen 2": 1}
    assert wrong(Carts, [*adds, write(3, "remove", {"gift"}, outcome=REFUSED)], {"lines": {"pen": 5}}) == {"lost: gift": 1}


def test_sessions() -> None:
    writes = [write(0, "save", 0), write(1, "save", 1), write(15, "renew", site="us")]
    late = Sessions.TTL_S + 5
    assert not wrong(Sessions, writes, 1, late)
    assert not wrong(Sessions, writes, None, 15 + Sessions.TTL_S)
    assert not wrong(Sessions, writes, None, late, "eu", met=0.5)
    assert not wrong(Sessions, writes, 0, late, "us", met=0.5)
    assert wrong(Sessions, writes, None, late, "us", met=0.5) == {"ended": 1}
    assert wrong(Sessions, writes, None, late) == {"ended": 1}
    assert wrong(Sessions, writes, 0, late, "us") == {"lost": 1}
    assert wrong(Sessions, [*writes, write(20, "renew", site="us", outcome=REFUSED)], 1) == {"ended": 1}

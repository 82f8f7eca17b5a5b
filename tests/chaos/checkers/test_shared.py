"""The checks in shared.py accept good histories and reject bad ones."""

import pytest

from tests.chaos.shared import Carts, Counters, Latest, Notes, Write
from tests.chaos.workloads import OK

pytestmark = pytest.mark.ci


def test_histories() -> None:
    """Write number i lasts from second 10 i to 10 i + 1. Each case has the writes, the values, what has happened, and what is wrong."""
    a, b, b_after_a, delete_a = ("eu", "a"), ("us", "b"), ("us", "b", ["a"]), ("us", None, ["a"])
    pen, drop_here, drop_there = ("eu", "pen"), ("eu", None, [], ["pen"]), ("us", None, [], ["pen"])
    cut, lost = {"cuts": [(0, 100)]}, {"lost at": 100}
    for workload, steps, good, bad, how in (
        (Notes, [a, b], [["a", "b"]], [(["a"], "lost"), (["a", "b", "c"], "resurrected")], {}),
        (Notes, [a, delete_a], [[]], [(["a"], "resurrected")], {}),
        (Notes, [a, b_after_a], [["a"], ["b"]], [], lost),
        (Notes, [a, b_after_a], [["a"]], [([], "lost")], {"lost at": 5}),
        (Notes, [b, ("eu", "c", ["b"])], [["c"]], [(["b", "c"], "resurrected"), ([], "lost")], lost),
        (Notes, [b], [["b"]], [([], "lost")], lost | {"first is everywhere": True}),
        (Latest, [a, b], [["b"]], [(["a"], "lost"), ([], "lost"), (["a", "b"], "lost")], {}),
        (Latest, [a, delete_a], [[]], [(["a"], "resurrected")], {}),
        (Latest, [a, b], [["a"], ["b"]], [([], "lost")], lost),
        (Counters, [a, b], [["2"]], [(["1"], "lost"), (["3"], "counted too often")], {}),
        (Counters, [a, b, b, ("eu", "a", ["2"])], [["3"], ["4"]], [(["2"], "lost")], lost),
        (Carts, [pen, ("us", "pen")], [["pen", "pen"]], [(["pen"], "lost")], {}),
        (Carts, [pen, drop_here, pen], [["pen"]], [([], "lost"), (["pen", "pen"], "resurrected")], {}),
        (Carts, [pen, drop_here, *[pen] * 16], [["pen"] * 16], [(["pen"] * 17, "resurrected")], {}),
        (Carts, [pen, drop_there], [[], ["pen"]], [(["book"], "resurrected")], {}),
        (Carts, [pen, drop_there], [["pen"]], [([], "lost")], cut),
        (Carts, [pen, drop_there], [[]], [(["pen"], "resurrected")], {"cuts": [(5, 100)], "first is everywhere": True}),
        (Carts, [pen, ("us", "pen")], [["pen"], ["pen", "pen"]], [([], "lost")], lost),
        (Carts, [("us", "pen"), ("us", "pen"), ("eu", "book", ["pen"])], [["book", "pen"], ["book", "pen", "pen"]], [(["book"], "lost")], lost),
    ):
        writes = []
        for i, step in enumerate(steps):
            site, value, saw, drops = (*step, (), ())[:4]
            writes.append(Write(site, value, saw, 10 * i, 10 * i + 1, OK, drops, i == 0 and "first is everywhere" in how))
        if "lost at" in how:
            writes = workload.after_loss(writes, "us", how["lost at"])
        for stored, wrong in [(stored, None) for stored in good] + bad:
            found = workload.check(writes, stored, how.get("cuts", []))
            assert +found == ({wrong: 1} if wrong else {}) and found.is_good() == (not wrong), (workload, steps, stored, how, found)

"""The checks in merging.py accept good histories and reject bad ones."""

import pytest

from tests.chaos.merging import Checkouts, Counters, Members, Sessions, overall
from tests.chaos.workloads import OK, REFUSED, UNKNOWN

pytestmark = pytest.mark.ci


def test_histories() -> None:
    """Each case has a history, the values of its key, and what is wrong, if anything."""
    assert [overall(outcomes) for outcomes in ([UNKNOWN, OK], [UNKNOWN, REFUSED], [REFUSED])] == [OK, UNKNOWN, REFUSED]
    counted = [(OK,), (OK,), (UNKNOWN,), (REFUSED,)]
    pieces = [(0, OK), (1, OK), (2, UNKNOWN), (3, REFUSED), ({"lines": {"book": 1}}, OK)]
    returned = ({"lines": {"book": 2}, "orders": ["1 3 book"]}, OK)
    added, touched = ("add", "a", OK), [("login", OK), ("touch", OK)]
    removed = ("remove", "a", OK)
    for workload, history, values, wrong in (
        (Counters, counted, ["2"], None),
        (Counters, counted, ["3"], None),
        (Counters, counted, ["1"], "lost"),
        (Counters, counted[1:], [], "lost"),
        (Counters, counted, ["4"], "counted too often"),
        (Checkouts, pieces, ['{"lines":{"book":2},"orders":["1 1 book"]}'], None),
        (Checkouts, pieces, ['{"orders":["1 1 book","2 3 book","3 4 book"]}'], None),
        (Checkouts, pieces, ['{"orders":["1 1 book"]}'], "lost"),
        (Checkouts, pieces, ['{"lines":{"book":3},"orders":["1 1 book"]}'], "ordered, and still in the cart"),
        (Checkouts, [*pieces, returned], ['{"orders":["1 3 book","2 2 book"]}'], "ordered, and still in the cart"),
        (Checkouts, pieces, ['{"orders":["1 1 book","1 3 book"]}'], "order changed"),
        (Checkouts, pieces, ['{"lines":{"book":11}}'], "never added"),
        (Members, [added], ['["a"]'], None),
        (Members, [added], ["[]"], "lost"),
        (Members, [added, removed], ["[]"], None),
        (Members, [added, removed], ['["a"]'], "resurrected"),
        (Members, [added, ("remove", "a", UNKNOWN)], ["[]"], None),
        (Members, [added, ("remove", "a", UNKNOWN)], ['["a"]'], None),
        (Members, [added, ("remove", "a", REFUSED)], ["[]"], "refused but applied"),
        (Members, [("add", "a", REFUSED)], ['["a"]'], "refused but applied"),
        (Sessions, touched, ["user"], None),
        (Sessions, touched, [], "lost"),
        (Sessions, [*touched, ("logout", REFUSED)], [], "lost"),
        (Sessions, [*touched, ("logout", UNKNOWN)], [], None),
        (Sessions, [*touched, ("logout", OK)], [], None),
        (Sessions, [*touched, ("logout", OK), ("touch", OK)], ["user"], "resurrected"),
        (Sessions, [("login", REFUSED)], ["user"], "refused but applied"),
    ):
        found = workload.check([("k", *write) for write in history], {"k": values})
        assert +found == ({wrong: 1} if wrong else {}) and found.is_good() == (not wrong), (workload, history, values, found)

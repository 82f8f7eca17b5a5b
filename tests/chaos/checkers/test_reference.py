"""The checks in reference.py accept good histories and reject bad ones."""

import dataclasses

import pytest

from tests.chaos.reference import (
    BACK,
    CARTS,
    CONTEXT_CHARS_MAX,
    COUNTED,
    INVENTED,
    LARGE,
    LISTS,
    LOST,
    NOTES,
    SESSIONS,
    VIEWS,
    Cut,
    History,
    Op,
    Place,
    Violation,
)
from tests.chaos.workloads import OK, REFUSED, UNKNOWN

pytestmark = pytest.mark.ci


def test_histories() -> None:
    """Each case has a history, what its key holds on a day, and the violation, if any."""
    here, there = (Place("eu", Cut(1, 4), side) for side in (0, 1))
    add, item = Op("add", 0, adds=["a"]), Op("add", 0, adds=["a"], extends=True)
    remove, pen = Op("remove", 3, removes=["a"]), Op("add", 3, there, adds=["b"], extends=True)
    touch, logout, save = Op("touch", 2, here, extends=True), Op("logout", 1, here, removes=["a"]), Op("save", 1, there, extends=True)
    but = dataclasses.replace
    cases: list[tuple[History, str, int, str | None]] = [
        (History(LISTS, [add]), "a", 99, None),
        (History(LISTS, [add]), "", 0, LOST),
        (History(LISTS, [add]), "ab", 0, INVENTED),
        (History(LISTS, [but(add, outcome=REFUSED)]), "a", 0, INVENTED),
        (History(LISTS, [but(add, outcome=UNKNOWN)]), "", 0, None),
        (History(LISTS, [add, remove]), "", 3, None),
        (History(LISTS, [add, remove]), "a", 3, BACK),
        (History(LISTS, [add, but(remove, outcome=UNKNOWN)]), "a", 3, None),
        (History(LISTS, [add, but(remove, outcome=REFUSED)]), "", 3, LOST),
        (History(NOTES, [add, remove]), "a", 3, BACK),
        (History(LISTS, [but(add, day=1, place=here), but(remove, place=there)]), "a", 4, BACK),
        (History(LISTS, [but(add, day=1, place=here), but(remove, place=here)]), "a", 4, BACK),
        (History(CARTS, [item]), "", 2, LOST),
        (History(CARTS, [item]), "", 3, None),
        (History(CARTS, [item]), "a", 3, BACK),
        (History(CARTS, [item, pen]), "ab", 4, BACK),
        (History(CARTS, [item, touch]), "", 4, LOST),
        (History(CARTS, [item, but(touch, outcome=UNKNOWN)]), "", 4, None),
        (History(CARTS, [item, touch, pen]), "ab", 4, None),
        (History(CARTS, [item, touch, pen]), "b", 4, LOST),
        (History(CARTS, [item, touch, but(pen, place=here)]), "b", 4, LOST),
        (History(SESSIONS, [item, logout]), "a", 2, BACK),
        (History(SESSIONS, [item, save, logout]), "a", 2, BACK),
        (History(SESSIONS, [item, logout, save]), "a", 2, BACK),
        (History(SESSIONS, [item, save, touch]), "", 4, None),
        (History(SESSIONS, [item, but(save, place=here), touch]), "", 4, LOST),
    ]
    for history, found, day, wrong in cases:
        violations = [violation.what for violation in history.check(set(found), day)]
        assert violations == ([wrong] if wrong else []), (history, found, day, violations)
    views = History(VIEWS, [but(add, outcome=outcome) for outcome in (OK, UNKNOWN, REFUSED)], first_week_bytes=1_000)
    counts: list[tuple[dict[str, int], list[str]]] = [({}, [LOST]), ({"a": 1}, []), ({"a": 2}, []), ({"a": 3}, [COUNTED]), ({"a": 1, "b": 1}, [COUNTED])]
    for fields, whats in counts:
        assert [violation.what for violation in views.check_counts(fields)] == whats, fields
    assert not [*views.check_size(1, 3_000, CONTEXT_CHARS_MAX), *History(LISTS).check_size(10, 5_000, 0)]
    assert [*views.check_size(1, 3_001, 0)] == [Violation(LARGE, "record")]
    assert [*History(LISTS).check_size(1, 5_000, CONTEXT_CHARS_MAX + 1)] == [Violation(LARGE, "context"), Violation(LARGE, "record")]

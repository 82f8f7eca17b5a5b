"""The checks in ledger.py accept good histories and reject bad ones."""

import math

import pytest

from tests.chaos.ledger import ABSENT, BACK, INVENTED, STALE, History, Write
from tests.chaos.workloads import OK, REFUSED, UNKNOWN

pytestmark = pytest.mark.ci


def test_histories() -> None:
    """Write number i lasts from second 10 i to 10 i + 1. The read lasts from second 100 to 101, unless a case says otherwise."""
    one, two, delete = ("1", [], OK), ("2", ["1"], OK), (None, ["1"], OK)
    for steps, values, how, expected in (
        ([one], ["1"], {}, None),
        ([one], None, {}, None),
        ([one], [], {}, ABSENT),
        ([one], [], {"may_be_stale": True}, ABSENT),
        ([one], [], {"began": 0.5}, None),
        ([one, delete], [], {}, None),
        ([one, delete], [], {"began": 5, "ended": 6}, ABSENT),
        ([one, delete], ["1"], {}, BACK),
        ([one, delete], None, {}, BACK),
        ([one, delete], ["1"], {"began": 10.5}, None),
        ([one, delete, ("3", [], OK)], [], {}, ABSENT),
        ([one, (None, ["1"], UNKNOWN)], [], {}, None),
        ([one, (None, ["1"], UNKNOWN)], ["1"], {}, None),
        ([one, (None, ["1"], REFUSED)], [], {}, ABSENT),
        ([one, two], ["1"], {}, BACK),
        ([one, two], ["1", "2"], {}, BACK),
        ([one, two], ["1"], {"may_be_stale": True}, None),
        ([("0", [], UNKNOWN), one], ["0", "1"], {}, None),
        ([("0", [], UNKNOWN), one], ["0"], {}, STALE),
        ([one, ("2", ["1"], REFUSED)], ["2"], {}, INVENTED),
        ([one], ["7"], {"may_be_stale": True}, INVENTED),
        ([], None, {}, INVENTED),
        ([one], [], {"lost_at": 50}, None),
        ([one], [], {"lost_at": 200}, ABSENT),
        ([one, ("2", [], OK)], [], {"lost_at": 5}, ABSENT),
    ):
        writes = [Write(value, replaces, 10 * i, 10 * i + 1, outcome) for i, (value, replaces, outcome) in enumerate(steps)]
        read = {"began": 100, "ended": 101} | how
        found = History(writes, read.pop("lost_at", math.inf)).judge(values, **read)
        assert found == expected, (steps, values, how, found)

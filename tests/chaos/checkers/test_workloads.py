"""The checks in workloads.py accept good histories and reject bad ones."""

import pytest

from tests.chaos.workloads import OK, REFUSED, Deletes, Expiry, Registers, Sets

pytestmark = pytest.mark.ci


def test_histories():
    """A check that takes these for good finds nothing."""
    sets = [("k", "a", OK), ("k", "b", REFUSED)]
    registers = [("k", "1", OK), ("k", "2", OK), ("k", "3", REFUSED)]
    deletes = [("k", "1", OK), ("k", None, OK), ("k", "3", REFUSED)]
    expiry = [("long", "3600", OK), ("short", "1", OK), ("never", "3600", REFUSED)]
    gone = {"long": ["3600"], "short": [], "never": []}
    for workload, history, good, bad in (
        (Sets, sets, {"k": ['["a"]']}, [({"k": ["[]"]}, "lost"), ({"k": ['["a", "b"]']}, "refused but applied")]),
        (Registers, registers, {"k": ["2"]}, [({"k": ["1"]}, "lost"), ({"k": []}, "lost"), ({"k": ["3"]}, "refused but applied")]),
        (Deletes, deletes, {"k": []}, [({"k": ["1"]}, "resurrected"), ({"k": ["3"]}, "refused but applied")]),
        (Deletes, deletes[:1], {"k": ["1"]}, [({"k": []}, "lost")]),
        (Expiry, expiry, gone, [(gone | {"long": []}, "lost"), (gone | {"short": ["1"]}, "resurrected"),
                                (gone | {"never": ["3600"]}, "refused but applied")]),
    ):
        assert workload.check(history, good).is_good(), (workload, good)
        for stored, what in bad:
            found = workload.check(history, stored)
            assert found[what] == 1, (workload, stored, found)

"""Calls in an application's test that has stopped the clock. Each runs in a process of its own, because these tests replace the clock too."""

import subprocess
import sys

import pytest
from cluster import PATIENCE
from scripted import Scene

VALUE = {"status": 200, "headers": {"x-atoll-context": "c1"}, "body": "v"}
PROGRAM = """
import asyncio, freezegun
{early_import}
with freezegun.freeze_time("2026-01-01"):
    from atoll import AsyncClient, AtollError, Client
    try:
        print({call}.text)
    except AtollError as error:
        print(error.code)
"""
CALLS = {"sync": "Client({!r}, timeout={}).bucket('b').get('k')", "async": "asyncio.run(AsyncClient({!r}, timeout={}).bucket('b').get('k'))"}
CASES = {
    "a retry": ([{"fault": "reset"}, VALUE], PATIENCE, "v"),
    "a hedge": ([{"fault": "hang"}, VALUE], 30, "v"),
    "a timeout": ([{"fault": "hang"}], 0.5, "timeout"),
}


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("kind", CALLS)
def test_time_passes_for_the_client(kind, case):
    script, timeout, expected = CASES[case]
    with Scene() as scene:
        # An application may also be imported while the clock stands.
        early_import = "" if case == "a retry" else "import atoll"
        program = PROGRAM.format(early_import=early_import, call=CALLS[kind].format(scene.add(script), timeout))
        assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=PATIENCE) == f"{expected}\n"

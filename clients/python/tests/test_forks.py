"""A client that was made and used before a fork, with TLS. The scenarios are in `forking`."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cluster import PATIENCE

SECURE = True

FOR_BOTH_KINDS = [
    "each_child_gets_its_own_responses",
    "a_child_cannot_damage_the_connections_of_its_parent",
    "iterators_go_on_in_both_processes",
    "an_async_client_serves_each_child",
    "a_child_probes_a_region_that_is_down",
]

# The interpreter itself does not survive a fork in C while other threads run.
WITH_BUSY_THREADS = ["a_thread_of_the_parent_holds_no_slot_in_a_child", "forks_while_threads_make_calls", "a_child_returns_from_the_fallback"]


@pytest.mark.parametrize(("scenario", "fork_kind"), [*((one, "python") for one in FOR_BOTH_KINDS + WITH_BUSY_THREADS), *((one, "c") for one in FOR_BOTH_KINDS)])
def test_fork(cluster, name, scenario, fork_kind):
    settings = {"endpoints": cluster.endpoints[0], "api_key": (cluster.data / "admin-key").read_text(), "ca_file": str(cluster.data / "ca.crt")}
    command = [sys.executable, Path(__file__).with_name("forking.py"), scenario, fork_kind, json.dumps(settings), name]
    with subprocess.Popen(command, start_new_session=True) as program:
        try:
            assert program.wait(2 * PATIENCE) == 0
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)

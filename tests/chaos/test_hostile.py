"""Faults alone and in pairs, against what applications do with a store: `workloads.py` and `merging.py` have the workloads and
what must hold. Prints one row for each fault, and fails if anything acknowledged is lost, anything superseded comes back, a refused write
is there, or an increment counts twice."""

import itertools
import random
import sys
import time

import pytest

from tests.chaos import merging, workloads
from tests.chaos.faults import Faults, mount_new
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json

pytestmark = pytest.mark.isolated

COLUMNS = ("fault", "acknowledged", "violations", "longest wait", "equal after")
LAST_WRITE_WINS = (workloads.Registers.bucket, merging.Sessions.bucket)
SMALL = "96m"
SHORT = [("clock", "hang"), ("sync", "kill"), ("full", "cut")]
ALL = [(), *((name,) for name in Faults.ALL), *itertools.combinations(Faults.ALL, 2)]


def equal(hosts):
    """True if all hosts serve, and have what they missed."""
    for k in hosts.numbers():
        hosts.is_ready(k)
        if get_json(f"{hosts.url(k, 7710)}/v1/store")["state"] != "healthy":
            return False
    return hosts.hints() == 0 and not hosts.unequal()


def run(hosts, faults, names, seconds, tag):
    """The row of some faults at once, and the violations of each workload that has any."""
    running = [workload(hosts, tag) for workload in (*workloads.ALL, *merging.ALL)]
    time.sleep(seconds / 8)
    for name in names:
        getattr(faults, name)(True)
    time.sleep(seconds)
    for name in reversed(names):
        getattr(faults, name)(False)
    time.sleep(seconds / 8)
    for workload in running:
        workload.stop()
    began = time.monotonic()
    eventually("the hosts serve and are equal", lambda: equal(hosts), 180, 0.5)
    took = time.monotonic() - began
    verdicts = {workload.bucket: workload.verdict() for workload in running}
    acknowledged = sum(workload.acknowledged() for workload in running)
    wrong = {bucket: dict(+verdict) for bucket, verdict in verdicts.items() if not verdict.is_good()}
    violations = sum(sum(counts.values()) for counts in wrong.values())
    longest_s = max(workload.longest_s() for workload in running)
    # Without a fault, a workload of which nothing is acknowledged is broken, and its check empty.
    assert names or all(workload.acknowledged() for workload in running), [workload.problems() for workload in running]
    row = (" + ".join(names) or "none", f"{acknowledged:,}", violations, f"{longest_s:.1f} s", f"{took:.0f} s")
    return row, wrong


@pytest.mark.parametrize(
    ("pairs", "seconds"), [pytest.param(SHORT, 4, marks=pytest.mark.ci, id="short"), pytest.param(ALL, 8, marks=pytest.mark.reliability, id="all")]
)
def test_faults(binary, tmp_path, seed, pairs, seconds):
    """Prints the table."""
    random.seed(seed)
    faults = Faults(tmp_path)
    mount_new(faults.small, f"size={SMALL}")
    with Hosts(binary, 3, environment=faults.environment, data_dirs={(3, "storage-node"): faults.small / "data"}) as hosts:
        faults.hosts = hosts
        for bucket in LAST_WRITE_WINS:
            hosts.atoll("bucket", "set", bucket, "--reconciliation", "lww")
        eventually("every host knows the buckets", lambda: all(
            "lww" in hosts.atoll("bucket", "get", bucket, endpoint=k) for bucket in LAST_WRITE_WINS for k in hosts.numbers()))
        bad = table(hosts, faults, pairs, seconds)
        hosts.assert_no_lost_writes()
    assert not bad, f"wrong: {bad}"


def table(hosts, faults, all_names, seconds):
    """Prints the rows as Markdown; those that are not good."""
    print(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}", flush=True)
    bad = []
    for number, names in enumerate(all_names):
        row, wrong = run(hosts, faults, names, seconds, number)
        print(f"| {' | '.join(map(str, row))} |", flush=True)
        if wrong:
            bad.append((row[0], wrong))
            print(bad[-1], file=sys.stderr)
    return bad

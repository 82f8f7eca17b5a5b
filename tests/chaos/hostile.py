#!/usr/bin/env python3
"""Faults alone and in pairs, against what applications do with a store: `workloads.py` and `merging.py` have the workloads and
what must hold. Prints one row for each fault, and fails if anything acknowledged is lost, anything superseded comes back, a refused write
is there, or an increment counts twice. Violations that a known issue explains are listed under its name, and do not fail it.

Usage: hostile.py BINARY [SECONDS] [short]     (SECONDS of each fault, 8 by default; `short`: three pairs that have all faults)
       hostile.py BINARY copies [SEED]         (buckets of several N through kills, moves and a wiped disk: `copies.py`)
"""

import itertools
import random
import struct
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import copies
import merging
import workloads
from disk import empty, fill
from harness import eventually
from hosts import Hosts, get_json
from split import Hangs

COLUMNS = ("fault", "acknowledged", "violations", "expected failures", "longest wait", "equal after")
LAST_WRITE_WINS = (workloads.Registers.bucket, merging.Sessions.bucket)
SMALL = "96m"
DAY_S = 86_400
SHORT = [("clock", "hang"), ("sync", "kill"), ("full", "cut")]


class Faults:
    """What can go wrong with the hosts, each by name: a context in which it does."""

    def __init__(self, folder):
        self.folder, self.hosts, self.hangs = Path(folder), None, None
        # The threads of the workloads draw from the shared generator, so the seed would not decide the faults.
        self.chance = random.Random(random.random())
        shim = self.folder / "faults.so"
        source = Path(__file__).with_name("faults.c")
        subprocess.run(["gcc", "-shared", "-fPIC", "-O1", "-o", shim, source, "-ldl"], check=True)
        self.environment = {}
        for k in (1, 2, 3):
            self.file("clock", k).write_bytes(struct.pack("<q", 0))
            self.file("sync", k).write_text("0")
            settings = {"LD_PRELOAD": str(shim), "FAULTS_CLOCK": str(self.file("clock", k)), "FAULTS_CONTROL": str(self.file("sync", k))}
            for service in ("membership", "storage-node", "router", "anti-entropy-worker"):
                self.environment[k, service] = settings
        self.small = self.folder / "small"
        self.small.mkdir()

    def file(self, what, k):
        """The file that rules a fault of host `k`."""
        return self.folder / f"{what}-{k}"

    def set_clock(self, k, off_s):
        """Sets the clock of host `k` some seconds ahead."""
        with open(self.file("clock", k), "r+b") as file:
            file.write(struct.pack("<q", off_s))

    def clock(self, begins):
        """The clock of host 1 is up to a day off."""
        self.set_clock(1, self.chance.choice((-300, self.chance.randrange(-DAY_S, DAY_S))) if begins else 0)

    def hang(self, begins):
        """Storage nodes hang for fractions of a second."""
        if begins:
            self.hangs = Hangs(self.hosts, self.hosts.numbers(), self.chance)
            self.hangs.__enter__()
        else:
            self.hangs.__exit__()

    def kill(self, begins):
        """Host 2 is killed, and comes back."""
        if begins:
            self.hosts.kill(2)
        else:
            self.hosts.start(2)

    def cut(self, begins):
        """Host 2 reaches nobody but its clients."""
        if begins:
            self.hosts.cut([2], [1, 3])
        else:
            self.hosts.heal()

    def sync(self, begins):
        """Syncs of host 1 fail."""
        self.file("sync", 1).write_text("1" if begins else "0")

    def full(self, begins):
        """The disk of host 3 is full to the last byte."""
        if begins:
            fill(self.small)
        else:
            empty(self.small)

    ALL = ("clock", "hang", "kill", "cut", "sync", "full")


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
    wrong = {bucket: verdict.unexpected() for bucket, verdict in verdicts.items() if not verdict.is_good()}
    violations = sum(sum(counts.values()) for counts in wrong.values())
    expected = [f"{name} ({count})" for verdict in verdicts.values() for name, count in (+verdict).items() if name not in verdict.unexpected()]
    longest_s = max(workload.longest_s() for workload in running)
    # Without a fault, a workload of which nothing is acknowledged is broken, and its check empty.
    assert names or all(workload.acknowledged() for workload in running), [workload.problems() for workload in running]
    row = (" + ".join(names) or "none", f"{acknowledged:,}", violations, ", ".join(expected) or "none", f"{longest_s:.1f} s", f"{took:.0f} s")
    return row, wrong


def main(binary, seconds, is_short):
    """Prints the table."""
    workloads.self_test()
    merging.self_test()
    pairs = [(), *((name,) for name in Faults.ALL), *itertools.combinations(Faults.ALL, 2)]
    seed = random.SystemRandom().randrange(2**32)
    print(f"seed {seed}")
    random.seed(seed)
    with tempfile.TemporaryDirectory(prefix="atoll-hostile-") as folder:
        faults = Faults(folder)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SMALL}", "tmpfs", faults.small], check=True)
        try:
            with Hosts(binary, 3, environment=faults.environment, data_dirs={(3, "storage-node"): faults.small / "data"}) as hosts:
                faults.hosts = hosts
                for bucket in LAST_WRITE_WINS:
                    hosts.atoll("bucket", "set", bucket, "--reconciliation", "lww")
                eventually("every host knows the buckets", lambda: all(
                    "lww" in hosts.atoll("bucket", "get", bucket, endpoint=k) for bucket in LAST_WRITE_WINS for k in hosts.numbers()))
                bad = table(hosts, faults, SHORT if is_short else pairs, seconds)
                hosts.assert_no_lost_writes()
        finally:
            subprocess.run(["umount", faults.small], check=True)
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


if __name__ == "__main__":
    words = sys.argv[2:]
    if words[:1] == ["copies"]:
        copies.main(sys.argv[1], int(words[1]) if words[1:] else random.SystemRandom().randrange(2**32))
    else:
        main(sys.argv[1], next((float(word) for word in words if word != "short"), 8), "short" in words)

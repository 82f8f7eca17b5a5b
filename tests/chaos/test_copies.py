"""Buckets with N of 1, 2, 3 and 5 on five hosts, under the workload of `bulk.py`. Hosts are killed, a disk is wiped,
buckets get another N, a host joins and another one leaves. One host at most is away at a time.

A write needs a majority of the key's own replicas (`pw`). With N = 2 these are both, so the wiped disk may cost keys of N = 1 only. They
must be refused until their loss is accepted.
"""

import json
import random
import shutil
import time
from collections.abc import Callable

import pytest

from tests.chaos.bulk import KEYS, LIVING, Bulk
from tests.support.harness import eventually
from tests.support.hosts import STORAGE, Hosts
from tests.support.http import StatusError, get_json

pytestmark = [pytest.mark.regions, pytest.mark.isolated]

# Each bucket, and its N at the start.
BUCKETS = {"n1": 1, "n2": 2, "n3": 3, "n5": 5, "raised": 1, "lowered": 3, "restored": 3}
KINDS = ("writes", "gets", "batches", "listings", "exports", "watches")
FOUNDERS, JOINING = 5, 6
AWAY_S = 3
# A former holder keeps its copy for 70 s. The rest is for a busy machine.
MOVE_S = 180
# The shortest grace, so that tombstones are removed within a run. Exchanges are rare enough to leave differences for reads to meet.
SETTINGS = {"anti-entropy-worker": {"tombstone_grace_s": 90, "exchange_interval_s": 10, "settle_interval_s": 10}}


class Scenario:
    """The phases. Host 1 takes the operator's commands, and never fails."""

    def __init__(self, hosts: Hosts, seed: int) -> None:
        self.hosts, self.chance, self.n = hosts, random.Random(seed), {}
        self.load = Bulk(hosts, BUCKETS, seed)
        self.wiped, self.leaving, *self.killed = self.chance.sample(range(2, FOUNDERS + 1), FOUNDERS - 1)

    def ask(self, path: str) -> dict:
        """A document of router 1."""
        return get_json(f"{self.hosts.url(1)}/v1/{path}", 10)

    def succeeds(self, *words: str) -> bool:
        """True; an `OSError` if the command ends with another code than 0."""
        try:
            self.hosts.atoll(*words)
        except AssertionError as failure:
            raise OSError(str(failure)) from failure
        return True

    def settle(self) -> None:
        """Waits as an operator would. Then all data must be readable."""
        eventually("the cluster is healthy", lambda: self.succeeds("health", "--strict"), MOVE_S, 1)
        for bucket in BUCKETS:
            self.load.read_all(bucket)

    def set_n(self, **buckets: int) -> None:
        """Sets the N of buckets, with a majority of it as `pw`."""
        for bucket, n in buckets.items():
            words = ("bucket", "set", bucket, "--n", str(n), "--pw", str(n // 2 + 1))
            eventually(f"{bucket} gets n={n}", lambda words=words: self.succeeds(*words), MOVE_S, 1)
        self.n |= buckets

    def crash(self, k: int) -> None:
        """Kills a host, and starts it again."""
        self.hosts.kill(k)
        time.sleep(AWAY_S)
        self.hosts.start(k)
        self.hosts.ready(k)

    def stores(self, k: int, bucket: str, key: str) -> bool:
        """Whether the storage node of a host has a record of the key."""
        try:
            return "record" in get_json(f"{self.hosts.url(k, STORAGE)}/v1/replica/kv/{bucket}/{key}", 10)
        except StatusError as refusal:
            if refusal.code >= 500:
                raise
            return False

    def count_copies(self, buckets: list[str], fault: str, is_right: Callable[[int, int], bool]) -> None:
        """Compares the number of copies of some living keys with the N of its bucket."""
        for bucket in buckets:
            for key in LIVING[::3]:
                if self.load.histories[bucket, key].lost_at > time.monotonic():
                    (copies,) = eventually("all storage nodes answer", lambda bucket=bucket, key=key: [
                        sum(self.stores(k, bucket, key) for k in self.hosts.numbers())])
                    if not is_right(copies, self.n[bucket]):
                        self.load.note(bucket, fault, key, f"{key} has {copies} with n={self.n[bucket]}")

    def start(self) -> None:
        """Makes the buckets and fills them."""
        self.set_n(**BUCKETS)
        for k in self.hosts.numbers():
            for bucket, n in BUCKETS.items():
                eventually(f"host {k} knows {bucket}", lambda k=k, bucket=bucket, n=n: json.loads(
                    self.hosts.atoll("bucket", "get", bucket, "--json", endpoint=k))["props"]["pw"] == n // 2 + 1)
        self.settle()
        self.load.fill()
        eventually("all hints are delivered", lambda: self.hosts.hints() == 0)

    def kills(self) -> None:
        """Two hosts die, one after the other."""
        for k in self.killed:
            self.crash(k)
            self.settle()

    def wipe(self) -> None:
        """A storage node loses its data."""
        single = [bucket for bucket, n in self.n.items() if n == 1]
        lost = [(bucket, key) for bucket in single for key in KEYS if self.stores(self.wiped, bucket, key)]
        assert lost, "the host has no single copy"
        self.hosts.kill(self.wiped)
        shutil.rmtree(self.hosts.data_dir(self.wiped, "storage-node"))
        self.hosts.start(self.wiped)

        def orphans() -> set[int]:
            reports = [node["report"] for node in self.ask("transfers")["nodes"] if node.get("report")]
            return {view["partition"] for report in reports for view in report["partitions"] if view["state"] == "no_holder"}

        def accept() -> bool:
            if orphans():
                self.succeeds("transfers", "accept-loss", "--all", "--data-is-lost")
            return self.succeeds("health", "--strict")

        try:
            eventually("partitions have no holder", orphans, 60, 1)
        except AssertionError as failure:
            self.load.note("all", "loss not reported", "", str(failure))
        for bucket in BUCKETS:
            self.load.read_all(bucket, must_answer=False)
        for name in lost:
            self.load.histories[name].lost_at = time.monotonic()
        eventually("the host is refilled", accept, MOVE_S, 1)
        # Not earlier: an emptied host is unready until it holds all of its partitions.
        self.hosts.ready(self.wiped)
        self.settle()

    def change_n(self) -> None:
        """One bucket gets more copies, two get fewer."""
        self.set_n(raised=3, lowered=1, restored=1)
        self.load.read_all("raised", must_answer=False)
        self.settle()
        self.count_copies(["raised"], "healthy with too few copies", lambda copies, n: copies >= n)

    def join(self) -> None:
        """A sixth host joins. Another one dies while data moves."""
        self.hosts.atoll("join", f"host-{JOINING}", "--yes")
        self.crash(self.killed[0])
        self.settle()

    def leave(self) -> None:
        """A host leaves before the former holders have given up their copies. A bucket gets back its N."""
        self.hosts.atoll("leave", f"host-{self.leaving}", "--yes")
        self.crash(self.killed[1])
        self.settle()
        self.set_n(restored=3)
        self.load.read_all("restored", must_answer=False)
        self.settle()

    def end(self) -> None:
        """Every move ends, and leaves N copies of each key."""
        def has_ended() -> bool:
            moves, names = self.ask("transfers"), [member["name"] for member in self.ask("cluster")["members"] if member["status"] != "removed"]
            if moves["incoming"] or moves["outgoing"] or moves["silent"] or f"host-{self.leaving}" in names:
                raise OSError(f"{moves['totals']} at {names}")
            return self.succeeds("health", "--strict")

        eventually("every move ends", has_ended, MOVE_S, 1)
        self.count_copies(list(BUCKETS), "not N copies in the end", lambda copies, n: copies == n)
        self.hosts.stop(self.leaving)
        self.load.conclude()

    def run(self) -> None:
        """All phases, until one does not end."""
        self.start()
        with self.load:
            for phase in (self.kills, self.wipe, self.change_n, self.join, self.leave, self.end):
                self.load.phase, began = phase.__name__, time.monotonic()
                try:
                    phase()
                except AssertionError as failure:
                    self.load.note("all", "does not end", "", str(failure))
                    print(self.hosts.atoll("transfers", check=False))
                    return
                print(f"{phase.__name__}: {time.monotonic() - began:.0f} s", flush=True)


def test_mixed_replication_factors(binary: str, seed: int) -> None:
    """Prints what was answered, and what was wrong."""
    with Hosts(binary, JOINING, founders=FOUNDERS, settings=SETTINGS) as hosts:
        scenario = Scenario(hosts, seed)
        scenario.run()
        hosts.assert_no_lost_writes()
    load = scenario.load
    print(f"\n| bucket | {' | '.join(KINDS)} |\n|{'---|' * (len(KINDS) + 1)}")
    for bucket in BUCKETS:
        print(f"| {bucket} | {' | '.join(str(load.answered[bucket, kind]) for kind in KINDS)} |")
    for (phase, bucket, fault), examples in load.findings.items():
        print(f"WRONG in {phase}, {bucket}: {fault} ({len(examples)}); {next(iter(examples.values()))}")
    assert not load.findings, f"wrong answers with seed {seed}"
    assert all(load.answered[bucket, kind] for bucket in BUCKETS for kind in KINDS), "some kind of request was never answered"

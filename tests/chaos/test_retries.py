"""Jobs and sessions on six hosts, through the Python and Go clients with their default retries and hedges.

Routers freeze, storage nodes stall and crash, and the sixth host joins. Once the cluster has settled, nothing that was deleted
or replaced may stay. `retries/verdict.py` has the exact rules."""

import asyncio
import collections
import itertools
import random
import resource
import sys
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.chaos.retries import clients
from tests.chaos.retries.clients import Call, Client
from tests.chaos.retries.rounds import Key
from tests.chaos.retries.troubles import PATIENCE_S, Troubles
from tests.chaos.retries.verdict import LWW, OK, SESSIONS, SIBLINGS, History
from tests.chaos.sites import WORKER
from tests.chaos.test_settling import raise_failure, settled_time
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json

pytestmark = [pytest.mark.retries, pytest.mark.isolated]

BUCKETS = (SIBLINGS, LWW, SESSIONS)
# The Go client makes most calls, because it needs less CPU time.
CLIENTS = ("python", "go", "go", "go")
HEDGE_DELAY_S = 1
HISTORIES_SHOWN = 10


class Scenario:
    def __init__(self, hosts: Hosts, go_program: Path, seed: int, concurrency: int) -> None:
        self.hosts = hosts
        self.go_program = go_program
        self.seed = seed
        self.concurrency = concurrency
        self.endpoints = [hosts.url(k) for k in hosts.numbers()]
        self.troubles = Troubles(hosts, seed)
        self.histories: dict[str, History] = {}
        self.errors = collections.Counter[str]()
        self.rounds = 0
        self.began = time.monotonic()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    def cpu_seconds(self) -> float:
        """Of the cluster and the clients. A process that has ended counts as a child."""
        ended = sum(sum(resource.getrusage(who)[:2]) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
        return ended + sum(self.hosts.cpu_seconds(k, service) for k, service in self.hosts.processes)

    def run(self, rounds: int) -> None:
        """Runs at least so many rounds, and continues until each kind of fault has occurred."""
        troubles = self.troubles
        cpu_before = self.cpu_seconds()
        with ThreadPoolExecutor() as pool:
            faults = [pool.submit(troubles.freeze_routers), pool.submit(troubles.hurt_storage_nodes)]
            faults.append(pool.submit(troubles.join, lambda: self.rounds >= rounds / 4))

            def is_over() -> bool:
                raise_failure(faults)
                return self.rounds >= rounds and troubles.have_all_occurred()

            try:
                asyncio.run(self._load(is_over))
            finally:
                troubles.over.set()
            self.say(f"the load has ended after {self.rounds} rounds on {len(self.histories)} keys")
        raise_failure(faults)
        self.say(f"{self.rounds / (self.cpu_seconds() - cpu_before):.0f} rounds per CPU second; faults: {dict(troubles.done)}")
        self.say(f"the move took {troubles.move_ended - troubles.move_began:.0f} s; failed calls: {dict(self.errors)}")
        writes = [write for history in self.histories.values() for write in history.writes]
        for write in writes:
            write.is_during_move = troubles.move_began < write.ended and write.began < troubles.move_ended
        hinted = sum(write.is_hinted for write in writes)
        self.say(f"{len(writes)} writes, {hinted} with a fallback, {sum(write.is_during_move for write in writes)} during the move")

    async def _load(self, is_over: Callable[[], bool]) -> None:
        numbers = itertools.count(1)

        async def work(by_name: dict[str, Client]) -> None:
            while not is_over():
                number = next(numbers)
                client = CLIENTS[number % len(CLIENTS)]
                key = Key(BUCKETS[number % len(BUCKETS)], f"{client}-{number}", by_name[client], random.Random(f"{self.seed} {number}"), self.errors)
                self.histories[key.name] = key.history
                rounds = await key.live()
                self.rounds += rounds
                if number % 5000 == 0:
                    self.say(f"{self.rounds} rounds")

        async with clients.python(self.endpoints) as python, clients.go(self.go_program, self.endpoints) as go:
            await asyncio.gather(*(work({"python": python, "go": go}) for _ in range(self.concurrency)))

    def settle(self) -> None:
        hosts = self.hosts
        ended = time.monotonic()
        eventually("all hints are delivered", lambda: hosts.hints() == 0, PATIENCE_S, 1)
        eventually("the settled time passes the load", lambda: min(settled_time(hosts, k) for k in hosts.numbers()) > ended, PATIENCE_S, 2)
        eventually("the replicas are equal", lambda: not hosts.unequal(), PATIENCE_S, 1)
        self.say("the cluster has settled")

    async def read_all(self) -> dict[str, Sequence[str]]:
        final: dict[str, Sequence[str]] = {}
        unread = iter(self.histories.items())

        async def work(client: Client) -> None:
            for name, history in unread:
                deadline = time.monotonic() + PATIENCE_S
                while (reply := await client(Call("get", history.bucket, name))).outcome != OK:
                    assert time.monotonic() < deadline, f"{name} cannot be read: {reply}"
                    await asyncio.sleep(1)
                final[name] = reply.values

        async with clients.go(self.go_program, self.endpoints) as go:
            await asyncio.gather(*(work(go) for _ in range(self.concurrency)))
        return final

    def violations(self, final: dict[str, Sequence[str]]) -> dict[str, int]:
        """Also prints the findings that break no guarantee, and the first histories of each kind."""
        found = collections.Counter[tuple[str, bool]]()
        for name, history in self.histories.items():
            for finding, is_violation in history.findings(final[name]):
                text = f"{history.bucket}: {finding}"
                found[text, is_violation] += 1
                if found[text, is_violation] <= HISTORIES_SHOWN:
                    print(f"--- {text}: {name} has {list(final[name])}", *history.writes, self.hosts.everywhere(history.bucket, name), sep="\n")
        self.say(f"not guaranteed: { {text: count for (text, is_violation), count in found.items() if not is_violation} }")
        return {text: count for (text, is_violation), count in found.items() if is_violation}

    def cases(self, final: dict[str, Sequence[str]]) -> dict[str, float]:
        """How often each case has occurred that the test is about. A put counts only if it is guaranteed to be gone."""
        counts: dict[str, float] = {"retries that storage nodes recognized": self.troubles.replays()}
        for metric in ("atoll_client_hedges_completed_total", "atoll_router_hedges_total", "atoll_router_retries_total"):
            counts[metric] = sum(self.hosts.metric(k, "router", metric) for k in self.hosts.numbers())
        puts = collections.Counter[str]()
        for name, history in self.histories.items():
            client = name.partition("-")[0]
            for put in (write for write in history.writes if write.value):
                successors = history.successors(put, final[name])
                puts[f"{history.bucket}: puts that must be gone"] += bool(successors)
                puts[f"{history.bucket}: of these, from {client} and slower than the hedge delay"] += bool(successors) and put.ended - put.began > HEDGE_DELAY_S
                puts[f"{history.bucket}: of these, replaced or deleted while under way"] += any(write.began < put.ended for write in successors)
                puts[f"{history.bucket}: puts that must stay"] += history.is_last(put)
        return counts | dict(sorted(puts.items()))


def configure(hosts: Hosts) -> None:
    """The sessions outlive the test, because an expiry would hide a value that stays."""
    hosts.atoll("bucket", "set", LWW, "--reconciliation", "lww")
    hosts.atoll("bucket", "set", SESSIONS, "--delete-wins", "--ttl-s", "1d")
    urls = [f"{hosts.url(k)}/v1/buckets/{bucket}" for k in hosts.numbers() for bucket in (LWW, SESSIONS)]
    eventually("all routers know the buckets", lambda: all(get_json(url)["props"]["reconciliation"] == "lww" for url in urls))


@pytest.fixture
def go_program(tmp_path: Path) -> Path:
    return clients.build_go(tmp_path)


def test_nothing_deleted_or_replaced_stays(
    binary: Path, python_client: Path, go_program: Path, seed: int, rounds: int = 100_000, concurrency: int = 64, settle_interval_s: int = 62
) -> None:
    """The default `settle_interval_s` is the shortest with which no slow write settles too early."""
    sys.path.insert(0, str(python_client))
    settings = {WORKER: {"exchange_interval_s": 30, "settle_interval_s": settle_interval_s}, "membership": {"gossip_interval_ms": 1000}}
    with Hosts(binary, 6, founders=5, settings=settings, partitions=32) as hosts:
        configure(hosts)
        scenario = Scenario(hosts, go_program, seed, concurrency)
        scenario.run(rounds)
        scenario.settle()
        final = asyncio.run(scenario.read_all())
        violations = scenario.violations(final)
        cases = scenario.cases(final)
        print(*(f"{count:8.0f}  {case}" for case, count in cases.items()), sep="\n")
        assert not violations, f"violations: {violations}"
        assert all(cases.values()), f"never occurred: {[case for case, count in cases.items() if not count]}"
        hosts.assert_no_lost_writes()

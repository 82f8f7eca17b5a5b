"""Two regions of three hosts under the load of `roaming.py`, amid network partitions, restarts and a replaced host.

The settled time runs fast, so replicas forget their history between the faults. Partitions are shorter than the TTLs.
Every count must be exact, no removed item may return, and no renewed session may end. No known issue or limit is an excuse."""

import collections
import contextlib
import itertools
import math
import random
import shutil
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.chaos import roaming
from tests.chaos.roaming import Client, Step, World
from tests.chaos.sites import WORKER, Line
from tests.chaos.test_replacement import REPLACES
from tests.chaos.workloads import OK
from tests.support.harness import eventually
from tests.support.hosts import Hosts, named
from tests.support.http import get_json

pytestmark = [pytest.mark.regions, pytest.mark.isolated]

PARTITIONS = 16
CUT_S, OUTAGE_S = 25, 10
# A slow machine takes longer, so that ten minutes still have a partition, a replacement and a restart.
SECONDS_PER_FAULT_MAX = 200
PATIENCE_S = 300
YIELD_S_MAX = 5


def settled_time(hosts: Hosts, k: int) -> float:
    """Of shared buckets at host `k`, by the monotonic clock. It is a little too early, by the duration of the request."""
    asked = time.monotonic()
    age = hosts.settled_age(k)
    return asked - age if age >= 0 else -math.inf


class Scenario:
    """One fault after another. The regions meet after each, and the settled time passes every second one before the next begins."""

    def __init__(self, world: World, line: Line, seed: int, is_settling: bool) -> None:
        self.world = world
        self.line = line
        self.is_settling = is_settling
        self.random = random.Random(seed)
        self.clients = [Client(world, f"{seed}")]
        self.workloads = [kind(world, self.clients) for kind in roaming.ALL]
        self.steps = [step for workload in self.workloads for step in workload.steps()]
        self.clients += [Client(world, f"{seed}-{number}") for number in range(len(self.steps))]
        self.over = threading.Event()
        self.is_recovering = False
        self.began = time.monotonic()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    def run(self, seconds: float) -> None:
        """Begins faults for so long."""
        faults = itertools.cycle((self.cut_line, self.replace_host, self.restart_during_cut, self.isolate_host, self.restart_host, self.cut_line))
        with ThreadPoolExecutor(len(self.steps)) as pool:
            running = [pool.submit(self._work, step, client) for step, client in zip(self.steps, self.clients[1:], strict=True)]
            try:
                time.sleep(OUTAGE_S)
                for number, fault in enumerate(faults, 1):
                    self.recover(fault(), settles=number % 2 == 0)
                    raise_failure(running)
                    if seconds <= min(time.monotonic() - self.began, number * SECONDS_PER_FAULT_MAX):
                        break
            finally:
                self.over.set()
        raise_failure(running)
        self.recover("the load has ended", settles=True)
        self.check()

    def _work(self, step: Step, client: Client) -> None:
        """Between the faults, slow responses lengthen the pauses. Otherwise a busy machine has no time for the comparisons."""
        while not self.over.is_set():
            began = time.monotonic()
            pause_s = step(client)
            yielded_s = min(10 * (time.monotonic() - began), YIELD_S_MAX) if self.is_recovering else 0
            self.over.wait(max(pause_s, yielded_s))

    def victim(self) -> tuple[str, Hosts, int]:
        """A random host that is about to fail: its description, its region and its number."""
        self.world.is_countable = False
        site, hosts = self.random.choice(list(self.world.sites.items()))
        k = self.random.choice(hosts.numbers())
        return f"host {k} of {site}", hosts, k

    def settled_times(self) -> list[float]:
        return [settled_time(hosts, k) for hosts in self.world.sites.values() for k in hosts.numbers()]

    @contextlib.contextmanager
    def cut(self) -> Iterator[None]:
        """The line is cut during the block, and for `CUT_S` at least. Nothing that is written meanwhile may settle."""
        self.line.cut()
        began = time.monotonic()
        yield
        time.sleep(max(0, began + CUT_S - time.monotonic()))
        if self.is_settling:
            assert max(self.settled_times()) < began, f"the line was cut at {began}, and the settled times are {self.settled_times()}"
        self.world.is_countable = False
        self.line.heal()

    def cut_line(self) -> str:
        with self.cut():
            return "the regions were cut off from each other"

    def replace_host(self) -> str:
        who, hosts, k = self.victim()
        name = f"host-{k}"
        former = named(hosts, name)["member"]
        hosts.kill(k)
        shutil.rmtree(hosts.data(k))
        hosts.start(k)
        hosts.ready(k)
        eventually("a new node is the only member of that name", lambda: list(nodes := named(hosts, name)) == ["member"] and nodes["member"] != former)
        return f"{who} was replaced"

    def isolate_host(self) -> str:
        who, hosts, k = self.victim()
        hosts.cut([k], [other for other in hosts.numbers() if other != k])
        time.sleep(OUTAGE_S)
        hosts.heal()
        return f"{who} was cut off from its region"

    def restart_host(self) -> str:
        who, hosts, k = self.victim()
        hosts.kill(k)
        time.sleep(OUTAGE_S)
        hosts.start(k)
        hosts.ready(k)
        return f"{who} was killed and restarted"

    def restart_during_cut(self) -> str:
        with self.cut():
            return f"{self.restart_host()} while the regions were cut off from each other"

    def sync(self) -> None:
        """Waits until each region has all earlier writes of the other."""
        for hosts in self.world.sites.values():
            eventually("the link is up", lambda hosts=hosts: get_json(f"{hosts.url(1)}/v1/regions", 20)[0]["reachable"], PATIENCE_S)
        first = next(iter(self.world.sites.values()))
        eventually("the regions are in sync", lambda: [first.atoll("region", "sync", "--wait")], PATIENCE_S, 1, (AssertionError,))

    def recover(self, fault: str, settles: bool) -> None:
        """The checks rely on comparisons of the regions, and not on the settled time that they test."""
        ended = time.monotonic()
        self.is_recovering = True
        self.sync()
        for workload in self.workloads:
            workload.change_all(self.clients[0])
        self.sync()
        self.world.met = ended
        self.world.is_countable = True
        self.read_all()
        text = f"{fault}; in sync after {time.monotonic() - ended:.0f} s"
        if settles and self.is_settling:
            eventually("the settled time advances at every host", lambda: min(self.settled_times()) > ended, PATIENCE_S, 1)
            text += f", settled after {time.monotonic() - ended:.0f} s"
        self.is_recovering = False
        self.say(text)

    def read_all(self) -> None:
        """Adds a read of every key in both regions to its history."""
        for workload in self.workloads:
            for name, site in itertools.product(list(workload.histories), self.world.sites):
                workload.read(self.clients[0], site, name)

    def check(self) -> None:
        """Reads once more, now that everything has settled, and the replicas have forgotten what they may."""
        for workload in self.workloads:
            workload.change_all(self.clients[0])
        self.sync()
        self.read_all()
        doubts = sum(len(client.doubts) for client in self.clients)
        self.say(f"{doubts} attempts had an unknown outcome, and {sum(client.retries_elsewhere for client in self.clients)} retries changed the region")
        wrong = {}
        for workload in self.workloads:
            done = collections.Counter((event.verb, event.outcome) for history in workload.histories.values() for event in history)
            self.say(f"{workload.bucket}: {', '.join(f'{count} {verb} {outcome}' for (verb, outcome), count in sorted(done.items()))}")
            assert all(done[verb, OK] for verb in workload.verbs), f"the check of {workload.bucket} is empty"
            for name, history in workload.histories.items():
                if verdict := +workload.check(history):
                    wrong[name] = dict(verdict)
                    print(f"--- {name}", *history, sep="\n", file=sys.stderr)
        assert not wrong, f"wrong: {wrong}"


def raise_failure(clients: list[Future[None]]) -> None:
    """Raises what has ended a client."""
    for client in clients:
        if client.done():
            client.result()


def link(eu: Hosts, us: Hosts) -> None:
    """Links the regions, and configures the buckets in both."""
    ours, theirs = (",".join(hosts.url(k) for k in hosts.numbers()) for hosts in (eu, us))
    eu.atoll("region", "link", "us", theirs, "--local-name", "eu", "--local-url", ours)
    for kind in (kind for kind in roaming.ALL if kind.properties):
        eu.atoll("bucket", "set", kind.bucket, *kind.properties)
        urls = [f"{hosts.url(k)}/v1/buckets/{kind.bucket}" for hosts in (eu, us) for k in hosts.numbers()]
        eventually(f"all routers know {kind.bucket}", lambda urls=urls: all(get_json(url)["props"].get("ttl_s") for url in urls))


def test_exact_merges(binary: Path, seed: int, seconds: float = 600, settle_interval_s: int | None = 5) -> None:
    """Prints a line for each fault. With `--set=settle_interval_s=null`, the settled time keeps its default pace, and nothing waits for it."""
    pace = {"settle_interval_s": settle_interval_s} if settle_interval_s else {}
    settings = {WORKER: {"exchange_interval_s": 5} | pace, "membership": REPLACES["membership"] | {"gossip_interval_ms": 1000}}
    with (
        Hosts(binary, 3, settings=settings, partitions=PARTITIONS) as eu,
        Hosts(binary, 3, settings=settings, partitions=PARTITIONS, beside=eu) as us,
    ):
        line = Line(eu, us)
        link(eu, us)
        Scenario(World({"eu": eu, "us": us}), line, seed, bool(pace)).run(seconds)
        for hosts in (eu, us):
            hosts.assert_no_lost_writes()

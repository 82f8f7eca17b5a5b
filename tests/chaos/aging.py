"""Two linked regions with default settings, whose time the scenario moves, and what happens to their hosts over the months.

libfaketime moves the wall clock and the monotonic clock of all processes at once. To them it is as if the machine had been suspended:
every timer that is due fires. So tombstones are removed and clocks are shortened on their real schedule.
"""

import contextlib
import functools
import itertools
import json
import secrets
import shutil
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.chaos.reference import SESSIONS, Cut, Place
from tests.support.harness import eventually
from tests.support.hosts import SERVICES, STORAGE, Hosts, named, sh, strike_off
from tests.support.http import get_json
from tests.support.tools import faketime_library

DAY_S = 86_400
WORKER = "anti-entropy-worker"
# `Hosts` shortens these two for other scenarios.
DEFAULTS = {WORKER: {"exchange_interval_s": 60}, "membership": {"gossip_interval_ms": 1000}}
# Eight hosts share the machine.
PARTITIONS = 16
# While the scenario waits for background work, time jumps beyond the interval of exchanges after each pause. A jump also ends every
# request that is under way, so the pauses grow until a slow machine has time for the work.
JUMP_S, PAUSE_S, PAUSE_GROWTH, PATIENCE_S = 90, 0.5, 1.5, 300
# The settled time advances in dozens of small steps, one for each tick of its leader.
TICK_S, TICK_PAUSE_S = 5, 0.25


class Host(NamedTuple):
    """One host of a region."""

    region: str
    k: int

    def __str__(self) -> str:
        return f"{self.region}-{self.k}"


class Calendar:
    """The time of all hosts."""

    def __init__(self, folder: Path) -> None:
        self.file, self.ahead_s, self.day = folder / "time", 0, 0
        self.environment = {
            "LD_PRELOAD": faketime_library(),
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "0",
        }
        self.jump(0)

    def jump(self, seconds: int) -> None:
        """No process may read half of the file."""
        self.ahead_s += seconds
        # Expiries are half a day away from any morning.
        assert self.ahead_s < (self.day + 0.4) * DAY_S, "the day has no more time"
        draft = self.file.with_suffix(".new")
        draft.write_text(f"+{self.ahead_s}\n")
        draft.replace(self.file)

    def next_day(self) -> None:
        """Jumps to the next morning."""
        self.day += 1
        self.jump(self.day * DAY_S - self.ahead_s)

    def until(self, what: str, condition: Callable[[], object]) -> None:
        """Lets minutes pass until `condition` returns `True`, and not what is still wrong."""
        pauses = (PAUSE_S * PAUSE_GROWTH**number for number in itertools.count())
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                if (state := condition()) is True:
                    return
            except OSError as error:
                state = error
            assert time.monotonic() < deadline, f"{what}: not within {PATIENCE_S} s; last: {state}"
            self.jump(JUMP_S)
            time.sleep(next(pauses))


class Regions:
    """Five hosts in `eu` and three in `us`."""

    def __init__(self, eu: Hosts, us: Hosts, calendar: Calendar, folder: Path) -> None:
        self.clusters, self.calendar, self.folder = {"eu": eu, "us": us}, calendar, folder
        self.hosts = [Host(name, k) for name, cluster in self.clusters.items() for k in cluster.numbers()]
        self.down: set[Host] = set()
        self.cut: Cut | None = None
        # The two sides of the cut. Hosts that it does not name reach all others.
        self.sides: tuple[list[Host], list[Host]] = ([], [])
        # Hosts that may report lost writes: they are of an earlier release.
        self.may_report_loss: set[Host] = set()
        self.log_read = dict.fromkeys(self.hosts, 0)

    @classmethod
    @contextlib.contextmanager
    def started(cls, binary: str, folder: Path) -> Iterator[Regions]:
        """Founds both clusters, and links them."""
        calendar = Calendar(folder)
        environment = {(k, service): calendar.environment for k in range(1, 6) for service in SERVICES}
        settings = DEFAULTS | {"storage-node": {"cluster_secret": secrets.token_hex(32)}}
        with (
            Hosts(binary, 5, settings=settings, environment=environment, partitions=PARTITIONS) as eu,
            Hosts(binary, 3, settings=settings, environment=environment, partitions=PARTITIONS, beside=eu) as us,
        ):
            for here, name, there in ((eu, "us", us), (us, "eu", eu)):
                here.atoll("bucket", "set", SESSIONS, "--delete-wins")
                here.settings = settings | {WORKER: DEFAULTS[WORKER] | {f"regions.{name}.routers": [there.url(k) for k in there.numbers()]}}
                for k in here.numbers():
                    here.kill(k, WORKER)
                    here.start(k)
            urls = [f"{cluster.url(k)}/v1/buckets/{SESSIONS}" for cluster in (eu, us) for k in cluster.numbers()]
            eventually("all routers know the bucket", lambda: all('"lww"' in json.dumps(get_json(url)) for url in urls))
            regions = cls(eu, us, calendar, folder)
            regions.settle()
            yield regions

    def place(self, host: Host) -> Place:
        """The side that a host is on."""
        return Place(host.region, self.cut, int(host in self.sides[1]))

    def settle(self) -> None:
        """Waits until all hints are delivered, all replicas are equal, and no outbox has a key."""

        def is_settled() -> object:
            for name, cluster in self.clusters.items():
                (link,) = get_json(f"{cluster.url(1)}/v1/regions") or [{}]
                if not link.get("reachable") or link.get("waiting") or link.get("silent"):
                    return f"the link of {name} is {link}"
                if unequal := cluster.hints() or cluster.unequal():
                    return f"the partitions {unequal} differ in {name}"
            return True

        self.calendar.until("the hosts are equal", is_settled)

    def advance_settled_time(self) -> None:
        """Lets minutes pass until all earlier writes have settled. The jump to the next morning leaves no time for that."""
        hosts = [host for host in self.hosts if host not in self.sides[1]]
        began = time.monotonic() + self.calendar.ahead_s

        def has_settled() -> bool:
            self.calendar.jump(TICK_S)
            elapsed = time.monotonic() + self.calendar.ahead_s - began
            return all(0 <= self.clusters[host.region].settled_age(host.k) < elapsed for host in hosts)

        eventually("the settled time advances", has_settled, PATIENCE_S, TICK_PAUSE_S)

    def split(self, minority: list[Host], days: int) -> None:
        """Cuts some hosts off from all others, in both regions."""
        self.cut = Cut(self.calendar.day, self.calendar.day + days - 1)
        self.sides = ([host for host in self.hosts if host not in minority], minority)
        # Addresses are counted through both clusters.
        self.clusters["eu"].cut(*([self.hosts.index(host) + 1 for host in side] for side in self.sides))

    def heal(self) -> None:
        """Ends the cut."""
        self.clusters["eu"].heal()
        self.cut, self.sides = None, ([], [])

    def crash(self, host: Host) -> None:
        """Kills all its processes."""
        self.down.add(host)
        self.clusters[host.region].kill(host.k)

    def start(self, host: Host) -> None:
        """Returns when it is ready."""
        self.clusters[host.region].start(host.k)
        self.clusters[host.region].ready(host.k)
        self.down.discard(host)

    def restart(self, host: Host, binary: str) -> None:
        """One step of a rolling restart or upgrade."""
        cluster = self.clusters[host.region]
        self.down.add(host)
        cluster.stop(host.k)
        self.check_log(host)
        if binary != cluster.binaries.get(host.k, cluster.binary):
            self.may_report_loss.discard(host)
        cluster.binaries[host.k] = binary
        self.start(host)

    def finalize(self, binary: str) -> None:
        """Ends the upgrade of both clusters to `binary`."""
        for cluster in self.clusters.values():
            cluster.binary = binary
            # It is refused while a host is still syncing.
            eventually("the upgrade is finalized", functools.partial(cluster.atoll, "upgrade", "finalize", "--yes"), tolerated=(AssertionError,))

    def replace(self, host: Host) -> None:
        """The host dies for good. A new one takes its name and its place."""
        cluster, name = self.clusters[host.region], f"host-{host.k}"
        other = host.k % cluster.count + 1
        self.crash(host)
        self.check_log(host)
        shutil.rmtree(cluster.data(host.k))
        self.log_read[host] = 0
        cluster.start(host.k)
        eventually("the new host is known", lambda: "candidate" in named(cluster, name, other))
        cluster.atoll("replace", name, "--with", name, "--yes", "--wait", "--timeout-s", str(PATIENCE_S), endpoint=other)
        self.start(host)
        strike_off(cluster, name, other)

    def snapshot(self, host: Host) -> None:
        """Copies the volumes of a running host at one instant."""
        cluster, copy = self.clusters[host.region], self.folder / "snapshot"
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir()
        cluster.signal(host.k, signal.SIGSTOP)
        sh("cp", "--archive", "--sparse=always", *(cluster.data_dir(host.k, service) for service in SERVICES), copy)
        cluster.signal(host.k, signal.SIGCONT)

    def restore(self, host: Host) -> None:
        """Puts the host back to its snapshot."""
        cluster = self.clusters[host.region]
        self.crash(host)
        self.check_log(host)
        for service in SERVICES:
            shutil.rmtree(cluster.data_dir(host.k, service))
            shutil.move(self.folder / "snapshot" / service, cluster.data_dir(host.k, service))
        self.start(host)

    def check_log(self, host: Host) -> None:
        """Fails if a host that has lost nothing reports a lost write."""
        cluster = self.clusters[host.region]
        if host not in self.may_report_loss:
            cluster.assert_no_lost_writes([host.k], self.log_read[host])
        self.log_read[host] = len(cluster.log(host.k, "storage-node"))

    def total(self, metric: str) -> float:
        """The sum of a metric of the workers that run."""
        return sum(self.clusters[host.region].metric(host.k, WORKER, metric) for host in self.hosts if host not in self.down)

    def record(self, name: str) -> tuple[set[tuple[str, int]], list[int]]:
        """The actors in the clock of `bucket/key`, and the bytes of each sibling. Each host of `us` has every record."""
        try:
            record = get_json(f"{self.clusters['us'].url(1, STORAGE)}/v1/replica/kv/{name}", 20)["record"]
        except OSError as error:
            if getattr(error, "code", None) != 404:
                raise
            return set(), []
        actors = {(record["clock"]["n"][node], epoch) for node, epoch, *_ in record["clock"]["v"]}
        return actors, [sibling.get("len", 0) for sibling in record["siblings"]]

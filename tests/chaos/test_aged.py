"""Months in the life of a shop with two regions, on real processes whose time jumps from day to day.

Every week a host crashes, and one more thing happens: a network partition within a region or between the regions, a rolling restart, the
replacement of a host, or its restore from a snapshot. Each evening without a partition, every key is compared with `reference.py`."""

import collections
import json
import random
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.chaos.aging import Regions
from tests.chaos.customers import Customer, tokens_of
from tests.chaos.reference import VIEWS, History, Violation
from tests.chaos.sites import TIMEOUT_MS
from tests.chaos.workloads import OK, Door

pytestmark = [pytest.mark.aged, pytest.mark.isolated, pytest.mark.needs("faketime")]

CUSTOMERS, AT_ONCE = 24, 8
# A key without a write for so many days is checked only once more, at the end.
IDLE_DAYS = 7
# Tombstones need two days, and clocks some weeks to grow beyond ten actors.
CLEANUPS = {"atoll_reap_removed_keys_total": 1, "atoll_reap_truncated_keys_total": 3}


class Scenario:
    """The weeks, and the violations that they have shown."""

    def __init__(self, regions: Regions, binary: str, seed: int) -> None:
        self.regions, self.calendar, self.binary, self.random = regions, regions.calendar, binary, random.Random(seed)
        self.histories: dict[str, History] = {}
        self.customers = [Customer(f"customer{number}", regions, self.histories, seed) for number in range(CUSTOMERS)]
        self.pool = ThreadPoolExecutor(AT_ONCE)
        # By key, kind and subject, so that a violation that lasts counts once.
        self.violations: dict[tuple[str, str, str], tuple[Violation, int]] = {}
        self.largest: collections.Counter[str] = collections.Counter()
        self.cleanups: set[str] = set()
        self.crash_day = 0

    def events(self) -> Iterator[Callable[[], str]]:
        """All kinds of weeks in random order, again and again."""
        kinds = [self.partition, self.region_cut, self.rolling_restart, self.replacement, self.restore]
        while True:
            yield from self.random.sample(kinds, len(kinds))

    def run(self, weeks: int) -> None:
        """Prints a line for each week."""
        began = time.monotonic()
        for week, event in zip(range(1, weeks + 1), self.events(), strict=False):
            self.crash_day = self.calendar.day + self.random.randrange(7)
            self.day()
            happened = event()
            while self.calendar.day < 7 * week:
                self.day()
            sizes = ", ".join(f"{name} {size:,}" for name, size in sorted(self.largest.items()))
            print(f"{time.monotonic() - began:4.0f} s  week {week}: {happened}; {len(self.violations)} violations so far; largest: {sizes}", flush=True)
        self.check(list(self.histories))
        ops = [op for history in self.histories.values() for op in history.ops]
        acknowledged = sum(op.outcome == OK for op in ops)
        print(f"{acknowledged:,} of {len(ops):,} writes to {len(self.histories)} keys were acknowledged")
        assert acknowledged > 0.8 * len(ops), "too few for the checks to mean much"
        missing = [metric for metric, needed in CLEANUPS.items() if weeks >= needed and metric not in self.cleanups]
        assert not missing, f"the hosts have not aged: {missing} stayed 0"

    def day(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """The customers come, while something may happen. The day ends with the checks, unless the network is partitioned."""
        visits = [self.pool.submit(customer.live_a_day) for customer in self.customers]
        meanwhile()
        if self.calendar.day == self.crash_day:
            time.sleep(self.random.uniform(0, 0.3))
            self.regions.crash(self.random.choice(self.regions.hosts))
        for visit in visits:
            visit.result()
        for host in list(self.regions.down):
            self.regions.start(host)
        if self.regions.cut and self.regions.cut.last == self.calendar.day:
            self.regions.heal()
        if not self.regions.cut:
            self.regions.settle()
            # Counters sum up their increments by the settled time.
            if self.calendar.day % 7 == 6:
                self.regions.advance_settled_time()
            self.check([name for name, history in self.histories.items() if history.ops[-1].day + IDLE_DAYS >= self.calendar.day])
            self.cleanups.update(metric for metric in CLEANUPS.keys() - self.cleanups if self.regions.total(metric))
        for host in self.regions.hosts:
            self.regions.check_log(host)
        self.calendar.next_day()

    def partition(self) -> str:
        """One or two hosts reach only each other and their customers."""
        minority = self.random.sample([host for host in self.regions.hosts if host.region == "eu"], self.random.randint(1, 2))
        self.regions.split(minority, days := self.random.randint(2, 5))
        return f"cut off for {days} days: {' and '.join(map(str, minority))}"

    def region_cut(self) -> str:
        """The link is down."""
        self.regions.split([host for host in self.regions.hosts if host.region == "us"], days := self.random.randint(2, 5))
        return f"the regions are cut for {days} days"

    def rolling_restart(self) -> str:
        """Four hosts a day, so that two releases serve side by side."""

        def restart(first: int) -> None:
            for host in self.regions.hosts[first::2]:
                self.regions.restart(host, self.binary)

        self.day(lambda: restart(0))
        self.day(lambda: restart(1))
        if self.regions.clusters["eu"].binary == self.binary:
            return "rolling restart"
        self.day(lambda: self.regions.finalize(self.binary))
        return "rolling upgrade, finalized"

    def replacement(self) -> str:
        """A host is lost with its disks."""
        self.regions.replace(host := self.random.choice(self.regions.hosts))
        return f"{host} is replaced"

    def restore(self) -> str:
        """A host goes back some days. The other replicas have all that it forgets."""
        self.regions.snapshot(host := self.random.choice(self.regions.hosts))
        for _ in range(days := self.random.randint(1, 4)):
            self.day()
        self.regions.restore(host)
        return f"{host} is restored from a snapshot of {days} days"

    def check(self, names: list[str]) -> None:
        """Notes what is wrong with these keys. The regions must come to agree on each."""
        found: dict[str, tuple[list[bytes], int]] = {}

        def agree() -> object:
            left = [name for name in names if name not in found]
            for name, (one, other) in zip(left, self.pool.map(self.read_both, left), strict=True):
                if one[0] == other[0]:
                    found[name] = one[0], max(one[1], other[1])
            return len(found) == len(names) or f"they differ in {[(name, self.read_both(name)) for name in left if name not in found][:3]}"

        try:
            self.calendar.until("the regions agree", agree)
        except AssertionError:
            for name in sorted(set(names) - set(found))[:3]:
                print(f"day {self.calendar.day}, {name}:", *self.histories[name].ops[-10:], sep="\n")
                for region, cluster in self.regions.clusters.items():
                    print(*(f"{region}-{k}: {record}" for k, record in cluster.everywhere(*name.split("/")).items()), sep="\n")
            raise
        for name, (_, sizes) in zip(names, self.pool.map(self.regions.record, names), strict=True):
            for violation in self.judge(name, *found[name], sizes):
                self.violations.setdefault((name, violation.what, violation.subject), (violation, self.calendar.day))

    def read_both(self, name: str) -> list[tuple[list[bytes], int]]:
        """The values of a key in each region, and the length of their context."""

        def read(door: Door) -> tuple[list[bytes], int]:
            path = f"/v1/kv/{name}?r=all&pr=all&timeout_ms={TIMEOUT_MS}"
            if (found := door.read(path)) is None:
                raise OSError(f"GET {path}: {door.problems}")
            values, headers = found
            return sorted(values), len(headers.get("x-atoll-context", ""))

        return [read(Door(cluster)) for cluster in self.regions.clusters.values()]

    def judge(self, name: str, values: list[bytes], context_chars: int, sizes: list[int]) -> Iterator[Violation]:
        """Holds one key against its history."""
        history, day = self.histories[name], self.calendar.day
        size = sum(sizes)
        if history.bucket == VIEWS:
            # All customers write this key. If the day's last writes were concurrent, each of their hosts left a whole state.
            assert len(sizes) <= len(self.regions.hosts), f"{name} has {len(sizes)} siblings"
            size = max(sizes, default=0)
        if day < 7:
            history.first_week_bytes = size
        self.largest |= {history.bucket: size, "context": context_chars}
        tokens = tokens_of(history.bucket, values)
        yield from history.check_counts(json.loads(values[0]) if values else {}) if history.bucket == VIEWS else history.check(tokens, day)
        yield from history.check_size(len(tokens), size, context_chars)

    def report(self) -> None:
        """Prints the first violations."""
        for (name, *_), (violation, day) in list(self.violations.items())[:6]:
            print(f"WRONG: day {day}, {name}: {violation.subject} is {violation.what}")
            if self.histories[name].bucket != VIEWS:
                print(*(f"    {op}" for op in self.histories[name].ops if day - IDLE_DAYS <= op.day <= day or violation.subject in op.adds), sep="\n")


def test_aged_cluster(binary, seed, weeks=10, older=None):
    """The seed decides the faults and what customers intend. Timing decides the rest.

    With the binary `older`, the hosts start on it, and the first rolling restart is an upgrade."""
    with tempfile.TemporaryDirectory(prefix="atoll-aged-") as folder, Regions.started(older or binary, Path(folder)) as regions:
        regions.may_report_loss.update(regions.hosts if older else ())
        scenario = Scenario(regions, str(binary), seed)
        try:
            scenario.run(weeks)
        finally:
            scenario.report()
    assert not scenario.violations, f"{len(scenario.violations)} violations"

"""Two regions of three hosts, 80 ms apart, under the load of `shared.py` on both sides.

The line is cut for longer than the grace of tombstones. Meanwhile a coordinator loses its disk, and its outbox with it. The line heals, and
the tombstones go. Then a site is lost, forgotten and built again. In the end all six disks are equal, and nothing is sent any more.

The load comes in rounds, each with keys of its own. A round is checked while the next one runs, and once more at the end."""

import contextlib
import itertools
import json
import shutil
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.chaos import shared
from tests.chaos.shared import Client, Shared, SiteLost, Write
from tests.chaos.sites import GRACE_S, LWW_BUCKETS, ROUND_TRIP_S, SETTINGS, WORKER, Line, Site
from tests.chaos.workloads import OK
from tests.support.harness import eventually, until
from tests.support.hosts import Hosts

pytestmark = [pytest.mark.regions, pytest.mark.isolated]

# Of the first site, of the second, and of the second once it is built again.
PARTITIONS = (32, 16, 64)
PAUSE_S = 0.3
# For the load in a state that needs no more time.
LOAD_S = 3
# Keys that are deleted and never written again, and objects that are loaded to fill the outboxes.
GRAVES, BACKLOG = 48, 600
VICTIM = 2
AT_ONCE = 8


def each(work: Callable, items: Iterable) -> list:
    """The results of `work` for all items, a few at once."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return list(pool.map(work, items))


def digests(sites: Sequence[Site], names: Sequence[str]) -> dict[str, list[str | None]]:
    """Of each key, on all disks of the sites."""
    return dict(zip(names, each(lambda name: [digest for site in sites for digest in site.digests(name)], names), strict=True))


def until_equal(sites: Sequence[Site], names: Sequence[str]) -> None:
    """Waits until each key was seen with the same record on all disks."""
    left = dict.fromkeys(names)

    def differences() -> bool | dict:
        nonlocal left
        left = {name: found for name, found in digests(sites, list(left)).items() if len(set(found)) > 1}
        return left or True

    until("all disks have the same records", 90, differences)


class Round:
    """All workloads at each of the sites. Their keys are filled first, and the load begins once all disks have them."""

    def __init__(self, tag: str, sites: Sequence[Site], seed: int) -> None:
        self.over, self.stored = threading.Event(), {}
        self.workloads = [kind(tag, sites[-1]) for kind in shared.ALL]
        self.names = [name for workload in self.workloads for name in workload.names()]
        self.keys = {name: workload for workload in self.workloads for name in workload.writes}
        # The customers have logged in at the last site.
        each(lambda name: self.keys[name].fill(Client(sites[-1], f"{seed}-{name}"), name), self.keys)
        until_equal(sites, self.names)
        for write in self.writes():
            write.is_everywhere = write.outcome == OK
        self.pool = ThreadPoolExecutor(len(sites) * len(self.workloads))
        self.clients = [self.pool.submit(self._work, one, Client(site, f"{seed}-{tag}-{site.name}-{one.bucket}")) for site in sites for one in self.workloads]

    def _work(self, workload: Shared, client: Client) -> None:
        with contextlib.suppress(SiteLost):
            while not self.over.wait(PAUSE_S) and not client.site.is_lost:
                workload.step(client, client.random.choice(list(workload.writes)))

    def writes(self) -> list[Write]:
        """Of all keys."""
        return [write for workload in self.workloads for writes in workload.writes.values() for write in writes]

    def stop(self) -> None:
        """Ends the load. Raises what has ended a client."""
        self.over.set()
        for client in self.clients:
            client.result()

    def read(self, site: Site) -> dict[str, list[str]]:
        """All keys, as a site shows them."""
        return dict(each(lambda name: (name, self.keys[name].read(Client(site), name)), self.keys))

    def check(self, sites: Sequence[Site], line: Line, lost: Site | None = None) -> None:
        """Waits until the disks are equal, and holds the values against the writes. They must stay as they are from then on."""
        until_equal(sites, self.names)
        self.stored = self.read(sites[0])
        for workload in self.workloads:
            for name, writes in workload.writes.items():
                writes = workload.after_loss(writes, lost.name, line.cuts[-1][0]) if lost else writes
                verdict = workload.check(writes, self.stored[name], line.cuts)
                assert verdict.is_good(), "\n".join(map(str, [f"{name} has {self.stored[name]}: {+verdict}; cuts: {line.cuts}", *writes]))
        for site in sites[1:]:
            self.check_again(site)

    def check_again(self, site: Site) -> None:
        """The site shows what the first check has found."""
        changed = {name: (self.stored[name], values) for name, values in self.read(site).items() if values != self.stored[name]}
        assert not changed, f"as checked, and as {site.name} has it now: {changed}"


class Scenario:
    """The phases. `eu` loses a disk, and `us` is lost."""

    def __init__(self, eu: Site, us: Site, line: Line, seed: int) -> None:
        self.eu, self.us, self.sites, self.line, self.seed = eu, us, (eu, us), line, seed
        self.rounds: list[Round] = []
        self.graves = [f"{bucket}/grave{number}" for bucket in ("notes", LWW_BUCKETS[1]) for number in range(GRAVES // 2)]
        self.began = time.monotonic()

    def say(self, text: str) -> None:
        """Prints the line of a phase."""
        print(f"{time.monotonic() - self.began:4.0f} s  {text}", flush=True)

    def next_round(self, tag: str, *sites: Site) -> Round | None:
        """Begins a round. Then it ends the one before, and returns that."""
        self.rounds.append(Round(tag, sites, self.seed))
        if len(self.rounds) == 1:
            return None
        self.rounds[-2].stop()
        return self.rounds[-2]

    def run(self) -> None:
        """Stops the clients if a phase fails."""
        try:
            for phase in (self.link, self.cut, self.lose_disk, self.outlast_grace, self.heal, self.reap, self.lose_site, self.rebuild, self.rest):
                phase()
                assert not self.eu.failures + self.us.failures, f"requests have failed: {self.eu.failures[:5]} in eu, {self.us.failures[:5]} in us"
            self.check_waits()
            for site in self.sites:
                site.hosts.assert_no_lost_writes()
        finally:
            for one in self.rounds:
                one.over.set()

    def link(self) -> None:
        """Each site names the other."""
        self.eu.link(self.us)
        self.us.link(self.eu)
        for site in self.sites:
            site.until("up and equal", lambda status: status["reachable"] and status.get("last_equal_ms"))
        self.say(f"linked: {PARTITIONS[0]} and {PARTITIONS[1]} partitions, a round trip of {self.line.round_trip_s * 1000:.0f} ms")

    def bury(self, site: Site, names: list[str]) -> None:
        """Deletes these graves."""

        def delete(name: str) -> None:
            values, context = (client := Client(site)).read(name)
            assert values == ["old"], f"{name} has {values} in {site.name}"
            client.write("DELETE", name, None, context)

        each(delete, names)

    def cut(self) -> None:
        """Both sites have the tombstones of a third of the graves. Each deletes another third alone, so the other still has the values."""
        each(lambda name: Client(self.eu).write("PUT", name, "old", {}), self.graves)
        self.next_round("cut", *self.sites)
        until_equal(self.sites, self.graves)
        self.bury(self.us, self.graves[0::3])
        until_equal(self.sites, self.graves[0::3])
        self.line.cut()
        self.bury(self.eu, self.graves[1::3])
        self.bury(self.us, self.graves[2::3])
        self.buried = time.monotonic()
        for site in self.sites:
            site.until("down", lambda status: not status["reachable"] and status["waiting"] and status["lag_ms"])
        self.say(f"cut: both sites say so, and go on; {GRAVES} keys are deleted")

    def lose_disk(self) -> None:
        """The outbox of the victim is the only one that has the keys which it has coordinated."""
        hosts = self.eu.hosts
        hosts.load("backlog", BACKLOG)

        def full_outbox() -> float:
            # It has about a third of the backlog. The figure stands still until the link counts as down.
            keys = hosts.metric(VICTIM, WORKER, "atoll_region_waiting")
            return keys if keys >= BACKLOG / 10 else 0

        waiting = eventually("the outbox of the victim is full", full_outbox)
        killed = time.monotonic()
        hosts.kill(VICTIM, "storage-node")
        shutil.rmtree(hosts.data_dir(VICTIM, "storage-node"))
        hosts.start(VICTIM)
        hosts.ready(VICTIM)
        # A request that the kill has hit may fail.
        earlier = [failure for failure in self.eu.failures if failure[0] < killed]
        failed, self.eu.failures[:] = len(self.eu.failures) - len(earlier), earlier
        until_equal([self.eu], self.graves)
        self.say(f"a disk of eu is lost with {waiting:.0f} keys in its outbox; {failed} requests failed while its node was down")

    def outlast_grace(self) -> None:
        """Every tombstone stays, and each site still has the values that the other has deleted."""
        time.sleep(max(0, self.buried + GRACE_S + 1 - time.monotonic()))
        kept = [site.until("it keeps dead records", lambda status: status["dead_kept"])["dead_kept"] for site in self.sites]
        for site, alive in ((self.eu, self.graves[2::3]), (self.us, self.graves[1::3])):
            gone = [name for name, found in digests([site], self.graves).items() if None in found]
            assert not gone and not site.total("atoll_reap_removed_keys_total"), f"{site.name} has removed dead records: {gone}"
            assert self.living_graves(site) == alive, f"the line is not cut: {site.name} has {self.living_graves(site)}"
        self.say(f"the grace of {GRACE_S} s is over: nothing is removed; dead_kept is {kept[0]} in eu and {kept[1]} in us")

    def living_graves(self, site: Site) -> list[str]:
        """Those that have a value."""
        return list(itertools.compress(self.graves, each(lambda name: Client(site).read(name)[0], self.graves)))

    def check_old_keys(self, site: Site) -> None:
        """The graves are dead, and the whole backlog is there."""
        assert not (back := self.living_graves(site)), f"deleted, and back in {site.name}: {back}"
        keys = {json.loads(line)["key"] for line in site.hosts.atoll("export", "backlog").splitlines()}
        assert keys == {f"object-{number}" for number in range(BACKLOG)}, f"{site.name} has {len(keys)} of the backlog"

    def until_equal_since(self, sites: Sequence[Site], wall_s: float) -> None:
        """Waits until each of the sites says that the other has all that it had at this time."""
        for site in sites:
            site.until("equal", lambda status: (status.get("last_equal_ms") or 0) >= wall_s * 1000)

    def heal(self) -> None:
        """No outbox has the writes of the lost disk, so a comparison must bring them."""
        healed = time.time()
        seconds = self.line.heal()
        self.until_equal_since(self.sites, healed)
        equal_s = time.time() - healed
        for site in self.sites:
            self.check_old_keys(site)
        ended = self.next_round("healed", *self.sites)
        ended.check(self.sites, self.line)
        self.say(f"healed after {seconds:.0f} s, equal {equal_s:.0f} s later: {len(ended.writes())} writes and the backlog of {BACKLOG} are right in both")

    def reap(self) -> None:
        """The tombstones leave all six disks."""
        left = list(self.graves)

        def are_gone() -> bool | str:
            while left and not any(digest for site in self.sites for digest in site.digests(left[-1])):
                left.pop()
            return not left or f"{left[-1]} has the digests {[site.digests(left[-1]) for site in self.sites]}"

        until("the tombstones are removed", 5 * GRACE_S, are_gone)
        for site in self.sites:
            site.until("it keeps no dead records", lambda status: not status["dead_kept"])
        ended = self.next_round("lost", *self.sites)
        ended.check(self.sites, self.line)
        self.say(f"the {GRAVES} tombstones are removed in both; {len(ended.writes())} more writes are right in both")

    def lose_site(self) -> None:
        """The site falls silent, takes some more writes, and is destroyed."""
        time.sleep(LOAD_S)
        self.line.cut()
        time.sleep(1)
        self.us.lose()
        ended = self.next_round("alone", self.eu)
        ended.check([self.eu], self.line, lost=self.us)
        self.eu.until("down", lambda status: not status["reachable"])
        self.eu.hosts.atoll("region", "forget", self.us.name, "--yes")
        theirs = [write for write in ended.writes() if write.site == self.us.name and write.outcome == OK]
        late = sum(write.began >= self.line.cuts[-1][0] for write in theirs)
        self.say(f"us is lost and forgotten, with the {late} of its last {len(theirs)} writes that came after the cut; eu has its own and all that it has seen")

    def rebuild(self) -> None:
        """Clients come back as soon as the other site has a time for `LAST IN SYNC`."""
        self.line.heal()
        self.us.found_anew(PARTITIONS[2])
        self.us.link(self.eu)
        self.until_equal_since([self.eu], 1)
        self.check_old_keys(self.us)
        for one in self.rounds[:-1]:
            one.check_again(self.us)
        self.next_round("rebuilt", *self.sites).check(self.sites, self.line)
        self.say(f"us is built again with {PARTITIONS[2]} partitions, and has all that eu has")

    def rest(self) -> None:
        """Workers that start compare the regions, and count from 0."""
        time.sleep(LOAD_S)
        self.rounds[-1].stop()
        self.rounds[-1].check(self.sites, self.line)
        for one in self.rounds[:-1]:
            for site in self.sites:
                one.check_again(site)

        def is_still() -> bool | str:
            for site in self.sites:
                site.until("nothing waits", lambda status: status["reachable"] and not status["waiting"])
            began = time.time()
            each(Site.restart_workers, self.sites)
            self.until_equal_since(self.sites, began)
            time.sleep(LOAD_S)
            sent, roots = [site.total("atoll_region_sent_total") for site in self.sites], self.eu.roots() + self.us.roots()
            return not any(sent) and len(set(roots)) == 1 or f"{sent} records were sent; the roots are {roots}"

        # Later tombstones are still being removed, and a look may fall into a removal.
        until("nothing moves", 60, is_still)
        for site in self.sites:
            self.check_old_keys(site)
        assert not (back := [name for name, found in digests(self.sites, self.graves).items() if any(found)]), f"tombstones are back: {back}"
        self.say("at rest: all six disks are equal, a comparison sends nothing, and nothing deleted is back")

    def check_waits(self) -> None:
        """If writes waited for the other region, even the fastest would take a round trip. A slow machine changes nothing about that."""
        for site in self.sites:
            took = {"linked": [], "cut": []}
            for write in (write for one in self.rounds for write in one.writes() if write.site == site.name and write.outcome == OK):
                took["cut" if shared.is_within(self.line.cuts, write.began, write.ended) else "linked"].append(write.ended - write.began)
            figures = [f"{len(of)} {state}, median {statistics.median(of) * 1000:.0f} ms, longest {max(of) * 1000:.0f} ms" for state, of in took.items()]
            self.say(f"writes in {site.name}: {'; '.join(figures)}")
            assert all(min(of) < ROUND_TRIP_S for of in took.values()), f"every write in {site.name} took a round trip"


def test_two_regions(binary, python_client, seed):
    """Prints a line for each phase."""
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(Hosts(binary, 3, settings=SETTINGS, partitions=PARTITIONS[0]))
        second = stack.enter_context(Hosts(binary, 3, settings=SETTINGS, partitions=PARTITIONS[1], beside=first))
        eu, us = (stack.enter_context(Site(name, hosts, python_client)) for name, hosts in (("eu", first), ("us", second)))
        try:
            Scenario(eu, us, Line(first, second), seed).run()
        except AssertionError:
            for site in (site for site in (eu, us) if not site.is_lost):
                for k in site.hosts.numbers():
                    print(f"--- {site.name} {k} {WORKER}", site.hosts.log(k, WORKER)[-1500:], sep="\n", file=sys.stderr)
            raise

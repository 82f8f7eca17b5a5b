"""Random sequences of routine steps on clusters of every small size, while a shop works. After each step the cluster comes to rest, has all
data, and serves every kind of request. No request fails during a step, unless the manual says so."""

import threading
import time

import pytest

from tests.chaos.ordinary import Day, Shop, Site

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]


def live_through(site, binary, seed, choose_steps):
    day, shop = Day(site, binary, seed), Shop(site)
    day.come_to_rest()
    shop.thread.start()
    try:
        for step in choose_steps(day):
            began = time.monotonic()
            print(f"{step.__name__} with the hosts {site.running} and the copies {day.copies}", flush=True)
            may_fail = step()
            day.come_to_rest()
            shop.check()
            failures = shop.take_failures()
            assert may_fail or not failures, f"{len(failures)} requests have failed: {failures[:3]}"
            print(f"ok   after {time.monotonic() - began:.0f} s", flush=True)
    finally:
        shop.is_over.set()
        shop.thread.join()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("size", "names"), [(1, "restart_one join back_up_and_restore join raise_replicas restart_one"), (2, "restart_all replace_lost change_ttl replace")]
)
def test_a_small_cluster_grows_and_replaces_a_host(binary, size, names):
    with Site(binary, size) as site:
        live_through(site, binary, 0, lambda day: [getattr(day, name) for name in names.split()])


@pytest.mark.parametrize("size", [1, 2, 3, 5])
def test_random_days(binary, old_binary, size, seed, steps=6):
    """A cluster with an odd seed begins with the last release, and is upgraded first."""

    def choose_steps(day):
        if seed % 2:
            yield day.upgrade
        for _ in range(steps):
            yield day.random.choice(day.possible_steps())

    with Site(old_binary if seed % 2 else binary, size) as site:
        live_through(site, binary, seed, choose_steps)


def test_a_host_joins_only_when_its_storage_node_serves(binary):
    """With two replicas, every request needs the new host from the commit on."""

    def choose_steps(day):
        def join_early():
            site, k = day.site, day.site.unused.pop(0)
            site.start(k)
            site.kill(k, "storage-node")
            late = threading.Timer(4, site.start, [k])
            late.start()
            site.atoll("join", f"host-{k}", "--wait", "--timeout-s", "120")
            late.join()
            site.running.append(k)
            return False

        yield join_early

    with Site(binary, 2) as site:
        live_through(site, binary, 0, choose_steps)

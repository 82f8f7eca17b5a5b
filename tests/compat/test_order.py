"""Writes keep their order in a cluster with hosts of both releases, whose routers send plain puts differently."""

import concurrent.futures
import itertools
import random
import threading
import time

import pytest

from tests.chaos.faults import Faults
from tests.chaos.test_health import is_healthy
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

pytestmark = [pytest.mark.upgrade, pytest.mark.isolated, pytest.mark.needs("gcc")]

# Seconds by which each clock is ahead. Cluster time does not correct so little. The first half of the hosts runs the last release.
CLOCKS = [0.45, -0.45, 0.0, 0.45, -0.45, 0.0]
WRITERS = 4
WRITES_PER_KEY = 3


def write(hosts, writer, dice, stop):
    """Writes each key through several routers in turn. Returns the last value of the keys whose writes were all acknowledged."""
    expected = {}
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        key = f"{writer}-{number}"
        values = [None if dice.random() < 0.2 else f"{key} {turn}" for turn in range(WRITES_PER_KEY)]
        urls = [f"{hosts.url(dice.choice(hosts.numbers()))}/v1/kv/pages/{key}" for _ in values]
        if all(request("PUT" if value else "DELETE", url, value).status == 204 for url, value in zip(urls, values, strict=True)):
            expected[key] = values[-1]
        time.sleep(0.05)
    return expected


def test_no_write_loses_to_an_earlier_one(old_binary, binary, tmp_path, seed, stalls=40):
    dice = random.Random(seed)
    faults = Faults(tmp_path, len(CLOCKS))
    hosts = Hosts(binary, len(CLOCKS), environment=faults.environment)
    for host, ahead_s in enumerate(CLOCKS, 1):
        faults.set_clock(host, ahead_s)
    hosts.binaries = {host: str(old_binary) for host in range(1, len(CLOCKS) // 2 + 1)}
    with hosts, concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        hosts.atoll("bucket", "set", "pages", "--reconciliation", "lww", "--pr", "2", "--pw", "2")
        eventually("the cluster is healthy", lambda: is_healthy(hosts))
        eventually("all routers know the bucket", lambda: all("lww" in request("GET", f"{hosts.url(k)}/v1/buckets/pages").text for k in hosts.numbers()))
        stop = threading.Event()
        writers = [pool.submit(write, hosts, writer, random.Random(dice.random()), stop) for writer in range(WRITERS)]
        for _ in range(stalls):
            stalled = faults.file("sync", dice.choice(hosts.numbers()))
            stalled.write_text("2")
            time.sleep(dice.uniform(0.2, 1.0))
            stalled.write_text("0")
            time.sleep(0.2)
        stop.set()
        expected = {key: value for writer in writers for key, value in writer.result().items()}

        def stored(key):
            url = f"{hosts.url(len(CLOCKS))}/v1/kv/pages/{key}?r=all"
            response = eventually(f"{key} is read", lambda: (read := request("GET", url)).status in (200, 404) and read)
            return response.text if response.status == 200 else None

        print(f"{len(expected)} keys had only acknowledged writes")
        assert len(expected) > stalls
        assert [key for key, value in expected.items() if stored(key) != value] == []

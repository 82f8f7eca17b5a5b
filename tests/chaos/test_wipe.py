"""One of three hosts loses its data while it is down. Started again, it refills to equality without
client traffic on the lost objects; time, bytes and the foreground's p99 are printed.

Or it loses its whole folder, identity included, under load: an operator puts it in the place of
the member that it was, by one command with one name, then strikes the old one off; nothing is lost."""

import shutil
import time

import pytest

from tests.support.harness import eventually
from tests.support.hosts import SERVICES, Hosts, Workload, named, strike_off
from tests.support.http import fetch

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

RATE = 200


def p99(report):
    """The p99 of all operations in milliseconds."""
    return max(operation["p99_ms"] for operation in report["latency"])


def lose_store(hosts):
    """Only the data of the storage node is lost: the host refills by itself."""
    before = p99(hosts.foreground(10, RATE))
    hosts.stop(3)
    shutil.rmtree(hosts.data_dir(3, "storage-node"))
    hosts.start(3)
    hosts.ready(3)
    started, during = time.monotonic(), []
    while hosts.unequal():
        during.append(p99(hosts.foreground(2, RATE)))
        assert time.monotonic() - started < 900, hosts.unequal()
    took = time.monotonic() - started
    after = p99(hosts.foreground(10, RATE))
    moved = hosts.metric(3, "anti-entropy-worker", "atoll_transfer_bytes_total")
    print(f"refilled to equality in {took:.1f} s, {moved / 1e6:.1f} MB moved")
    print(f"foreground p99 at {RATE}/s: before {before:.1f} ms, during {max(during, default=0):.1f} ms, after {after:.1f} ms")
    eventually("all hosts read alike", lambda: not hosts.unequal())


def lose_host(hosts, workload_binary):
    """All is lost: the host comes back as a new node of the old name."""
    workload = Workload(workload_binary, hosts, [1, 2], seed=1, clients=2)
    hosts.stop(3)
    shutil.rmtree(hosts.data(3))
    hosts.start(3)
    eventually("the new node is known", lambda: "candidate" in named(hosts, "host-3"))
    # Its agent is known first. Until its storage node serves too, two replicas would be down.
    eventually("its storage node has the ring", lambda: fetch("GET", f"{hosts.url(3, SERVICES['storage-node'])}/v1/partitions"))
    started = time.monotonic()
    print(hosts.atoll("replace", "host-3", "--with", "host-3", "--yes", "--wait", "--timeout-s", "600"))
    hosts.ready(3)
    print(f"replaced in {time.monotonic() - started:.1f} s")
    strike_off(hosts, "host-3")
    workload.conclude()


def test_lost_store(binary, objects=20_000):
    with Hosts(binary, 3) as hosts:
        hosts.load("cold", objects)
        lose_store(hosts)


def test_lost_host(binary, workload_binary, objects=2_000):
    with Hosts(binary, 3) as hosts:
        hosts.load("cold", objects)
        lose_host(hosts, workload_binary)

#!/usr/bin/env python3
"""One of three hosts loses its data while it is down. Started again, it refills to equality without
client traffic on the lost objects; time, bytes and the foreground's p99 are printed.

With `host` it loses its whole folder, identity included, under load: an operator puts it in the place of
the member that it was, by one command with one name, then strikes the old one off; nothing is lost.

Usage: wipe.py BINARY [OBJECTS [host]]     (20,000 objects by default)
"""

import json
import shutil
import sys
import time

from hosts import Hosts, Workload, eventually, get_json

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


def named(hosts, name, at=1):
    """Every node of this name by its status, as the router of host `at` sees them."""
    members = get_json(f"{hosts.url(at)}/v1/cluster")["members"]
    return {member["status"]: member["node"] for member in members if member["name"] == name}


def strike_off(hosts, name, at=1):
    """Removes the dead member that a new one of its name has replaced. It never says that it holds nothing any more."""
    hosts.atoll("stage", "force-remove", named(hosts, name, at)["leaving"], endpoint=at)
    hosts.atoll("commit", json.loads(hosts.atoll("plan", "--json", endpoint=at))["plan"], endpoint=at)
    eventually("the old member is struck off", lambda: list(named(hosts, name, at)) == ["member"])


def lose_host(hosts):
    """All is lost: the host comes back as a new node of the old name."""
    workload = Workload(hosts, [1, 2], seed=1, clients=2)
    hosts.stop(3)
    shutil.rmtree(hosts.data(3))
    hosts.start(3)
    eventually("the new node is known", lambda: "candidate" in named(hosts, "host-3"))
    started = time.monotonic()
    print(hosts.atoll("replace", "host-3", "--with", "host-3", "--yes", "--wait", "--timeout-s", "600"))
    hosts.ready(3)
    print(f"replaced in {time.monotonic() - started:.1f} s")
    strike_off(hosts, "host-3")
    workload.conclude()


def main(binary, objects, lost):
    with Hosts(binary, 3) as hosts:
        hosts.load("cold", objects)
        print(f"{objects} objects on three hosts")
        {"store": lose_store, "host": lose_host}[lost](hosts)


if __name__ == "__main__":
    given = sys.argv[2:]
    main(sys.argv[1], int(given[0]) if given else 20_000, given[1] if len(given) > 1 else "store")

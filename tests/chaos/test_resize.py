"""3 -> 5 -> 4 -> 3 hosts and another weight, by plan and commit under a mixed load, while sources,
destinations and workers of transfers under way are killed at random steps, each at least once: no client
error, nothing lost, nothing risen, and what was planned is what happens."""

import json
import random
import subprocess
import time

import pytest

from tests.support.harness import eventually
from tests.support.hosts import STORAGE, Hosts, Workload
from tests.support.http import get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

# Who takes part in a transfer, and the states in which a partition comes from somebody.
PARTS = ("source", "destination", "worker")
COMING = ("copying", "closing")
# Longest pause between a host that is back and the next kill.
KILL_PAUSE_MAX_S = 2


def health(hosts):
    """Summary of the cluster as router 1 sees it."""
    return get_json(f"{hosts.url(1)}/v1/cluster/health")


def copies(hosts):
    """What is held complete: pairs of a host's number and a partition."""
    held = set()
    for k in hosts.numbers():
        listed = get_json(f"{hosts.url(k, STORAGE)}/v1/partitions")["partitions"]
        held |= {(k, p["partition"]) for p in listed if p.get("held_from") and p["wanted"]}
    return held


def shares(hosts):
    """Partitions owned, by name of member."""
    members = get_json(f"{hosts.url(1)}/v1/cluster")["members"]
    return {m["name"]: m["owns"] for m in members if m["status"] == "member"}


def left(hosts, k):
    """Partitions of which host `k` still has data."""
    listed = get_json(f"{hosts.url(k, STORAGE)}/v1/partitions")["partitions"]
    return [p["partition"] for p in listed if p.get("held_from") or p.get("leftover")]


def under_way(hosts):
    """Transfers of this moment, as their workers say: who gets a partition, from whom, and the state."""
    nodes = get_json(f"{hosts.url(1)}/v1/transfers")["nodes"]
    number = {node["node"]: int(node["name"].removeprefix("host-")) for node in nodes}
    return [
        (number[node["node"]], number[view["peer"]], view["state"])
        for node in nodes
        for view in (node.get("report") or {"partitions": []})["partitions"]
        if view["state"] in COMING and view.get("peer") in number
    ]


def kill_one(hosts, chance, killed):
    """Kills a part of a random transfer under way, one that was killed least; its host, or None."""
    transfers = under_way(hosts)
    if not transfers:
        return None
    destination, source, state = chance.choice(transfers)
    part = min(chance.sample(PARTS, len(PARTS)), key=lambda part: killed[part])
    victim = source if part == "source" else destination
    hosts.kill(victim, "anti-entropy-worker" if part == "worker" else "storage-node")
    killed[part] += 1
    print(f"  {state} from host-{source} to host-{destination}: killed the {part}")
    return victim


def change(hosts, chance, killed, requests):
    """Stages, plans and commits `requests`; kills processes until all moves are done."""
    for words in requests:
        hosts.atoll("stage", *words)
    plan = json.loads(hosts.atoll("plan", "--json"))
    before = copies(hosts)
    ring = json.loads(hosts.atoll("commit", plan["plan"], "--json"))["version"]
    planned, started = plan["moves_total"], time.monotonic()
    print(f"{requests}: {planned} moves planned")
    eventually("router 1 knows the ring", lambda: get_json(f"{hosts.url(1)}/v1/ring")["version"] == ring)
    while health(hosts)["pending_moves"]:
        assert time.monotonic() - started < 600, health(hosts)
        victim = kill_one(hosts, chance, killed)
        if victim is None:
            time.sleep(0.02)
            continue
        time.sleep(0.5)
        hosts.start(victim)
        hosts.ready(victim)
        time.sleep(KILL_PAUSE_MAX_S * chance.random())
    moved = len(copies(hosts) - before)
    assert moved == planned, f"{moved} copies moved, {planned} were planned"
    expected = {node["name"]: node["owned_after"] for node in plan["nodes"] if node["owned_after"]}
    assert shares(hosts) == expected, f"{shares(hosts)} instead of {expected}"
    print(f"  done in {time.monotonic() - started:.1f} s; owned: {shares(hosts)}")


def test_resize(binary, workload_binary, seed, objects=10_000):
    chance, killed = random.Random(seed), dict.fromkeys(PARTS, 0)
    with Hosts(binary, 5, founders=3) as hosts:
        hosts.load("cold", objects)
        workload = Workload(workload_binary, hosts, [1, 2, 3], seed)
        change(hosts, chance, killed, [("join", "host-4"), ("join", "host-5")])
        change(hosts, chance, killed, [("set", "host-1", "--weight", "25")])
        change(hosts, chance, killed, [("leave", "host-5")])
        change(hosts, chance, killed, [("leave", "host-4")])
        print("killed:", ", ".join(f"{part} {count} times" for part, count in killed.items()))
        assert all(killed.values()), "some part of a transfer was never killed; take more objects"
        workload.conclude()
        for k in (4, 5):
            eventually(f"host {k} has dropped everything", lambda k=k: not left(hosts, k), 120, 1)


def test_join_under_overload(binary, objects=20_000):
    """The new host gets all of its data while the routers refuse requests."""
    with Hosts(binary, 4, founders=3) as hosts:
        hosts.load("cold", objects)
        # A preload would end the benchmark at its first missed deadline.
        options = ["--clients=1500", "--no-preload", *(f"--{kind}-query=timeout_ms=300" for kind in ("read", "write"))]
        refused = lambda: hosts.metric(1, "router", "atoll_http_overloaded_total")
        with subprocess.Popen(hosts.bench_command(900, *options, bucket="foreground", keys=2000), stdout=subprocess.DEVNULL) as load:
            try:
                before = eventually("requests are refused", refused)
                hosts.atoll("join", "host-4", "--yes")
                eventually("host 4 has its data", lambda: not health(hosts)["pending_moves"] and shares(hosts).get("host-4"), 600, 1)
                assert load.poll() is None and refused() > before
            finally:
                load.kill()
        eventually("the replicas are equal", lambda: not hosts.unequal(), 180, 1)
        assert len(hosts.atoll("list", "cold").splitlines()) == objects


def test_a_former_replica_stands_in(binary):
    with Hosts(binary, 3) as hosts:
        hosts.atoll("bucket", "set", "notes", "--n", "1")
        eventually("the copies begin to move", lambda: health(hosts)["pending_moves"] > 0)
        eventually("the former replicas have handed over", lambda: health(hosts)["pending_moves"] == 0, 180)
        hosts.stop(3)
        statuses = {request("PUT", f"{hosts.url(1)}/v1/kv/notes/{n}?timeout_ms=10000", "a").status for n in range(60)}
        assert statuses == {204}
        hosts.start(3)
        hosts.ready(3)
        eventually("the hints are delivered", lambda: hosts.hints() == 0)
        assert {request("GET", f"{hosts.url(1)}/v1/kv/notes/{n}?timeout_ms=10000").status for n in range(60)} == {200}

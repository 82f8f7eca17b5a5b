"""Hosts that return with empty volumes replace their former selves, or wait for one command. They never create a second cluster."""

import json
import shutil
import signal
import subprocess
import threading
import time

import pytest

from tests.support.harness import eventually
from tests.support.hosts import MEMBERSHIP, STORAGE, Hosts, Workload, named, sh
from tests.support.http import get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

REPLACES = {"membership": {"join.auto": True, "join.replace": True}}
KEYS = [f"object-{number}" for number in range(300)]


def wipe(hosts, *numbers):
    for k in numbers:
        hosts.kill(k)
    for k in numbers:
        shutil.rmtree(hosts.data(k))
        hosts.start(k)


def is_ready(hosts, k):
    return request("GET", f"{hosts.url(k, STORAGE + 1)}/readyz").status == 200


def problems(hosts, at):
    return {(p["name"], p["problem"]): p["detail"] for p in get_json(f"{hosts.url(at)}/v1/cluster/health").get("host_problems", [])}


def statuses(hosts, at):
    return {key: request("GET", f"{hosts.url(at)}/v1/kv/kept/{key}").status for key in KEYS}


def filled(hosts):
    hosts.load("kept", len(KEYS))
    eventually("the replicas are equal", lambda: not hosts.unequal())


def test_each_host_in_turn(binary, workload_binary):
    """The next volume is lost as soon as the last host is ready."""
    with Hosts(binary, 4, settings=REPLACES) as hosts:
        filled(hosts)
        workload = Workload(workload_binary, hosts, [4], seed=1, clients=2)
        for k in (1, 2, 3):
            wipe(hosts, k)
            hosts.ready(k)
        assert set(statuses(hosts, 1).values()) == {200}
        assert [list(named(hosts, f"host-{k}")) for k in (1, 2, 3)] == [["member"]] * 3
        workload.conclude()


def test_waits_for_the_other_replicas(binary):
    """With a second host down, the empty one waits and says why. It continues when that host returns. Its old volume is then rejected."""
    with Hosts(binary, 3, settings=REPLACES) as hosts:
        filled(hosts)
        hosts.kill(2)
        hosts.kill(3)
        old = hosts.data(3).rename(hosts.data(3).with_suffix(".old"))
        hosts.start(3)
        detail = eventually("the reason is known", lambda: "only copy" in (text := problems(hosts, 1).get(("host-3", "not_replaced"), "")) and text)
        assert "atoll replace host-3 --lost" in detail and not is_ready(hosts, 3)
        assert {request("PUT", f"{hosts.url(at)}/v1/kv/new/{key}", b"v").status for at in (1, 3) for key in KEYS[:20]} == {503}, "it counts as a copy"
        hosts.start(2)
        hosts.ready(3)
        hosts.atoll("delete", "kept", KEYS[0])
        hosts.kill(3)
        shutil.rmtree(hosts.data(3))
        old.rename(hosts.data(3))
        hosts.start(3)
        eventually("the old volume is reported", lambda: ("host-3", "removed") in problems(hosts, 1))
        assert not is_ready(hosts, 3)
        for at in (1, 3):
            assert statuses(hosts, at) == dict.fromkeys(KEYS, 200) | {KEYS[0]: 404}


def test_founders_lost_together(binary, tmp_path):
    """The three seeds of five hosts are emptied. One command recovers what the other two have, and accepts the loss of the rest."""
    with Hosts(binary, 5) as hosts:
        filled(hosts)
        survivors = {named(hosts, f"host-{k}")["member"] for k in (4, 5)}
        placed = lambda key: {entry["node"] for entry in get_json(f"{hosts.url(4)}/v1/ring/preference?bucket=kept&key={key}")["list"][:3]}
        expected = {key: 200 if placed(key) & survivors else 404 for key in KEYS}
        (tmp_path / "hosts").write_text("".join(f"{hosts.ip(k)} peers.test\n" for k in hosts.numbers()))
        sh("mount", "--bind", tmp_path / "hosts", "/etc/hosts")
        seeds = {"seeds": [hosts.address(k, MEMBERSHIP) for k in (1, 2, 3)], "seed_dns": f"peers.test:{MEMBERSHIP}"}
        hosts.settings = {"membership": REPLACES["membership"] | seeds | {"join.founders": ["host-1", "host-2", "host-3"]}}
        hosts.cut([1, 2, 3], [4, 5])
        wipe(hosts, 1, 2, 3)
        time.sleep(10)
        assert not any(get_json(f"{hosts.url(k, MEMBERSHIP)}/v1/cluster").get("cluster") for k in (1, 2, 3)), "a second cluster"
        hosts.heal()
        eventually("all three wait", lambda: sum(problem == "not_replaced" for _, problem in problems(hosts, 4)) == 3)
        assert not any(is_ready(hosts, k) for k in (1, 2, 3))
        assert all(404 not in statuses(hosts, at).values() for at in (1, 4))
        command = ["replace", "host-1", "host-2", "host-3", "--lost", "--yes", "--wait", "--json"]
        if 404 in expected.values():
            refused = subprocess.run([binary, "--endpoint", hosts.url(4), *command], capture_output=True, text=True, check=False)
            assert refused.returncode and "--accept-data-loss" in refused.stderr, refused
        assert json.loads(hosts.atoll(*command, "--accept-data-loss", endpoint=4))["complete"]
        for k in (1, 2, 3):
            hosts.ready(k)
        eventually("the cluster is healthy", lambda: get_json(f"{hosts.url(1)}/v1/cluster/health")["status"] == "healthy")
        assert statuses(hosts, 1) == expected


def test_loss_is_accepted_once(binary):
    """A bucket with one replica loses a host. One `accept-loss` makes all its partitions readable, even at a router that learns of the loss late."""
    with Hosts(binary, 3, partitions=1024) as hosts:
        hosts.atoll("bucket", "set", "kept", "--n", "1", "--wait")
        hosts.load("kept", len(KEYS))
        hosts.kill(3)
        shutil.rmtree(hosts.data_dir(3, "storage-node"))
        agent = hosts.processes[1, "membership"]
        agent.send_signal(signal.SIGSTOP)
        hosts.start(3)
        eventually("the loss is reported", lambda: "no_holder" in hosts.atoll("transfers"))
        threading.Timer(3, agent.send_signal, [signal.SIGCONT]).start()
        hosts.atoll("transfers", "accept-loss", "--all", "--data-is-lost")
        assert "no_holder" not in hosts.atoll("transfers")
        eventually("every key is found or absent", lambda: set(statuses(hosts, 1).values()) == {200, 404})
        hosts.ready(3)

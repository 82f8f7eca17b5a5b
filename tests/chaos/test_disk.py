"""The disk of one of three hosts is full, also when it starts, then its syncs fail: the cluster keeps answering, and the
host recovers by itself when the disk does."""

import subprocess
from pathlib import Path

import pytest

from tests.chaos.faults import empty, fill, mount_new, state
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch, get_json, request

pytestmark = [pytest.mark.ci, pytest.mark.chaos, pytest.mark.isolated]

SMALL, LARGE = "24m", "256m"


def put(hosts, k, name, body):
    """One default write through host `k`; its status."""
    return request("PUT", f"{hosts.url(k)}/v1/kv/disk/{name}", body).status


def read_everywhere(hosts, names, body):
    """Default reads of `names` through every host, each of which must give `body`."""
    for name in names:
        for k in hosts.numbers():
            # What fails raises here, with its status.
            answer = fetch("GET", f"{hosts.url(k)}/v1/kv/disk/{name}")
            assert answer.body == body, f"{name} through host {k}"


def test_full(binary, tmp_path):
    """A 24 MiB disk fills up under host 1."""
    mount = mount_new(tmp_path, f"size={SMALL}")
    with Hosts(binary, 3, data_dirs={(1, "storage-node"): mount / "data"}) as hosts:
        written = 0
        while state(hosts, 1) == "healthy":
            for _ in range(20):
                status = put(hosts, 1 + written % 3, f"fill-{written}", bytes(32_000))
                assert status == 204, f"write {written}: {status}"
                written += 1
            assert written < 5_000, "the disk never filled up"
        print(f"host 1 is {state(hosts, 1)} after {written} writes; all of them were acknowledged")
        for i in range(60):
            assert put(hosts, 1 + i % 3, f"while-full-{i}", b"x") == 204, i
        print("the cluster goes on taking writes through all three routers")
        read_everywhere(hosts, [f"fill-{i}" for i in range(0, written, written // 20)], bytes(32_000))
        read_everywhere(hosts, [f"while-full-{i}" for i in range(60)], b"x")
        assert state(hosts, 1) != "healthy", "the disk is not full any more"
        print("what was written before and since is read through all three routers")
        answer = request("DELETE", f"{hosts.url(1)}/v1/kv/disk/fill-0?w=all")
        assert answer.status == 204
        print("a delete is taken by the full host too")
        subprocess.run(["mount", "-o", f"remount,size={LARGE}", mount], check=True)
        eventually("host 1 takes writes again", lambda: state(hosts, 1) == "healthy")
        eventually("the replicas are equal", lambda: not hosts.unequal(), 120, 1)
        print("space returned: host 1 recovered by itself and has caught up")


def start_anew(hosts, mount):
    """Kills host 1 and starts it with a full disk."""
    hosts.kill(1)
    fill(mount)
    hosts.start(1)
    eventually("host 1 serves", lambda: hosts.is_ready(1))


def test_start_on_full(binary, tmp_path):
    """Everything of host 1 is on a disk without a free byte, and the host is killed and started again."""
    mount = mount_new(tmp_path, f"size={LARGE}")
    services = ("membership", "storage-node", "anti-entropy-worker")
    with Hosts(binary, 3, data_dirs={(1, service): mount / service for service in services}) as hosts:
        # What is in the log needs room in the file at the next start.
        for i in range(60):
            assert put(hosts, 1, f"before-{i}", bytes(20_000)) == 204
        start_anew(hosts, mount)
        read_everywhere(hosts, ["before-0"], bytes(20_000))
        assert put(hosts, 1, "while-full", b"x") == 204
        print("host 1 starts on a full disk, and clients read and write through it")
        hosts.atoll("bucket", "set", "sessions", "--reconciliation", "lww", endpoint=2)
        empty(mount)
        eventually("host 1 knows the settings of a bucket that were made meanwhile",
                   lambda: "lww" in hosts.atoll("bucket", "get", "sessions", endpoint=1))
        hosts.atoll("bucket", "set", "sessions", "--n", "2", endpoint=1)
        eventually("host 1 takes writes again", lambda: state(hosts, 1) == "healthy")
        eventually("the replicas are equal", lambda: not hosts.unequal(), 120, 1)
        print("there is room again: all its processes go on without another start")
        start_anew(hosts, mount)
        hosts.kill(1)
        empty(mount)
        hosts.start(1)
        eventually("all hosts believe host 1", lambda: "healthy" in hosts.atoll("health", endpoint=2))
        print("the next start counts as the newer one, although the last one left no trace")


def test_failing_sync(binary, tmp_path):
    """fdatasync fails on host 1 for a while."""
    shim, control = tmp_path / "faults.so", tmp_path / "control"
    source = Path(__file__).with_name("faults.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-O1", "-o", shim, source, "-ldl"], check=True)
    control.write_text("0")
    environment = {(1, "storage-node"): {"LD_PRELOAD": str(shim), "FAULTS_CONTROL": str(control)}}
    with Hosts(binary, 3, environment=environment) as hosts:
        # An epoch under which nothing was minted does not end: host 1 must have coordinated something.
        for i in range(60):
            assert put(hosts, 1 + i % 3, f"before-{i}", b"x") == 204
        epoch = get_json(f"{hosts.url(1, 7710)}/v1/store")["epoch"]
        control.write_text("1")
        for i in range(60):
            assert put(hosts, 1 + i % 3, f"sync-{i}", b"x") == 204, i
        failures = hosts.metric(1, "storage-node", "atoll_store_commit_failures_total")
        assert failures > 0, "the fault was never met"
        print(f"{failures:.0f} commits of host 1 failed; all 60 writes were acknowledged by the others")
        read_everywhere(hosts, [f"{when}-{i}" for when in ("before", "sync") for i in range(60)], b"x")
        print("what was written before and since is read through all three routers")
        control.write_text("0")
        eventually("host 1 takes writes again", lambda: state(hosts, 1) == "healthy")
        assert get_json(f"{hosts.url(1, 7710)}/v1/store")["epoch"] > epoch, "a failed sync ends the epoch"
        eventually("the replicas are equal", lambda: not hosts.unequal(), 120, 1)
        print("syncs work again: host 1 recovered by itself under a new epoch and has caught up")

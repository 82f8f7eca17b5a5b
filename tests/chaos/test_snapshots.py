"""Any host with current data detects a snapshot that lacks a reaped tombstone."""

import json
import shutil
import signal
import time
from pathlib import Path

import pytest

from tests.chaos.faults import Faults
from tests.support.harness import eventually
from tests.support.hosts import SERVICES, STORAGE, Hosts
from tests.support.http import get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

GRACE_S = 90
KEYS = 8
SETTINGS = {"anti-entropy-worker": {"tombstone_grace_s": GRACE_S, "settle_interval_s": 2}}


def status(hosts: Hosts, k: int, method: str, path: str) -> int:
    body = "x" if method == "PUT" else None
    return request(method, f"{hosts.url(k)}/v1/kv/carts/{path}", body).status


def stored(hosts: Hosts, k: int) -> float:
    return hosts.metric(k, "storage-node", "atoll_names_rows")


def test_snapshot_of_a_lagging_host(binary: Path, tmp_path: Path) -> None:
    """Host 3 misses deletes, and is still in use later. Its only peer after the restore has a disk that has reaped nothing."""
    with Hosts(binary, 3, settings=SETTINGS, partitions=8) as hosts:
        for n in range(KEYS):
            eventually("all hosts have the value", lambda n=n: status(hosts, 1, "PUT", f"{n}?pw=3") == 204)
        hosts.cut([1, 2], [3])
        for n in range(KEYS):
            eventually("it is deleted", lambda n=n: status(hosts, 1, "DELETE", f"{n}") == 204)
        # A store notes every 30 seconds that it is in use.
        time.sleep(35)
        hosts.stop(3)
        disk = hosts.data_dir(3, "storage-node")
        shutil.copytree(disk, tmp_path / "snapshot")
        hosts.heal()
        hosts.start(3)
        eventually("the tombstones are removed", lambda: not any(stored(hosts, k) for k in (1, 2, 3)), 4 * GRACE_S, 2)

        hosts.stop(2)
        shutil.rmtree(hosts.data_dir(2, "storage-node"))
        hosts.start(2)
        eventually("host 2 has its partitions again", lambda: status(hosts, 2, "GET", "0?pr=3") == 404)
        for k in (1, 2, 3):
            hosts.stop(k)
        shutil.rmtree(disk)
        shutil.copytree(tmp_path / "snapshot", disk)

        hosts.start(3)
        eventually("it waits for a peer", lambda: "may contain deleted values" in hosts.log(3, "storage-node"))
        assert status(hosts, 3, "GET", "0?r=1") == 503
        hosts.start(2)
        eventually("it sets the snapshot aside", lambda: hosts.metric(3, "storage-node", "atoll_store_quarantines_total") > 0)
        for n in range(KEYS):
            eventually("the key is absent", lambda n=n: status(hosts, 3, "GET", f"{n}?r=1") == 404)


def test_snapshots_that_serve_before_they_meet_a_current_host(binary: Path, tmp_path: Path) -> None:
    """They confirm each other, or have a slow clock, or a ring without the current hosts. None may pass its values on."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, founders=1, settings=SETTINGS, environment=faults.environment, partitions=8) as hosts:

        def snapshot(name: str, *numbers: int) -> None:
            for k in numbers:
                hosts.signal(k, signal.SIGSTOP)
                shutil.copytree(hosts.data(k), tmp_path / f"{name}-{k}")
                hosts.signal(k, signal.SIGCONT)

        def check(*names: str, paused: int | None = None) -> None:
            """Restores each host from the snapshot of that name. Those that are not current start first, and one may sleep until the others have met."""
            restored = [k for k, name in enumerate(names, 1) if name != "current"]
            for k, name in enumerate(names, 1):
                hosts.kill(k)
                for service in SERVICES:
                    shutil.rmtree(hosts.data_dir(k, service))
                    shutil.copytree(tmp_path / f"{name}-{k}" / service, hosts.data_dir(k, service))
            for k in restored:
                hosts.start(k)
            eventually("a snapshot serves", lambda: status(hosts, restored[0], "GET", "0?r=1") == 200)
            if paused:
                hosts.signal(paused, signal.SIGSTOP)
            for k in hosts.numbers():
                if k not in restored:
                    hosts.start(k)
            if paused:
                eventually("the other snapshot is set aside", lambda: hosts.metric(restored[0], "storage-node", "atoll_store_quarantines_total") > 0)
                # The new store learns within a second how far the others have reaped.
                time.sleep(2)
                hosts.signal(paused, signal.SIGCONT)

            def are_absent() -> bool:
                return {status(hosts, k, "GET", f"{n}?pr=3") for k in hosts.numbers() for n in range(KEYS)} == {404}

            eventually(f"the keys are absent after {names}", are_absent, 120)

        for n in range(KEYS):
            eventually("the host has the value", lambda n=n: status(hosts, 1, "PUT", f"{n}?w=1") == 204)
        # A new store notes within a second that it is in use.
        time.sleep(2)
        snapshot("alone", 1)
        for k in (2, 3):
            hosts.atoll("stage", "join", f"host-{k}")
        hosts.atoll("commit", json.loads(hosts.atoll("plan", "--json"))["plan"])
        eventually("all hosts hold the keys", lambda: all(hosts.metric(k, "storage-node", "atoll_partitions_held") == 8 for k in (2, 3)))
        time.sleep(2)
        snapshot("old", 2, 3)
        taken = time.time()
        for n in range(KEYS):
            eventually("it is deleted", lambda n=n: status(hosts, 1, "DELETE", f"{n}?pw=3") == 204)
        eventually("the tombstones are removed", lambda: not any(stored(hosts, k) for k in (1, 2, 3)), 4 * GRACE_S, 2)
        snapshot("current", 1, 2, 3)

        check("current", "old", "old")
        check("current", "old", "old", paused=3)
        check("alone", "current", "current")
        hosts.kill(3)
        faults.set_clock(3, taken - time.time())
        check("current", "current", "old")


def test_a_new_disk_with_a_slow_clock(binary: Path, tmp_path: Path) -> None:
    """The storage node takes its incarnation from that clock, so it is lower than the one that its peers know."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment, partitions=8) as hosts:
        eventually("host 2 has sent to all", lambda: status(hosts, 2, "PUT", "0?pw=3") == 204)
        hosts.kill(2)
        shutil.rmtree(hosts.data_dir(2, "storage-node"))
        faults.set_clock(2, -600)
        hosts.start(2)
        horizon = f"{hosts.url(2, STORAGE)}/v1/reap/horizon"
        eventually("its peers respond to it", lambda: "spread_by" in get_json(horizon))

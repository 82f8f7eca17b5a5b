"""Any host with current data detects a snapshot that lacks a reaped tombstone."""

import shutil
import time
from pathlib import Path

import pytest

from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import request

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

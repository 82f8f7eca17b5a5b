"""A volume is filled. Deletes make room for new values, and `atoll compact` returns the space under load.

There is one host, so no other replica can hide a request that it fails."""

import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.chaos.faults import mount_new
from tests.chaos.sites import WORKER
from tests.chaos.writers import Objects
from tests.support.harness import eventually
from tests.support.hosts import STORAGE, Hosts
from tests.support.http import get_json

pytestmark = pytest.mark.isolated

# The disk space of the idempotency keys of one put and one delete, until they have settled.
KEY_BYTES = 200


def sizes(folder: Path) -> tuple[int, int]:
    """Bytes of the data files and the log: on the disk, and by their lengths."""
    files = [path.stat() for path in folder.iterdir() if not path.name.startswith("reserve")]
    return sum(file.st_blocks * 512 for file in files), sum(file.st_size for file in files)


def compacts_to_a_quarter(hosts: Hosts, data: Path, full: tuple[int, int]) -> bool:
    """True if `data` has a quarter of its `full` sizes. Otherwise waits, and compacts it for the next check."""
    if all(now <= before / 4 for now, before in zip(sizes(data), full, strict=True)):
        return True
    time.sleep(30)
    hosts.atoll("compact")
    return False


def load(objects: Objects, stop: threading.Event) -> int:
    """Puts, reads and deletes until `stop`; the number of requests. None may fail."""
    requests = 0
    while not stop.is_set():
        refused = objects.put(4)
        assert not refused, refused[0]
        objects.check(objects.live[:4] + objects.live[-4:])
        objects.delete(4)
        requests += 16
    return requests


@pytest.mark.parametrize(("megabytes", "value_bytes"), [pytest.param(100, 10_000, marks=pytest.mark.ci), pytest.param(400, 1000, marks=pytest.mark.scale)])
def test_space_is_returned(binary, tmp_path, megabytes, value_bytes):
    mount = mount_new(tmp_path, f"size={megabytes * 10**6}")
    data = mount / "data"
    with Hosts(binary, 1, data_dirs={(1, "storage-node"): data}, settings={WORKER: {"settle_interval_s": 62}}) as hosts:
        objects = Objects(hosts, value_bytes)
        while not (refused := objects.put(objects.lines)):
            pass
        assert refused[0]["code"] == "store_full", refused[0]
        count, full = len(objects.live), sizes(data)
        print(f"the volume is full after {count} objects: {full[0] >> 20} MiB on the disk, {full[1] >> 20} MiB long")
        objects.delete(count // 2)
        eventually("the host takes values", lambda: get_json(f"{hosts.url(1, STORAGE)}/v1/store")["state"] == "healthy")
        for _ in range(count // 20 // objects.lines):
            refused = objects.put(objects.lines)
            assert not refused, refused[0]
        print(f"after half of them are deleted, puts succeed again: {sizes(data)[0] >> 20} MiB on the disk")
        objects.delete(len(objects.live) - count // 10)
        stop = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            requests = pool.submit(load, objects, stop)
            try:
                print(hosts.atoll("compact"), end="")
            finally:
                stop.set()
        after = sizes(data)
        print(f"a tenth is left, compacted beside {requests.result()} requests: {after[0] >> 20} MiB on the disk, {after[1] >> 20} MiB long")
        assert all(now <= before / 4 + count * KEY_BYTES for now, before in zip(after, full, strict=True))
        assert hosts.metric(1, "storage-node", "atoll_store_commit_failures_total") == 0
        # Under load the reserve also has the room for the log's changes. At rest it is about a sixteenth of the volume.
        eventually("the reserve shrinks", lambda: (data / "reserve").stat().st_size <= shutil.disk_usage(mount).total / 10)
        hosts.kill(1)
        hosts.start(1)
        hosts.ready(1)
        eventually("the host serves", lambda: objects.batch("get", objects.live[:1])[0]["status"] == 200)
        objects.check(objects.live)
        print(f"after a kill all {len(objects.live)} objects are there")
        # Idempotency keys must outlive the compaction. They are removed when their ten minutes have settled.
        eventually("the whole directory shrinks", lambda: compacts_to_a_quarter(hosts, data, full), 16 * 60)

#!/usr/bin/env python3
"""A volume is filled. Deletes make room for new values, and `atoll compact` returns the space under load.

There is one host, so no other replica can hide a request that it fails.

Usage: space.py BINARY [MEGABYTES [VALUE_BYTES]]
"""

import json
import os
import shutil
import sys
import tempfile
import threading
import urllib.request
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import STORAGE, Hosts, eventually, get_json, sh

BATCH_BYTES, BATCH_LINES = 500_000, 200


class Objects:
    """The objects of one bucket, by number, and which of them exist."""

    def __init__(self, hosts: Hosts, value_bytes: int) -> None:
        self.hosts, self.value_bytes, self.written = hosts, value_bytes, 0
        self.lines = max(1, min(BATCH_LINES, BATCH_BYTES // value_bytes))
        self.live: list[int] = []

    def value(self, number: int) -> str:
        return f"{number:09}." * (self.value_bytes // 10)

    def batch(self, op: str, numbers: Iterable[int]) -> list[dict]:
        lines = [{"op": op, "bucket": "space", "key": f"k{n}"} | ({"value": self.value(n)} if op == "put" else {}) for n in numbers]
        body = "".join(json.dumps(line) + "\n" for line in lines).encode()
        with urllib.request.urlopen(f"{self.hosts.url(1)}/v1/batch?r=1&w=1&timeout_ms=60000", body, timeout=90) as answer:
            return [json.loads(line) for line in answer]

    def put(self, count: int) -> list[dict]:
        """Puts new objects; the refusals."""
        numbers = range(self.written, self.written + count)
        self.written += count
        answers = self.batch("put", numbers)
        self.live += [n for n, answer in zip(numbers, answers, strict=True) if answer["status"] == 204]
        return [answer for answer in answers if answer["status"] != 204]

    def delete(self, count: int) -> None:
        """Deletes the oldest objects. Their keys are hashed, so they are all over the file."""
        gone, self.live = self.live[:count], self.live[count:]
        for at in range(0, count, BATCH_LINES):
            failed = [answer for answer in self.batch("delete", gone[at : at + BATCH_LINES]) if answer["status"] != 204]
            assert not failed, failed[0]

    def check(self, numbers: list[int]) -> None:
        for at in range(0, len(numbers), self.lines):
            part = numbers[at : at + self.lines]
            for n, answer in zip(part, self.batch("get", part), strict=True):
                assert answer.get("value") == self.value(n), f"k{n}: {str(answer)[:300]}"


def sizes(folder: Path) -> tuple[int, int]:
    """Bytes of the data files and the log: on the disk, and by their lengths."""
    files = [path.stat() for path in folder.iterdir() if path.name != "reserve"]
    return sum(file.st_blocks * 512 for file in files), sum(file.st_size for file in files)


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


def main(binary: str, mount: Path, value_bytes: int) -> None:
    data = mount / "data"
    with Hosts(binary, 1, data_dirs={(1, "storage-node"): data}) as hosts:
        objects = Objects(hosts, value_bytes)
        while not (refused := objects.put(objects.lines)):
            pass
        assert refused[0]["code"] == "store_full", refused[0]
        count, full = len(objects.live), sizes(data)
        print(f"the volume is full after {count} objects: {full[0] >> 20} MiB on the disk, {full[1] >> 20} MiB long")
        objects.delete(count // 2)
        eventually("the host takes values", lambda: get_json(f"{hosts.url(1, STORAGE)}/v1/store")["state"] == "healthy", 60)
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
        assert after[0] <= full[0] / 4 and after[1] <= full[1] / 4
        assert hosts.metric(1, "storage-node", "atoll_store_commit_failures_total") == 0
        # Under load the reserve also has the room for the log's changes. At rest it is about a sixteenth of the volume.
        eventually("the reserve shrinks", lambda: (data / "reserve").stat().st_size <= shutil.disk_usage(mount).total / 10, 60)
        hosts.kill(1)
        hosts.start(1)
        hosts.ready(1)
        eventually("the host serves", lambda: objects.batch("get", objects.live[:1])[0]["status"] == 200, 60)
        objects.check(objects.live)
        print(f"after a kill all {len(objects.live)} objects are there")


if __name__ == "__main__":
    megabytes, value_bytes = (int(word) for word in [*sys.argv[2:], *["100", "10000"][len(sys.argv) - 2 :]])
    with tempfile.TemporaryDirectory(prefix="atoll-space-") as folder:
        sh("mount", "-t", "tmpfs", "-o", f"size={megabytes * 10**6}", "tmpfs", folder)
        try:
            main(os.path.abspath(sys.argv[1]), Path(folder), value_bytes)
        finally:
            sh("umount", folder)

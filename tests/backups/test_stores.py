"""Backups on bad days, and in object stores that differ from MinIO."""

import threading
import time
import zlib

import pytest

from tests.backups.lab import cluster, minio, names, proxy

pytestmark = pytest.mark.backups

S3 = "s3://backups/atoll"


def test_object_lock_without_bulk_delete(binary):
    def rule(request):
        has_checksum = any(name.lower().startswith("x-amz-checksum-") for name in request.headers)
        return 400 if request.command == "POST" or (request.command == "PUT" and not has_checksum) else None

    with cluster(binary, 1) as live, minio(live), proxy(live, rule):
        live.write("put", "orders", names("order", 20), value="paid")
        live.run("backup", "--out", S3)
        assert live.json("backup", "--out", S3, "--full", "--keep-last", 1)["pruned"]["freed_bytes"] > 0
        live.run("backup", "verify", S3)


@pytest.mark.parametrize(("method", "path", "hangs"), [("PUT", "/atoll/backups/", False), ("DELETE", "/atoll/data/", True)])
def test_outage(binary, method, path, hangs):
    """For a minute, from a step under a lock on, requests are refused or get no response."""
    ends, over = [], threading.Event()

    def rule(request):
        if not ends and request.command == method and path in request.path:
            ends.append(time.monotonic() + 65)
        left = ends[0] - time.monotonic() if ends else 0
        if left > 0 and hangs:
            over.wait(left)
        return 503 if left > 0 else None

    with cluster(binary, 1) as live, minio(live):
        live.write("put", "orders", names("order", 200), value="paid")
        first = live.json("backup", "--out", S3)["id"]
        with proxy(live, rule):
            assert live.json("backup", "--out", S3, "--full", "--keep-last", 1)["pruned"]["deleted"] == [first]
        assert ends
        live.run("backup", "verify", S3)


def test_erased(binary):
    """A deleted value leaves the location within the renewal period."""
    with cluster(binary, 1) as live:
        out = live.folder / "backups"

        def copies():
            return sum(b"Private Street" in zlib.decompressobj(-15).decompress(file.read_bytes()[6:]) for file in out.glob("data/*/*"))

        live.write("put", "profiles", names("user", 1000), value="an address")
        live.write("put", "profiles", names("erased", 20), value="12 Private Street")
        live.run("backup", "--out", out)
        live.write("delete", "profiles", names("erased", 20))
        for _ in range(12):
            left = copies()
            live.run("backup", "--out", out, "--keep-last", 1)
            assert copies() <= left
        assert copies() == 0


def test_partial(binary):
    """Most hosts are down. What is reachable is saved, but not restored by accident."""
    with cluster(binary, 5) as live:
        out = live.folder / "backups"
        live.write("put", "orders", names("order", 500), value="paid")
        complete = live.json("backup", "--out", out)["id"]
        for host in (3, 4, 5):
            live.dev("stop", host, "--kill")
        partial = live.json("backup", "--out", out, "--partial", "--hints-wait-s", 0)
        assert partial["partial"] and partial["unreachable_partitions"] > 0 and 0 < partial["records"] < 500, partial
        assert "partial" in live.run("backup", "verify", out)
        with cluster(binary, 1) as new:
            assert complete in new.run("restore", out, code=2)
            new.run("restore", out, "--backup", partial["id"])
            assert len(new.state("orders")) == partial["records"]

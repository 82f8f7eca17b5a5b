"""A full disk serves every read and delete, whoever has filled it, also after a kill. On a file system that is not
supported, a compaction without room for a copy is refused.

Most scenarios have one host, so no other replica can hide a request that it fails."""

import subprocess
from pathlib import Path

import pytest

from tests.chaos.faults import fill, mount_new, state
from tests.chaos.writers import Objects
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch

pytestmark = [pytest.mark.ci, pytest.mark.isolated]

# redb rounds these up to nearly twice their size.
LARGE, MEDIUM = 530_000, 66_000


def host_on(binary: str, mount: Path) -> Hosts:
    return Hosts(binary, 1, data_dirs={(1, "storage-node"): mount / "data"})


def fill_with_values(objects: Objects) -> None:
    while not (refused := objects.put(objects.lines)):
        pass
    assert refused[0]["code"] == "store_full", refused[0]


def restart(objects: Objects, mount: Path, keeps_reserve: bool = True) -> None:
    """Kills the host, takes the last free byte, and starts the host."""
    objects.hosts.kill(1)
    if not keeps_reserve:
        (mount / "data/reserve").unlink()
    fill(mount)
    objects.hosts.start(1)
    objects.hosts.ready(1)
    eventually("the host serves", lambda: objects.batch("get", objects.live[:1])[0]["status"] == 200)


def assert_no_failed_commit(hosts: Hosts) -> None:
    assert hosts.metric(1, "storage-node", "atoll_store_commit_failures_total") == 0


def test_filled_by_values(binary, tmp_path):
    mount = mount_new(tmp_path, "size=100m")
    with host_on(binary, mount) as hosts:
        objects = Objects(hosts, LARGE)
        objects.lines = 4
        fill_with_values(objects)
        count = len(objects.live)
        while objects.live:
            objects.check(objects.live[-1:])
            objects.delete(1)
        assert_no_failed_commit(hosts)
        eventually("the host takes values", lambda: not objects.put(1))
        print(f"{count} large values fill the disk; all are read and deleted, and the host takes values again")


def test_deletes_that_leave_a_value(binary, tmp_path):
    """All three replicas are full, so each must tell such a delete from a put."""
    mount = mount_new(tmp_path, "size=300m")
    with Hosts(binary, 3, data_dirs={(k, "storage-node"): mount / str(k) for k in (1, 2, 3)}) as hosts:

        def send(method: str, key: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> tuple[str | None, bytes]:
            quorum = "r" if method == "GET" else "w"
            response = fetch(method, f"{hosts.url(1)}/v1/kv/shop/{key}?{quorum}=all", body, headers)
            return response.headers.get("x-atoll-context"), response.body

        seen = {}
        for method, key, first, second in (("POST", "cart", b'{"add":["book"]}', b'{"add":["pen"]}'), ("PUT", "note", b"old", b"new")):
            send(method, key, first)
            seen[key] = send("GET", key)[0]
            send(method, key, second)
        fill(mount)
        eventually("all hosts refuse values", lambda: all(state(hosts, k) == "full" for k in hosts.numbers()))
        for key, rest in (("cart", b'["pen"]'), ("note", b"new")):
            for _attempt in range(2):
                send("DELETE", key, headers={"X-Atoll-Context": seen[key], "Idempotency-Key": "checkout"})
            assert send("GET", key)[1].strip() == rest
        print("on three full disks a delete removes what it has seen and leaves the rest, also when it is retried")


def test_filled_by_another_program(binary, tmp_path):
    mount = mount_new(tmp_path, "size=512m")
    with host_on(binary, mount) as hosts:
        objects = Objects(hosts, MEDIUM)
        for _ in range(30):
            assert not objects.put(objects.lines)
        restart(objects, mount)
        objects.check(objects.live)
        eventually("the host refuses values", lambda: state(hosts, 1) == "full")
        for _ in range(100):
            fill(mount)
            objects.delete(1)
        assert_no_failed_commit(hosts)
        print("after a kill the host starts without a free byte, and deletes while another program takes all freed space")
        (mount / "ballast").unlink()
        eventually("the host takes values", lambda: not objects.put(1))
        for _ in range(10):
            assert not objects.put(objects.lines)
        restart(objects, mount, keeps_reserve=False)
        objects.check(objects.live)
        print("without its reserve, and with no room for its log, the host starts and serves every value")
        (mount / "ballast").unlink()
        eventually("the host takes values", lambda: not objects.put(1))
        objects.check(objects.live)


def test_unsupported_file_system(binary, tmp_path):
    """An overlay can punch holes, but hides the file system that would have to free them."""
    below = mount_new(tmp_path / "below", "size=60m")
    layers = {name: below / name for name in ("lowerdir", "upperdir", "workdir")}
    for layer in layers.values():
        layer.mkdir()
    options = ",".join(f"{name}={layer}" for name, layer in layers.items())
    mount = mount_new(tmp_path / "overlay", options, "overlay")
    with host_on(binary, mount) as hosts:
        assert "the file system is not ext4 or XFS" in hosts.log(1, "storage-node")
        objects = Objects(hosts, MEDIUM)
        fill_with_values(objects)
        objects.delete(len(objects.live) // 2)
        done = subprocess.run([binary, "--endpoint", hosts.url(1), "--timeout-ms", "20000", "compact"], capture_output=True, text=True, check=False)
        assert done.returncode == 1 and "compaction needs" in done.stderr, done
        objects.check(objects.live)
        print("on a file system that is not supported, the host warns, and refuses a compaction in place")

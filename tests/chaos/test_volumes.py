"""Volumes that fail as a whole cost nothing. A file that stays unreadable is set aside, and can be moved back."""

import concurrent.futures
import contextlib
import re
import struct
import subprocess
import threading
import time
from pathlib import Path

import pytest

from tests.chaos.test_health import is_healthy
from tests.support.harness import eventually
from tests.support.hosts import SERVICES, STORAGE, Hosts, sh
from tests.support.http import request

pytestmark = [pytest.mark.isolated, pytest.mark.needs("gcc")]

RUNBOOK = Path(__file__).parents[2] / "docs/runbooks/AtollFilesSetAside.md"
FAULTS = [None, "error", "short", "zeros", "hang"]
IMPATIENT = {"storage-node": {"store.damage_s": 1}}


class Volumes:
    """The volumes of all hosts, which fail together."""

    def __init__(self, folder):
        self.root = folder / "volumes"
        self.library = folder / "volume.so"
        self.control = folder / "control"
        self.control.write_bytes(bytes(32))
        sh("gcc", "-shared", "-fPIC", "-o", self.library, Path(__file__).with_name("volume.c"))

    def hosts(self, binary, count, settings=None):
        variables = {"LD_PRELOAD": str(self.library), "VOLUME_CONTROL": str(self.control), "VOLUME_PATH": str(self.root)}
        folders = {(k, service): self.root / str(k) / service for k in range(1, count + 1) for service in SERVICES}
        return Hosts(binary, count, settings=settings, environment=dict.fromkeys(folders, variables), data_dirs=folders)

    def set(self, is_down=False, unreadable=None):
        with self.control.open("r+b") as file:
            file.write(struct.pack("QQ", is_down, unreadable.stat().st_ino if unreadable else 0))

    def fail_records(self, fault=None, numbers=(), with_membership=False):
        """`fault` is one of FAULTS, for the hosts with these numbers."""
        with self.control.open("r+b") as file:
            file.seek(16)
            file.write(struct.pack("QQ", FAULTS.index(fault), sum(1 << k for k in numbers) | with_membership))

    def set_aside(self):
        return sorted(path.name.split(".damaged")[0] for path in self.root.rglob("*.damaged*"))


def put(hosts, key):
    return request("PUT", f"{hosts.url(key % hosts.count + 1)}/v1/kv/b/{key}", str(key)).status == 204


def fill(hosts):
    if hosts.count == 1:
        hosts.atoll("bucket", "set", "b", "--n", "1", "--r", "1", "--w", "1")
    keys = list(range(50))
    for key in keys:
        eventually("a write succeeds", lambda key=key: put(hosts, key))
    return keys


def check(hosts, keys):
    # One host cannot give the other buckets their three replicas.
    eventually("the cluster is healthy", lambda: hosts.is_ready(1) if hosts.count == 1 else is_healthy(hosts))
    for key in keys:
        eventually(f"key {key} is read", lambda key=key: request("GET", f"{hosts.url(1)}/v1/kv/b/{key}?r=all").text == str(key))


@contextlib.contextmanager
def traffic(hosts, acknowledged):
    stop = threading.Event()

    def write():
        key = max(acknowledged)
        while not stop.wait(0.1):
            key += 1
            with contextlib.suppress(OSError):
                if put(hosts, key):
                    acknowledged.append(key)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
        writing.result()


def flip_first_byte(path):
    content = path.read_bytes()
    path.write_bytes(bytes([content[0] ^ 1]) + content[1:])


def run_advised(hosts, k, command, *options):
    """Runs the `atoll damaged` command that health names for host `k`."""
    advice = re.compile(rf'of host-{k} [^`"]*`atoll (damaged {command} [^`]+)`')
    named = eventually(f"health has advice for host {k}", lambda: advice.search(hosts.atoll("health", "--json", check=False)))
    hosts.atoll(*named[1].split(), *options)


def await_reason(hosts, k, port):
    eventually(f"host {k} blames its volume", lambda: "the volume fails" in request("GET", f"{hosts.url(k, port + 1)}/readyz").text)


@pytest.mark.parametrize("seconds", [pytest.param(0, marks=pytest.mark.ci), pytest.param(60, marks=pytest.mark.chaos)])
def test_all_volumes_fail_while_running_and_during_a_start(binary, tmp_path, seconds):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3) as hosts:
        keys = fill(hosts)
        with traffic(hosts, keys):
            volumes.set(is_down=True)
            for k in hosts.numbers():
                await_reason(hosts, k, STORAGE)
            time.sleep(seconds)
            volumes.set()
            check(hosts, list(keys))

            for k in hosts.numbers():
                hosts.kill(k)
            volumes.set(is_down=True)
            for k in hosts.numbers():
                hosts.start(k)
                for service in ("membership", "storage-node", "anti-entropy-worker"):
                    await_reason(hosts, k, SERVICES[service])
            hosts.stop(1)
            hosts.start(1)
            time.sleep(seconds)
            volumes.set()
            for k in hosts.numbers():
                hosts.ready(k)
        check(hosts, keys)
        assert volumes.set_aside() == []


@pytest.mark.chaos
@pytest.mark.parametrize("is_running", [False, True])
def test_a_host_with_an_unreadable_file_rebuilds(binary, tmp_path, is_running):
    volumes = Volumes(tmp_path)
    with volumes.hosts(binary, 3) as hosts:
        keys = fill(hosts)
        if not is_running:
            hosts.kill(3)
        else:
            # The outage empties the cache.
            volumes.set(is_down=True)
            put(hosts, 101)
            await_reason(hosts, 3, STORAGE)
        volumes.set(unreadable=hosts.data_dir(3, "storage-node") / "records.redb")
        hosts.start(3)
        eventually("the store is set aside", lambda: volumes.set_aside() == ["records.log.0", "records.log.1", "records.redb"])
        check(hosts, keys)


@pytest.mark.parametrize("count", [pytest.param(1, marks=pytest.mark.ci), pytest.param(3, marks=pytest.mark.chaos)])
def test_the_runbook_moves_a_store_back(binary, count):
    steps = re.search(r"```\n(STAMP=.*?)```", RUNBOOK.read_text(), re.DOTALL)[1]

    with Hosts(binary, count, settings=IMPATIENT) as hosts:
        keys = fill(hosts)
        folders = {k: hosts.data_dir(k, "storage-node") for k in hosts.numbers()}
        for k, folder in folders.items():
            hosts.kill(k, "storage-node")
            flip_first_byte(folder / "records.redb")
        for k in folders:
            hosts.start(k)
        for k in folders:
            run_advised(hosts, k, "set-aside")
            eventually("the store is set aside", lambda k=k: hosts.metric(k, "storage-node", "atoll_store_set_aside_files") == 1)
        for k, folder in folders.items():
            hosts.stop(k)
            [aside] = folder.glob("records.redb.damaged-*")
            flip_first_byte(aside)
            subprocess.run(["sh", "-ec", re.sub(r"STAMP=\d+", "STAMP=" + aside.name.split("-")[1], steps)], cwd=folder, check=True)
        for k in folders:
            hosts.start(k)
        check(hosts, keys)


@pytest.mark.ci
def test_no_file_has_a_deleted_value_after_a_compaction(binary):
    secret = b"the address of a former customer"
    with Hosts(binary, 1) as hosts:
        fill(hosts)

        def holders():
            return [path.name for path in hosts.data(1).rglob("*") if path.suffix != ".tmp" and path.is_file() and secret in path.read_bytes()]

        urls = [f"{hosts.url(1)}/v1/kv/b/{key}" for key in ("in-the-file", "in-the-log")]
        assert request("PUT", urls[0], secret).status == 204
        hosts.atoll("compact")
        assert request("PUT", urls[1], secret).status == 204
        assert len(holders()) == 2
        for url in urls:
            assert request("DELETE", url).status == 204
        hosts.atoll("compact")
        assert holders() == []

"""A large cluster with default settings founds itself. A host joins and one is killed while a client writes and reads. No request may fail.

All hosts share one network namespace, and each has a loopback address of its own. Only the first three have routers."""

import contextlib
import json
import resource
import secrets
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.support.harness import eventually
from tests.support.hosts import MEMBERSHIP, ROUTER, SERVICES, STORAGE, WORKER, cpu_seconds
from tests.support.http import fetch, get_json

pytestmark = [pytest.mark.scale, pytest.mark.isolated]

ROUTERS, ZONES = 3, 3
# Each host is an owner of about 15 of a phase's keys.
KEYS_PER_HOST = 5
PATIENCE_S, REQUEST_S, IDLE_S = 900, 30, 10


def address(host: int, port: int) -> str:
    """Hosts are counted from 1."""
    return f"127.1.{host // 250}.{host % 250 + 1}:{port}"


class Cluster:
    """The processes of all hosts."""

    def __init__(self, binary: str, folder: Path, founders: int):
        self.binary, self.folder, self.founders, self.secret = binary, folder, founders, secrets.token_hex(32)
        self.processes: dict[tuple[int, str], subprocess.Popen[bytes]] = {}

    def settings(self, host: int, service: str) -> str:
        """As TOML. All hosts share the cores of this machine, so each process gets one thread for requests."""
        port, agent = SERVICES[service], address(host, MEMBERSHIP)
        ports = {"storage": STORAGE, "membership": MEMBERSHIP, "worker": WORKER}
        own = {
            "membership": {
                "name": f"host-{host}",
                "zone": f"zone-{host % ZONES}",
                "seeds": [address(seed, MEMBERSHIP) for seed in range(1, ROUTERS + 1) if seed != host],
                "join.auto": True,
                "join.founders": [f"host-{founder}" for founder in range(1, self.founders + 1)],
                "advertise.router": address(host, ROUTER) if host <= ROUTERS else "",
                **{f"advertise.{name}": address(host, at) for name, at in ports.items()},
            },
            "storage-node": {"membership": agent, "cluster_secret": self.secret},
            "router": {"membership": agent},
            "anti-entropy-worker": {"membership": agent, "storage": address(host, STORAGE)},
        }[service]
        common = {"listen": address(host, port), "metrics_listen": address(host, port + 1), "data_dir": str(self.folder / f"{host}-{service}")}
        return "".join(f"{name} = {json.dumps(value)}\n" for name, value in (common | own | {"runtime.worker_threads": 1}).items())

    def start(self, host: int) -> None:
        """Its processes end with this one, however that ends."""
        for service in SERVICES:
            if service == "router" and host > ROUTERS:
                continue
            config = self.folder / f"{host}-{service}.toml"
            config.touch(0o600)
            config.write_text(self.settings(host, service))
            with config.with_suffix(".log").open("wb") as log:
                command = [self.binary, service, "--exit-on-stdin-eof", "--config", config]
                self.processes[host, service] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)

    def kill(self, host: int) -> None:
        """Kills one host."""
        killed = [self.processes.pop(key) for key in list(self.processes) if host == key[0]]
        for process in killed:
            process.kill()
        for process in killed:
            process.wait()

    def check_processes(self) -> None:
        """None has ended by itself."""
        for (host, service), process in self.processes.items():
            assert process.poll() is None, f"{service} of host {host} has ended: {(self.folder / f'{host}-{service}.log').read_text()[-2000:]}"

    def wait_for_members(self, count: int) -> None:
        """Waits until every router is ready, sees so many members, and finds nothing wrong or moving."""

        def is_settled() -> bool:
            self.check_processes()
            for host in range(1, ROUTERS + 1):
                fetch("GET", f"http://{address(host, ROUTER + 1)}/readyz", timeout=REQUEST_S)
                ring, health = (get_json(f"http://{address(host, ROUTER)}/v1/{path}", REQUEST_S) for path in ("ring", "cluster/health"))
                members = sum(node["status"] == "member" for node in ring["nodes"])
                if members != count or health["status"] != "healthy" or health["pending_moves"]:
                    raise OSError(f"router {host}: {members} members, {json.dumps(health)[:600]}")
            return True

        eventually(f"{count} healthy members", is_settled, PATIENCE_S, 2)

    def idle_cost(self) -> str:
        """Processor time and memory of a host, without pages of files."""
        pids = [process.pid for process in self.processes.values()]
        before = sum(map(cpu_seconds, pids))
        time.sleep(IDLE_S)
        share = (sum(map(cpu_seconds, pids)) - before) / IDLE_S / self.founders
        kib = sum(int(line.split()[1]) for pid in pids for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("RssAnon:"))
        return f"{share:.1%} of a core and {kib * 1024 / 1e6 / self.founders:.0f} MB"


class Client:
    """Writes new keys and reads them, through the routers in turn. It repeats no request."""

    def __init__(self) -> None:
        self.keys = self.requests = 0

    def send(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """The body of the response, which must be a success."""
        self.requests += 1
        url = f"http://{address(1 + self.requests % ROUTERS, ROUTER)}/v1/kv/many{path}?timeout_ms={1000 * REQUEST_S}"
        return fetch(method, url, body, timeout=2 * REQUEST_S).body

    @staticmethod
    def value(key: int) -> bytes:
        return b"%08d" % key * 128

    def read(self, key: int) -> None:
        assert self.send("GET", f"/key-{key}") == self.value(key), f"key-{key} has another value"

    def step(self) -> None:
        """Writes a new key, and reads it and an old one."""
        self.send("PUT", f"/key-{self.keys}", self.value(self.keys))
        self.read(self.keys)
        self.read(self.keys // 2)
        self.keys += 1

    @contextlib.contextmanager
    def working(self, steps: int) -> Iterator[None]:
        """Works beside the `with`, and after it for so many steps."""
        done = threading.Event()

        def work() -> None:
            while not done.wait(0.02):
                self.step()

        with ThreadPoolExecutor() as beside:
            worker = beside.submit(work)
            try:
                yield
            finally:
                done.set()
        worker.result()
        for _ in range(steps):
            self.step()


def test_large_cluster(binary, tmp_path, count=200):
    """200 hosts take 3 GB of memory."""
    assert count > ROUTERS, "a host without a router is killed"
    # A pipe for each process.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    cluster, client, begun = Cluster(binary, tmp_path, count), Client(), time.monotonic()
    for host in range(1, count + 1):
        cluster.start(host)
    cluster.wait_for_members(count)
    print(f"{count} hosts are healthy after {time.monotonic() - begun:.0f} s", flush=True)
    time.sleep(IDLE_S)
    print(f"an idle host takes {cluster.idle_cost()}", flush=True)
    for _ in range(KEYS_PER_HOST * count):
        client.step()

    with client.working(count):
        begun = time.monotonic()
        cluster.start(count + 1)
        cluster.wait_for_members(count + 1)
        print(f"a host has joined after {time.monotonic() - begun:.0f} s", flush=True)
    held = [entry for entry in get_json(f"http://{address(count + 1, STORAGE)}/v1/partitions", REQUEST_S)["partitions"] if entry.get("held_from")]
    assert held, "the new host holds no partition"

    with client.working(KEYS_PER_HOST * count):
        cluster.kill(count)
    eventually("hints wait for the killed host", lambda: get_json(f"http://{address(1, ROUTER)}/v1/hints", REQUEST_S)["hints"], PATIENCE_S, 2)
    for key in range(client.keys):
        client.read(key)
    cluster.check_processes()
    print(f"a host is killed; all {client.keys:,} keys are there, and none of {client.requests:,} requests has failed")

"""Two clusters of `hosts.py` as sites: the long line between them, the shop at each, and what an operator does there."""

import fcntl
import json
import math
import os
import queue
import shutil
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Self
from urllib.parse import urlencode

from tests.support.harness import eventually
from tests.support.hosts import ROUTER, STORAGE, SUBNET, Hosts, run, sh
from tests.support.http import StatusError, get_json, post_json, request
from tests.support.tools import ROOT

ROUND_TRIP_S = 0.08
# A busy machine gets time for each request. It is less than the patience of a `Door`.
TIMEOUT_MS = 9_000
WORKER = "anti-entropy-worker"
SHOP = ROOT / "examples/shop/shop.py"
# The shortest that can be set. A tombstone also stays that long after a host has first heard of it.
GRACE_S = 90
# Gossip and exchanges are rarer than in other scenarios, as six hosts share the machine.
SETTINGS = {WORKER: {"tombstone_grace_s": GRACE_S, "exchange_interval_s": 5}, "membership": {"gossip_interval_ms": 1000}}
LWW_BUCKETS = ("sessions", "latest")


class Line:
    """Delays every packet between the hosts of two sites. It needs no netem, which not all kernels have.

    The hosts send such packets to the switch, which routes them into a TUN device. This process hands them back later."""

    TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
    # More are dropped, as by a router.
    PACKETS_MAX = 10_000

    def __init__(self, one: Hosts, other: Hosts) -> None:
        # When the line was cut, and when it was healed.
        self.cuts: list[tuple[float, float]] = []
        self.packets: queue.Queue[tuple[float, bytes]] = queue.Queue(self.PACKETS_MAX)
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, self.TUNSETIFF, struct.pack("16sH22x", b"line", self.TUN_WITHOUT_HEADER))
        for setting, value in (("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/line/rp_filter", "0")):
            Path("/proc/sys/net/ipv4", setting).write_text(value)
        sh("ip", "link", "set", "line", "up")
        sh("ip", "rule", "add", "iif", "br0", "lookup", "100")
        self._route("default", "dev", "line")
        for here, there in ((one, other), (other, one)):
            for k in here.numbers():
                for j in there.numbers():
                    sh("ip", "-n", f"{here.tag}-{k}", "route", "add", there.ip(j), "via", f"{SUBNET}.254")
        for work in (self._take, self._hand_back):
            threading.Thread(target=work, daemon=True).start()
        self.round_trip_s = self._connect_s(one, other)
        assert self.round_trip_s >= ROUND_TRIP_S, self.round_trip_s

    def cut(self) -> None:
        """Drops every packet from now on, and tells nobody."""
        self._route("blackhole", "default")
        self.cuts.append((time.monotonic(), math.inf))

    def heal(self) -> float:
        """Ends the cut, and returns its seconds."""
        began, ended = self.cuts[-1] = self.cuts[-1][0], time.monotonic()
        self._route("default", "dev", "line")
        return ended - began

    @staticmethod
    def _route(*route: str) -> None:
        sh("ip", "route", "replace", *route, "table", "100")

    @staticmethod
    def _connect_s(here: Hosts, there: Hosts) -> float:
        """The shortest time that a host takes to connect to the other site."""
        connect = f"socket.create_connection(('{there.ip(1)}', {ROUTER}), 20).close()"
        program = f"import socket, timeit; print(min(timeit.repeat(lambda: {connect}, number=1, repeat=3)))"
        return float(run(["nsenter", f"--net=/run/netns/{here.tag}-1", sys.executable, "-c", program]))

    def _take(self) -> None:
        while True:
            packet = os.read(self.device, 65_536)
            if not self.packets.full():
                self.packets.put((time.monotonic() + ROUND_TRIP_S / 2, packet))

    def _hand_back(self) -> None:
        while True:
            due, packet = self.packets.get()
            time.sleep(max(0, due - time.monotonic()))
            os.write(self.device, packet)


class Site:
    """A cluster, and a shop that uses its routers. `client` is the folder of the Python client. Use with `with`."""

    def __init__(self, name: str, hosts: Hosts, client: Path) -> None:
        self.name, self.hosts, self.client = name, hosts, client
        self.routers = [hosts.url(k) for k in hosts.numbers()]
        self.unlinked, self.is_lost = hosts.settings, False
        # The requests of clients that have failed: when, and why.
        self.failures: list[tuple[float, str]] = []

    def __enter__(self) -> Self:
        settings = {"PYTHONPATH": str(self.client), "ATOLL_ENDPOINT": ",".join(self.routers), "SHOP_PORT": "0", "SHOP_TIMEOUT": str(TIMEOUT_MS / 1000)}
        log = Path(self.hosts.folder.name) / "shop.log"
        with open(log, "wb") as file:
            self.shop = subprocess.Popen([sys.executable, SHOP], env=os.environ | settings, stdout=subprocess.PIPE, stderr=file, text=True)
        opened = self.shop.stdout.readline()
        assert opened, log.read_text()
        self.shop_address = opened.split("//")[1].strip()
        return self

    def __exit__(self, *_: object) -> None:
        # Clients that are left give up.
        self.is_lost = True
        self.shop.kill()
        self.shop.wait()

    def visit(self, path: str, cookie: str = "", form: dict[str, str] | None = None) -> tuple[int, str, str]:
        """Gets a page of the shop, or sends a form. Returns the status, the page and the new cookie."""
        answer = request("POST" if form else "GET", f"http://{self.shop_address}{path}", form and urlencode(form), {"Cookie": cookie}, 60)
        return answer.status, answer.text, answer.headers.get("set-cookie", "").split(";")[0]

    def link(self, other: Self) -> None:
        """The steps of docs/regions.md, for routers that ask for no API key."""
        for bucket in LWW_BUCKETS:
            self.hosts.atoll("bucket", "set", bucket, "--reconciliation", "lww")
        urls = [f"{router}/v1/buckets/{bucket}" for router in self.routers for bucket in LWW_BUCKETS]
        eventually("all routers know the buckets", lambda: all('"lww"' in json.dumps(get_json(url)) for url in urls))
        self.hosts.settings = self.unlinked | {WORKER: self.unlinked[WORKER] | {f"regions.{other.name}.routers": other.routers}}
        self.restart_workers()

    def restart_workers(self) -> None:
        """One by one."""
        for k in self.hosts.numbers():
            self.hosts.processes[k, WORKER].terminate()
            self.hosts.processes[k, WORKER].wait()
            self.hosts.start(k)
            self.hosts.ready(k)

    def lose(self) -> None:
        """Kills all hosts, and deletes their disks."""
        self.is_lost = True
        for k in self.hosts.numbers():
            self.hosts.kill(k)
        for k in self.hosts.numbers():
            shutil.rmtree(self.hosts.data(k))

    def found_anew(self, partitions: int) -> None:
        """An empty cluster at the old addresses. It knows no other region."""
        self.hosts.partitions, self.hosts.settings = partitions, self.unlinked
        for k in self.hosts.numbers():
            self.hosts.start(k)
        self.hosts.found()
        self.is_lost = False

    def status(self) -> dict:
        """What this site says of the other."""
        (region,) = get_json(f"{self.routers[0]}/v1/regions", 20)
        return region

    def until(self, what: str, is_so: Callable[[dict], object]) -> dict:
        """Waits for a status, and returns it."""

        def found() -> dict:
            if not is_so(status := self.status()):
                raise OSError(status)
            return status

        return eventually(f"{self.name} says: {what}", found, pause_s=0.5)

    def total(self, metric: str) -> int:
        """The sum of a metric of all workers."""
        return int(sum(self.hosts.metric(k, WORKER, metric) for k in self.hosts.numbers()))

    def digests(self, name: str) -> list[str | None]:
        """Of the record of `bucket/key` on each disk. `None` where there is not even a tombstone."""

        def at(k: int) -> str | None:
            try:
                return get_json(f"{self.hosts.url(k, STORAGE)}/v1/replica/kv/{name}", 20)["digest"]
            except StatusError as error:
                if error.code != 404:
                    raise
                return None

        return [at(k) for k in self.hosts.numbers()]

    def roots(self) -> list[str]:
        """Of the Merkle tree of each disk. With three hosts, each has every record."""
        question = {"n": 3, "prefixes": [{"bits": 0, "index": 0}]}
        return [post_json(f"{self.hosts.url(k, STORAGE)}/v1/tree/digests", question)["digests"][0] for k in self.hosts.numbers()]

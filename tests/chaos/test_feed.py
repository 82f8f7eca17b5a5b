"""Consumers of a change feed on six hosts, under traffic. After each event their copies must equal the bucket, without a 410."""

import contextlib
import itertools
import json
import random
import secrets
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.harness import eventually
from tests.support.hosts import STORAGE, Hosts
from tests.support.http import get_json, request

pytestmark = [pytest.mark.feed, pytest.mark.isolated]

WORKER = "anti-entropy-worker"
FEED_S, GRACE_S, PATIENCE_S = 300, 90, 240


def state(entry):
    return sorted(version["value"] for version in entry.get("siblings", [entry]))


class Consumer:
    def __init__(self, hosts, bucket, shard="1/1"):
        self.hosts, self.path = hosts, f"/v1/feeds/{bucket}?shard={shard}&timeout_ms=5000"
        self.routers = itertools.cycle(hosts.numbers())
        self.copy, self.cursor, self.delivered = {}, "", 0

    def poll(self):
        """Asks the next router. True if the consumer has caught up."""
        try:
            response = request("GET", f"{self.hosts.url(next(self.routers))}{self.path}&cursor={self.cursor}", timeout=7)
        except OSError:
            return False
        if response.status in (429, 503, 504):
            return False
        assert response.status == 200, response.text
        page = json.loads(response.text)
        for change in page["changes"]:
            self.copy.pop(change["key"], None)
            if change["status"] != 404:
                self.copy[change["key"]] = state(change)
        self.cursor, self.delivered = page["cursor"], self.delivered + len(page["changes"])
        return not page["more"]


@contextlib.contextmanager
def repeating(*steps):
    """Repeats each step in a thread, with its pause."""
    stop = threading.Event()

    def repeat(step, pause):
        while not stop.wait(pause):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, *step) for step in steps]
        try:
            yield
        finally:
            stop.set()
        for thread in running:
            thread.result()


class Shop:
    """Two shards are followed all the time. A third consumer sleeps through each event."""

    def __init__(self, eu, us, seed):
        self.eu, self.us, self.random = eu, us, random.Random(seed)
        self.shards, self.sleeper = [Consumer(eu, "shop", shard) for shard in ("1/2", "2/2")], Consumer(eu, "shop")

    def write(self, hosts):
        key, ttl = self.random.randrange(1500), self.random.choice(["", "", "?ttl_s=3"])
        url = f"{hosts.url(self.random.choice(hosts.numbers()))}/v1/kv/shop/{key}"
        with contextlib.suppress(OSError):
            if self.random.random() < 0.3:
                request("DELETE", url, timeout=3)
            elif key % 2:
                request("POST", url + ttl, '{"increment":1}', timeout=3)
            else:
                request("PUT", url + ttl, str(self.random.random()), timeout=3)

    @contextlib.contextmanager
    def event(self, name):
        began = time.monotonic()
        writers = [(lambda hosts=hosts: self.write(hosts), 0.1) for hosts in (self.eu, self.eu, self.us)]
        with repeating(*writers, *[(shard.poll, 0.5) for shard in self.shards]):
            time.sleep(2)
            yield
            time.sleep(2)
        eventually("all hints are delivered", lambda: self.eu.hints() == 0, PATIENCE_S)
        eventually(f"the copies equal the bucket after {name}", self.is_equal, PATIENCE_S, 0.5)
        print(f"{name}: {len(self.sleeper.copy)} keys, {time.monotonic() - began:.0f} s")

    def is_equal(self):
        if False in [consumer.poll() for consumer in (*self.shards, self.sleeper)]:
            return False
        bucket, cursor = {}, ""
        while cursor is not None:
            page = get_json(f"{self.eu.url(1)}/v1/kv/shop?values&r=all&timeout_ms=9000&cursor={cursor}")
            bucket |= {entry["key"]: state(entry) for entry in page["values"]}
            cursor = page.get("cursor")
        for copy in (self.shards[0].copy | self.shards[1].copy, self.sleeper.copy):
            if differences := {key: (copy.get(key), bucket.get(key)) for key in copy | bucket if copy.get(key) != bucket.get(key)}:
                raise OSError(f"copy and bucket: {differences}")
        return bool(bucket)


def enable(hosts, bucket):
    hosts.atoll("bucket", "set", bucket, "--feed-s", str(FEED_S))
    eventually("all routers serve the feed", lambda: all(get_json(f"{hosts.url(k)}/v1/feeds/{bucket}?limit=1") for k in hosts.numbers()))


def deliveries_per_change(hosts):
    enable(hosts, "counted")
    consumer = Consumer(hosts, "counted")
    with repeating((consumer.poll, 1)):
        for key in range(600):
            assert request("PUT", f"{hosts.url(1 + key % 6)}/v1/kv/counted/{key}?timeout_ms=9000", "x").status == 204
    eventually("all keys are delivered", lambda: consumer.poll() and len(consumer.copy) == 600)
    return consumer.delivered / 600


def restart(hosts, k):
    hosts.start(k)
    hosts.ready(k)


def failures(shop, eu, folder):
    with shop.event("kills"):
        for k in (2, 5):
            eu.kill(k)
            time.sleep(4)
        shutil.copytree(eu.data_dir(5, "storage-node"), folder / "snapshot")
        for k in (2, 5):
            restart(eu, k)
    with shop.event("a network partition"):
        eu.cut([1, 2, 3, 7], [4, 5, 6])
        time.sleep(12)
        eu.heal()
    with shop.event("a volume from a snapshot"):
        eu.kill(5)
        shutil.rmtree(eu.data_dir(5, "storage-node"))
        shutil.move(folder / "snapshot", eu.data_dir(5, "storage-node"))
        restart(eu, 5)
    with shop.event("a lost volume"):
        eu.kill(3)
        shutil.rmtree(eu.data_dir(3, "storage-node"))
        restart(eu, 3)
        eventually("the host is rebuilt", lambda: eu.atoll("safe-to-stop", "host-1"), PATIENCE_S, 1, tolerated=(AssertionError,))


def operations(shop, eu, folder):
    with shop.event("a join"):
        eu.atoll("backup", "--out", str(folder / "backup"))
        eu.atoll("join", "host-7", "--wait")
    with shop.event("a leave"):
        eu.atoll("decommission", "host-4", "--wait")
        eu.kill(4)
    for n in "52":
        with shop.event(f"n = {n}"):
            eu.atoll("bucket", "set", "shop", "--n", n, "--wait")
    with shop.event("a rollback"):
        eu.atoll("restore", str(folder / "backup"), "--bucket", "shop", "--rollback", "--yes")


def test_copies_equal_the_bucket(binary, tmp_path, seed):
    settings = {"storage-node": {"cluster_secret": secrets.token_hex(32)}, WORKER: {"tombstone_grace_s": GRACE_S, "exchange_interval_s": 10, "settle_interval_s": 10}}
    with Hosts(binary, 7, founders=6, settings=settings) as eu, Hosts(binary, 3, settings=settings, beside=eu) as us:
        for here, name, there in ((eu, "us", us), (us, "eu", eu)):
            here.settings = settings | {WORKER: settings[WORKER] | {f"regions.{name}.routers": [there.url(1)]}}
            for k in here.numbers():
                here.kill(k, WORKER)
                here.start(k)
        eventually("linked", lambda: eu.atoll("region", "sync", "--wait"), tolerated=(AssertionError,))
        print(f"deliveries per change: {(deliveries := deliveries_per_change(eu)):.3f}")
        assert deliveries <= 1.1
        eu.load("shop", 200)
        enable(eu, "shop")
        shop = Shop(eu, us, seed)
        with shop.event("writes in another region"):
            us.atoll("put", "shop", "remote", "x")
        eventually("that write is delivered", lambda: shop.sleeper.poll() and "remote" in shop.sleeper.copy)
        outdated = shop.sleeper.cursor
        failures(shop, eu, tmp_path)
        operations(shop, eu, tmp_path)

        def is_stored(bucket, key):
            return any(request("GET", f"{eu.url(k, STORAGE)}/v1/replica/kv/{bucket}/{key}").status == 200 for k in eu.numbers() if k != 4)

        with shop.event("the removal of tombstones in another bucket"):
            eu.atoll("put", "plain", "remote", "x")
            for bucket in ("shop", "plain"):
                eu.atoll("delete", bucket, "remote")
            eventually("the grace period is over", lambda: not is_stored("plain", "remote"), PATIENCE_S, 2)
            assert is_stored("shop", "remote")
        with shop.event("the removal of tombstones"), repeating((shop.sleeper.poll, 20)):
            eventually("the tombstone is removed", lambda: not is_stored("shop", "remote"), 2 * FEED_S, 2)
        assert request("GET", f"{eu.url(1)}/v1/feeds/shop?cursor={outdated}").status == 410

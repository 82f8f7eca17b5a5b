"""Random writes, backups, prunes, rollbacks, merges and total losses, against a model.

Each marked increment has a base-4 digit of its own, so a counter shows how often it counts. Traffic adds ones, below those digits."""

import contextlib
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.backups.lab import cluster
from tests.support.harness import PORTS_PER_HOST
from tests.support.http import fetch

pytestmark = pytest.mark.backups

COUNTERS, PLAIN = ["views", "likes"], ["note", "draft"]
DIGITS = [4**power for power in range(11, 31)]
MARKS = sum(DIGITS)


class Model:
    def __init__(self, binary, out, seed, stack):
        self.binary, self.out, self.random, self.stack = binary, out, random.Random(seed), stack
        self.digits, self.ones, self.backups = {key: list(DIGITS) for key in COUNTERS}, dict.fromkeys(COUNTERS, 0), {}
        self.lose()

    def state(self):
        self.live.run("hints", "--wait")
        state = {}
        for line in self.live.state("shop"):
            version = json.loads(line)
            state.setdefault(version.pop("key"), []).append(version)
        return state

    def counts(self):
        found = self.live.send([{"op": "get", "bucket": "shop", "key": key} for key in COUNTERS])
        return {key: int(it["value"]) if it["status"] == 200 else 0 for key, it in zip(COUNTERS, found, strict=True)}

    def lose(self):
        self.stack.close()
        self.live = self.stack.enter_context(cluster(self.binary))

    def write(self):
        for key in COUNTERS:
            self.live.write("change", "shop", [key], change={"increment": self.digits[key].pop(0) if self.digits[key] else 0})
        key = self.random.choice(PLAIN)
        if self.random.random() < 0.3:
            self.live.write("delete", "shop", [key])
        else:
            self.live.write("put", "shop", [key], value=str(self.random.random()))

    def back_up(self):
        self.write()
        made = self.live.json("backup", "--out", self.out, "--renew-within", 2)
        self.backups[made["id"]] = (self.state(), self.counts())

    def prune(self):
        for gone in self.live.json("backup", "prune", self.out, "--keep-last", 2)["deleted"]:
            del self.backups[gone]
        assert {it["id"] for it in self.live.json("backup", "list", self.out)["backups"]} == self.backups.keys()
        for kept in self.backups:
            self.live.run("backup", "verify", self.out, "--backup", kept)

    def restore(self, backup, *more):
        """Its result. A failure must leave no object in a wrong state either."""
        out, _ = self.live.start("--json", "restore", self.out, "--backup", backup, *more).communicate()
        return json.loads(out)

    def roll_back(self):
        backup = self.random.choice(sorted(self.backups))
        self.restore(backup, "--bucket", "shop", "--rollback", "--yes")
        assert self.state() == self.backups[backup][0], "a rollback did not restore the saved state"
        self.restore(backup)
        assert self.state() == self.backups[backup][0], "a merge after a rollback changed objects"

    def roll_back_under_traffic(self):
        backup, stop = self.random.choice(sorted(self.backups)), threading.Event()
        self.restore(backup, "--bucket", "shop", "--rollback", "--yes")

        def work(key, host):
            sent = 0
            while not stop.is_set():
                fetch("POST", f"http://127.0.0.1:{self.live.port + PORTS_PER_HOST * host}/v1/kv/shop/{key}", b'{"increment":1}', timeout=30)
                sent += 1
            return key, sent

        with ThreadPoolExecutor(6) as pool:
            workers = [pool.submit(work, key, host) for key in COUNTERS for host in range(3)]
            try:
                for _ in range(4):
                    self.restore(backup, "--bucket", "shop", "--rollback", "--yes")
                    for key, count in self.counts().items():
                        assert 0 <= count - self.backups[backup][1][key] < DIGITS[0], f"a rollback under traffic made {key} wrong"
            finally:
                stop.set()
        for key, sent in (worker.result() for worker in workers):
            self.ones[key] += sent

    def merge(self):
        before = self.counts()
        result = self.restore(self.random.choice(sorted(self.backups)))
        for refused in result.get("refused", {}).get("objects", []):
            assert self.counts()[refused["key"]] == before[refused["key"]]

    def check(self):
        for key, count in self.counts().items():
            assert 0 <= count & ~MARKS <= self.ones[key], f"{key} counts an increment twice, or negatively"


def test_model(binary, tmp_path, seed, rounds=5):
    with contextlib.ExitStack() as stack:
        model = Model(binary, tmp_path / "backups", seed, stack)
        model.back_up()
        steps = [model.write, model.back_up, model.back_up, model.prune, model.roll_back, model.roll_back_under_traffic, model.merge, model.merge]
        for _ in range(rounds):
            for step in [*model.random.sample(steps, len(steps)), model.lose, model.random.choice([model.roll_back, model.merge])]:
                print(step.__name__, end=" ", flush=True)
                step()
                model.check()

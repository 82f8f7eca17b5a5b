"""A workload of batches, listings, exports and watches. Each answer is judged by `ledger.py` as it comes. A refusal is never wrong."""

import collections
import itertools
import json
import random
import subprocess
import threading
import time
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Self

from tests.chaos.ledger import History, Write
from tests.chaos.workloads import OK, REFUSED, UNKNOWN, Door
from tests.support.harness import eventually
from tests.support.hosts import Hosts

# The keys of each bucket. Only busy ones are written while faults last: no later write hides what became of the others.
LIVING, DELETED, BUSY = ([f"{kind}-{i}" for i in range(count)] for kind, count in (("living", 60), ("deleted", 20), ("busy", 20)))
KEYS = LIVING + DELETED + BUSY
WATCHED = BUSY[0]
KEYS_OF_A_BATCH = 4
WRITE_PAUSE_S, READ_PAUSE_S = 0.1, 0.4
# For watches, and for requests of many keys on a busy machine. A door waits longer.
TIMEOUT_MS = 8000
# The exit code of an export that finds neither objects nor properties.
NO_BUCKET = 3

# The values of keys, as `History.judge` takes them.
Answers = dict[str, list[str] | None]


def values_of(document: dict) -> list[str]:
    """The values in a line of a batch."""
    return [version["value"] for version in document.get("siblings", [document]) if "value" in version]


class Bulk:
    """One writer, one reader, and a watcher for each bucket. They run within `with`."""

    def __init__(self, hosts: Hosts, buckets: Iterable[str], seed: int) -> None:
        self.hosts, self.buckets, self.chance = hosts, list(buckets), random.Random(seed)
        self.histories = {(bucket, key): History() for bucket in self.buckets for key in KEYS}
        self.numbers = itertools.count()
        self.phase = "start"
        # By bucket and kind of request, the number that was answered.
        self.answered: collections.Counter[tuple[str, str]] = collections.Counter()
        # By phase, bucket and fault, the first example for each key.
        self.findings: dict[tuple[str, str, str], dict[str, str]] = collections.defaultdict(dict)
        # By bucket, what its watch has told last.
        self.told: dict[str, list[str]] = {bucket: [] for bucket in self.buckets}
        self.is_quiet, self.is_over = threading.Event(), threading.Event()

    def __enter__(self) -> Self:
        self.pool = ThreadPoolExecutor(len(self.buckets) + 2)
        self.writer = self.pool.submit(self._write)
        self.others = [self.pool.submit(self._read), *(self.pool.submit(self._watch, bucket) for bucket in self.buckets)]
        return self

    def __exit__(self, *_: object) -> None:
        self.is_quiet.set()
        self.is_over.set()
        self.pool.shutdown()
        for client in (self.writer, *self.others):
            client.result()

    def note(self, bucket: str, fault: str, key: str, example: str) -> None:
        """Keeps a finding."""
        self.findings[self.phase, bucket, fault].setdefault(key, example)

    def fill(self) -> None:
        """Gives all keys a value, and deletes some."""
        door = Door(self.hosts)
        for bucket in self.buckets:
            for keys, is_delete in ((KEYS, False), (DELETED, True)):
                left = dict.fromkeys(keys, is_delete)

                def is_written(bucket: str = bucket, left: dict[str, bool] = left) -> bool:
                    for key in self.change(door, bucket, left, "&w=all"):
                        del left[key]
                    return not left

                eventually(f"{bucket} is filled", is_written)

    def change(self, door: Door, bucket: str, deletes: dict[str, bool], query: str = "") -> list[str]:
        """Reads the keys, then puts or deletes them in one batch. Returns those whose write was acknowledged."""
        lines, writes = [], {}
        for key, is_delete in deletes.items():
            if (found := self.get(door, bucket, key)) is None or found[2]:
                continue
            values, context, _ = found
            value = None if is_delete and values else str(next(self.numbers))
            line = {"op": "put" if value else "delete", "bucket": bucket, "key": key, "value": value, "context": context}
            lines.append({name: field for name, field in line.items() if field})
            writes[key] = Write(value, values, time.monotonic())
            self.histories[bucket, key].writes.append(writes[key])
        for write, answer in zip(writes.values(), self.batch(door, lines, query), strict=True):
            write.ended = time.monotonic()
            write.outcome = OK if answer.get("status") == 204 else REFUSED if answer.get("outcome") == "not_applied" else UNKNOWN
        acknowledged = [key for key, write in writes.items() if write.outcome == OK]
        self.answered[bucket, "writes"] += len(acknowledged)
        return acknowledged

    @staticmethod
    def batch(door: Door, lines: list[dict], query: str = "") -> list[dict]:
        """An answer for each line; an empty one if none came."""
        if not lines:
            return []
        try:
            status, _, body = door.ask("POST", f"/v1/batch?timeout_ms={TIMEOUT_MS}{query}", "".join(json.dumps(line) + "\n" for line in lines))
        except ConnectionRefusedError:
            return [{"outcome": "not_applied"}] * len(lines)
        except OSError:
            return [{}] * len(lines)
        assert status == 200 or status >= 500, body
        return [json.loads(line) for line in body.splitlines()] if status == 200 else [json.loads(body)] * len(lines)

    def judge(self, kind: str, bucket: str, answers: Answers, began: float, counts_fallbacks: bool) -> bool:
        """Notes what is wrong with the answers of one request. True if something is."""
        ended, is_wrong = time.monotonic(), False
        for key, values in answers.items():
            history = self.histories[bucket, key]
            if fault := history.judge(values, began, ended, counts_fallbacks and key in BUSY):
                last = [(write.value, write.outcome, f"{began - write.began:.1f} s ago") for write in history.writes[-2:]]
                self.note(bucket, fault, key, f"{kind}: {key} is {'there' if values is None else values} after {last}")
                is_wrong = True
        self.answered[bucket, kind] += bool(answers)
        return is_wrong

    def get(self, door: Door, bucket: str, key: str) -> tuple[list[str], str | None, bool] | None:
        """Values and context of a key at a majority of its own replicas, and whether they are wrong; None if the read is refused."""
        began = time.monotonic()
        if (found := door.read(f"/v1/kv/{bucket}/{key}?pr=quorum")) is None:
            return None
        values = [value.decode() for value in found[0]]
        return values, found[1].get("x-atoll-context"), self.judge("gets", bucket, {key: values}, began, False)

    def read_batch(self, door: Door, bucket: str) -> bool:
        """Reads all keys in a batch. True if each was answered."""
        began = time.monotonic()
        lines = self.batch(door, [{"op": "get", "bucket": bucket, "key": key} for key in KEYS])
        answers = {key: values_of(line) for key, line in zip(KEYS, lines, strict=True) if line.get("status") in (200, 300, 404)}
        self.judge("batches", bucket, answers, began, True)
        return len(answers) == len(KEYS)

    def list_pages(self, door: Door, bucket: str) -> bool:
        """Lists the bucket page by page. True if the listing says that it is whole."""
        began, keys, cursor = time.monotonic(), [], ""
        while cursor is not None:
            status, _, body = door.ask("GET", f"/v1/kv/{bucket}?limit=30&timeout_ms={TIMEOUT_MS}&cursor={cursor}")
            if status != 200:
                return False
            page = json.loads(body)
            keys += page["keys"]
            cursor = page.get("cursor")
        return page["complete"] and self._listed(bucket, keys, began)

    def list_stream(self, door: Door, bucket: str) -> bool:
        """The same in one answer."""
        began = time.monotonic()
        status, _, body = door.ask("GET", f"/v1/kv/{bucket}?timeout_ms={TIMEOUT_MS}", headers={"Accept": "application/x-ndjson"})
        *lines, last = map(json.loads, body.splitlines())
        return status == 200 and last == {"done": True} and self._listed(bucket, [line["key"] for line in lines], began)

    def _listed(self, bucket: str, keys: Collection[str], began: float) -> bool:
        assert len(set(keys)) == len(keys) and set(keys) <= set(KEYS), keys
        self.judge("listings", bucket, {key: None if key in keys else [] for key in KEYS}, began, False)
        return True

    def export(self, _: Door, bucket: str) -> bool:
        """Runs `atoll export`. True if it says that it is whole, or that the bucket has nothing."""
        began = time.monotonic()
        command = [self.hosts.binary, "--endpoint", self.hosts.url(random.choice(self.hosts.numbers())), "export", bucket]
        command += ["--timeout-ms", str(TIMEOUT_MS)]
        try:
            # It waits long for replicas that are away, and the other buckets would not be read meanwhile.
            done = subprocess.run(command, capture_output=True, check=False, timeout=TIMEOUT_MS / 1000)
        except subprocess.TimeoutExpired:
            return False
        if done.returncode not in (0, NO_BUCKET):
            return False
        answers = {key: [] for key in KEYS}
        for line in map(json.loads, done.stdout.splitlines()):
            answers[line["key"]].append(line["value"])
        self.judge("exports", bucket, answers, began, True)
        return True

    def readings(self) -> list[Callable[[Door, str], bool]]:
        """The ways to read a whole bucket."""
        return [self.list_pages, self.list_stream, self.read_batch, self.export]

    def read_all(self, bucket: str, must_answer: bool = True) -> None:
        """Reads a bucket in every way, at once. If it must answer, a refused request is repeated."""
        door = Door(self.hosts)
        for reading in self.readings():
            eventually(f"{bucket} answers {reading.__name__}", lambda reading=reading: reading(door, bucket) or not must_answer)

    def conclude(self) -> None:
        """Ends the writes. Then every key must be right at its own replicas, and every watch must tell the last state."""
        self.is_quiet.set()
        self.writer.result()
        door = Door(self.hosts)
        for bucket in self.buckets:
            self.read_all(bucket)
            for key in KEYS:
                eventually(f"{bucket} answers for {key}", lambda bucket=bucket, key=key: self.get(door, bucket, key))

            def is_told(bucket: str = bucket) -> bool:
                found = self.get(door, bucket, WATCHED)
                return found is not None and sorted(found[0]) == sorted(self.told[bucket])

            try:
                eventually("the watch tells the last state", is_told, 30)
            except AssertionError:
                self.note(bucket, "watch not at the last state", WATCHED, f"{self.told[bucket]} for {self.get(door, bucket, WATCHED)}")

    def _write(self) -> None:
        door = Door(self.hosts)
        for bucket in itertools.cycle(self.buckets):
            if self.is_quiet.wait(WRITE_PAUSE_S):
                return
            keys = self.chance.sample(BUSY, KEYS_OF_A_BATCH)
            self.change(door, bucket, {key: self.chance.random() < 0.4 for key in keys})

    def _read(self) -> None:
        door = Door(self.hosts)
        while not self.is_over.wait(READ_PAUSE_S):
            try:
                random.choice(self.readings())(door, random.choice(self.buckets))
            except OSError:
                continue

    def _watch(self, bucket: str) -> None:
        door, context = Door(self.hosts), {}
        while not self.is_over.wait(WRITE_PAUSE_S):
            began = time.monotonic()
            if found := door.read(f"/v1/kv/{bucket}/{WATCHED}?watch&timeout_ms={TIMEOUT_MS}", context):
                self.told[bucket] = [value.decode() for value in found[0]]
                self.judge("watches", bucket, {WATCHED: self.told[bucket]}, began, True)
                context = {name: value for name, value in found[1].items() if name == "x-atoll-context"}

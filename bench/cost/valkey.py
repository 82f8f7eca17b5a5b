"""A primary of Valkey with two replicas, all of which sync their logs, loaded with valkey-benchmark.

A get asks the primary. A put waits until the primary and one replica have synced it. Latencies are those of single commands."""

import pathlib
import re
import subprocess

from bench.cost.system import SESSION_TTL_S, VALUE_BYTES, Row, Seen, System
from tests.support.harness import eventually, free_ports

REPLICAS = (1, 2)
SET, WAIT = ["SET", "key__rand_int__", "__data__"], [";", "WAITAOF", "1", "1", "0"]
COMMANDS = {"get": ["GET", "key__rand_int__"], "put": [*SET, *WAIT], "new": [*SET, *WAIT], "save": [*SET, "EX", str(SESSION_TTL_S), *WAIT]}
NEW_KEYS = 2**30


class Valkey(System):
    """Three servers of Valkey."""

    def __init__(self, programs: pathlib.Path, folder: pathlib.Path):
        super().__init__("valkey", folder)
        self.programs = programs

    def start(self) -> None:
        """Starts the servers."""
        self.port = free_ports("127.0.0.1", (0, *REPLICAS))
        for place in (0, *REPLICAS):
            folder = self.folder / str(place)
            folder.mkdir(exist_ok=True)
            follows = ["--replicaof", "127.0.0.1", self.port] if place else []
            settings = ["--bind", "127.0.0.1", "--dir", folder, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
            self.spawn(self.programs / "valkey-server", "--port", self.port + place, *settings, *follows)
        eventually("the replicas follow", lambda: self.info("replication").count("state=online") == len(REPLICAS), tolerated=(subprocess.CalledProcessError,))

    def info(self, section: str) -> str:
        """What the primary says about itself."""
        return subprocess.run([self.programs / "valkey-cli", "-p", str(self.port), "INFO", section], check=True, capture_output=True, text=True).stdout

    def count(self, command: str) -> tuple[int, int]:
        """The calls of a command so far, and the failed ones."""
        found = re.search(rf"cmdstat_{command}:calls=(\d+).*rejected_calls=(\d+),failed_calls=(\d+)", self.info("commandstats"))
        return (int(found[1]), int(found[2]) + int(found[3])) if found else (0, 0)

    def cpu_s(self) -> float:
        """With the children that have rewritten a log."""
        children = (pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[13:15] for pid in self.pids())
        return super().cpu_s() + sum(int(ticks) for pair in children for ticks in pair) / 100

    def load(self, row: Row, seconds: float) -> Seen:
        """One load."""
        words = COMMANDS[row.operation]
        pace = ["--rps", row.clients * 1000 // row.pause_ms * (1 + words.count(";"))] if row.pause_ms else []
        keys = NEW_KEYS if row.operation == "new" else row.keys
        options = ["-p", self.port, "-c", row.clients, "-d", VALUE_BYTES, "-r", keys, "--duration", max(1, round(seconds)), *pace]
        before = self.count(words[0].lower())
        text = subprocess.run([self.programs / "valkey-benchmark", *map(str, options), "--", *words], check=True, capture_output=True, text=True).stdout
        requests, errors = (now - then for now, then in zip(self.count(words[0].lower()), before, strict=True))
        spread = [(float(share), float(ms)) for share, ms in re.findall(r"([\d.]+)% <= ([\d.]+) milliseconds", text)]
        return Seen(requests, errors, *(min(ms for share, ms in spread if share >= wanted) for wanted in (50, 99, 99.9)))

"""What is measured: the processes of one system, and the loads that they get."""

import abc
import contextlib
import dataclasses
import json
import math
import os
import pathlib
import random
import shutil
import signal
import subprocess
import threading
import time
from typing import Self

SECTOR_BYTES = 512
# Fields of a block device's `stat`.
READS, SECTORS_WRITTEN = 0, 6
# The Go and Maven projects that fetch etcd and Cassandra.
PEERS = pathlib.Path(__file__).with_name("peers")
KEYS, VALUE_BYTES = 10_000, 1024
SESSION_TTL_S = 1800

REPORT = """
function done(summary, latency)
    local e = summary.errors
    print(string.format('{"requests":%d,"errors":%d,"p50_ms":%f,"p99_ms":%f,"p999_ms":%f,"max_ms":%f}', summary.requests,
        e.status + e.connect + e.read + e.write + e.timeout,
        latency:percentile(50) / 1000, latency:percentile(99) / 1000, latency:percentile(99.9) / 1000, latency.max / 1000))
end
"""


@dataclasses.dataclass(frozen=True)
class Row:
    """A load: `bare`, `get`, `put` over a key, `new` for a put of a new key, `create` for one on the condition that the key is absent,
    or `save` for a put that also restarts the key's TTL."""

    operation: str
    clients: int
    # Only Atoll has it.
    query: str = ""
    # Pause of a client before each request.
    pause_ms: int = 0
    # Only Atoll has other sizes, and etcd no other number of keys.
    value_bytes: int = VALUE_BYTES
    keys: int = KEYS
    # Items of a batch; 0 for single requests.
    batch: int = 0


@dataclasses.dataclass
class Seen:
    """What the clients saw."""

    requests: int
    errors: int
    p50_ms: float
    p99_ms: float
    p999_ms: float
    # Only wrk reports it.
    max_ms: float = 0


class System(abc.ABC):
    """A system with a folder of its own. It runs within a `with`."""

    def __init__(self, name: str, folder: pathlib.Path):
        self.name, self.folder, self.log = name, folder, folder / "log"
        self.processes: list[subprocess.Popen[bytes]] = []

    @abc.abstractmethod
    def start(self) -> None:
        """Starts all processes, and waits until they take requests."""

    @abc.abstractmethod
    def load(self, row: Row, seconds: float) -> Seen:
        """One load."""

    def __enter__(self) -> Self:
        self.folder.mkdir(parents=True, exist_ok=True)
        try:
            self.start()
        except BaseException:
            if self.log.exists():
                print(self.log.read_text()[-4_000:])
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            process.send_signal(signal.SIGINT)
        for process in self.processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(30)
            process.kill()
            process.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def spawn(self, *command: object) -> None:
        """Starts a process."""
        with open(self.log, "ab") as log:
            self.processes.append(subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def pids(self) -> list[int]:
        """The processes that serve."""
        return [process.pid for process in self.processes]

    def cpu_s(self) -> float:
        """CPU time that they have taken."""
        return cpu_s(self.pids())

    def memory_mb(self) -> float:
        """Memory that they take, without pages of files."""
        lines = [line for pid in self.pids() for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()]
        return sum(int(line.split()[1]) for line in lines if line.startswith("RssAnon:")) / 1000

    def io_bytes(self, counter: str) -> int:
        """A counter of /proc/PID/io. `write_bytes` counts a changed unit of the page cache as a whole, and that may be megabytes."""
        lines = [line for pid in self.pids() for line in pathlib.Path(f"/proc/{pid}/io").read_text().splitlines()]
        return sum(int(line.split()[1]) for line in lines if line.startswith(f"{counter}:"))

    def disk_bytes(self) -> float:
        """Bytes that the disk of their folder has taken, from whatever program; no number if the folder is on none."""
        os.sync()
        return self._disk_counter(SECTORS_WRITTEN) * SECTOR_BYTES

    def disk_reads(self) -> float:
        """Reads that this disk has completed, also for whatever program. A read from the page cache is none."""
        return self._disk_counter(READS)

    def _disk_counter(self, field: int) -> float:
        device = self.folder.stat().st_dev
        counters = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        return int(counters.read_text().split()[field]) if counters.exists() else math.nan


def cpu_s(pids: list[int]) -> float:
    """CPU time that these processes have taken."""
    # The clock that `clock_getcpuclockid` names. /proc counts in steps of 10 ms, too coarse for a hundred requests.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def ticks(of: pathlib.Path) -> int:
    """CPU time of a process or a thread, in the unit of the kernel."""
    fields = (of / "stat").read_text().rsplit(")", 1)[1].split()
    return int(fields[11]) + int(fields[12])


def wrk(folder: pathlib.Path, script: str, urls: list[str], row: Row, seconds: float) -> Seen:
    """Loads servers of HTTP, each with its part of the clients."""
    pause = f"function delay() return {row.pause_ms} end\n" if row.pause_ms else ""
    # Loads may run beside each other.
    file = folder / f"load-{threading.get_ident()}.lua"
    file.write_text(f"math.randomseed({random.randrange(2**31)})\n{script}\n{pause}{REPORT}")
    urls = urls[: row.clients]
    shares = [row.clients // len(urls) + (place < row.clients % len(urls)) for place in range(len(urls))]
    started = [
        subprocess.Popen(
            ["wrk", "--threads=1", "--timeout=30", f"--connections={share}", f"--duration={max(1, round(seconds))}", f"--script={file}", url],
            stdout=subprocess.PIPE,
            text=True,
        )
        for share, url in zip(shares, urls, strict=True)
    ]
    parts = [Seen(**json.loads(one.communicate()[0].splitlines()[-1])) for one in started]
    requests = sum(part.requests for part in parts)
    latencies = [max(getattr(part, field) for part in parts) for field in ("p50_ms", "p99_ms", "p999_ms", "max_ms")]
    return Seen(requests, sum(part.errors for part in parts), *latencies)

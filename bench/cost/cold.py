"""More data than memory: gets and puts of random keys on three hosts, with every page in memory and with pages that come from a disk.

`slow disk` is simulated by slow_disk.c: a read takes 1 ms. `real disk` is that of the temporary folder, and the cluster's data files are
dropped from the page cache all the time. One more client reads a single key beside the gets. The disks take turns in one cluster."""

import argparse
import contextlib
import dataclasses
import mmap
import os
import pathlib
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from bench.cost.atoll import SETTLE_S, Atoll, executable

OBJECTS, ROUNDS = 300_000, 3
MEMORY, SLOW, REAL = DISKS = ("in memory", "slow disk", "real disk")
# Puts go on until checkpoints have to keep up with them.
GET_S, PUT_S = 3, 10
EVICT_PAUSE_S = 0.1
# Of Linux. It needs root, or `ulimit -l`.
MAP_LOCKED = 0x2000


@dataclasses.dataclass
class Turn:
    """One load on one disk. Reads are those of all hosts, for each request."""

    per_s: float
    p99_ms: float
    errors: int
    reads: float
    read_kb: float
    cached_key_ms: float


class ColdAtoll(Atoll):
    """A cluster whose disk can be changed while it runs."""

    def start(self) -> None:
        """Starts it with the library of the slow disk."""
        library, control = self.folder / "slow_disk.so", self.folder / "control"
        subprocess.run(["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("slow_disk.c")], check=True)
        control.write_bytes(bytes(16))
        with control.open("r+b") as file:
            # Whether the disk is slow, and its reads so far.
            self.control = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")
        with mock.patch.dict(os.environ, LD_PRELOAD=str(library), SLOW_DISK=str(control)):
            super().start()

    def evict(self, stop: threading.Event) -> None:
        """Drops the data files from the page cache, again and again."""
        while not stop.is_set():
            for path in self.data_files():
                with path.open("rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            stop.wait(EVICT_PAUSE_S)

    @contextlib.contextmanager
    def on(self, disk: str) -> Iterator[None]:
        """Within the `with`, pages come from this disk."""
        stop = threading.Event()
        self.control[0] = disk == SLOW
        with ThreadPoolExecutor() as beside, contextlib.ExitStack() as locked:
            for path in self.data_files() if disk != REAL else []:
                # Some machines drop idle pages although they have room.
                with path.open("rb") as file:
                    locked.enter_context(mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ))
            evicting = beside.submit(self.evict, stop) if disk == REAL else None
            try:
                yield
            finally:
                self.control[0] = False
                stop.set()
        if evicting:
            evicting.result()

    def turn(self, method: str, objects: int, seconds: int) -> Turn:
        """Loads it with random keys. One key is read beside gets."""
        reads, read_bytes = self.control[1], self.io_bytes("read_bytes")
        with ThreadPoolExecutor() as beside:
            reading = beside.submit(self.load_at_random, "GET", 1, seconds, clients=1) if method == "GET" else None
            seen = self.load_at_random(method, objects, seconds)
        cached, requests = reading and reading.result(), max(1, seen.requests)
        return Turn(
            per_s=max(0, seen.requests - seen.errors) / seconds,
            p99_ms=seen.p99_ms,
            errors=seen.errors + (cached.errors if cached else 0),
            reads=(self.control[1] - reads) / requests,
            read_kb=(self.io_bytes("read_bytes") - read_bytes) / 1000 / requests,
            cached_key_ms=cached.p50_ms if cached else 0,
        )


def median(turns: list[Turn], field: str) -> float:
    """Of one field."""
    return statistics.median(getattr(turn, field) for turn in turns)


def ratio(turns: dict[str, list[Turn]], disk: str, field: str) -> str:
    """The median over the rounds of a figure, divided by that in memory, and the range."""
    ratios = [getattr(ours, field) / getattr(warm, field) for ours, warm in zip(turns[disk], turns[MEMORY], strict=True)]
    return f"{statistics.median(ratios):.2f}" + (f" ({min(ratios):.2f} to {max(ratios):.2f})" if len(ratios) > 1 else "")


def show(gets: dict[str, list[Turn]], puts: dict[str, list[Turn]]) -> None:
    """The medians, and then the ratios."""
    print(f"{'':16}{'per s':>8}{'p99 ms':>8}{'errors':>8}{'cached key, ms':>16}  from the disks, for each request")
    for disk in DISKS:
        for name, turns in (("get", gets[disk]), ("put", puts[disk])):
            cached = f"{median(turns, 'cached_key_ms'):.1f}" if name == "get" else ""
            read = f"{median(turns, 'reads'):.2f} reads" if disk == SLOW else f"{median(turns, 'read_kb'):.1f} kB"
            print(f"{disk}, {name:5}{median(turns, 'per_s'):8.0f}{median(turns, 'p99_ms'):8.1f}{sum(turn.errors for turn in turns):8}{cached:>16}  {read}")
    for disk in (SLOW, REAL):
        rates = f"rate of gets {ratio(gets, disk, 'per_s')}, of puts {ratio(puts, disk, 'per_s')}"
        print(f"{disk} / {MEMORY}: {rates}; time of the cached key {ratio(gets, disk, 'cached_key_ms')}")
    if not median(gets[SLOW], "reads"):
        raise SystemExit("No get has read from the slow disk. The objects fit into the caches, or the binary is static and loads no library.")
    if not median(gets[REAL], "read_kb"):
        raise SystemExit("No get has read from the real disk. Set TMPDIR to a folder on a disk.")


def measure(binary: pathlib.Path, objects: int = OBJECTS, rounds: int = ROUNDS, put_rounds: int = 1) -> None:
    """Fills a cluster, and prints the table. All gets come first: a checkpoint goes on after the puts that have caused it."""
    gets: dict[str, list[Turn]] = {disk: [] for disk in DISKS}
    puts: dict[str, list[Turn]] = {disk: [] for disk in DISKS}
    with tempfile.TemporaryDirectory(prefix="atoll-cold-") as folder, ColdAtoll(binary, pathlib.Path(folder, "cluster")) as cluster:
        cluster.preload(objects)
        time.sleep(SETTLE_S)
        print(f"{objects:,} objects, {sum(path.stat().st_blocks for path in cluster.data_files()) * 512 / 3e6:.0f} MB on each host", flush=True)
        for disk in DISKS * rounds:
            with cluster.on(disk):
                gets[disk].append(cluster.turn("GET", objects, GET_S))
        for disk in DISKS * put_rounds:
            if puts[MEMORY]:
                time.sleep(SETTLE_S)
            with cluster.on(disk):
                puts[disk].append(cluster.turn("PUT", objects, PUT_S))
        print(f"memory of all processes: {cluster.memory_mb():.0f} MB")
    show(gets, puts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build with shared libraries")
    parser.add_argument("--objects", type=int, default=OBJECTS, help="of 1 KiB; the caches of a host hold about 50,000")
    parser.add_argument("--rounds", type=int, default=ROUNDS, help=f"of gets, {GET_S} s on each disk")
    parser.add_argument("--put-rounds", type=int, default=1, help=f"{PUT_S} s on each disk")
    args = parser.parse_args()
    if min(args.objects, args.rounds, args.put_rounds) < 1:
        parser.error("objects and rounds must be at least 1")
    measure(args.atoll.resolve(), args.objects, args.rounds, args.put_rounds)


if __name__ == "__main__":
    main()

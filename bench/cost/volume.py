"""Sessions on limited volumes: each of three hosts has a loop device whose writes the kernel throttles. Needs root and cgroup v1.

`writes` are those of one device for each request, flushes included. The run ends with the rebuild of a host at half the rate of saves."""

import argparse
import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

from bench.cost.atoll import Atoll, executable
from bench.cost.cassandra import NODES, Cassandra
from bench.cost.rebuild import PATIENCE_S, run
from bench.cost.system import Row, Seen, System
from bench.cost.valkey import Valkey
from tests.support.harness import eventually
from tests.support.tools import valkey_programs

CGROUPS = pathlib.Path("/sys/fs/cgroup/blkio")
SESSIONS, IMAGE_BYTES, BYTES_PER_S = 150_000, 8 << 30, 125_000_000
# A load is measured after it has run for this long, so that the memtables are full.
WARM_UP_S = 40
# The sessions that visits save again and again. They fit into the memtable of Atoll's default cache.
ACTIVE_SESSIONS = 10_000
# Atoll's visits last this many times as long as another load, so that they include several checkpoints.
VISITS_LENGTH = 4


def own_cgroup(controller: str) -> pathlib.Path:
    """The directory of this process's control group."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    return CGROUPS.with_name(controller) / next(line.split(":/")[1] for line in lines if f":{controller}:" in line)


class Volumes:
    """Loop devices with ext4 at `folders`, until `stack` closes. A limit applies to this process and its later children."""

    def __init__(self, stack: contextlib.ExitStack, folders: list[pathlib.Path]):
        images = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-volumes-")))
        self.group = CGROUPS / images.name
        self.group.mkdir()
        stack.callback(self.group.rmdir)
        home = own_cgroup("blkio")
        (self.group / "cgroup.procs").write_text(str(os.getpid()))
        stack.callback((home / "cgroup.procs").write_text, str(os.getpid()))
        self.devices = [stack.enter_context(mounted(images / str(place), folder)) for place, folder in enumerate(folders)]

    def limit(self, iops: int) -> None:
        """Limits each device's writes; 0 lifts the limit."""
        for device in self.devices:
            (self.group / "blkio.throttle.write_iops_device").write_text(f"{device} {iops}")
            (self.group / "blkio.throttle.write_bps_device").write_text(f"{device} {BYTES_PER_S if iops else 0}")

    def writes(self) -> float:
        """The mean number of writes of a device so far."""
        return self._mean(4)

    def reads(self) -> float:
        """The mean number of reads of a device so far."""
        return self._mean(0)

    def _mean(self, field: int) -> float:
        return sum(int(pathlib.Path(f"/sys/dev/block/{device}/stat").read_text().split()[field]) for device in self.devices) / len(self.devices)


@contextlib.contextmanager
def mounted(image: pathlib.Path, folder: pathlib.Path) -> Iterator[str]:
    """Mounts an empty file system, and yields its device number."""
    folder.mkdir(parents=True, exist_ok=True)
    with image.open("wb") as file:
        file.truncate(IMAGE_BYTES)
    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, folder], check=True)
    try:
        yield f"{os.major(folder.stat().st_dev)}:{os.minor(folder.stat().st_dev)}"
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


def measure(name: str, volumes: Volumes, load: Callable[[float], Seen], seconds: float) -> float:
    """Prints a row, and returns its requests per second."""
    load(WARM_UP_S)
    before = volumes.writes()
    seen = load(seconds)
    each = (volumes.writes() - before) / max(1, seen.requests)
    print(f"{name:34}{seen.requests / seconds:8.0f}{each:8.2f}{seen.p99_ms:8.0f}{seen.errors:8}", flush=True)
    return seen.requests / seconds


def measure_peer(system: System, hosts: list[str], iops: int, seconds: float) -> None:
    """Visits, saves and logins of another store, whose data is in the subfolders `hosts`."""
    with contextlib.ExitStack() as stack:
        volumes = Volumes(stack, [system.folder / host for host in hosts])
        stack.enter_context(system)
        volumes.limit(iops)
        measure(f"{system.name}: visits", volumes, lambda time: system.load(Row("put", 64, keys=ACTIVE_SESSIONS), time), seconds)
        measure(f"{system.name}: save", volumes, lambda time: system.load(Row("put", 64, keys=SESSIONS), time), seconds)
        measure(f"{system.name}: login", volumes, lambda time: system.load(Row("new", 64), time), seconds)


def move_storage(cluster: Atoll) -> None:
    """Moves the data of each storage node to its volume."""
    for host in range(1, cluster.hosts + 1):
        cluster.command("stop", str(host))
        storage = cluster.folder / f"data/host-{host}/storage"
        storage.symlink_to(shutil.move(storage, cluster.folder / f"volume-{host}"))
        cluster.command("start", str(host))
    eventually("the cluster is healthy", lambda: run(cluster, "health", *["--strict"] * (cluster.hosts > 1)).returncode == 0)


def measure_atoll(cluster: Atoll, iops: int, seconds: float, has_feed: bool) -> None:
    """All rows, and the rebuild."""
    with contextlib.ExitStack() as stack:
        volumes = Volumes(stack, [cluster.folder / f"volume-{host}" for host in (1, 2, 3)])
        stack.enter_context(cluster)
        stack.callback(volumes.limit, 0)
        move_storage(cluster)
        run(cluster, "bucket", "set", "cost", "--delete-wins", "--ttl-s", "1d", *["--feed-s=1d"] * has_feed).check_returncode()
        cluster.preload(SESSIONS)
        volumes.limit(iops)
        measure("atoll: visits", volumes, lambda time: cluster.load_at_random("PUT", ACTIVE_SESSIONS, time), VISITS_LENGTH * seconds)
        rate = measure("atoll: save", volumes, lambda time: cluster.load_at_random("PUT", SESSIONS, time), seconds)
        measure("atoll: login", volumes, lambda time: cluster.load(Row("new", 64), time), seconds)
        measure("atoll: renewal", volumes, lambda time: cluster.load_at_random("PATCH", SESSIONS, time), seconds)
        if run(cluster, "bucket", "set", "cost", "--touch-interval-s", "1h").returncode == 0:
            measure("atoll: renewal within the interval", volumes, lambda time: cluster.load_at_random("PATCH", SESSIONS, time), seconds)
        rebuild(cluster, round(rate / 2))


def rebuild(cluster: Atoll, rate: int) -> None:
    """Wipes the third host beside `rate` saves a second."""

    def wipe() -> float:
        cluster.command("stop", "--kill", "3")
        shutil.rmtree(cluster.folder / "volume-3/storage")
        (cluster.folder / "volume-3/storage").mkdir()
        begun = time.monotonic()
        cluster.command("start", "3")
        eventually("the host is rebuilt", lambda: run(cluster, "health", "--strict").returncode == 0, PATIENCE_S, 2)
        return time.monotonic() - begun

    flags = ["--json", "--bucket=cost", f"--keys={SESSIONS}", "--no-preload", "--warmup=0", f"--rate={rate}", "--duration=20", "--mix=update=1"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        wiping, reports = pool.submit(wipe), []
        while not wiping.done():
            reports.append(json.loads(run(cluster, "bench", *flags).stdout))
    p99 = max(kind["p99_ms"] for report in reports for kind in report["latency"])
    failed = sum(sum(report["errors"].values()) + report["timeouts"] for report in reports)
    print(f"rebuild beside {rate} saves a second: {wiping.result():.0f} s, p99 up to {p99:.0f} ms, {failed} failed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--systems", nargs="+", choices=("atoll", "cassandra", "valkey"), default=["atoll", "cassandra", "valkey"])
    parser.add_argument("--iops", type=int, default=500, help="writes a second of each volume")
    parser.add_argument("--seconds", type=int, default=60, help="of each load")
    parser.add_argument("--feed", action="store_true", help="give Atoll's bucket a change feed")
    args = parser.parse_args()
    if not os.access(CGROUPS, os.W_OK):
        parser.error(f"this benchmark needs root and {CGROUPS}")
    print(f"{f'{args.iops} IOPS':34}{'per s':>8}{'writes':>8}{'p99 ms':>8}{'errors':>8}", flush=True)
    with tempfile.TemporaryDirectory(prefix="atoll-volume-") as name:
        folder = pathlib.Path(name)
        if "cassandra" in args.systems:
            measure_peer(Cassandra(folder / "cassandra"), list(NODES), args.iops, args.seconds)
        if "valkey" in args.systems:
            measure_peer(Valkey(valkey_programs(), folder / "valkey"), ["0", "1", "2"], args.iops, args.seconds)
        if "atoll" in args.systems:
            measure_atoll(Atoll(args.atoll.resolve(), folder / "atoll"), args.iops, args.seconds, args.feed)


if __name__ == "__main__":
    main()

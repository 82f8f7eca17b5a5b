"""What each event in the life of a session costs one replica, in reads and writes of its volume. Needs root and cgroup v1.

The storage node has a memory limit, the settings that the Helm chart derives from it, and at least four times as much data.
Each row begins with an empty page cache, and is counted until its last checkpoint has ended."""

import argparse
import contextlib
import os
import pathlib
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator

from bench.cost.atoll import FILL_S_MAX, Atoll, executable
from bench.cost.rebuild import run
from bench.cost.system import VALUE_BYTES, Row, wrk
from bench.cost.volume import CGROUPS, Volumes, move_storage, own_cgroup
from tests.support.harness import eventually
from tests.support.http import fetch

MIB = 1 << 20
# For each MiB of the memory limit. The chart's limit would have 20,000 active sessions.
STORED_PER_MIB = 2_200
ACTIVE_PER_MIB = 13
EVENTS_PER_MIB = 80
VISITS_PER_MIB = 400
# The logins and their saves must end before the first session expires.
TTL_S = 240
# An idle store begins its last checkpoint within this time, and then writes less than this.
QUIET_S = 22
QUIET_WRITES = 300
STORAGE_METRICS_PORT = 11

# Keys are in random order, like session IDs. wrk discards its first request, and has no limit of requests.
SCRIPT = """
local ffi, value, sent, answered = require("ffi"), string.rep("x", %(bytes)d), -1, 0
ffi.cdef("int getpid(void); int kill(int, int);")
function path(n) return string.format("/v1/kv/cost/%%010d%%030d?timeout_ms=20000", n * 1327217885 %% 2147483647, n) end
function get(n) return wrk.format("GET", path(n)) end
function save(n, query) return wrk.format("PUT", path(n) .. (query or ""), nil, value) end
function request()
    sent = sent + 1
    local n = math.min(sent, %(count)d)
    return %(request)s
end
function response()
    answered = answered + 1
    if answered == %(count)d + 64 then ffi.C.kill(ffi.C.getpid(), 2) end
end"""


def send(cluster: Atoll, count: int, request: str) -> None:
    """Sends `request`, a Lua expression, for each `n` from 1 to `count`."""
    script = SCRIPT % {"bytes": VALUE_BYTES, "count": count, "request": request}
    if errors := wrk(cluster.folder, script, [cluster.url()], Row("put", 64), FILL_S_MAX).errors:
        print(f"{errors} of {count:,} requests failed")


@contextlib.contextmanager
def service(cluster: Atoll, name: str, *settings: str) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a stopped service of the host with other settings."""
    cluster.spawn(cluster.binary, name, "--config", cluster.folder / f"data/host-1/{name}.toml", *(f"--set={setting}" for setting in settings))
    with cluster.processes.pop() as process:
        try:
            cluster.wait_until_writable(120)
            yield process
        finally:
            process.terminate()


def wait_for_metric(cluster: Atoll, name: str, least: float) -> None:
    def is_reached() -> bool:
        found = re.search(rf"^{re.escape(name)} (\S+)", fetch("GET", f"http://127.0.0.1:{cluster.port + STORAGE_METRICS_PORT}/metrics").text, re.MULTILINE)
        return found is not None and float(found[1]) >= least

    eventually(f"{name} reaches {least}", is_reached, FILL_S_MAX, 2)


def wait_until_quiet(volumes: Volumes) -> None:
    counts: list[float] = []

    def is_quiet() -> bool:
        counts.append(volumes.writes())
        return len(counts) > QUIET_S and counts[-1] - counts[-1 - QUIET_S] < QUIET_WRITES

    eventually("the last checkpoint ends", is_quiet, FILL_S_MAX, 1)


def measure(cluster: Atoll, volumes: Volumes, memory_mib: int) -> None:
    """Prints a row for each event."""

    @contextlib.contextmanager
    def row(name: str, count: int) -> Iterator[None]:
        with cluster.data_files()[0].open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        reads = volumes.reads()
        writes = volumes.writes()
        yield
        wait_until_quiet(volumes)
        print(f"{name:30}{(volumes.reads() - reads) / count:8.2f}{(volumes.writes() - writes) / count:8.2f}", flush=True)

    stored = STORED_PER_MIB * memory_mib
    events = EVENTS_PER_MIB * memory_mib
    visits = VISITS_PER_MIB * memory_mib
    print(f"{'':30}{'reads':>8}{'writes':>8}")
    with row("get of an idle session", events):
        send(cluster, events, f"get(math.random({stored}))")
    # Every twentieth page view begins a visit, and ends the oldest one.
    with row("save during a visit", visits):
        send(cluster, visits, f"save(math.floor(n / 20) + math.random({ACTIVE_PER_MIB * memory_mib}))")
    begun = time.monotonic()
    for name in ("login", "save of an idle session"):
        with row(name, events):
            send(cluster, events, f'save({stored} + n, "&ttl_s={TTL_S}")')
    if time.monotonic() - begun > TTL_S:
        raise SystemExit("Sessions expired during their saves. Raise --iops, or lower --memory-mib.")
    with row("expiry", events):
        wait_for_metric(cluster, "atoll_store_expired_bytes_total", 0.95 * events * VALUE_BYTES)
    cluster.command("stop", "1", "--service", "anti-entropy-worker")
    with service(cluster, "anti-entropy-worker", "tombstone_grace_s=90", "exchange_interval_s=10", "settle_interval_s=10"), row("removal of the tombstone", events):
        wait_for_metric(cluster, 'atoll_reap_orders_total{result="removed"}', 0.99 * events)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--iops", type=int, default=3_000, help="writes a second of the volume")
    parser.add_argument("--memory-mib", type=int, default=256, help="of the storage node, with the kernel's page cache")
    args = parser.parse_args()
    if not os.access(CGROUPS, os.W_OK):
        parser.error(f"this benchmark needs root and {CGROUPS}")
    memory = args.memory_mib * MIB
    with tempfile.TemporaryDirectory(prefix="atoll-lives-") as name, contextlib.ExitStack() as stack:
        group = own_cgroup("memory") / pathlib.Path(name).name
        group.mkdir()
        stack.callback(group.rmdir)
        (group / "memory.limit_in_bytes").write_text(str(memory))
        cluster = Atoll(args.atoll.resolve(), pathlib.Path(name, "atoll"), hosts=1)
        volumes = Volumes(stack, [cluster.folder / "volume-1"])
        stack.enter_context(cluster)
        move_storage(cluster)
        run(cluster, "bucket", "set", "cost", "--delete-wins", "--ttl-s", "1d").check_returncode()
        cluster.command("stop", "1", "--service", "storage-node")
        with service(cluster, "storage-node", f"store.cache_bytes={1024 * MIB}"):
            send(cluster, STORED_PER_MIB * args.memory_mib, 'save(n, "&durability=buffered")')
            wait_until_quiet(volumes)
        size = cluster.data_files()[0].stat().st_blocks * 512
        print(f"{size // MIB} MiB of data, {size / memory:.1f} times the memory", flush=True)
        node = stack.enter_context(service(cluster, "storage-node", f"store.cache_bytes={memory // 8}", f"store.idempotency_bytes={memory // 6}"))
        (group / "cgroup.procs").write_text(str(node.pid))
        volumes.limit(args.iops)
        wait_until_quiet(volumes)
        measure(cluster, volumes, args.memory_mib)


if __name__ == "__main__":
    main()

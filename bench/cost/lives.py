"""What each event in the life of a session costs one replica, in reads and writes of its volume. Needs root and cgroup v1.

The storage node has a memory limit, the settings that the Helm chart derives from it, and at least four times as much data.
Each row begins with an empty page cache, and is counted until its last checkpoint has ended.

`--steady` measures a shop with sessions of 30 minutes instead, in accelerated time. It counts once the store has stopped growing."""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import math
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

from bench.cost.atoll import FILL_S_MAX, Atoll, executable
from bench.cost.rebuild import run
from bench.cost.system import SESSION_TTL_S, VALUE_BYTES, Row, wrk
from bench.cost.volume import CGROUPS, Volumes, move_storage, own_cgroup
from tests.support.harness import eventually
from tests.support.http import fetch

MIB = 1 << 20
# For each MiB of the memory limit. The chart's limit would have 20,000 active sessions.
STORED_PER_MIB = 2_200
ACTIVE_PER_MIB = 13
EVENTS_PER_MIB = 80
VISITS_PER_MIB = 400
# The logins must end before the first session expires. So the TTL grows with their number.
TTL_S_MIN = 80
EVENTS_PER_TTL_S = 512
# Timers are handled within this time after an expiry.
TIMER_DELAY_S = 5
# An idle store begins its last checkpoint within this time, and then writes less than this.
QUIET_S = 22
QUIET_WRITES = 300
STORAGE_METRICS_PORT = 11
# The default grace period and interval of the settled time, which `--steady` accelerates.
DAY_S = 86_400
SETTLE_INTERVAL_S = 300
# Idempotency keys are kept for ten real minutes, which are more than a day of a steady run. The smallest cache comes nearest to their real share.
STEADY_IDEMPOTENCY_BYTES = 8 * MIB
# A visitor renews the session, or logs out, at multiples of this time after the login.
VISIT_PAUSE_S = 300
# A steady run is invalid if it has sent less than this share of its requests.
SENT_SHARE_MIN = 0.97

# Keys are in random order, like session IDs. wrk discards its first request, and has no limit of requests.
REQUESTS = """
local ffi, value = require("ffi"), string.rep("x", %(bytes)d)
function path(n) return string.format("/v1/kv/cost/%%010d%%030d?timeout_ms=20000", n * 1327217885 %% 2147483647, n) end
function get(n) return wrk.format("GET", path(n)) end
function save(n, query) return wrk.format("PUT", path(n) .. (query or ""), nil, value) end"""
SCRIPT = """
local sent, answered = -1, 0
ffi.cdef("int getpid(void); int kill(int, int);")
function request()
    sent = sent + 1
    local n = math.min(sent, %(count)d)
    return %(request)s
end
function response()
    answered = answered + 1
    if answered == %(count)d + 64 then ffi.C.kill(ffi.C.getpid(), 2) end
end"""
# The requests of each second go out at once, so that they share the syncs of the log as in the other rows.
STEADY = """
ffi.cdef("int gettimeofday(long *, void *);")
local clock, queue, login, delayed, begun = ffi.new("long[2]"), {}, 0, 0, nil
function delay()
    ffi.C.gettimeofday(clock, nil)
    local now = tonumber(clock[0]) * 1000 + tonumber(clock[1]) / 1000
    begun = begun or now
    delayed = delayed + 1
    return math.max(0, begun + math.floor(delayed / %(rate)f) * 1000 - now)
end
function follow(method, pauses)
    local n = login - pauses * %(pause)d
    if n > 1 then table.insert(queue, wrk.format(method, path(n))) end
end
function request()
    if #queue > 0 then return table.remove(queue) end
    login = login + 1
    for renewal = 1, %(renewals)d do follow("PATCH", renewal) end
    if login %% 10 < %(logouts)d then follow("DELETE", %(renewals)d + 1) end
    return save(login)
end"""


@dataclasses.dataclass(frozen=True)
class Shop:
    """A row of `--steady`."""

    renewals: int
    logouts_of_ten: int
    # The time for which the store grows. The tombstone of a logout stays for two grace periods.
    days: int
    # A speed of the time with which two cores keep up. Unless it divides SETTLE_INTERVAL_S, expired sessions stay too long.
    speed: int


SHOPS = {"logins": Shop(renewals=0, logouts_of_ten=0, days=1, speed=150), "visits": Shop(renewals=2, logouts_of_ten=1, days=2, speed=120)}


def send(cluster: Atoll, count: int, request: str) -> None:
    """Sends `request`, a Lua expression, for each `n` from 1 to `count`."""
    script = (REQUESTS + SCRIPT) % {"bytes": VALUE_BYTES, "count": count, "request": request}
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


def metric(cluster: Atoll, name: str) -> float | None:
    """A series of the storage node, if the build has it."""
    page = fetch("GET", f"http://127.0.0.1:{cluster.port + STORAGE_METRICS_PORT}/metrics", timeout=30).text
    found = re.search(rf"^{re.escape(name)} (\S+)", page, re.MULTILINE)
    return float(found[1]) if found else None


def removals(cluster: Atoll) -> float:
    return metric(cluster, 'atoll_reap_orders_total{result="removed"}') or 0


def hurried_worker(cluster: Atoll, grace_s: int, settle_interval_s: int) -> contextlib.AbstractContextManager[subprocess.Popen[bytes]]:
    """Replaces the worker by one that removes records sooner."""
    cluster.command("stop", "1", "--service", "anti-entropy-worker")
    return service(cluster, "anti-entropy-worker", f"tombstone_grace_s={grace_s}", "exchange_interval_s=10", f"settle_interval_s={settle_interval_s}")


def columns(name: str, reads: float, writes: float) -> str:
    return f"{name:30}{reads:8.2f}{writes:8.2f}{reads + writes:8.2f}"


def wait_until_quiet(volumes: Volumes) -> None:
    counts: list[float] = []

    def is_quiet() -> bool:
        counts.append(volumes.writes())
        return len(counts) > QUIET_S and counts[-1] - counts[-1 - QUIET_S] < QUIET_WRITES

    eventually("the last checkpoint ends", is_quiet, FILL_S_MAX, 1)


def measure(cluster: Atoll, volumes: Volumes, memory_mib: int, events: int) -> None:
    """Prints a row for each event, and their sum for a session's life."""
    costs: dict[str, tuple[float, float]] = {}

    @contextlib.contextmanager
    def row(name: str, count: int) -> Iterator[None]:
        with cluster.data_files()[0].open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        reads = volumes.reads()
        writes = volumes.writes()
        yield
        wait_until_quiet(volumes)
        costs[name] = ((volumes.reads() - reads) / count, (volumes.writes() - writes) / count)
        print(columns(name, *costs[name]), flush=True)

    stored = STORED_PER_MIB * memory_mib
    ttl_s = TTL_S_MIN + events // EVENTS_PER_TTL_S
    visits = VISITS_PER_MIB * memory_mib
    print(f"{'':30}{'reads':>8}{'writes':>8}{'total':>8}")
    with row("get of an idle session", events):
        send(cluster, events, f"get(math.random({stored}))")
    # Every twentieth page view begins a visit, and ends the oldest one.
    with row("save during a visit", visits):
        send(cluster, visits, f"save(math.floor(n / 20) + math.random({ACTIVE_PER_MIB * memory_mib}))")
    # These are not the sessions that expire below, because a renewal would add a second timer to their lives.
    with row("save of an idle session", events):
        send(cluster, events, f"save({stored} + 1 - n)")
    begun = time.monotonic()
    with row("login", events):
        send(cluster, events, f'save({stored} + n, "&ttl_s={ttl_s}")')
        saved = time.monotonic()
    if time.monotonic() - begun > ttl_s:
        raise SystemExit("Sessions expired during the logins. Raise --iops, or lower --memory-mib.")
    with row("expiry", events):
        time.sleep(max(0, saved + ttl_s + TIMER_DELAY_S - time.monotonic()))
    with hurried_worker(cluster, grace_s=90, settle_interval_s=10), row("removal", events):
        eventually("the sessions are removed", lambda: removals(cluster) >= 0.99 * events, FILL_S_MAX, 2)
    life = [costs[name] for name in ("login", "expiry", "removal")]
    print(columns("login, expiry and removal", *map(sum, zip(*life, strict=True))))


def used_mib(cluster: Atoll) -> float:
    """The pages in use of the data file."""
    return (cluster.data_files()[0].stat().st_blocks * 512 - (metric(cluster, "atoll_store_reclaimable_bytes") or 0)) / MIB


def measure_shop(cluster: Atoll, volumes: Volumes, name: str, logins_per_day: int, speed: int) -> None:
    """Prints the operations for each login, and the pages in use, of a shop whose time passes `speed` times as fast."""
    shop = SHOPS[name]
    day_s = DAY_S / speed
    logins_per_s = logins_per_day / day_s
    rate = logins_per_s * (1 + shop.renewals + shop.logouts_of_ten / 10)
    pause = logins_per_day * VISIT_PAUSE_S // DAY_S
    script = (REQUESTS + STEADY) % {"bytes": VALUE_BYTES, "rate": rate, "pause": pause, "renewals": shop.renewals, "logouts": shop.logouts_of_ten}
    grace_s = round(day_s)
    growing_s = 1.15 * shop.days * day_s + 60
    counted_s = day_s / 3
    with hurried_worker(cluster, grace_s, math.ceil(SETTLE_INTERVAL_S / speed)), concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(wrk, cluster.folder, script, [cluster.url()], Row("put", 64), growing_s + counted_s)
        time.sleep(growing_s)
        reads = volumes.reads()
        writes = volumes.writes()
        removed = removals(cluster)
        sizes = []
        while concurrent.futures.wait([load], timeout=2).not_done:
            sizes.append(used_mib(cluster))
        logins = logins_per_s * counted_s
        cost = columns(name, (volumes.reads() - reads) / logins, (volumes.writes() - writes) / logins)
        print(f"{cost}{statistics.mean(sizes):8.0f}{(removals(cluster) - removed) / logins:9.2f}{load.result().errors:8}", flush=True)
    if load.result().requests < SENT_SHARE_MIN * rate * (growing_s + counted_s):
        raise SystemExit(f"The host has not kept up with {rate:.0f} requests a second. Lower --speed, or raise --iops.")


@contextlib.contextmanager
def limited_host(args: argparse.Namespace, ttl_s: int, stored: int) -> Iterator[tuple[Atoll, Volumes]]:
    """One host with a limited volume and memory, whose session bucket has `stored` sessions."""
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
        run(cluster, "bucket", "set", "cost", "--delete-wins", "--ttl-s", str(ttl_s)).check_returncode()
        cluster.command("stop", "1", "--service", "storage-node")
        if stored:
            with service(cluster, "storage-node", f"store.cache_bytes={1024 * MIB}"):
                send(cluster, stored, 'save(n, "&durability=buffered")')
                wait_until_quiet(volumes)
            size = cluster.data_files()[0].stat().st_blocks * 512
            print(f"{size // MIB} MiB of data, {size / memory:.1f} times the memory", flush=True)
        idempotency_bytes = memory // 6 if args.steady is None else STEADY_IDEMPOTENCY_BYTES
        node = stack.enter_context(service(cluster, "storage-node", f"store.cache_bytes={memory // 8}", f"store.idempotency_bytes={idempotency_bytes}"))
        (group / "cgroup.procs").write_text(str(node.pid))
        volumes.limit(args.iops)
        wait_until_quiet(volumes)
        yield cluster, volumes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--iops", type=int, help="writes a second of the volume; by default 3,000, and no limit with --steady")
    parser.add_argument("--memory-mib", type=int, default=256, help="of the storage node, with the kernel's page cache")
    parser.add_argument("--events-per-mib", type=int, default=EVENTS_PER_MIB, help="sessions of each row, for each MiB of memory")
    parser.add_argument("--steady", nargs="*", choices=SHOPS, help="the rows, by default both; visits have two renewals, and a tenth log out")
    parser.add_argument("--speed", type=int, help="of the time with --steady; by default 150 for logins, and 120 for visits")
    args = parser.parse_args()
    if not os.access(CGROUPS, os.W_OK):
        parser.error(f"this benchmark needs root and {CGROUPS}")
    if args.iops is None:
        args.iops = 3_000 if args.steady is None else 0
    stored = STORED_PER_MIB * args.memory_mib
    if args.steady is None:
        with limited_host(args, DAY_S, stored) as (cluster, volumes):
            measure(cluster, volumes, args.memory_mib, args.events_per_mib * args.memory_mib)
        return
    print(f"{'for each login':30}{'reads':>8}{'writes':>8}{'total':>8}{'MiB':>8}{'removed':>9}{'errors':>8}", flush=True)
    for name in args.steady or SHOPS:
        speed = args.speed or SHOPS[name].speed
        with limited_host(args, round(SESSION_TTL_S / speed), 0) as (cluster, volumes):
            measure_shop(cluster, volumes, name, stored, speed)


if __name__ == "__main__":
    main()

"""What a second region costs, and how far it is behind: one run, with 80 ms between the regions.

The load is 70 % of the puts that a linked cluster takes, while both regions share this machine. The lag is the time from the
acknowledgement of a put in one region until a watch in the other shows it. Two clusters that are compared get half of the load each, at
the same time: on a busier machine more puts share a wake-up, which would flatter the linked one."""

import argparse
import contextlib
import json
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from bench.cost.atoll import Atoll, executable
from bench.cost.changes import send, show
from bench.cost.system import cpu_s
from tests.support.harness import PORTS_PER_REGION, eventually
from tests.support.http import Client, fetch

ROUND_TRIP_MS, LOAD_SHARE, KEYS = 80, 0.7, 2_000
# The benchmark writes each key once, and then warms up.
BEGIN_S, TURN_S, LAG_S, WATCHERS = 5, 4, 30, 8


def bench(cluster: Atoll, seconds: int, *options: object) -> subprocess.Popen[bytes]:
    """Begins to put values of 1 KiB."""
    words = [cluster.binary, "bench", "--target", f"127.0.0.1:{cluster.port}", "--bucket", "cost", "--mix", "update=1", "--keys", KEYS]
    return subprocess.Popen([str(word) for word in [*words, "--warmup", 1, "--duration", seconds, "--json", *options]], stdout=subprocess.PIPE)


def rate_of(load: subprocess.Popen[bytes]) -> float:
    """Waits for the end of a load, in which no put may fail."""
    report = json.loads(load.communicate()[0])
    assert not report["errors"] and not report["timeouts"], report
    return float(report["ops_per_s"])


@contextlib.contextmanager
def steady(clusters: list[Atoll], rate: int, seconds: int) -> Iterator[None]:
    """Each cluster takes so many puts a second within the `with`, which must not last longer than `seconds`."""
    with contextlib.ExitStack() as stack:
        loads = [stack.enter_context(bench(cluster, BEGIN_S + seconds, "--rate", rate)) for cluster in clusters]
        time.sleep(BEGIN_S)
        yield
        for load in loads:
            rate_of(load)


def puts(cluster: Atoll) -> int:
    """The puts that its first router has answered so far."""
    answer = fetch("GET", f"http://127.0.0.1:{cluster.port + 1}/metrics")
    return sum(map(int, re.findall(r'^atoll_http_requests_total{.*method="PUT".*} (\d+)', answer.text, re.MULTILINE)))


def regions_of(cluster: Atoll) -> list[list[int]]:
    """The processes of its first region, and those of its second."""
    second = [pid for pid in cluster.pids() if "/region-2/" in pathlib.Path(f"/proc/{pid}/cmdline").read_text()]
    return [[pid for pid in cluster.pids() if pid not in second], second]


def turn(ours: Atoll, theirs: Atoll, rate: int) -> list[float]:
    """Microseconds of CPU time for each put: in both regions of one cluster, and in the other cluster."""
    groups = [*((ours, pids) for pids in regions_of(ours)), (theirs, theirs.pids())]
    with steady([ours, theirs], rate, TURN_S):
        before = [(cpu_s(pids), puts(cluster)) for cluster, pids in groups]
        time.sleep(TURN_S)
        after = [(cpu_s(pids), puts(cluster)) for cluster, pids in groups]
    return [1_000_000 * (now[0] - then[0]) / (now[1] - then[1]) for now, then in zip(after, before, strict=True)]


def lags_ms(cluster: Atoll) -> list[float]:
    """Writes new keys one after the other, and waits for each in the other region."""
    here, there = (Client(f"127.0.0.1:{cluster.port + offset}", timeout=30) for offset in (0, PORTS_PER_REGION))
    lags, end = [], time.monotonic() + LAG_S
    while time.monotonic() < end:
        key = uuid.uuid4().hex
        send(here, "PUT", key, "x")
        begun = time.monotonic()
        assert there.request("GET", f"/v1/kv/cost/{key}?watch&timeout_ms=20000").body == b"x"
        lags.append(1000 * (time.monotonic() - begun))
    return lags


def is_idle(cluster: Atoll) -> bool:
    """True if the other region has everything."""
    answer = fetch("GET", f"{cluster.url()}/v1/regions")
    return all(region["last_equal_ms"] and not region["waiting"] for region in answer.json())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--beside", type=executable, help="a build that knows no regions")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="atoll-regions-") as folder, contextlib.ExitStack() as stack:
        linked = stack.enter_context(Atoll(args.atoll.resolve(), pathlib.Path(folder, "linked"), round_trip_ms=ROUND_TRIP_MS))
        builds = [args.atoll, *([args.beside] if args.beside else [])]
        single = [stack.enter_context(Atoll(build.resolve(), pathlib.Path(folder, f"single-{place}"))) for place, build in enumerate(builds)]
        eventually("the link is up", lambda: is_idle(linked))
        rate = round(LOAD_SHARE * rate_of(bench(linked, 2 * TURN_S)))
        eventually("the other region catches up", lambda: is_idle(linked))
        print(f"{rate:,} puts a second", flush=True)
        rounds = [turn(linked, single[0], rate // 2) for _ in range(args.rounds)]
        show("put with a second region / without", [(first, alone) for first, _, alone in rounds])
        show("the same put in the second region / without", [(second, alone) for _, second, alone in rounds])
        if args.beside:
            rounds = [turn(single[0], single[1], rate // 2) for _ in range(args.rounds)]
            show(f"put without regions / in {args.beside.name}", [(ours, theirs) for ours, _, theirs in rounds])
        with steady([linked], rate, LAG_S + 1), ThreadPoolExecutor(WATCHERS) as watchers:
            before = puts(linked)
            lags = [lag for part in watchers.map(lags_ms, [linked] * WATCHERS) for lag in part]
            taken = (puts(linked) - before) / LAG_S
        cuts = statistics.quantiles(lags, n=100)
        print(f"lag of {len(lags):,} puts, at {taken:,.0f} a second: p50 {cuts[49]:.0f} ms, p99 {cuts[98]:.0f} ms, most {max(lags):.0f} ms")


if __name__ == "__main__":
    main()

"""How fast data moves: one of three hosts is wiped and rebuilt, first without requests and then beside some. Then a fourth host joins."""

import argparse
import json
import pathlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable

from bench.cost.atoll import SETTLE_S, Atoll, executable
from bench.cost.system import VALUE_BYTES
from tests.support.harness import eventually

OBJECTS, PATIENCE_S = 200_000, 3600
# Requests a second, half of them writes, and the seconds of one run of them.
RATE, TURN_S = 500, 3


def run(cluster: Atoll, *words: str) -> subprocess.CompletedProcess[bytes]:
    """Runs a command of the CLI."""
    return subprocess.run([cluster.binary, *words, "--endpoint", cluster.url()], check=False, capture_output=True)


def p99_ms(cluster: Atoll, *flags: str) -> float:
    """Sends requests for one turn."""
    report = run(cluster, "bench", "--json", "--bucket=cost", "--keys=500", "--warmup=0", f"--rate={RATE}", f"--duration={TURN_S}", *flags)
    return max(float(kind["p99_ms"]) for kind in json.loads(report.stdout)["latency"])


def rebuild(cluster: Atoll, meanwhile: Callable[[], object]) -> float:
    """Wipes the third host. Returns the seconds from its start until it has its data."""
    cluster.command("stop", "3")
    shutil.rmtree(cluster.folder / "data/host-3/storage")
    begun = time.monotonic()
    cluster.command("start", "3")
    while run(cluster, "health", "--strict").returncode:
        if time.monotonic() - begun > PATIENCE_S:
            raise SystemExit("the rebuild has not ended")
        meanwhile()
    return time.monotonic() - begun


def join(cluster: Atoll) -> float:
    """Adds a fourth host. Returns the seconds until it has its data."""
    cluster.command("add-host")
    eventually("the host is a member", lambda: run(cluster, "join", "host-4", "--yes").returncode == 0)
    begun = time.monotonic()
    eventually("the host has its data", lambda: run(cluster, "join", "host-4", "--yes", "--wait").returncode == 0, PATIENCE_S)
    return time.monotonic() - begun


def show(name: str, objects: float, seconds: float) -> None:
    """Prints the rate of a step that has brought `objects` to one host."""
    print(f"{name:24}{seconds:7.1f} s{objects / seconds:9,.0f} objects/s{objects * VALUE_BYTES / seconds / 1e6:7.1f} MB/s of values", flush=True)


def measure(binary: pathlib.Path, objects: int = OBJECTS) -> None:
    """Prints a row for each step."""
    with tempfile.TemporaryDirectory(prefix="atoll-rebuild-") as folder, Atoll(binary, pathlib.Path(folder, "cluster")) as cluster:
        cluster.preload(objects)
        time.sleep(SETTLE_S)
        show("rebuild", objects, rebuild(cluster, lambda: time.sleep(0.2)))
        before = p99_ms(cluster)
        during: list[float] = []
        show("rebuild beside requests", objects, rebuild(cluster, lambda: during.append(p99_ms(cluster, "--no-preload"))))
        print(f"  p99 of {RATE} requests a second: {before:.0f} ms before it, up to {max(during, default=0):.0f} ms during it", flush=True)
        show("join", objects * 3 / 4, join(cluster))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--objects", type=int, default=OBJECTS, help="of 1 KiB each")
    args = parser.parse_args()
    measure(args.atoll.resolve(), args.objects)


if __name__ == "__main__":
    main()

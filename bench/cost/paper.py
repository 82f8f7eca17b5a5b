"""The measurements of the Dynamo paper, on three hosts with default bucket properties, at 500 requests a second.

Half of the requests are gets, and half are puts with a context. Latency counts from the time at which a request was due."""

import argparse
import collections
import json
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
from unittest import mock

from bench.cost.atoll import Atoll, executable
from tests.support.harness import PORTS_PER_HOST
from tests.support.http import fetch

RATE, KEYS, ROUNDS = 500, 2_000, 3
BALANCE_HOSTS = 12
LABELS = {"read": "get", "update": "put"}
FIELDS = ("p50_ms", "p99_ms", "p999_ms")


def bench(cluster: Atoll, bucket: str, seconds: int, *options: str) -> list[dict]:
    """The latencies of one run, by operation."""
    command = [cluster.binary, "bench", "--json", f"--target=127.0.0.1:{cluster.port}", f"--bucket={bucket}", f"--rate={RATE}", f"--keys={KEYS}"]
    report = json.loads(subprocess.run([*command, f"--duration={seconds}", *options], check=False, stdout=subprocess.PIPE).stdout)
    if any(report["errors"].values()):
        raise SystemExit(f"{bucket}: {report['errors']}")
    return report["latency"]


def compare(cluster: Atoll, title: str, seconds: int, variants: dict[str, str]) -> None:
    """Runs the variants in turns, and prints their medians."""
    runs = collections.defaultdict(list)
    for turn in range(ROUNDS):
        for name, option in variants.items():
            for kind in bench(cluster, f"{name}-{turn}", seconds, option):
                runs[f"{LABELS[kind['operation']]}, {name}"].append(kind)
    print(f"{title:50}{'p50 ms':>9}{'p99 ms':>9}{'p99.9 ms':>9}")
    for name, kinds in sorted(runs.items()):
        print(f"  {name:48}" + "".join(f"{statistics.median(kind[field] for kind in kinds):9.1f}" for field in FIELDS), flush=True)


def reads(cluster: Atoll) -> collections.Counter[str]:
    """Reads so far that have returned at most so many versions."""
    found: collections.Counter[str] = collections.Counter()
    for host in range(cluster.hosts):
        response = fetch("GET", f"http://127.0.0.1:{cluster.port + PORTS_PER_HOST * host + 11}/metrics")
        for bound, count in re.findall(r'atoll_versions_per_read_bucket{.*le="(.+)"} (\d+)', response.text):
            found[bound] += int(count)
    return found


def versions(cluster: Atoll, seconds: int) -> None:
    """Clients read, modify and write keys concurrently."""
    print("section 6.3: reads that see one version")
    for distribution in ("uniform", "zipfian"):
        before = reads(cluster)
        bench(cluster, distribution, seconds, "--mix=read=1,rmw=1", f"--distribution={distribution}")
        seen = reads(cluster) - before
        one, found = seen["1"] - seen["0"], seen["+Inf"] - seen["0"]
        print(f"  {distribution}: {one / found:.2%} of {found:,}", flush=True)


def imbalance(binary: pathlib.Path, folder: pathlib.Path, seconds: int) -> None:
    """Each distribution has a new cluster, because the report covers the last minutes."""
    print(f"section 6.2: of {BALANCE_HOSTS} hosts, those whose load deviates from the mean by 15% or more")
    for distribution in ("uniform", "zipfian"):
        with Atoll(binary, folder / distribution, BALANCE_HOSTS) as cluster:
            targets = ",".join(url.removeprefix("http://") for url in cluster.urls())
            command = [binary, "bench", f"--target={targets}", f"--rate={RATE}", f"--keys={KEYS}", f"--distribution={distribution}", f"--duration={4 * seconds}"]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            window = json.loads(fetch("GET", f"{cluster.url()}/v1/cluster/load").text)["windows"][0]
        largest = max(abs(node["deviation_milli"]) for node in window["nodes"])
        print(f"  {distribution}: {window['imbalance_milli'] / 1000:.0%}; the largest deviation is {largest / 1000:.0%}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build with shared libraries")
    parser.add_argument("--seconds", type=int, default=15, help="duration of each run")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="atoll-paper-") as name:
        folder, binary = pathlib.Path(name), args.atoll.resolve()
        with Atoll(binary, folder / "fast") as cluster:
            compare(cluster, "section 2.2 and table 2: coordination", args.seconds, {mode: f"--mode={mode}" for mode in ("routed", "client-driven")})
            versions(cluster, args.seconds)
        imbalance(binary, folder, args.seconds)
        library = folder / "slow_sync.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-Wall", "-Werror", "-o", library, pathlib.Path(__file__).with_name("slow_sync.c")], check=True)
        with mock.patch.dict(os.environ, LD_PRELOAD=str(library)), Atoll(binary, folder / "slow") as cluster:
            compare(cluster, "figure 5: a sync takes 5 ms more", args.seconds, {mode: f"--write-query=durability={mode}" for mode in ("fsync", "buffered")})


if __name__ == "__main__":
    main()

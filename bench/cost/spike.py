"""A traffic spike: what a cluster serves and refuses at half, twice and again half of its capacity.

Half of the requests are writes. The capacity is the rate of 32 clients per router that each wait for their response."""

import argparse
import json
import pathlib
import subprocess
import tempfile

from bench.cost.atoll import Atoll, executable

HOSTS, TIMEOUT_MS = 6, 300
CLIENTS_PER_HOST, SPIKE_CLIENTS = 32, 2_000
# The load as a multiple of the capacity, and its seconds.
PHASES = ((0.5, 5), (2, 15), (0.5, 5))


def bench(cluster: Atoll, *flags: str) -> dict:
    """The report of one run of `atoll bench` at all routers."""
    targets = [f"--target={url}" for url in cluster.urls()]
    command = [cluster.binary, "bench", "--json", "--bucket=cost", "--keys=2000", *targets, *flags]
    return json.loads(subprocess.run(command, check=False, stdout=subprocess.PIPE).stdout)


def offer(cluster: Atoll) -> None:
    """Prints a row for each phase, with rates as multiples of the capacity."""
    capacity = bench(cluster, f"--clients={CLIENTS_PER_HOST * cluster.hosts}", "--duration=6")["ops_per_s"]
    print(f"{cluster.hosts} hosts: capacity {capacity:,.0f}/s\n{'offered':>8}{'served':>8}{'refused':>9}{'failed':>8}{'p99, ms':>9}", flush=True)
    queries = [f"--{kind}-query=timeout_ms={TIMEOUT_MS}" for kind in ("read", "write")]
    for factor, seconds in PHASES:
        report = bench(cluster, f"--rate={factor * capacity:.0f}", f"--clients={SPIKE_CLIENTS}", f"--duration={seconds}", *queries)
        refused = report["errors"].get("429", 0)
        counts = report["operations"], refused, sum(report["errors"].values()) - refused
        served, shed, failed = (count / report["seconds"] / capacity for count in counts)
        print(f"{factor:8.2f}{served:8.2f}{shed:9.2f}{failed:8.2f}{max(kind['p99_ms'] for kind in report['latency']):9.0f}", flush=True)


def measure(binary: pathlib.Path, hosts: int = HOSTS) -> None:
    """Runs the phases on a new cluster."""
    with tempfile.TemporaryDirectory(prefix="atoll-spike-") as folder, Atoll(binary, pathlib.Path(folder, "cluster"), hosts) as cluster:
        offer(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--hosts", type=int, default=HOSTS)
    args = parser.parse_args()
    measure(args.atoll.resolve(), args.hosts)


if __name__ == "__main__":
    main()

"""What a request costs in a larger cluster: CPU time of all server processes, less what they take when idle.

The clusters run one after the other. All clients ask the first router."""

import argparse
import pathlib
import statistics
import tempfile
import time
from collections.abc import Sequence

from tests.cost.atoll import SETTLE_S, Atoll, executable

COUNTS, ROUNDS, KEYS = (3, 10, 20), 3, 1_000
IDLE_S, TURN_S = 5, 3


def cost_us(cluster: Atoll, method: str, idle: float) -> float:
    """Of one request in one turn. `idle` is the part of a core that the cluster takes without requests."""
    begun, before = time.monotonic(), cluster.cpu_s()
    seen = cluster.load_at_random(method, KEYS, TURN_S)
    if seen.errors or not seen.requests:
        raise SystemExit(f"{cluster.hosts} hosts: {seen.errors} of {seen.requests} requests failed")
    return 1_000_000 * (cluster.cpu_s() - before - idle * (time.monotonic() - begun)) / seen.requests


def costs_us(cluster: Atoll, rounds: int) -> list[float]:
    """The medians of a get and of a put."""
    cluster.preload(KEYS)
    time.sleep(SETTLE_S)
    before = cluster.cpu_s()
    time.sleep(IDLE_S)
    idle = (cluster.cpu_s() - before) / IDLE_S
    return [statistics.median(cost_us(cluster, method, idle) for _ in range(rounds)) for method in ("GET", "PUT")]


def measure(binary: pathlib.Path, counts: Sequence[int] = COUNTS, rounds: int = ROUNDS) -> None:
    """Prints a row for each cluster, with the ratios to the first one."""
    print(f"{'hosts':>5}{'get, us':>10}{'ratio':>7}{'put, us':>10}{'ratio':>7}", flush=True)
    first: list[float] = []
    for count in counts:
        with tempfile.TemporaryDirectory(prefix="atoll-hosts-") as folder, Atoll(binary, pathlib.Path(folder, "cluster"), count) as cluster:
            costs = costs_us(cluster, rounds)
        first = first or costs
        print(f"{count:5}" + "".join(f"{ours:10.0f}{ours / theirs:7.2f}" for ours, theirs in zip(costs, first, strict=True)), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--hosts", type=int, nargs="+", default=COUNTS, metavar="N", help="sizes of the clusters")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    args = parser.parse_args()
    if args.rounds < 1 or min(args.hosts) < 3:
        parser.error("it needs at least 1 round and 3 hosts")
    measure(args.atoll.resolve(), args.hosts, args.rounds)


if __name__ == "__main__":
    main()

"""What a request costs in a larger cluster: its CPU time, relative to the same hosts as separate clusters of three.

Every router has the same number of clients. Both sides run on the same cores and take turns, so the crowding of the machine cancels out."""

import argparse
import contextlib
import pathlib
import statistics
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from bench.cost.atoll import SETTLE_S, Atoll, executable

COUNTS, ROUNDS, TURN_S = (6, 12), 3, 4
SMALL, CLIENTS_PER_HOST, KEYS_PER_HOST = 3, 32, 1_000


def cost_us(side: Sequence[Atoll], method: str) -> float:
    """Of one request in one turn."""
    before = sum(cluster.cpu_s() for cluster in side)
    with ThreadPoolExecutor(len(side)) as pool:
        loads = [pool.submit(one.load_at_random, method, KEYS_PER_HOST * one.hosts, TURN_S, CLIENTS_PER_HOST * one.hosts, one.urls()) for one in side]
    requests, errors = sum(load.result().requests for load in loads), sum(load.result().errors for load in loads)
    if errors or not requests:
        raise SystemExit(f"{errors} of {requests} requests failed")
    return 1_000_000 * (sum(cluster.cpu_s() for cluster in side) - before) / requests


def compare(large: Atoll, small: Sequence[Atoll], method: str, rounds: int) -> str:
    """The medians of both sides, and of their ratio."""
    turns = [(cost_us([large], method), cost_us(small, method)) for _ in range(rounds)]
    ours, theirs = (statistics.median(side) for side in zip(*turns, strict=True))
    return f"{ours:10.0f}{theirs:8.0f}{statistics.median(a / b for a, b in turns):8.2f}"


def measure(binary: pathlib.Path, counts: Sequence[int] = COUNTS, rounds: int = ROUNDS) -> None:
    """Prints a row for each number of hosts."""
    print("CPU time per request in us: in one cluster, and with the same hosts in clusters of three")
    print(f"{'hosts':>5}" + "".join(f"{name + ', one':>10}{'threes':>8}{'factor':>8}" for name in ("get", "put")), flush=True)
    for count in counts:
        with tempfile.TemporaryDirectory(prefix="atoll-hosts-") as folder, contextlib.ExitStack() as running:
            sizes = [count] + [SMALL] * (count // SMALL)
            large, *small = (running.enter_context(Atoll(binary, pathlib.Path(folder, str(place)), size)) for place, size in enumerate(sizes))
            for cluster in (large, *small):
                cluster.preload(KEYS_PER_HOST * cluster.hosts)
            time.sleep(SETTLE_S)
            print(f"{count:5}" + "".join(compare(large, small, method, rounds) for method in ("GET", "PUT")), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--hosts", type=int, nargs="+", default=COUNTS, metavar="N", help="sizes of the large clusters")
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    args = parser.parse_args()
    if args.rounds < 1 or any(count < SMALL or count % SMALL for count in args.hosts):
        parser.error(f"it needs at least 1 round, and hosts in multiples of {SMALL}")
    measure(args.atoll.resolve(), args.hosts, args.rounds)


if __name__ == "__main__":
    main()

"""What a cart costs as it grows, and as more clients write it at once: CPU time of all servers for one request, without idle time.

A cart is a map of counters, and a change increments one. The writers are spread over the routers. One client reads the cart as they
have left it. `of 1` is the median of the ratios to the same row with one writer, and `of first` of those to the first build."""

import argparse
import contextlib
import itertools
import json
import statistics
import tempfile
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from bench.cost.atoll import Atoll, executable
from bench.cost.changes import send
from bench.cost.cost import number_namesakes, settle
from tests.support.http import Client

LINES = (10, 100, 1000)
WRITERS = (1, 16)
# Of one turn. A count, and no time, so that all carts have the same history.
REQUESTS = 320
IDLE_S = 2
TURN_S_MAX = 600


class Load(NamedTuple):
    operation: str
    lines: int
    writers: int


class Turn(NamedTuple):
    cpu_us: float
    errors: int


Times = dict[Load, list[Turn]]


def increment(*lines: int) -> str:
    return json.dumps({"update": {f"product-{line:04}": {"increment": 1} for line in lines}})


def connect(cluster: Atoll, client: int) -> Client:
    return Client(cluster.urls()[client % cluster.hosts].removeprefix("http://"), timeout=30)


def make_requests(cluster: Atoll, key: str, load: Load) -> int:
    """Returns how many have failed, as some do if a build is too slow for the machine."""
    is_change = load.operation == "change"
    clients = load.writers if is_change else 1
    last_requests = threading.Barrier(clients, timeout=TURN_S_MAX)

    def fails(link: Client, body: str | None) -> bool:
        return link.request("POST" if is_change else "GET", f"/v1/kv/cost/{key}?timeout_ms=20000", body).status not in (200, 204)

    def work(client: int) -> int:
        bodies = [increment(number % load.lines) if is_change else None for number in range(client, REQUESTS, clients)]
        with connect(cluster, client) as link:
            errors = sum(fails(link, body) for body in bodies[:-1])
            # A writer that finished alone would merge what the others have left for the reads.
            last_requests.wait()
            return errors + fails(link, bodies[-1])

    with ThreadPoolExecutor(clients) as pool:
        return sum(pool.map(work, range(clients)))


def idle_cores(cluster: Atoll) -> float:
    before = cluster.cpu_s()
    time.sleep(IDLE_S)
    return (cluster.cpu_s() - before) / IDLE_S


def turn(cluster: Atoll, key: str, load: Load, idle: float) -> Turn:
    began = time.monotonic()
    before = cluster.cpu_s()
    errors = make_requests(cluster, key, load)
    return Turn(1_000_000 * (cluster.cpu_s() - before - idle * (time.monotonic() - began)) / REQUESTS, errors)


def measure(clusters: list[Atoll], rounds: int) -> list[Times]:
    """Each round has new carts."""
    settle(clusters)
    idle = [idle_cores(cluster) for cluster in clusters]
    tables: list[Times] = [defaultdict(list) for _ in clusters]
    for number, lines, writers in itertools.product(range(rounds), LINES, WRITERS):
        key = f"cart-{number}-{lines}-{writers}"
        for cluster, cores, times in zip(clusters, idle, tables, strict=True):
            with connect(cluster, 0) as link:
                send(link, "POST", key, increment(*range(lines)))
            for load in Load("change", lines, writers), Load("read", lines, writers):
                times[load].append(turn(cluster, key, load, cores))
    return tables


def ratio(ours: list[Turn], theirs: list[Turn]) -> float:
    return statistics.median(one.cpu_us / other.cpu_us for one, other in zip(ours, theirs, strict=True))


def show(name: str, times: Times, first: Times) -> None:
    print(name)
    for load in sorted(times):
        ours = times[load]
        ratios = f"{ratio(ours, times[load._replace(writers=1)]):8.2f}{ratio(ours, first[load]):10.2f}"
        cpu_us = statistics.median(one.cpu_us for one in ours)
        print(f"  {load.operation:8}{load.lines:6}{load.writers:9}{cpu_us:9.0f}{ratios}{sum(one.errors for one in ours):8}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--beside", type=executable, metavar="ATOLL", action="append", default=[], help="another build; may be repeated")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="atoll-carts-") as folder, contextlib.ExitStack() as running:
        builds = enumerate([args.atoll, *args.beside])
        clusters = [running.enter_context(Atoll(binary.resolve(), Path(folder, str(place)))) for place, binary in builds]
        number_namesakes(clusters)
        tables = measure(clusters, args.rounds)
    print(f"{'':10}{'lines':>6}{'writers':>9}{'us CPU':>9}{'of 1':>8}{'of first':>10}{'errors':>8}")
    for cluster, times in zip(clusters, tables, strict=True):
        show(cluster.name, times, tables[0])


if __name__ == "__main__":
    main()

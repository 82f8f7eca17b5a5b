"""What a change feed costs: the CPU time of a put with and without one, and that of an idle poll with few and with many keys."""

import argparse
import contextlib
import json
import pathlib
import tempfile
import time
from collections.abc import Callable, Iterator

from bench.cost.atoll import SETTLE_S, Atoll, executable
from bench.cost.rebuild import run
from bench.cost.system import Row, Seen, wrk
from tests.support.http import fetch

FEW, TURNS, TURN_S = 10_000, 10, 2


def catch_up(cluster: Atoll) -> str:
    """Reads the whole feed, and returns a script that polls at its end."""
    cursor, more, changes, begun = "", True, 0, time.monotonic()
    while more:
        page = json.loads(fetch("GET", f"{cluster.url()}/v1/feeds/cost?timeout_ms=20000&cursor={cursor}", timeout=30).body)
        cursor, more, changes = page["cursor"], page["more"], changes + len(page["changes"])
    print(f"first read: {changes:,} changes in {time.monotonic() - begun:.1f} s", flush=True)
    return f'function request() return wrk.format("GET", "/v1/feeds/cost?cursor={cursor}") end'


def compare(name: str, clusters: list[Atoll], load: Callable[[Atoll], Seen]) -> None:
    """Loads two clusters in turns, and prints the CPU time of their requests."""
    time.sleep(SETTLE_S)
    before = [cluster.cpu_s() for cluster in clusters]
    turns = [[load(cluster) for cluster in clusters] for _ in range(TURNS)]
    if any(seen.errors for turn in turns for seen in turn):
        raise SystemExit(f"{name}: requests have failed")
    time.sleep(SETTLE_S)
    first, second = (1e6 * (cluster.cpu_s() - before[at]) / sum(turn[at].requests for turn in turns) for at, cluster in enumerate(clusters))
    print(f"{name}: {first:.0f} and {second:.0f} us, ratio {second / first:.2f}", flush=True)


@contextlib.contextmanager
def filled(binary: pathlib.Path, feed_s: str, objects: int) -> Iterator[Atoll]:
    with tempfile.TemporaryDirectory(prefix="atoll-feed-") as folder, Atoll(binary, pathlib.Path(folder, "cluster")) as cluster:
        run(cluster, "bucket", "set", "cost", "--feed-s", feed_s).check_returncode()
        cluster.preload(objects)
        yield cluster


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--objects", type=int, default=1_000_000, help="of the larger feed; puts use a tenth")
    args = parser.parse_args()
    binary, keys = args.atoll.resolve(), max(1, args.objects // 10)
    with filled(binary, "0", keys) as plain, filled(binary, "1d", keys) as followed:
        compare("put without and with a feed", [plain, followed], lambda cluster: cluster.load_at_random("PUT", keys, TURN_S))
    with filled(binary, "1d", FEW) as few, filled(binary, "1d", args.objects) as many:
        scripts = {cluster: catch_up(cluster) for cluster in (few, many)}
        name = f"idle poll with {FEW:,} and {args.objects:,} keys"
        compare(name, [few, many], lambda cluster: wrk(cluster.folder, scripts[cluster], [cluster.url()], Row("poll", 2), TURN_S))


if __name__ == "__main__":
    main()

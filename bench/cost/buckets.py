"""What the list of buckets costs: its time with a tenth of the objects and with all of them, and the error of its counts."""

import argparse
import json
import pathlib
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from bench.cost.atoll import SETTLE_S, Atoll, executable
from tests.support.http import fetch

OBJECTS, BUCKETS, LISTS = 1_000_000, 1_000, 31
LINE = '{"op":"put","bucket":"b%04d","key":"key-%d","value":"' + "x" * 100 + '"}\n'


def fill(cluster: Atoll, keys: range) -> None:
    """Writes each key into every bucket."""

    def send(key: int) -> None:
        body = "".join(LINE % (bucket, key) for bucket in range(BUCKETS)).encode()
        answer = fetch("POST", f"{cluster.url()}/v1/batch?durability=buffered&timeout_ms=60000", body, timeout=70)
        if failed := [line for line in answer.body.splitlines() if b'"status":204' not in line]:
            raise SystemExit(f"{len(failed)} puts have failed, such as {failed[0].decode()}")

    with ThreadPoolExecutor(4) as senders:
        list(senders.map(send, keys))


def list_ms(cluster: Atoll, keys: int) -> float:
    """Prints and returns the median time of the list, if each bucket has so many keys."""
    time.sleep(SETTLE_S)
    times = []
    for _ in range(LISTS):
        begun = time.monotonic()
        answer = fetch("GET", f"{cluster.url()}/v1/buckets", timeout=30)
        body = answer.body
        times.append(1000 * (time.monotonic() - begun))
    counts = {entry["bucket"]: entry["objects"] for entry in json.loads(body)["list"]}
    error = max(abs(counts.get(f"b{bucket:04}", 0) - keys) for bucket in range(BUCKETS)) / keys
    print(f"{keys * BUCKETS:9,} objects: {statistics.median(times):.1f} ms; the worst count is off by {error:.2%}", flush=True)
    return statistics.median(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--objects", type=int, default=OBJECTS, help=f"of 100 bytes, in {BUCKETS:,} buckets")
    args = parser.parse_args()
    keys = args.objects // BUCKETS
    if keys < 10:
        parser.error(f"it needs at least {10 * BUCKETS:,} objects")
    with tempfile.TemporaryDirectory(prefix="atoll-buckets-") as folder, Atoll(args.atoll.resolve(), pathlib.Path(folder, "cluster")) as cluster:
        fill(cluster, range(keys // 10))
        few = list_ms(cluster, keys // 10)
        fill(cluster, range(keys // 10, keys))
        print(f"all / a tenth: {list_ms(cluster, keys) / few:.2f}")


if __name__ == "__main__":
    main()

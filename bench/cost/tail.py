"""The slowest requests, and memory: of three hosts that hold many objects, and with large values.

The steady loads are open loops of `atoll bench`: a request counts from the moment at which it was due."""

import argparse
import json
import pathlib
import subprocess
import tempfile
import threading
import time

from bench.cost.atoll import SETTLE_S, Atoll, executable
from bench.cost.system import Row

RATE = 500
LARGE_BYTES = 1_000_000
LARGE_S = 20
COPIES = 3


def bench(cluster: Atoll, **options: object) -> dict:
    """The report of one run of `atoll bench` at the first host."""
    flags = [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]
    command = [cluster.binary, "bench", "--json", f"--target=127.0.0.1:{cluster.port}", "--bucket=cost", "--no-preload", "--warmup=0", *flags]
    return json.loads(subprocess.run(command, check=False, stdout=subprocess.PIPE).stdout)


def show(name: str, report: dict) -> None:
    """One line for each kind of request."""
    for kind in report["latency"]:
        times = ", ".join(f"{word} {kind[field]:.0f} ms" for word, field in (("p99", "p99_ms"), ("p99.9", "p999_ms"), ("slowest", "max_ms")))
        print(f"  {name}, {kind['operation']}: {times}; {sum(report['errors'].values())} errors in the run", flush=True)


def show_slow(cluster: Atoll) -> None:
    """The slow commits so far. A commit includes its sync, a fold of the tree, and its wait for a checkpoint."""
    commits, waits = (cluster.slow(f"atoll_store_{name}_seconds") for name in ("commit", "checkpoint_wait"))
    print(f"  longer than 0.1 s: commits {commits}, waits for checkpoints {waits}")


def many(cluster: Atoll, objects: int, seconds: int) -> None:
    """Fills the cluster, and loads it steadily: whole, and while a host dies."""
    print(f"  memory, idle: {cluster.memory_mb():.0f} MB", flush=True)
    begun = time.monotonic()
    seen = cluster.fill(objects)
    rate = seen.requests / (time.monotonic() - begun)
    print(f"  loading {objects:,} objects: {rate:,.0f}/s, p99.9 {seen.p999_ms:.0f} ms, slowest {seen.max_ms:.0f} ms; {seen.errors} errors")
    show_slow(cluster)
    print(f"  memory, loaded: {cluster.memory_mb():.0f} MB", flush=True)
    if not seconds:
        return
    time.sleep(SETTLE_S)
    steady = {"rate": RATE, "keys": objects, "duration": seconds}
    show(f"{RATE}/s", bench(cluster, **steady))
    death = threading.Timer(seconds / 3, cluster.kill_host, [3])
    death.start()
    show(f"{RATE}/s, a host dies", bench(cluster, **steady, seed=2))
    death.join()


def large(cluster: Atoll) -> None:
    """Writes large values, with one client and with 16."""
    for clients in (1, 16):
        disk, charged = cluster.disk_bytes(), cluster.io_bytes("write_bytes")
        seen = cluster.load(Row("put", clients, value_bytes=LARGE_BYTES, keys=100), LARGE_S)
        memory = cluster.memory_mb()
        time.sleep(SETTLE_S)
        copies = seen.requests * LARGE_BYTES * COPIES
        times = f"{(cluster.disk_bytes() - disk) / copies:.2f} times (charged: {(cluster.io_bytes('write_bytes') - charged) / copies:.2f})"
        print(f"  1 MB, {clients} at once: {seen.requests / LARGE_S:.0f}/s, each copy written {times}, {memory:.0f} MB; {seen.errors} errors")
    show_slow(cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, nargs="+", help="release builds, measured one after the other")
    parser.add_argument("--objects", type=int, default=1_000_000, help="each takes 6 kB of disk")
    parser.add_argument("--seconds", type=int, default=60, help="of each steady load; 0 for none")
    parser.add_argument("--only", choices=["many", "large"], help="many objects, or large values")
    args = parser.parse_args()
    parts = {"many": lambda cluster: many(cluster, args.objects, args.seconds), "large": large}
    with tempfile.TemporaryDirectory(prefix="atoll-tail-") as folder:
        for binary in args.atoll:
            print(binary)
            for name in [args.only] if args.only else parts:
                with Atoll(binary.resolve(), pathlib.Path(folder, name)) as cluster:
                    parts[name](cluster)


if __name__ == "__main__":
    main()

"""Bytes that a host writes for each put, with a small data file and with a large one.

One host gets its objects and stops. Its data file is lengthened with a hole, which takes no disk. It starts again, and the objects are
overwritten in random order. The bytes are counted until the last checkpoint has ended.

redb cuts up to 4 GiB off the free end of a file in each durable commit. A row stands for a length between its first two columns."""

import argparse
import os
import pathlib
import tempfile
import time
from collections.abc import Sequence

from bench.cost.atoll import FILL_S_MAX, SETTLE_S, Atoll, executable

GIB = 1 << 30
SIZES_GIB, OBJECTS = (1, 1024), 30_000
# The puts must fill the commit log several times, also that of the large file.
SECONDS = 120
# An idle host writes less than this within SETTLE_S.
IDLE_BYTES = 200_000
QUIET_S_MAX = 120


def wait_until_quiet(cluster: Atoll) -> bool:
    """Whether the host stops writing in time."""
    for _ in range(QUIET_S_MAX // SETTLE_S):
        before = cluster.io_bytes("write_bytes")
        time.sleep(SETTLE_S)
        if cluster.io_bytes("write_bytes") - before < IDLE_BYTES:
            return True
    return False


def bytes_of_a_put(cluster: Atoll, gib: int, seconds: int) -> float:
    """Lengthens the file, loads the host, and prints a row."""
    cluster.preload(OBJECTS)
    cluster.command("stop", "1")
    (file,) = cluster.data_files()
    os.truncate(file, max(gib * GIB, file.stat().st_size))
    begun = time.monotonic()
    cluster.command("start", "1")
    cluster.wait_until_writable(FILL_S_MAX)
    start_s = time.monotonic() - begun
    wait_until_quiet(cluster)
    before = cluster.io_bytes("write_bytes")
    seen = cluster.load_at_random("PUT", OBJECTS, seconds)
    note = "" if wait_until_quiet(cluster) else "  and more: it still writes"
    puts = seen.requests - seen.errors
    each = (cluster.io_bytes("write_bytes") - before) / max(1, puts)
    print(f"{gib:6}{file.stat().st_size / GIB:12.1f}{start_s:10.0f}{puts:10}{seen.errors:8}{each:16,.0f}{note}", flush=True)
    return each


def measure(binary: pathlib.Path, sizes_gib: Sequence[int], seconds: int) -> None:
    """Prints a row for each size, and the ratios to the first one."""
    print(f"{'GiB':>6}{'at the end':>12}{'start, s':>10}{'puts':>10}{'errors':>8}{'bytes of a put':>16}", flush=True)
    written = []
    for gib in sizes_gib:
        with tempfile.TemporaryDirectory(prefix="atoll-large-") as folder, Atoll(binary, pathlib.Path(folder, "cluster"), 1) as cluster:
            written.append(bytes_of_a_put(cluster, gib, seconds))
    if not written[0]:
        raise SystemExit("The kernel has counted no bytes. Set TMPDIR to a folder on a disk.")
    for gib, each in zip(sizes_gib[1:], written[1:], strict=True):
        print(f"{gib} GiB / {sizes_gib[0]} GiB: {each / written[0]:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--gib", type=int, nargs="+", default=SIZES_GIB, metavar="N", help="lengths of the file")
    parser.add_argument("--seconds", type=int, default=SECONDS, help="of the puts")
    args = parser.parse_args()
    if min(args.seconds, *args.gib) < 1:
        parser.error("lengths and seconds must be at least 1")
    measure(args.atoll.resolve(), args.gib, args.seconds)


if __name__ == "__main__":
    main()

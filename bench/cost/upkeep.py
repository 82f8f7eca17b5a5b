"""What keeping the Merkle tree costs a put: CPU of all server processes per put of two clusters in one
run, one with the tree and one without, in turns; the median of the ratios.

Usage: just cost upkeep BINARY [ROUNDS]     (5 by default; take the release build)
"""

import statistics
import sys

from bench.cost.turns import cpu_in_turns
from tests.support.hosts import Hosts

# For both together.
SECONDS = 40
KEYS = 10_000
SHARE_MAX = 0.05


def main(binary, rounds):
    without = {"storage-node": {"store.tree": False}}
    # All keys are written before a measurement: without their contexts an update would read first, and the share
    # of the tree would be that of a put and a get.
    args = ["--mix", "update=1", "--clients", 64, "--warmup", 4]
    with Hosts(binary, 3) as on, Hosts(binary, 3, settings=without, beside=on) as off:
        benches = [(hosts.bench_command(SECONDS, *args, bucket="upkeep", keys=KEYS), {}) for hosts in (on, off)]
        pairs = [cpu_in_turns(benches) for _ in range(rounds)]
    kept, bare = (statistics.median(side) for side in zip(*pairs))
    shares = sorted(a / b - 1 for a, b in pairs)
    share = statistics.median(shares)
    print(
        f"CPU per put: {kept:.0f} us with the tree, {bare:.0f} us without; {100 * share:.1f} % more "
        f"(median of {rounds} pairs, {100 * shares[0]:.1f} to {100 * shares[-1]:.1f} %)"
    )
    assert share < SHARE_MAX


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 5)

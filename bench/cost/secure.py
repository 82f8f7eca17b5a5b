"""What protection costs: CPU of all server processes per request of two clusters in one run, one in clear and one
with API keys, signed messages between hosts and TLS, in turns; the median of the ratios to the cluster in clear.

Usage: just cost secure BINARY [ROUNDS]     (5 by default; take the release build)
"""

import contextlib
import statistics
import sys
import tempfile
from pathlib import Path

from bench.cost.turns import Cluster, cpu_in_turns

KINDS = {"in clear": False, "protected": True}


def compare(clusters, what, rounds):
    """Prints what one kind of request costs in each cluster."""
    benches = [cluster.bench(what) for cluster in clusters.values()]
    seen = [cpu_in_turns(benches) for _ in range(rounds)]
    for kind, costs, ratios in zip(clusters, zip(*seen), zip(*([cost / one[0] for cost in one] for one in seen))):
        more = 100 * (statistics.median(ratios) - 1)
        print(f"{what} {kind}: {statistics.median(costs):.0f} us of CPU, {more:+.0f} %", flush=True)


def main(binary, rounds):
    with tempfile.TemporaryDirectory(prefix="atoll-secure-") as folder, contextlib.ExitStack() as stack:
        clusters = {}
        for number, (kind, secure) in enumerate(KINDS.items()):
            clusters[kind] = stack.enter_context(Cluster(binary, Path(folder, str(number)), secure))
        for what in ("GET", "PUT"):
            compare(clusters, what, rounds)


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 5)

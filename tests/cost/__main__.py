"""`just cost [BENCHMARK] ATOLL [OPTION...]`. Without a benchmark it compares builds and other stores."""

import runpy
import sys

from tests.support.tools import require

# The programs that each benchmark needs besides wrk and gcc.
BENCHMARKS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("buckets", "changes", "cold", "hosts", "large", "paper", "redis", "regions", "secure", "tail"), ()),
    **dict.fromkeys(("controller", "idle", "upkeep"), ("ip",)),
    "instructions": ("valgrind",),
}

if not sys.argv[1:]:
    print(f"{__doc__}\nBenchmarks: {', '.join(sorted(BENCHMARKS))}")
    sys.exit()
name = sys.argv.pop(1) if sys.argv[1] in BENCHMARKS else "cost"
require("wrk", "gcc", *BENCHMARKS.get(name, ()))
runpy.run_module(f"tests.cost.{name}", run_name="__main__", alter_sys=True)

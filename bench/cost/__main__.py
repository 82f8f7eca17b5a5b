"""`just cost [BENCHMARK] ATOLL [OPTION...]`. Without a benchmark it compares builds and other stores."""

import runpy
import sys

from tests.support.tools import require

# The programs that each benchmark needs besides wrk and gcc.
BENCHMARKS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys(("buckets", "carts", "changes", "clients", "cold", "feed", "hosts", "large"), ()),
    **dict.fromkeys(("paper", "rebuild", "redis", "regions", "secure", "spike", "tail"), ()),
    **dict.fromkeys(("controller", "idle", "upkeep"), ("ip",)),
    "instructions": ("valgrind",),
    "lives": (),
    "volume": (),
}

if sys.argv[1:] in ([], ["-h"], ["--help"]):
    print(f"{__doc__}\nBenchmarks: {', '.join(sorted(BENCHMARKS))}\n")
    sys.argv[1:] = ["--help"]
name = sys.argv.pop(1) if sys.argv[1] in BENCHMARKS else "cost"
if not {"-h", "--help"} & set(sys.argv):
    require("wrk", "gcc", *BENCHMARKS.get(name, ()))
sys.argv[0] = f"just cost {name}" if name in BENCHMARKS else "just cost"
runpy.run_module(f"bench.cost.{name}", run_name="__main__")

"""Runs the commands of docs/performance.md as they are printed. Usage: page.py [OTHER_ATOLL]

The page has two placeholders. OTHER_ATOLL is the argument, or else a copy of this build. PID is a storage node under load."""

import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from atoll import Atoll
from system import Row

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILT = ROOT / "target/dist/atoll"


def run(start: str, expected: list[str], folder: pathlib.Path = ROOT, **placeholders: object) -> None:
    """Runs the block that begins with these words. Its output must match each expected pattern."""
    block = subprocess.check_output([sys.executable, ROOT / "tests/deploy/blocks.py", ROOT, "docs/performance.md", start], text=True)
    for name, value in placeholders.items():
        block = block.replace(name, shlex.quote(str(value)))
    print(block, flush=True)
    done = subprocess.run(["bash", "-ec", block], cwd=folder, check=False, stdout=subprocess.PIPE, text=True)
    print(done.stdout, flush=True)
    missing = [pattern for pattern in expected if not re.search(pattern, done.stdout, re.MULTILINE)]
    if done.returncode or missing:
        sys.exit(f"{start}: ended with {done.returncode}; missing in its output: {missing}")


def main() -> None:
    """Runs the short commands first."""
    run("cargo build", [])
    with tempfile.TemporaryDirectory(prefix="atoll-page-") as name:
        folder = pathlib.Path(name)
        with Atoll(BUILT, folder / "cluster") as cluster, ThreadPoolExecutor() as beside:
            node = next(pid for pid in cluster.pids() if "storage-node" in pathlib.Path(f"/proc/{pid}/cmdline").read_text())
            load = beside.submit(cluster.load, Row("put", 64), 10)
            run("perf record", [r"%.*storage_node::"], folder, PID=node)
            load.result()
        other = shutil.copy(sys.argv[1] if sys.argv[1:] else BUILT, folder / "other")
        systems = [rf"^{system}: \d+ MB" for system in ("atoll", "other", "etcd", "cassandra", "valkey")]
        run("tests/cost/run target", [*systems, r"^slow disk / in memory", r"^ +20 +\d+"], OTHER_ATOLL=other)
    run("tests/cost/run tail", [r"loading 1,000,000 objects.*; 0 errors", r"a host dies, update.*; 0 errors", r"16 at once.*; 0 errors", r"^1024 GiB / 1 GiB"])


if __name__ == "__main__":
    main()

"""Runs the commands of bench/README.md as they are printed."""

import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from bench.cost.atoll import Atoll
from bench.cost.system import Row
from tests.deploy.blocks import blocks
from tests.support.tools import ROOT

pytestmark = [pytest.mark.performance, pytest.mark.root, pytest.mark.needs("wrk", "perf")]

BUILT = ROOT / "target/dist/atoll"


def run(start: str, expected: list[str], folder: pathlib.Path = ROOT, **placeholders: object) -> None:
    """Runs the block that begins with these words. Its output must match each expected pattern."""
    block = next(block.text for block in blocks(ROOT, "bench/README.md") if block.text.startswith(start))
    for name, value in placeholders.items():
        block = block.replace(name, shlex.quote(str(value)))
    print(block, flush=True)
    done = subprocess.run(["bash", "-ec", block], cwd=folder, check=False, stdout=subprocess.PIPE, text=True)
    print(done.stdout, flush=True)
    missing = [pattern for pattern in expected if not re.search(pattern, done.stdout, re.MULTILINE)]
    if done.returncode or missing:
        pytest.fail(f"{start}: ended with {done.returncode}; missing in its output: {missing}")


def test_commands_of_the_page(monkeypatch, beside_build=BUILT):
    """OTHER_ATOLL is a copy of `beside_build`. PID is a storage node under load."""
    # The page names cargo's default directory.
    monkeypatch.delenv("CARGO_TARGET_DIR", raising=False)
    run("cargo build", [])
    with tempfile.TemporaryDirectory(prefix="atoll-page-") as name:
        folder = pathlib.Path(name)
        with Atoll(BUILT, folder / "cluster") as cluster, ThreadPoolExecutor() as beside:
            node = next(pid for pid in cluster.pids() if "storage-node" in pathlib.Path(f"/proc/{pid}/cmdline").read_text())
            load = beside.submit(cluster.load, Row("put", 64), 10)
            run("perf record", [r"%.*storage_node::"], folder, PID=node)
            load.result()
        other = shutil.copy(beside_build, folder / "other")
        systems = [rf"^{system}: \d+ MB" for system in ("atoll", "other", "etcd", "cassandra", "valkey")]
        run("just cost target", [*systems, r"^  save of a session .* 0$", r"^slow disk / in memory", r"^ +12 +\d+", r"^ +2\.00 ", r"^join .* objects/s"], OTHER_ATOLL=other)
    run("just cost tail", [r"loading 1,000,000 objects.*; 0 errors", r"a host dies, update.*; 0 errors", r"16 at once.*; 0 errors", r"^1024 GiB / 1 GiB"])

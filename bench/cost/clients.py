"""What a call costs the application: CPU time of the client's own process, for values of 1 KiB.

The clients take turns. `bare` is a get with the runtime's HTTP client alone, and `of bare` is the median of the ratios to it.
JavaScript makes 16 single calls at once, and the others one."""

import argparse
import base64
import contextlib
import json
import os
import random
import shutil
import statistics
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from bench.cost.atoll import Atoll, executable
from bench.cost.rebuild import run
from bench.cost.system import SESSION_TTL_S, VALUE_BYTES, cpu_s
from tests.support.http import fetch
from tests.support.tools import ROOT, require

DRIVERS = Path(__file__).with_name("drivers")
KEYS = 1000
# A driver reads lines with an operation and a count. It makes so many calls, and prints the sum of the sizes of one value of each.
ROWS = {
    "bare": ("bare", 2000),
    "get": ("get", 2000),
    "save of a session": ("save", 1000),
    "read of 1,000 texts": ("text", 10),
    "read of 1,000 binary values": ("binary", 10),
}
# Unmeasured rounds, in which the runtimes compile the code.
WARM_ROUNDS = {"javascript": 2, "java": 8}
RUST_MANIFEST = """
workspace = {{}}
package = {{ name = "driver", edition = "2024" }}
bin = [{{ name = "driver", path = "driver.rs" }}]

[dependencies]
atoll-client.path = "{source}"
http-body-util = "0.1"
hyper = "1"
hyper-util = "0.1"
tokio = "1"
"""

Command = list[str | Path]
# Takes an operation and a count. Returns the microseconds of CPU time for one call.
Turn = Callable[[str, int], float]


def build(folder: Path, *command: str | Path) -> None:
    subprocess.run(command, cwd=folder, check=True)


def copy_client(checkout: Path, language: str, folder: Path) -> Path:
    """Returns a copy to build in, so that the checkout stays as it is."""
    source = folder / "source"
    shutil.copytree(checkout / "clients" / language, source, ignore=shutil.ignore_patterns(".venv", "node_modules", "target"))
    return source


def python(checkout: Path, _: Path, url: str) -> Command:
    build(ROOT, "clients/python/check-venv")
    return ["env", f"PYTHONPATH={checkout}/clients/python/src", ROOT / "clients/python/.venv/bin/python", "-B", DRIVERS / "driver.py", url]


def javascript(checkout: Path, folder: Path, url: str) -> Command:
    source = copy_client(checkout, "javascript", folder)
    build(source, "npm", "ci", "--loglevel=error", "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline", "--silent")
    build(source, "node_modules/.bin/tsc")
    return ["node", DRIVERS / "driver.mjs", url, source / "dist/index.js"]


def go(checkout: Path, folder: Path, url: str) -> Command:
    shutil.copy(DRIVERS / "driver.go", folder)
    module = "atoll.example/source/clients/go"
    (folder / "go.mod").write_text(f"module driver\ngo 1.27\nrequire {module} v0.0.0\nreplace {module} => {checkout}/clients/go\n")
    build(folder, ROOT / ".ci/tool", "go", "build", "-o", "driver")
    return [folder / "driver", url]


def java(checkout: Path, folder: Path, url: str) -> Command:
    require("javac", "mvn")
    source = copy_client(checkout, "java", folder)
    listing = folder / "classpath"
    build(source, "mvn", "--quiet", "--batch-mode", "--projects=client", "compile", "dependency:build-classpath", f"-Dmdep.outputFile={listing}")
    classpath = f"{folder}:{source}/client/target/classes:{listing.read_text()}"
    build(folder, "javac", "-cp", classpath, "-d", folder, DRIVERS / "Driver.java")
    return ["java", "-cp", classpath, "Driver", url]


def rust(checkout: Path, folder: Path, url: str) -> Command:
    """Builds with Cargo's default release profile, as an application would."""
    shutil.copy(DRIVERS / "driver.rs", folder)
    shutil.copy(checkout / "Cargo.lock", folder)
    (folder / "Cargo.toml").write_text(RUST_MANIFEST.format(source=checkout / "client-lib"))
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    build(ROOT, "cargo", "build", "--quiet", "--release", "--manifest-path", folder / "Cargo.toml", "--target-dir", target)
    # The build for the next checkout replaces the file.
    return [shutil.copy(target / "release/driver", folder), url]


BUILDERS = {"python": python, "javascript": javascript, "go": go, "java": java, "rust": rust}


@contextlib.contextmanager
def driver(language: str, checkout: Path, url: str) -> Iterator[Turn]:
    """Builds the client, and starts its driver."""
    with tempfile.TemporaryDirectory(prefix="atoll-driver-") as name:
        command = BUILDERS[language](checkout, Path(name), url)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            for operation, count in list(ROWS.values()) * WARM_ROUNDS.get(language, 0):
                driver_turn(process, operation, count)
            yield partial(driver_turn, process)


def driver_turn(process: subprocess.Popen[str], operation: str, count: int) -> float:
    assert process.stdout is not None
    before = cpu_s([process.pid])
    print(operation, count, file=process.stdin, flush=True)
    if process.stdout.readline() != f"{count * VALUE_BYTES}\n":
        raise SystemExit(f"the operation {operation} of a driver has failed")
    return 1_000_000 * (cpu_s([process.pid]) - before) / count


def fill(cluster: Atoll) -> None:
    run(cluster, "bucket", "set", "sessions", "--delete-wins", f"--ttl-s={SESSION_TTL_S}").check_returncode()
    values = {"text": random.randbytes(VALUE_BYTES // 2).hex().encode(), "binary": random.randbytes(VALUE_BYTES)}
    for bucket, value in values.items():
        lines = ({"op": "put", "bucket": bucket, "key": f"key{number}", "value_base64": base64.b64encode(value).decode()} for number in range(KEYS))
        response = fetch("POST", f"{cluster.url()}/v1/batch?timeout_ms=60000", "\n".join(map(json.dumps, lines)).encode(), timeout=60)
        if response.status != 200 or '"outcome"' in response.text:
            raise SystemExit(f"the bucket {bucket} could not be filled")


def measure(turns: list[Turn], rounds: int) -> list[dict[str, list[float]]]:
    """For each client, the times of its turns by their rows."""
    times: list[dict[str, list[float]]] = [defaultdict(list) for _ in turns]
    for row, load in list(ROWS.items()) * rounds:
        for turn, rows in zip(turns, times, strict=True):
            rows[row].append(turn(*load))
    return times


def show(name: str, times: dict[str, list[float]], beside: dict[str, list[float]]) -> None:
    print(name)
    for row, ours in times.items():
        bare = times.get("bare") if row in ("get", "save of a session") else None
        ratios = (ratio(ours, theirs) for theirs in (bare, beside.get(row)))
        print(f"  {row:28}{statistics.median(ours):9.0f}{''.join(ratios)}".rstrip())


def ratio(ours: list[float], theirs: list[float] | None) -> str:
    return f"{statistics.median(one / other for one, other in zip(ours, theirs, strict=True)):10.2f}" if theirs else " " * 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--clients", nargs="+", choices=BUILDERS, default=list(BUILDERS))
    parser.add_argument("--beside", type=Path, metavar="CHECKOUT", help="another checkout, such as the last release, whose clients take turns too")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    checkouts = [ROOT, args.beside.resolve()] if args.beside else [ROOT]
    with tempfile.TemporaryDirectory(prefix="atoll-clients-") as folder, Atoll(args.atoll.resolve(), Path(folder, "cluster"), hosts=1) as cluster:
        fill(cluster)
        print(f"{'':30}{'us CPU':>9}{'of bare':>10}{'of beside' if args.beside else '':>10}".rstrip())
        for language in args.clients:
            with contextlib.ExitStack() as running:
                turns = [running.enter_context(driver(language, checkout, cluster.url())) for checkout in checkouts]
                ours, *others = measure(turns, args.rounds)
            show(language, ours, others[0] if others else {})


if __name__ == "__main__":
    main()

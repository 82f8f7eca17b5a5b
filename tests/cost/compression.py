"""What compression of records saves and costs: two clusters of three hosts get the same load, and one of them has `store.compression`.

The values are made of Debian's package lists, which `apt-get update` fetches. The disk is the growth of one host's files, after
`atoll compact`. The processor time is that of all server processes, for each request."""

import argparse
import contextlib
import json
import pathlib
import re
import subprocess
import tempfile
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from atoll import Atoll
from harness import eventually
from system import Row, wrk

LISTS = pathlib.Path("/var/lib/apt/lists")
# Bytes of the values of one kind, and values of one batch.
KIND_BYTES, BATCH_LINES = 6_000_000, 100
CLIENTS, VALUE_BYTES_MAX = 64, 1 << 20
# Puts go on for several checkpoints.
SECONDS = {"GET": 3, "PUT": 7}

SCRIPT = """
local values = {}
for value in io.open([[%(file)s]], "rb"):read("*a"):gmatch("%%Z+") do values[#values + 1] = value end
function request()
    local n = math.random(#values)
    return wrk.format("%(method)s", "/v1/kv/cost/%(prefix)s-" .. n - 1, nil, "%(method)s" == "PUT" and values[n] or nil)
end"""


class ByHand(Atoll):
    """A cluster that `atoll dev` has founded. Its services are then started with their settings, as it passes no options to them."""

    def __init__(self, binary: pathlib.Path, folder: pathlib.Path, *storage_options: str):
        super().__init__(binary, folder)
        self.storage_options = storage_options

    def start(self) -> None:
        """Starts it, and waits until it is healthy."""
        super().start()
        self.dev.stop()
        self.processes.clear()
        for settings in self.folder.glob("data/host-*/*.toml"):
            self.spawn(self.binary, settings.stem, "--config", settings, *(self.storage_options if settings.stem == "storage-node" else ()))
        eventually("the cluster is healthy", lambda: self.ask("health", "--strict"), tolerated=(subprocess.CalledProcessError,))
        self.compact()

    def pids(self) -> list[int]:
        """All services."""
        return [process.pid for process in self.processes]

    def ask(self, *words: str) -> dict:
        """The answer of a command that must succeed."""
        return json.loads(subprocess.run([self.binary, "--json", "--endpoint", self.url(), *words], check=True, capture_output=True).stdout)

    def compact(self) -> None:
        """Compacts the first host, and notes the bytes of its pages in use."""
        self.used_bytes = self.ask("compact", "--node", "host-1")["nodes"][0]["report"]["used_bytes"]

    def store(self, prefix: str, values: list[str]) -> None:
        """Writes the values to all hosts."""
        lines = [json.dumps({"op": "put", "bucket": "cost", "key": f"{prefix}-{n}", "value": value}) for n, value in enumerate(values)]
        for first in range(0, len(lines), BATCH_LINES):
            body = "\n".join(lines[first : first + BATCH_LINES]).encode()
            with urllib.request.urlopen(f"{self.url()}/v1/batch?w=all&timeout_ms=20000", body, timeout=30) as answers:
                for answer in map(json.loads, answers):
                    assert answer["status"] == 204, answer


def listed(pattern: str, separator: str) -> list[str]:
    """The entries of the largest list with such a name; none if there is no such list."""
    files = sorted(LISTS.glob(pattern), key=lambda file: file.stat().st_size)
    if not files:
        return []
    text = subprocess.run(["/usr/lib/apt/apt-helper", "cat-file", files[-1]], check=True, capture_output=True).stdout
    return [entry for entry in text.decode(errors="replace").split(separator) if 0 < len(entry.encode()) <= VALUE_BYTES_MAX]


def as_json(packages: list[str]) -> str:
    """An array that has an object of the fields of each package."""
    return json.dumps([dict(re.findall(r"^(\S+): (.*(?:\n .*)*)", package, re.MULTILINE)) for package in packages])


def sample(entries: list[str], neighbours: int = 1) -> list[list[str]]:
    """About KIND_BYTES of the entries, from all over the list, in groups of neighbours."""
    step = neighbours * max(1, sum(map(len, entries)) // KIND_BYTES)
    return [entries[first : first + neighbours] for first in range(0, len(entries), step)]


def kinds() -> dict[str, list[str]]:
    """The values by their name. Only machines with the package `appstream` have its data."""
    if not (packages := listed("*_Packages*", "\n\n")):
        raise SystemExit(f"{LISTS} has no list of packages: run apt-get update")
    found = {
        "one package, text": [package for (package,) in sample(packages)],
        "4 packages, JSON": list(map(as_json, sample(packages, 4))),
        "16 packages, JSON": list(map(as_json, sample(packages, 16))),
        "one AppStream component, YAML": [component for (component,) in sample(listed("*_dep11_Components*", "\n---\n"))],
    }
    return {name: values for name, values in found.items() if values}


def growth(cluster: ByHand, prefix: str, values: list[str]) -> int:
    """Stores the values, and returns the bytes that they take on one host."""
    before = cluster.used_bytes
    cluster.store(prefix, values)
    cluster.compact()
    return cluster.used_bytes - before


def cpu_us(cluster: ByHand, method: str, file: pathlib.Path, seconds: int) -> float:
    """Microseconds of processor time for each request of one load."""
    script = SCRIPT % {"file": file, "method": method, "prefix": file.name}
    before = cluster.cpu_s()
    seen = wrk(cluster.folder, script, [cluster.url()], Row(method, CLIENTS), seconds)
    assert not seen.errors, f"{seen.errors} of {seen.requests} requests failed: {method}"
    return 1_000_000 * (cluster.cpu_s() - before) / seen.requests


def on_both(clusters: list[ByHand], work: Callable[..., float], *arguments: object) -> list[float]:
    """Runs `work` for each cluster at the same time. What slows the machine then slows both sides of a ratio."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda cluster: work(cluster, *arguments), clusters))


def main() -> None:
    """See `run`."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=pathlib.Path, help="a release build")
    parser.add_argument("--longer", type=int, default=1, metavar="N", help="makes each load N times as long")
    args = parser.parse_args()
    if args.longer < 1:
        parser.error("--longer must be at least 1")
    values_by_name = kinds()
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="atoll-compression-")))
        sides = {"with": ["--store-compression"], "without": []}
        clusters = [stack.enter_context(ByHand(args.atoll.resolve(), folder / side, *options)) for side, options in sides.items()]
        print(f"{'with compression / without':32}{'mean kB':>8}{'disk':>7}{'CPU of a get':>28}{'CPU of a put':>28}", flush=True)
        for number, (name, values) in enumerate(values_by_name.items()):
            file = folder / f"kind{number}"
            file.write_bytes("\0".join(values).encode())
            ours, theirs = on_both(clusters, growth, file.name, values)
            row = f"{name:32}{file.stat().st_size / len(values) / 1000:8.1f}{ours / theirs:7.2f}"
            for method, seconds in SECONDS.items():
                ours, theirs = on_both(clusters, cpu_us, method, file, seconds * args.longer)
                row += f"{ours / theirs:.2f} ({ours:.0f} us / {theirs:.0f} us)".rjust(28)
            print(row, flush=True)


if __name__ == "__main__":
    main()

"""Instructions and allocations per operation, in the router and in the three storage nodes.

One client sends a fixed sequence of requests. Work that the processes also do when idle is subtracted. The kernel is not counted.
Each figure is the least of several rounds: a task that runs every ten seconds can add a quarter to one round, or take it off if it falls into the idle time."""

import argparse
import json
import pathlib
import re
import shutil
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from bench.cost.atoll import SETTLE_S, Atoll, executable
from bench.cost.callgrind import Profile, Traced
from bench.cost.system import VALUE_BYTES
from tests.support.http import Client

KEYS, IDLE_S, ROUNDS = 100, 2, 4
# Gets query all replicas until each coordinator has enough samples of their freshness.
WARM_UP_BATCHES = 40
# The operation, whether it is batched, and the number of passes over all keys.
ROWS = {f"{op}{', batched' * batched}": (op, batched, 8 if batched else 4) for op in ("get", "put", "change") for batched in (False, True)}
VALUE, CHANGE = "x" * VALUE_BYTES, {"update": {"book": {"increment": 1}}}
OURS = re.compile("request_router|storage_node|service_kit|dynamo_core")


class Counted(Atoll):
    """A cluster whose storage nodes and first router run under callgrind. The workers and the other routers are stopped."""

    def start(self) -> None:
        """Restarts these services with the settings that `atoll dev` has written."""
        super().start()
        self.traced: list[tuple[str, Traced]] = []
        for host in range(1, self.hosts + 1):
            for service in ("anti-entropy-worker", "router", "storage-node"):
                self.command("stop", str(host), "--service", service)
            for service in ["storage-node"] + ["router"] * (host == 1):
                command = [str(self.binary), service, "--exit-on-stdin-eof", f"--config={self.folder}/data/host-{host}/{service}.toml"]
                traced = Traced(command, self.folder / f"{service}-{host}")
                self.traced.append((service, traced))
                self.processes.append(traced.process)
        self.wait_until_writable(300)

    def send(self, op: str, batched: bool, passes: int) -> None:
        """Applies the operation to every key, in each pass."""
        keys = [f"{'cart' if op == 'change' else 'key'}{number}" for number in range(KEYS)]
        method, body = {"get": ("GET", None), "put": ("PUT", VALUE), "change": ("POST", json.dumps(CHANGE))}[op]
        requests = [(method, f"/v1/kv/cost/{key}", body) for key in keys]
        if batched:
            fields = {"value": VALUE} if op == "put" else {"change": CHANGE} if op == "change" else {}
            requests = [("POST", "/v1/batch", "\n".join(json.dumps({"op": op, "bucket": "cost", "key": key, **fields}) for key in keys))]
        connection = Client(f"127.0.0.1:{self.port}", timeout=60)
        for method, path, body in requests * passes:
            response = connection.request(method, path, body, {"X-Atoll-Timeout-Ms": "30000"})
            if b'"outcome":' in (text := response.body) or response.status >= 300:
                raise SystemExit(f"{op} failed: {text[:500]!r}")
        connection.close()

    def least(self, work: Callable[[], None]) -> tuple[dict[str, Profile], float]:
        """The round of `work` with the fewest instructions."""
        return min((self.profile(work) for _ in range(ROUNDS)), key=lambda found: sum(profile.instructions for profile in found[0].values()))

    def profile(self, work: Callable[[], None]) -> tuple[dict[str, Profile], float]:
        """The profile of each service during `work`, and its duration."""
        with ThreadPoolExecutor(len(self.traced)) as pool:
            list(pool.map(lambda entry: entry[1].control("zero"), self.traced))
            began = time.monotonic()
            work()
            files = list(pool.map(lambda entry: entry[1].dump(), self.traced))
            seconds = time.monotonic() - began
        profiles = {"router": Profile(), "storage-node": Profile()}
        for (service, _), file in zip(self.traced, files, strict=True):
            profiles[service].add(file)
        return profiles, seconds


def measure(cluster: Counted, rows: list[str], calls: int) -> dict[str, float]:
    """Prints each row with its largest calls. Returns the instructions of each row."""
    cluster.send("put", True, 2)
    cluster.send("get", True, WARM_UP_BATCHES)
    for _, traced in cluster.traced:
        traced.control("instrumentation", "on")
    time.sleep(SETTLE_S)
    idle, idle_s = cluster.least(partial(time.sleep, IDLE_S))
    totals = dict.fromkeys(rows, 0.0)
    for row in rows:
        op, batched, passes = ROWS[row]
        cluster.send(op, batched, 3)
        profiles, seconds = cluster.least(partial(cluster.send, op, batched, passes))
        count, share = passes * KEYS, seconds / idle_s
        for service, profile in profiles.items():
            instructions = (profile.instructions - idle[service].instructions * share) / count
            allocations = f"{(profile.allocations - idle[service].allocations * share) / count:.0f}" if profile.allocations else "?"
            totals[row] += instructions
            print(f"  {row:17}{service:14}{instructions:10,.0f} instructions{allocations:>6} allocations", flush=True)
            largest = [(cost, *call) for call, cost in profile.calls.most_common() if OURS.search(call[0])]
            for cost, caller, callee in largest[:calls]:
                print(f"    {cost / count:10,.0f}  {caller} > {callee}".replace("::{{closure}}", ""))
    return totals


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, nargs="+", help="release builds; the first is compared with the others")
    parser.add_argument("--rows", default="", metavar="REGEX", help=f"only the rows that match: {'; '.join(ROWS)}")
    parser.add_argument("--calls", type=int, default=10, help="number of the largest calls to print")
    parser.add_argument("--keep", type=pathlib.Path, metavar="DIR", help="save the profiles, for callgrind_annotate or KCachegrind")
    args = parser.parse_args()
    rows, results = [row for row in ROWS if re.search(args.rows, row)], []
    if not rows:
        parser.error(f"--rows matches none of: {'; '.join(ROWS)}")
    for place, binary in enumerate(args.atoll):
        print(binary, flush=True)
        with tempfile.TemporaryDirectory(prefix="atoll-instructions-") as folder, Counted(binary.resolve(), pathlib.Path(folder, "cluster")) as cluster:
            results.append(measure(cluster, rows, args.calls))
            if args.keep:
                shutil.copytree(cluster.folder, args.keep / str(place), ignore=shutil.ignore_patterns("data"), dirs_exist_ok=True)
    for binary, other in zip(args.atoll[1:], results[1:], strict=True):
        print(f"relative to {binary}: " + "; ".join(f"{row} {results[0][row] / other[row]:.2f}" for row in rows))


if __name__ == "__main__":
    main()

"""A cluster of Atoll, loaded with wrk. The bucket is last-write-wins: puts without a context would pile up siblings, and
the table would show those."""

import argparse
import collections
import contextlib
import dataclasses
import math
import os
import pathlib
import re
import subprocess

from bench.cost.system import VALUE_BYTES, Row, Seen, System, ticks, wrk
from tests.support.harness import PORTS_PER_HOST, PORTS_PER_REGION, Dev, eventually, free_base
from tests.support.http import fetch

SCRIPTS = {
    "bare": "",
    "get": 'function request() return wrk.format("GET", "/v1/kv/cost/key" .. math.random(0, %(keys)d - 1) .. "%(query)s") end',
    "put": """
local n = 0
function request()
    n = (n + 1) %% %(keys)d
    return wrk.format("PUT", "/v1/kv/cost/key" .. n .. "%(query)s", nil, value)
end""",
    "save": """
local n = 0
function request()
    n = (n + 1) %% %(keys)d
    return wrk.format("PUT", "/v1/kv/sessions/key" .. n, nil, value)
end""",
    "new": """
local n, first = 0, math.random(2 ^ 39)
function request()
    n = n + 1
    return wrk.format("PUT", "/v1/kv/cost/new" .. first .. "-" .. n .. "%(query)s", nil, value)
end""",
    "create": """
local n, first = 0, math.random(2 ^ 39)
function request()
    n = n + 1
    return wrk.format("PUT", "/v1/kv/cost/new" .. first .. "-" .. n, {["If-None-Match"] = "*"}, value)
end""",
}

# A batch with a failed item ends wrk without its report.
BATCH = """
local bodies, n = {}, 0
for first = 0, %(keys)d - %(batch)d, %(batch)d do
    local lines = {}
    for key = first, first + %(batch)d - 1 do
        lines[#lines + 1] = '{"op":"%(op)s","bucket":"cost","key":"key' .. key .. ("%(op)s" == "put" and '","value":"' .. value or "") .. '"}'
    end
    bodies[#bodies + 1] = table.concat(lines, "\\n")
end
function request()
    n = n + 1
    return wrk.format("POST", "/v1/batch?timeout_ms=20000", nil, bodies[n %% #bodies + 1])
end
function response(status, headers, body)
    if body:find('"outcome":', 1, true) then error("an item of a batch has failed") end
end"""

# The keys of `atoll bench`. wrk has no limit of requests, so the script interrupts it.
FILL = """
local ffi, value, sent, answered = require("ffi"), string.rep("x", %(bytes)d), 0, 0
ffi.cdef("int getpid(void); int kill(int, int);")
function request()
    sent = sent + 1
    return wrk.format("PUT", string.format("/v1/kv/cost/key-%%09d%(query)s", sent %% %(objects)d), nil, value)
end
function response()
    answered = answered + 1
    if answered == %(objects)d + 1 then ffi.C.kill(ffi.C.getpid(), 2) end
end"""
FILL_S_MAX = 3600
RANDOM_KEYS = """
local value = %(value)s
function request() return wrk.format("%(method)s", string.format("/v1/kv/cost/key-%%09d", math.random(0, %(keys)d - 1)), nil, value) end"""
# A checkpoint that has begun under full load ends within this time.
SETTLE_S = 6
# The bound of the histograms that is nearest to 100 ms.
SLOW_S = 0.1024


class Atoll(System):
    """A cluster of `atoll dev`. With `round_trip_ms` it has a second region, so far away."""

    def __init__(self, binary: pathlib.Path, folder: pathlib.Path, hosts: int = 3, round_trip_ms: int | None = None):
        super().__init__(binary.name, folder)
        self.binary, self.hosts, self.round_trip_ms = binary, hosts, round_trip_ms

    def start(self) -> None:
        """Starts it, and makes the bucket."""
        regions, link = (1, []) if self.round_trip_ms is None else (2, ["--regions", 2, "--round-trip-ms", self.round_trip_ms])
        self.port = free_base(self.hosts, regions)
        self.dev = Dev(self.binary, self.folder / "data", "--hosts", self.hosts, "--base-port", self.port, *link).__enter__()
        self.processes.append(self.dev.process)
        for region in range(regions):
            router = f"http://127.0.0.1:{self.port + PORTS_PER_REGION * region}"
            subprocess.run([self.binary, "bucket", "set", "cost", "--reconciliation", "lww", "--endpoint", router], check=True, capture_output=True)

    def url(self) -> str:
        """The first router."""
        return f"http://127.0.0.1:{self.port}"

    def urls(self) -> list[str]:
        """All routers."""
        return [f"http://127.0.0.1:{self.port + PORTS_PER_HOST * host}" for host in range(self.hosts)]

    def pids(self) -> list[int]:
        """All services. What starts them is none."""
        return self.dev.pids()

    def data_files(self) -> list[pathlib.Path]:
        """The main file of each storage node."""
        return sorted(self.folder.glob("data/host-*/storage/records.redb"))

    def parts(self, row: Row) -> dict[str, float]:
        """Shares of the CPU time of a load, by what takes it."""
        before = self.threads()
        total = sum(ticks(pathlib.Path(f"/proc/{pid}")) for pid in self.pids())
        self.load(row, 3)
        total = sum(ticks(pathlib.Path(f"/proc/{pid}")) for pid in self.pids()) - total
        took: collections.Counter[str] = collections.Counter()
        for (thread, part), now in self.threads().items():
            took[part] += now - before.get((thread, part), 0)
        # Each checkpoint has a thread of its own, which may have ended.
        took["checkpoints"] += total - took.total()
        return {part: share / max(1, total) for part, share in took.most_common()}

    def threads(self) -> dict[tuple[str, str], int]:
        """CPU time so far, by the ID of each thread and the part that it belongs to."""
        found = {}
        for pid in self.pids():
            service = pathlib.Path(f"/proc/{pid}/cmdline").read_text().split("\0")[1]
            for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    name = (task / "comm").read_text()
                    of_store = "checkpoints" if name.startswith("store-check") else "writer of the store"
                    found[task.name, of_store if name.startswith("store-") else service] = ticks(task)
        return found

    def load(self, row: Row, seconds: float) -> Seen:
        """One load."""
        script = (BATCH if row.batch else SCRIPTS[row.operation]) % {"keys": row.keys, "query": row.query, "batch": row.batch, "op": row.operation}
        target = f"http://127.0.0.1:{self.port + 1}/livez" if row.operation == "bare" else self.url()
        seen = wrk(self.folder, f"value = string.rep('x', {row.value_bytes})\n{script}", [target], row, seconds)
        return dataclasses.replace(seen, requests=seen.requests * max(1, row.batch))

    def fill(self, objects: int, query: str = "") -> Seen:
        """Writes so many new objects, as fast as 64 clients can."""
        return wrk(self.folder, FILL % {"bytes": VALUE_BYTES, "objects": objects, "query": query}, [self.url()], Row("new", 64), FILL_S_MAX)

    def preload(self, objects: int) -> None:
        """`fill` where it is not what is measured: without syncs, and no put may fail."""
        if errors := self.fill(objects, "?durability=buffered&timeout_ms=20000").errors:
            raise SystemExit(f"{errors} of {objects:,} objects were not written")

    def load_at_random(self, method: str, objects: int, seconds: float, clients: int = 64, urls: list[str] | None = None) -> Seen:
        """`GET` or `PUT` of keys that are drawn evenly from those of `fill`."""
        script = RANDOM_KEYS % {"method": method, "keys": objects, "value": f"string.rep('x', {VALUE_BYTES})" if method == "PUT" else "nil"}
        return wrk(self.folder, script, urls or [self.url()], Row(method, clients), seconds)

    def wait_until_writable(self, patience_s: float) -> None:
        """Waits for a put that succeeds."""
        eventually("a put succeeds", lambda: fetch("PUT", f"{self.url()}/v1/kv/cost/probe", b"x", timeout=30), patience_s)

    def kill_host(self, host: int) -> None:
        """Ends the processes of a host without warning."""
        self.command("stop", "--kill", str(host))

    def command(self, *words: str) -> None:
        """Runs a command of `atoll dev` on this cluster."""
        subprocess.run([self.binary, "dev", *words, "--data", self.folder / "data"], check=True, capture_output=True)

    def slow(self, histogram: str) -> str:
        """The events of a histogram of all storage nodes that took longer than SLOW_S, and their total."""
        found: collections.Counter[float] = collections.Counter()
        for host in range(self.hosts):
            answer = fetch("GET", f"http://127.0.0.1:{self.port + PORTS_PER_HOST * host + 11}/metrics")
            for bound, count in re.findall(histogram + r'_bucket{.*le="(.+)"} (\d+)', answer.text):
                found[round(float(bound), 4)] += int(count)
        return f"{found[math.inf] - found[SLOW_S]:,} of {found[math.inf]:,}" if found else "not known to this build"


def executable(argument: str) -> pathlib.Path:
    """The type of an argument that names a build."""
    if not (os.path.isfile(argument) and os.access(argument, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{argument} is not an executable file; build it with cargo, or run `just cost` to list the benchmarks")
    return pathlib.Path(argument)

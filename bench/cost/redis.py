"""What a GET and a SET cost over the Redis port, beside the same gets and puts over HTTP: ratios of the CPU time of all server
processes, in one run. Both sides have the same router, bucket, keys, size of values and number of connections."""

import argparse
import pathlib
import re
import subprocess
import tempfile

from bench.cost.atoll import Atoll, executable
from bench.cost.changes import show
from bench.cost.system import KEYS, VALUE_BYTES, Row, wrk
from tests.support.http import fetch
from tests.support.tools import valkey_programs

CLIENTS, TURN_S = 64, 2
# Commands in a pipeline, and the most that one of them should cost.
GOALS = {1: 1.0, 16: 0.5}
METHODS = {"get": "GET", "set": "PUT"}
# The keys of valkey-benchmark, in the bucket of database 0.
SCRIPT = """
local value = %(value)s
function request() return wrk.format("%(method)s", string.format("/v1/kv/redis-0/key:%%012d", math.random(0, %(keys)d - 1)), nil, value) end"""


def benchmark(programs: pathlib.Path, cluster: Atoll, *options: object) -> None:
    """Runs valkey-benchmark, which ends at the first error that it is answered."""
    words = [programs / "valkey-benchmark", "-q", "-p", cluster.port + 2, "-c", CLIENTS, "-d", VALUE_BYTES, "-r", KEYS, *options]
    done = subprocess.run([str(word) for word in words], check=False, capture_output=True, text=True)
    assert not done.returncode, f"valkey-benchmark {options}: {done.stderr}"


def commands(cluster: Atoll) -> int:
    """The commands that have succeeded so far."""
    answer = fetch("GET", f"http://127.0.0.1:{cluster.port + 1}/metrics")
    return sum(map(int, re.findall(r'^atoll_redis_commands_total{.*result="ok".*} (\d+)', answer.text, re.MULTILINE)))


def over_redis(programs: pathlib.Path, cluster: Atoll, test: str, pipeline: int) -> float:
    """One turn: the microseconds of CPU time for each command."""
    done, before = commands(cluster), cluster.cpu_s()
    benchmark(programs, cluster, "-t", test, "-P", pipeline, "--duration", TURN_S)
    return 1_000_000 * (cluster.cpu_s() - before) / (commands(cluster) - done)


def over_http(cluster: Atoll, method: str) -> float:
    """One turn: the microseconds of CPU time for each request."""
    script = SCRIPT % {"method": method, "keys": KEYS, "value": f"string.rep('x', {VALUE_BYTES})" if method == "PUT" else "nil"}
    before = cluster.cpu_s()
    seen = wrk(cluster.folder, script, [cluster.url()], Row(method, CLIENTS), TURN_S)
    assert not seen.errors, f"{seen.errors} of {seen.requests} requests failed: {method}"
    return 1_000_000 * (cluster.cpu_s() - before) / seen.requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--rounds", type=int, default=9)
    args, programs = parser.parse_args(), valkey_programs()
    with tempfile.TemporaryDirectory(prefix="atoll-redis-") as folder, Atoll(args.atoll.resolve(), pathlib.Path(folder, "cluster")) as cluster:
        # Writes every key.
        benchmark(programs, cluster, "-t", "set,get", "-n", KEYS, "--sequential")
        for test, method in METHODS.items():
            rounds = [(over_http(cluster, method), {depth: over_redis(programs, cluster, test, depth) for depth in GOALS}) for _ in range(args.rounds)]
            for depth, goal in GOALS.items():
                show(f"{test.upper()}, pipeline of {depth} / {method} of HTTP, goal {goal}", [(redis[depth], http) for http, redis in rounds])


if __name__ == "__main__":
    main()

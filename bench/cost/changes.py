"""What values that merge by themselves cost beside plain ones: ratios of the CPU time of all server processes, in one run.

The small map is a cart with two counters and a register. Each change increments a counter. The carts are few, so that this counter
has its full size before anything is measured. The plain values are in the same last-write-wins bucket."""

import argparse
import json
import pathlib
import statistics
import tempfile

from bench.cost.atoll import Atoll, executable
from bench.cost.system import Row, wrk
from tests.support.http import Client

KEYS, CLIENTS, PLAIN_BYTES = 1_000, 64, 100
# Short turns: what slows the machine then slows both sides of a ratio.
TURN_S = 1
# A counter keeps its last 16 increments of each host.
WARM_INCREMENTS = 48
CART = {"update": {"book": {"increment": 1}, "pen": {"increment": 2}, "coupon": {"set": "SPRING"}}}
INCREMENT = json.dumps({"update": {"book": {"increment": 1}}})
ADDS, ADDS_COMPARED = 1_000, 100

SCRIPT = """
local n, first = 0, math.random(2 ^ 39)
function request()
    n = n + 1
    return wrk.format("%(method)s", "/v1/kv/cost/%(prefix)s" .. n %% %(keys)d, %(headers)s, %(body)s)
end"""
NAMED = '{["Idempotency-Key"] = first .. "-" .. n}'
PUT = {"method": "PUT", "prefix": "plain", "body": f"[[{'x' * PLAIN_BYTES}]]"}
CHANGE = {"method": "POST", "prefix": "cart", "body": f"[[{INCREMENT}]]"}
PAIRS = {
    "change of a small map / put of 100 bytes": (CHANGE, PUT),
    "the same, both with an Idempotency-Key": (CHANGE | {"headers": NAMED}, PUT | {"headers": NAMED}),
    "read of that map / get of 100 bytes": ({"method": "GET", "prefix": "cart"}, {"method": "GET", "prefix": "plain"}),
}


def send(link: Client, method: str, key: str, body: str | None = None) -> bytes:
    """The body of the response to a request that must succeed."""
    response = link.request(method, f"/v1/kv/cost/{key}?timeout_ms=20000", body)
    assert response.status in (200, 204), (method, key, response.status, response.body)
    return response.body


def load(cluster: Atoll, request: dict[str, str]) -> tuple[int, float]:
    """One turn: the number of requests, and the microseconds of CPU time for each."""
    script = SCRIPT % ({"keys": KEYS, "headers": "nil", "body": "nil"} | request)
    before = cluster.cpu_s()
    seen = wrk(cluster.folder, script, [cluster.url()], Row(request["method"], CLIENTS), TURN_S)
    assert not seen.errors, f"{seen.errors} of {seen.requests} requests failed: {request}"
    return seen.requests, 1_000_000 * (cluster.cpu_s() - before) / max(1, seen.requests)


def fill(cluster: Atoll, link: Client) -> None:
    """Writes all keys, and lets the counters grow."""
    for key in range(KEYS):
        send(link, "PUT", f"plain{key}", "x" * PLAIN_BYTES)
        send(link, "POST", f"cart{key}", json.dumps(CART))
    increments = 0
    while increments < WARM_INCREMENTS * KEYS:
        increments += load(cluster, CHANGE)[0]


def grow(cluster: Atoll, key: str) -> tuple[float, float]:
    """Adds members to one set, one by one: microseconds of CPU time for each of the last hundred, and of the first."""
    link = Client(f"127.0.0.1:{cluster.port}", timeout=30)
    members, took = [f"member-{number:04}" for number in range(ADDS)], []
    for first in range(0, ADDS, ADDS_COMPARED):
        before = cluster.cpu_s()
        for member in members[first : first + ADDS_COMPARED]:
            send(link, "POST", key, json.dumps({"add": [member]}))
        took.append(1_000_000 * (cluster.cpu_s() - before) / ADDS_COMPARED)
    assert json.loads(send(link, "GET", key)) == members
    link.close()
    return took[-1], took[0]


def show(name: str, rounds: list[tuple[float, float]]) -> None:
    """The median of the ratios with their range, and the medians of both sides."""
    ratios = [ours / theirs for ours, theirs in rounds]
    ours, theirs = (statistics.median(side) for side in zip(*rounds, strict=True))
    print(f"{name:46}{statistics.median(ratios):5.2f}  ({min(ratios):.2f} to {max(ratios):.2f}; {ours:.0f} us / {theirs:.0f} us)", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("atoll", type=executable, help="a release build")
    parser.add_argument("--rounds", type=int, default=7)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="atoll-changes-") as folder, Atoll(args.atoll.resolve(), pathlib.Path(folder, "cluster")) as cluster:
        fill(cluster, Client(f"127.0.0.1:{cluster.port}", timeout=30))
        for name, (ours, theirs) in PAIRS.items():
            show(name, [(load(cluster, ours)[1], load(cluster, theirs)[1]) for _ in range(args.rounds)])
        show("last 100 of 1,000 adds to a set / first 100", [grow(cluster, f"set{number}") for number in range(args.rounds)])


if __name__ == "__main__":
    main()

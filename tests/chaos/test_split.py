"""Five hosts cut into 3 | 2 while clients write on both sides; after the heal everything converges
without client traffic, and every concurrent value is kept as a sibling. Nothing else is: the storage
nodes of the smaller side hang now and then, so that both of them coordinate one put, and no owner of
the key is there to tell them."""

import json
import random
import time

import pytest

from tests.chaos.faults import Hangs
from tests.chaos.writers import BUCKET, Writer
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import get_json

pytestmark = [
    pytest.mark.isolated,
    # Only the nightly limits how long writes and the convergence take.
    pytest.mark.parametrize("is_timed", [pytest.param(False, marks=pytest.mark.ci, id="patient"), pytest.param(True, marks=pytest.mark.chaos, id="timed")]),
]

KEYS = 120
# Detection, hint retries and two exchange intervals, as reliability demands of small clusters.
CONVERGED_WITHIN_S = 30
DEFAULT_DEADLINE_S = 2
# Just below the time for which a `Writer` waits.
LONGER_DEADLINE = "?timeout_ms=4900"


def write_on_both_sides(hosts, sides, contexts, seconds, chance, hangs, is_timed):
    """Updates random keys on both sides, each side from what it wrote itself; the last value that
    was acknowledged per key and side."""
    clients = [Writer(hosts, side) for side in sides]
    seen = [dict(contexts) for _ in sides]
    last = [{} for _ in sides]
    writes, until = 0, time.monotonic() + seconds
    while time.monotonic() < until:
        key = f"k{chance.randrange(KEYS)}"
        for side, client in enumerate(clients):
            value = f"{'ab'[side]}-{key}-{writes}"
            start = time.monotonic()
            seen[side][key] = client.put(key, value, seen[side][key], LONGER_DEADLINE if side and is_timed else "")
            # The smaller side has no quorum while one of its two nodes hangs.
            end = time.monotonic()
            assert not is_timed or end - start - hangs.seconds_frozen(start, end) < DEFAULT_DEADLINE_S, f"{key} took {end - start:.2f} s"
            last[side][key] = value
        writes += 1
        time.sleep(0.02)
    return writes, last


def primaries(hosts, key):
    listed = get_json(f"{hosts.url(1)}/v1/ring/preference?bucket={BUCKET}&key={key}")["list"]
    return [node["node"] for node in listed if node["role"] == "primary"]


def replicas(hosts, key, nodes):
    """The digest of a key's record at each of its primaries."""
    found = []
    for node in primaries(hosts, key):
        answer = get_json(f"http://{nodes[node]}/v1/replica/kv/{BUCKET}/{key}")
        found.append(answer["digest"])
    return found


def converged(hosts, nodes):
    """Whether the primaries of every key have the same record."""
    different = [key for key in (f"k{i}" for i in range(KEYS)) if len(set(replicas(hosts, key, nodes))) != 1]
    return not different


def test_first_put_without_any_primary(binary, is_timed):
    """The router's connections are open, so its attempts vanish without an error. Without a fallback, no deadline is long enough."""
    with Hosts(binary, 5) as hosts:
        far = {n["addresses"]["storage"].split(":")[0] for n in get_json(f"{hosts.url(1)}/v1/ring")["nodes"] if n["id"] in primaries(hosts, "k")}
        near = [k for k in hosts.numbers() if hosts.ip(k) not in far]
        writer = Writer(hosts, near[:1])
        for i in range(KEYS):
            writer.put(f"k{i}", "opens the connections")
        hosts.cut(near, [k for k in hosts.numbers() if k not in near])
        start = time.monotonic()
        writer.put("k", "value", query=LONGER_DEADLINE if is_timed else "")
        print(f"acknowledged after {time.monotonic() - start:.2f} s")
        assert writer.values("k") == ["value"]


def test_network_partition(binary, seed, is_timed, seconds=30):
    chance = random.Random(seed)
    with Hosts(binary, 5) as hosts:
        everyone = Writer(hosts, hosts.numbers())
        contexts = {f"k{i}": everyone.put(f"k{i}", f"base-{i}") for i in range(KEYS)}
        nodes = {n["id"]: n["addresses"]["storage"] for n in get_json(f"{hosts.url(1)}/v1/ring")["nodes"]}
        sides = ([1, 2, 3], [4, 5])
        hosts.cut(*sides)
        print(f"cut into {sides[0]} | {sides[1]} for {seconds} s")
        with Hangs(hosts, sides[1], chance) as hangs:
            writes, last = write_on_both_sides(hosts, sides, contexts, seconds, chance, hangs, is_timed)
        print(f"{writes} writes acknowledged on each side, {len(last[0])} keys")
        hosts.heal()
        healed = time.monotonic()
        eventually("all primaries of every key are equal", lambda: converged(hosts, nodes), CONVERGED_WITHIN_S if is_timed else 120, None)
        print(f"converged {time.monotonic() - healed:.1f} s after the heal, without client traffic")
        for k in hosts.numbers():
            reader = Writer(hosts, [k])
            for i in range(KEYS):
                key = f"k{i}"
                expected = sorted({side[key] for side in last if key in side}) or [f"base-{i}"]
                found = reader.values(key)
                if found != expected:
                    print(json.dumps(hosts.everywhere(BUCKET, key)))
                    for j in hosts.numbers():
                        print(j, [hosts.metric(j, "storage-node", m) for m in ("atoll_puts_repeated_total", "atoll_puts_replayed_total")])
                assert found == expected, f"{key} through host {k}: {found} instead of {expected}"
        print(f"{KEYS} keys read through {hosts.count} routers: every concurrent value is there, nothing else")

"""Random single-bit flips and torn or truncated files on stopped hosts: every process starts, each host
keeps its identity, no wrong byte reaches a client or another replica, everything is repaired."""

import random
import subprocess

import pytest

from tests.support.harness import eventually
from tests.support.hosts import MEMBERSHIP, ROUTER, SERVICES, Hosts
from tests.support.http import Client, fetch, get_json, request

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

OBJECTS = 1_500
FLIPS_PER_ROUND = 20
# Processes of a host that may end in a round: what comes back again and again does not recover.
RESTARTS_MAX = 3
# The files of a storage node, which are cut together.
FILES = ("records.redb", "hints.redb")
# What else is damaged in every round.
OTHERS = (("storage-node", "node.json"), ("storage-node", "records.log.0"), ("anti-entropy-worker", "progress.redb"))
# The files of an agent, one in each round: each has the identity that the other has lost.
AGENT = ("membership.redb", "node.json")


def expected(i):
    """What object `i` holds, as the loader made it."""
    return f"{i:08}" * 25


def flip(path, chance, count):
    """Flips single bits anywhere in a file."""
    with open(path, "r+b") as file:
        size = file.seek(0, 2)
        for _ in range(count):
            at = chance.randrange(size)
            file.seek(at)
            byte = file.read(1)[0] ^ (1 << chance.randrange(8))
            file.seek(at)
            file.write(bytes([byte]))


def cut(path, chance):
    """Truncates a file, or zeroes a stretch of it as a torn write does."""
    with open(path, "r+b") as file:
        size = file.seek(0, 2)
        if chance.random() < 0.5:
            file.truncate(chance.randrange(size))
        else:
            start = chance.randrange(size)
            file.seek(start)
            file.write(bytes(min(chance.randrange(1, 65536), size - start)))


def damage(path, kind, chance):
    """Damages a file, a small one by a single bit."""
    if kind == "cut":
        cut(path, chance)
    else:
        flip(path, chance, FLIPS_PER_ROUND if path.suffix == ".redb" else 1)


def identity(hosts, k):
    """The id of host `k`, as its agent says."""
    return get_json(f"{hosts.url(k, MEMBERSHIP)}/v1/node")["node"]


def read_all(hosts, k):
    """Reads every object through host `k`; only right bytes or an honest refusal may come."""
    refused = 0
    connection = Client(hosts.address(k, ROUTER), timeout=5)
    for i in range(OBJECTS):
        answer = connection.request("GET", f"/v1/kv/rot/object-{i}")
        if answer.status == 200:
            assert answer.json()["text"] == expected(i), f"wrong bytes of object {i} through host {k}"
        else:
            assert answer.status == 503, f"object {i} through host {k}: {answer.status}"
            refused += 1
    connection.close()
    return refused


def revive(hosts, k, ended):
    """Starts again what has ended of host `k`, as whoever supervises it would; notes it in `ended`."""
    gone = [service for service in SERVICES if hosts.processes[k, service].poll() is not None]
    if gone:
        ended += gone
        assert len(ended) <= RESTARTS_MAX, f"{gone} of host {k} end again and again"
        hosts.start(k)
        raise OSError(f"{gone} ended and were started again")


def repaired(hosts, k, ended):
    """True, or what is not as it should be."""
    revive(hosts, k, ended)
    unequal, refused = hosts.unequal(), read_all(hosts, k)
    if unequal or refused:
        raise OSError(f"partitions {unequal} differ or are held by too few; {refused} reads refused through host {k}")
    return True


def test_corrupt_files(binary, seed, flips=60, cuts=6):
    chance = random.Random(seed)
    settings = {"storage-node": {"background.scrub_interval_s": 5, "store.damage_s": 2}}
    with Hosts(binary, 3, settings=settings) as hosts:
        hosts.load("rot", OBJECTS)
        rounds = ["flip"] * -(-flips // FLIPS_PER_ROUND) + ["cut"] * -(-cuts // len(FILES))
        for number, kind in enumerate(rounds):
            k = 1 + number % 3
            before = identity(hosts, k)
            hosts.stop(k)
            records, hints = (hosts.data_dir(k, "storage-node") / name for name in FILES)
            if kind == "flip":
                flip(records, chance, FLIPS_PER_ROUND)
            else:
                cut(records, chance)
                cut(hints, chance)
            for service, name in (*OTHERS, ("membership", AGENT[number % len(AGENT)])):
                damage(hosts.data_dir(k, service) / name, kind, chance)
            hosts.start(k)
            ended = []
            eventually(f"host {k} runs", lambda k=k, ended=ended: revive(hosts, k, ended) or hosts.is_ready(k))
            assert identity(hosts, k) == before, f"host {k} is another node"
            refused = read_all(hosts, k)
            try:
                eventually("everything is repaired", lambda k=k, ended=ended: repaired(hosts, k, ended), 120, 0.5)
            except AssertionError:
                print(f"round {number + 1}: {kind} on host {k}; its store says:\n{hosts.log(k, 'storage-node')[-8000:]}")
                raise
            notes = f", {ended} ended and was started again" if ended else ""
            print(f"round {number + 1} of {len(rounds)}: {kind} on host {k}: {refused} reads refused at first, then all repaired{notes}")
        for k in hosts.numbers():
            assert read_all(hosts, k) == 0
        print(f"{len(rounds)} rounds: no wrong byte, every start succeeded, everything repaired")


def damage_books(hosts, k):
    """Damages every record with a fragile book on the stopped host `k`."""
    file = hosts.data_dir(k, "storage-node") / "records.redb"
    assert b"a fragile book" in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(b"a fragile book", b"a damaged book"))


def test_a_loss_is_reported_after_a_later_write(binary):
    with Hosts(binary, 3) as hosts:
        hosts.atoll("bucket", "set", "carts", "--n", "1", "--wait")
        carts = {str(n): f"{hosts.url(1)}/v1/kv/carts/{n}?timeout_ms=20000" for n in range(12)}
        for cart in carts.values():
            fetch("PUT", cart, "a fragile book")
        hosts.stop(2)
        damage_books(hosts, 2)
        for cart in carts.values():
            fetch("PUT", cart, "a pen")
        hosts.start(2)
        hosts.ready(2)
        eventually("the hints are delivered", lambda: hosts.hints() == 0)
        hosts.stop(2)
        hosts.start(2)
        hosts.ready(2)
        verify = subprocess.run([binary, "--endpoint", hosts.url(1), "verify"], capture_output=True, text=True, check=False)
        assert verify.returncode == 1
        lost = [key for key in carts if f"  carts {key}\n" in verify.stderr]
        assert lost
        assert lost == [key for key, cart in carts.items() if request("GET", cart).status == 503]
        for key in lost:
            hosts.atoll("delete", "carts", key, "--unreadable")
            assert "a pen" in hosts.atoll("get", "carts", key)
        hosts.atoll("verify")

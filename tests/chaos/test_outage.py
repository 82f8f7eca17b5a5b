"""What is promised of an outage. Any two of five hosts are killed, then any two frozen, under an open
load: gets and puts with the quorums of the default go on without an error, and what was acknowledged is
there when the hosts are back. The last of three hosts takes writes that ask for one copy, and refuses
at once those that ask for two.

`--set timed=true` applies the full load and also checks latencies, which needs a release build on a quiet machine."""

import json
import random
import signal
import statistics
import subprocess
import time

import pytest

from tests.chaos.writers import Writer
from tests.support.harness import eventually
from tests.support.hosts import Hosts

pytestmark = [pytest.mark.chaos, pytest.mark.isolated]

# Requests per second; a debug build, or a machine that does other things, has enough to do with the second.
RATE, RATE_WITHOUT_BOUNDS = 200, 20
KEYS = 2000
# For writing them first, however long a busy machine takes.
PATIENT = ["--write-query", "timeout_ms=20000", "--read-query", "timeout_ms=20000", "--timeout", 30]
# Of a writer that remembers what was acknowledged.
CAREFUL_KEYS = 100
# Of the load, in milliseconds, from when a request was due.
P99_MAX_MS = 300
REFUSED_WITHIN_MS = 50
# One client that waits for each answer, on three hosts; a put is on disk when it is acknowledged.
ONE_GET_P50_MAX_MS = 1
ONE_PUT_P50_MAX_MS = 2


class Bounds:
    """Prints figures; holds them under their bounds where that was asked for."""

    def __init__(self, hold):
        self.hold, self.rate = hold, RATE if hold else RATE_WITHOUT_BOUNDS

    def check(self, what, ms, bound):
        """One figure."""
        print(f"{what}: {ms:.2f} ms, to be under {bound} ms")
        assert not self.hold or ms < bound, f"{what}: {ms:.2f} ms"


def settled(hosts):
    """Waits until the hosts have what they missed; every replica of every key is then compared."""
    eventually("all hints are delivered", lambda: hosts.hints() == 0, 120)
    eventually("the replicas are equal", lambda: not hosts.unequal(), 120, 1)
    print(hosts.atoll("verify").strip())


def outage(hosts, down, bucket, begin, end, seconds, rate):
    """Two hosts go down in the middle of a load on the others; the report, and the last value that each
    key of a careful writer was acknowledged with."""
    up = [k for k in hosts.numbers() if k not in down]
    args = ["--rate", rate, "--warmup", 0, "--clients", 32, "--no-preload"]
    command = hosts.bench_command(seconds, *args, bucket="foreground", keys=KEYS, at=up)
    load = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    client, contexts, last, writes = Writer(hosts, up, bucket), {}, {}, 0
    began, is_down = time.monotonic(), False
    while load.poll() is None:
        if not is_down and time.monotonic() - began > seconds / 5:
            for k in down:
                begin(k)
            is_down = True
        key = f"k{writes % CAREFUL_KEYS}"
        contexts[key] = client.put(key, f"{down}-{writes}", contexts.get(key))
        last[key] = f"{down}-{writes}"
        writes += 1
        time.sleep(0.02)
    report = json.loads(load.communicate()[0])
    for k in down:
        end(k)
    for k in down:
        hosts.ready(k)
    return report, last


def test_two_of_five(binary, seed, seconds=10, timed=False):
    """Any two hosts killed, then any two frozen."""
    bounds, chance = Bounds(timed), random.Random(seed)
    with Hosts(binary, 5) as hosts:
        # All keys are there before the first outage.
        hosts.bench(1, "--rate", 1, "--clients", 1, *PATIENT, keys=KEYS)
        kinds = {
            "killed": (hosts.kill, hosts.start),
            "frozen": (lambda k: hosts.signal(k, signal.SIGSTOP), lambda k: hosts.signal(k, signal.SIGCONT)),
        }
        for kind, (begin, end) in kinds.items():
            down = sorted(chance.sample(list(hosts.numbers()), 2))
            # Each outage has a bucket of its own, whose history is known whole.
            report, last = outage(hosts, down, kind, begin, end, seconds, bounds.rate)
            assert not report["errors"], f"hosts {down} {kind}: {report['errors']}"
            for of in report["latency"]:
                bounds.check(f"hosts {down} {kind}, p99 of {of['count']} {of['operation']}s", of["p99_ms"], P99_MAX_MS)
            settled(hosts)
            for k in hosts.numbers():
                reader = Writer(hosts, [k], kind)
                for key, value in last.items():
                    assert reader.values(key) == [value], f"{key} through host {k}: {reader.values(key)}, not {value}"
            print(f"{len(last)} keys read through {hosts.count} routers: all have what was acknowledged last")


def test_last_of_three(binary, timed=False):
    """One client on three hosts; then two of them are killed."""
    bounds = Bounds(timed)
    with Hosts(binary, 3) as hosts:
        for mix, what, bound in [("read=1", "get", ONE_GET_P50_MAX_MS), ("update=1", "put", ONE_PUT_P50_MAX_MS)]:
            report = hosts.bench(3, "--mix", mix, "--clients", 1, "--warmup", 1, *PATIENT, keys=CAREFUL_KEYS)
            assert not report["errors"], report["errors"]
            bounds.check(f"one client, p50 of a {what}", report["latency"][0]["p50_ms"], bound)
        for k in (2, 3):
            hosts.kill(k)
        alone, refused = Writer(hosts, [1]), []
        for i in range(50):
            for query in ("w=1", "w=any"):
                status, _, body = alone.call("PUT", f"/v1/kv/alone/{query}-{i}?{query}", b"x")
                assert status == 204, f"{query}: {status} {body!r}"
            asked = time.monotonic()
            status, _, body = alone.call("PUT", f"/v1/kv/refused/{i}?w=2", b"x")
            refused.append(1000 * (time.monotonic() - asked))
            assert (status, json.loads(body)["code"]) == (503, "quorum_unavailable"), f"w=2: {status} {body!r}"
        bounds.check("a refusal of w=2, median", statistics.median(refused), REFUSED_WITHIN_MS)
        bounds.check("the slowest of 50", max(refused), REFUSED_WITHIN_MS)
        for k in (2, 3):
            hosts.start(k)
        for k in (2, 3):
            hosts.ready(k)
        settled(hosts)
        for k in hosts.numbers():
            for i in range(50):
                for query in ("w=1", "w=any"):
                    status, _, body = Writer(hosts, [k]).call("GET", f"/v1/kv/alone/{query}-{i}")
                    assert (status, body) == (200, b"x"), f"{query}-{i} through host {k}: {status} {body!r}"
        print("what one host took alone is on all three")

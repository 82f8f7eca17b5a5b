"""A time to live ends when it should while one of three clocks is wrong, agents start anew and a router stalls."""

import signal
import time
from datetime import datetime

import pytest

from tests.chaos.faults import Faults
from tests.support.harness import eventually
from tests.support.hosts import Hosts
from tests.support.http import fetch

pytestmark = [pytest.mark.ci, pytest.mark.isolated]

HOUR_S = 3600
LIFE_S = 86_400
# Hosts ignore differences of up to a second.
TOLERANCE_S = 1
STALL_S = 4


def error_s(hosts, k):
    """Seconds by which a value that is put through host `k` expires late; negative if early. A slow request adds nothing to it."""
    url = f"{hosts.url(k)}/v1/kv/sessions/{time.monotonic_ns()}?ttl_s={LIFE_S}&return_body=true&timeout_ms=10000"
    asked = time.time()
    answer = fetch("PUT", url, b"x", timeout=20)
    written = datetime.fromisoformat(answer.headers["x-atoll-expires-at"]).timestamp() - LIFE_S
    return written - min(max(written, asked), time.time())


def stays_right(hosts, k, seconds):
    """Fails if one of the values that are put through host `k` during some seconds has a wrong expiry."""
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        error = error_s(hosts, k)
        assert abs(error) <= TOLERANCE_S, f"host {k} sets an expiry that is {error:+.1f} s off"
        time.sleep(0.1)


def restart_agent(hosts, k):
    """Starts the agent of host `k` anew, so that it has read no clock."""
    hosts.kill(k, "membership")
    hosts.start(k)
    hosts.ready(k)


def is_corrected(hosts, k, off_s):
    """True if host `k` knows that its clock is off by some seconds, and uses the right time."""
    known_s = hosts.metric(k, "membership", "atoll_clock_offset_seconds")
    return abs(known_s - off_s) <= TOLERANCE_S and abs(error_s(hosts, k)) <= TOLERANCE_S


def stalled_router(hosts):
    """The agent states the time with a new ring, and the router reads that answer seconds later."""
    router = hosts.processes[2, "router"]
    router.send_signal(signal.SIGSTOP)
    hosts.atoll("bucket", "set", "other", "--reconciliation", "lww")
    time.sleep(STALL_S)
    router.send_signal(signal.SIGCONT)
    stays_right(hosts, 2, 1)
    print("a router that has stalled keeps its time")


def start_beside_a_wrong_clock(hosts, faults):
    """An agent reads the wrong clock and no other."""
    faults.set_clock(1, HOUR_S)
    eventually("host 1 corrects its clock", lambda: is_corrected(hosts, 1, HOUR_S))
    hosts.kill(3, "membership")
    restart_agent(hosts, 2)
    stays_right(hosts, 2, 3)
    print("a host that starts does not follow the one clock that is ahead")


def start_with_a_wrong_clock(hosts, faults):
    """The agent of host 3 is still away. That of host 1 has read all clocks before."""
    faults.set_clock(1, 0)
    for off_s in (HOUR_S, -HOUR_S):
        faults.set_clock(2, off_s)
        restart_agent(hosts, 2)
        stays_right(hosts, 2, 1)
        eventually("host 2 corrects its clock", lambda off_s=off_s: is_corrected(hosts, 2, off_s))
    print("a host that starts with a wrong clock is corrected by one other host")


def test_expiry_with_wrong_clocks(binary, tmp_path):
    """Runs all cases on one cluster."""
    faults = Faults(tmp_path)
    with Hosts(binary, 3, environment=faults.environment) as hosts:
        stalled_router(hosts)
        start_beside_a_wrong_clock(hosts, faults)
        start_with_a_wrong_clock(hosts, faults)
